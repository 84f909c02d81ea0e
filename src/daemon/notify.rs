//! Reports a daemon's state to the service manager using systemd's notification protocol, which other managers also
//! support.
//!
//! Each message is one datagram of `NAME=value` lines, sent to the Unix socket named in the environment. Without that
//! variable, nothing is sent. A dead or slow manager loses messages but never blocks the daemon.

use super::awaited_members::AwaitedMembers;
use crate::daemon::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_engine::view::{Lifecycle, OUTDATED, View};
use aurora_net::rt::{self, Shutdown};
use aurora_scheduler::Handle;
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use std::io::IoSlice;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

/// The connection to the service manager. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notifier {
    socket: Option<Arc<(UnixDatagram, SocketAddr)>>,
    watchdog: Option<Duration>,
}

impl Notifier {
    /// Reads `NOTIFY_SOCKET`, `WATCHDOG_USEC` and `WATCHDOG_PID`.
    pub(crate) fn from_env() -> Self {
        let text = |name| std::env::var(name).ok();
        let pid = text("WATCHDOG_PID").and_then(|it| it.parse::<u32>().ok());
        let is_ours = pid.is_none_or(|pid| pid == std::process::id());
        let micros = text("WATCHDOG_USEC").and_then(|it| it.parse().ok());
        Self::new(
            text("NOTIFY_SOCKET").as_deref().unwrap_or_default(),
            micros.filter(|_| is_ours),
        )
    }

    /// Connects to the named socket. The name starts with `/`, or with `@` for an abstract socket.
    fn new(name: &str, watchdog_micros: Option<u64>) -> Self {
        let address = match name.as_bytes() {
            [b'/', ..] => SocketAddr::from_pathname(name),
            [b'@', rest @ ..] => SocketAddr::from_abstract_name(rest),
            [] => return Self::default(),
            _ => Err(std::io::Error::from(std::io::ErrorKind::InvalidInput)),
        };
        let socket = address.and_then(|address| {
            let socket = UnixDatagram::unbound()?;
            socket.set_nonblocking(true)?;
            Ok(Arc::new((socket, address)))
        });
        match socket {
            Ok(socket) => Self {
                socket: Some(socket),
                watchdog: watchdog_micros
                    .filter(|micros| *micros > 0)
                    .map(Duration::from_micros),
            },
            Err(error) => {
                log::warn!("cannot report to the service manager: NOTIFY_SOCKET={name}: {error}");
                Self::default()
            }
        }
    }

    /// Reports that the daemon is ready, with a human-readable status.
    pub(crate) fn ready(&self, status: &str) {
        self.send(&format!("READY=1\nSTATUS={}", one_line(status)));
    }

    /// Reports that the daemon is healthy but is waiting for other hosts, possibly indefinitely.
    pub(crate) fn waiting(&self, status: &str) {
        self.send(&format!("READY=1\nWATCHDOG=1\nSTATUS={}", one_line(status)));
    }

    /// Reports a human-readable status.
    pub(crate) fn status(&self, status: &str) {
        self.send(&format!("STATUS={}", one_line(status)));
    }

    /// Reports that the daemon is stopping.
    pub(crate) fn stopping(&self) {
        self.send("STOPPING=1\nSTATUS=Stopping");
    }

    /// Whether there is a service manager to report to.
    pub(crate) fn is_enabled(&self) -> bool {
        self.socket.is_some()
    }

    /// Adds a descriptor to the manager's file descriptor store.
    pub(crate) fn store_fd(&self, name: &str, fd: BorrowedFd<'_>) -> std::io::Result<()> {
        let Some((_, address)) = self.socket.as_deref() else {
            return Ok(());
        };
        // This message is not repeated, so it waits briefly for a busy manager.
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(timeouts::STATUS_INTERVAL))?;
        socket.connect_addr(address)?;
        // Without FDPOLL=0, systemd discards an unconnected socket, which reports POLLHUP.
        let text = format!("FDSTORE=1\nFDPOLL=0\nFDNAME={name}");
        let (text, fds) = ([IoSlice::new(text.as_bytes())], [fd.as_raw_fd()]);
        let rights = [ControlMessage::ScmRights(&fds)];
        sendmsg::<()>(socket.as_raw_fd(), &text, &rights, MsgFlags::empty(), None)?;
        Ok(())
    }

    /// Removes a descriptor from that store.
    pub(crate) fn remove_fd(&self, name: &str) {
        self.send(&format!("FDSTOREREMOVE=1\nFDNAME={name}"));
    }

    /// Extends the startup timeout.
    fn extend(&self) {
        self.send(&format!(
            "EXTEND_TIMEOUT_USEC={}",
            timeouts::STARTUP_EXTENSION.as_micros()
        ));
    }

    fn send(&self, text: &str) {
        let Some(socket) = &self.socket else { return };
        let (socket, address) = socket.as_ref();
        if let Err(error) = socket.send_to_addr(text.as_bytes(), address) {
            log::debug!("failed to send {text:?} to the service manager: {error}");
        }
    }

    /// Reports `status` and keeps extending the startup timeout until `work` completes.
    pub(crate) async fn during<T>(&self, status: &str, work: impl Future<Output = T>) -> T {
        self.status(status);
        let extend = async {
            loop {
                self.extend();
                rt::sleep(timeouts::STARTUP_EXTENSION / 4).await;
            }
        };
        futures_lite::future::or(work, extend).await
    }

    /// Reports a scheduler's state until `shutdown`. It is ready once it can serve its role or is waiting for other
    /// hosts. Only iterations of its loop feed the watchdog.
    pub(crate) async fn follow(
        self,
        handle: Handle,
        advice: String,
        waiting: AwaitedMembers,
        shutdown: Shutdown,
    ) {
        if !self.is_enabled() {
            return;
        }
        let longest = self.watchdog.map_or(Duration::MAX, |limit| limit / 4);
        let mut report = Report::new(advice, clock::now());
        loop {
            for text in report.poll(clock::now(), &handle, waiting.reason()) {
                self.send(&text);
            }
            if self
                .watchdog
                .is_some_and(|limit| limit < timeouts::SHORT_WATCHDOG)
            {
                handle.wake();
            }
            let is_leading = report.is_ready && handle.is_ready();
            let interval = if is_leading {
                timeouts::LEADER_STATUS_INTERVAL
            } else {
                timeouts::STATUS_INTERVAL
            };
            let turn = async {
                rt::tick(interval.min(longest)).await;
                true
            };
            let end = async {
                shutdown.wait().await;
                false
            };
            if !futures_lite::future::or(end, turn).await {
                return self.stopping();
            }
        }
    }
}

fn one_line(text: &str) -> String {
    text.replace('\n', " ")
}

/// The state last reported for a scheduler.
struct Report {
    /// The remedy for an uninitialized log.
    advice: String,
    started: Instant,
    is_ready: bool,
    reported: String,
    fed: Instant,
}

impl Report {
    fn new(advice: String, started: Instant) -> Self {
        Self {
            advice,
            started,
            is_ready: false,
            reported: String::new(),
            fed: Instant::ZERO,
        }
    }

    /// Returns the messages that are due.
    fn poll(&mut self, now: Instant, handle: &Handle, waits_for: Option<String>) -> Vec<String> {
        let mut due = Vec::new();
        let view = handle.view();
        let tasks = handle.tables().task_count();
        let (can_work, status) = self.status(now, &view, tasks, waits_for);
        if can_work && !self.is_ready {
            self.is_ready = true;
            due.push(format!("READY=1\nSTATUS={status}"));
        } else if status != self.reported {
            due.push(format!("STATUS={status}"));
        }
        self.reported = status;
        // Only iterations of the loop count: another task may keep running while the loop is stuck.
        let turned = handle.last_turn();
        if turned != self.fed {
            self.fed = turned;
            if self.is_ready {
                due.push("WATCHDOG=1".to_owned());
            } else {
                due.push(format!(
                    "EXTEND_TIMEOUT_USEC={}",
                    timeouts::STARTUP_EXTENSION.as_micros()
                ));
            }
        }
        due
    }

    /// Returns whether the scheduler is ready, and its status message.
    fn status(
        &self,
        now: Instant,
        view: &View,
        tasks: usize,
        waits_for: Option<String>,
    ) -> (bool, String) {
        match view.lifecycle {
            Lifecycle::Active => {
                let agents = view.agents.connected();
                let text = format!("Leading: {tasks} tasks, {agents} agents connected");
                (true, text)
            }
            Lifecycle::LeaderAwaitingRegistration => {
                let text = "Leading, waiting to register with the Mesos master";
                (true, text.to_owned())
            }
            Lifecycle::Dead => (self.is_ready, "Stopping".to_owned()),
            Lifecycle::Idle | Lifecycle::PreparingStorage if view.replica != "EMPTY" => {
                (false, "Opening the log".to_owned())
            }
            _ if view.replica == "EMPTY" => {
                let advice = &self.advice;
                let text = format!("Waiting: Replica in EMPTY status. {advice}");
                (true, waits_for.unwrap_or(text))
            }
            Lifecycle::Idle | Lifecycle::PreparingStorage | Lifecycle::StoragePrepared => {
                self.standby(now, view, waits_for)
            }
        }
    }

    fn standby(&self, now: Instant, view: &View, waits_for: Option<String>) -> (bool, String) {
        if let Some(obstacle) = &view.obstacle {
            return (true, format!("Must not lead: {obstacle}"));
        }
        if let Some(leader) = &view.leader {
            let note = waits_for.map(|it| format!(". {it}")).unwrap_or_default();
            return (true, format!("Following {leader}{note}"));
        }
        if view.replica == OUTDATED {
            let text = "Waiting: a newer version has written the log. Install that version again; until then \
                        this one accepts entries, but does not lead";
            return (true, text.to_owned());
        }
        let waited = now.since(self.started) >= timeouts::LEADERLESS_STARTUP;
        if let Some(waits_for) = waits_for {
            // Forming an ensemble may require operator action on another host.
            let is_up = waited || view.replica == "STARTING";
            return (self.is_ready || is_up, waits_for);
        }
        if view.replica != "VOTING" {
            let text = format!("Recovering the log (replica {})", view.replica);
            return (self.is_ready, text);
        }
        (self.is_ready || waited, "Waiting for a leader".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_storage::Tables;

    fn handle(lifecycle: Lifecycle, replica: &'static str, leader: Option<&str>) -> Handle {
        let view = View {
            lifecycle,
            replica,
            leader: leader.map(str::to_owned),
            ..View::default()
        };
        Handle::scripted(Tables::default(), view, |_, _| {
            Err(aurora_engine::command::SubmitError::NotReady)
        })
    }

    fn report() -> Report {
        let log = std::path::Path::new("/var/lib/aurora/scheduler/db");
        let advice = aurora_base::advice::initialize_log(Some(log), false);
        Report::new(advice, Instant::ZERO)
    }

    #[test]
    fn leader_reports_ready_once() {
        let mut report = report();
        let handle = handle(Lifecycle::Active, "VOTING", Some("a:8081"));
        let first = report.poll(Instant::ZERO, &handle, None);
        assert_eq!(
            first,
            ["READY=1\nSTATUS=Leading: 0 tasks, 0 agents connected"]
        );
        assert!(report.poll(Instant::ZERO, &handle, None).is_empty());
    }

    #[test]
    fn watchdog_is_fed_only_after_loop_iteration() {
        let mut report = report();
        let handle = handle(Lifecycle::Active, "VOTING", Some("a:8081"));
        report.poll(Instant::ZERO, &handle, None);
        assert!(report.poll(Instant::ZERO, &handle, None).is_empty());
        handle.turn_for_test(Instant::from_nanos(7));
        assert_eq!(report.poll(Instant::ZERO, &handle, None), ["WATCHDOG=1"]);
        assert!(report.poll(Instant::ZERO, &handle, None).is_empty());
    }

    #[test]
    fn empty_replica_is_ready_and_reports_initialize_command() {
        let reported = report().poll(
            Instant::ZERO,
            &handle(Lifecycle::StoragePrepared, "EMPTY", None),
            None,
        );
        let command = "run 'sudo aurora-log initialize' (without the packages";
        assert!(reported[0].starts_with("READY=1\nSTATUS=Waiting: Replica in EMPTY status"));
        assert!(reported[0].contains(command), "{reported:?}");
    }

    #[test]
    fn recovery_extends_startup_without_reporting_ready() {
        let mut report = report();
        let handle = handle(Lifecycle::StoragePrepared, "RECOVERING", None);
        handle.turn_for_test(Instant::from_nanos(7));
        let reported = report.poll(Instant::ZERO, &handle, None);
        assert!(reported[0].starts_with("STATUS=Recovering"), "{reported:?}");
        assert!(
            reported[1].starts_with("EXTEND_TIMEOUT_USEC="),
            "{reported:?}"
        );
    }

    #[test]
    fn leaderless_replica_becomes_ready_after_timeout() {
        let mut report = report();
        let handle = handle(Lifecycle::StoragePrepared, "VOTING", None);
        let early = report.poll(Instant::ZERO, &handle, None);
        assert_eq!(early, ["STATUS=Waiting for a leader"]);
        let late = report.poll(Instant::ZERO + timeouts::LEADERLESS_STARTUP, &handle, None);
        assert!(late[0].starts_with("READY=1"), "{late:?}");
    }

    #[test]
    fn startup_completes_while_waiting_for_peers() {
        let waits = || Some("Waiting for two:8083".to_owned());
        let unformed = handle(Lifecycle::StoragePrepared, "STARTING", None);
        let reported = report().poll(Instant::ZERO, &unformed, waits());
        assert_eq!(reported, ["READY=1\nSTATUS=Waiting for two:8083"]);
        // It may find its peers shortly.
        let joining = handle(Lifecycle::StoragePrepared, "RECOVERING", None);
        let mut report = report();
        let early = report.poll(Instant::ZERO, &joining, waits());
        assert_eq!(early, ["STATUS=Waiting for two:8083"]);
        let late = report.poll(
            Instant::ZERO + timeouts::LEADERLESS_STARTUP,
            &joining,
            waits(),
        );
        assert!(late[0].starts_with("READY=1"), "{late:?}");
    }

    #[test]
    fn ineligible_scheduler_is_ready_and_reports_reason() {
        let view = View {
            lifecycle: Lifecycle::StoragePrepared,
            obstacle: Some("another key".into()),
            leader: Some("two:8081".to_owned()),
            ..View::default()
        };
        let handle = Handle::scripted(Tables::default(), view, |_, _| {
            Err(aurora_engine::command::SubmitError::NotReady)
        });
        let reported = report().poll(Instant::ZERO, &handle, None);
        assert_eq!(reported, ["READY=1\nSTATUS=Must not lead: another key"]);
    }

    #[test]
    fn messages_reach_path_and_abstract_sockets() {
        let name = format!("aurora-notify-{}", std::process::id());
        let temp = aurora_testkit::temp_dir("notify");
        let path = temp.path().join("socket");
        let abstract_address = SocketAddr::from_abstract_name(&name).unwrap();
        let servers = [
            (
                UnixDatagram::bind(&path).unwrap(),
                path.display().to_string(),
            ),
            (
                UnixDatagram::bind_addr(&abstract_address).unwrap(),
                format!("@{name}"),
            ),
        ];
        for (server, name) in servers {
            Notifier::new(&name, None).ready("a\nb");
            let mut buffer = [0; 64];
            let length = server.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], b"READY=1\nSTATUS=a b");
        }
    }

    #[test]
    fn missing_service_manager_is_ignored() {
        Notifier::new("/nonexistent/socket", Some(1)).status("x");
        Notifier::new("nonsense", None).status("x");
        Notifier::default().stopping();
    }
}
