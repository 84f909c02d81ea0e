//! Registers the task in ZooKeeper for as long as it runs.
//!
//! As upstream, the task is registered as soon as it starts, regardless of its health checks. Only a replacement
//! that starts beside the old task waits until it is ready. If registration times out, the task fails, since it would
//! not be discoverable. After the first registration, no ZooKeeper failure terminates the task.

use super::capture::Capture;
use super::definition::Definition;
use super::flags::AnnouncerFlags;
use super::journal;
use super::os::Spawned;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_base::config_file;
use aurora_model::job_data::Announcement;
use aurora_model::mask::Mask;
use aurora_protocol::order::Order;
use aurora_zookeeper::member::{Endpoint, Member};
use aurora_zookeeper::{Access, Ensemble, Node, Registration, RegistrationEvent, ensemble};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::BorrowedFd;
use std::time::Duration;

/// Upstream's directory for announced tasks.
const ROOT: &str = "/aurora";

/// The task's ZooKeeper registration.
#[derive(Debug)]
pub(super) struct Announcer {
    registration: Registration,
    /// What a new registration needs.
    source: (Ensemble, Access, Node),
    /// DNS lookup in progress, run as a subprocess because this binary has no resolver.
    lookup: Option<Capture>,
    /// Timeout for the first registration; `None` once registered.
    due: Option<Duration>,
    due_at: Instant,
    /// Deadline for closing the session.
    leave_deadline: Instant,
    last_error: String,
}

impl Announcer {
    /// Prepares the registration. Returns `None` if the job has no `announce` or no ensemble is configured.
    ///
    /// # Errors
    ///
    /// The job or the flags are invalid.
    pub(super) fn prepare(
        flags: &AnnouncerFlags,
        access: Result<Access, String>,
        order: &Order,
        definition: &Definition,
    ) -> Result<Option<Self>, String> {
        let announcement = definition.announcement.as_ref();
        let (Some(ensemble), Some((announcement, limit))) = (&flags.ensemble, announcement) else {
            return Ok(None);
        };
        let ports = &definition.ports;
        let access = access?;
        let host = flags.hostname.as_ref().unwrap_or(&order.hostname);
        let endpoint = |port| Endpoint {
            host: host.clone(),
            port,
        };
        let named = ports
            .iter()
            .map(|(name, port)| (name.clone(), endpoint(*port)));
        let member = Member {
            service_endpoint: endpoint(ports.get(&announcement.primary_port).copied().unwrap_or(0)),
            additional_endpoints: named.collect(),
            shard: Some(order.instance),
        };
        let node = member.node(directory(flags, order, announcement)?, false);
        let source = (ensemble.clone(), access, node);
        Ok(Some(Self {
            registration: register(&source),
            source,
            lookup: None,
            due: Some(*limit),
            due_at: Instant::NEVER,
            leave_deadline: Instant::NEVER,
            last_error: String::new(),
        }))
    }

    /// Drives the registration. Returns the reason if the task must fail.
    pub(super) fn poll(&mut self, now: Instant) -> Option<String> {
        if let Some(limit) = self.due.filter(|_| self.due_at == Instant::NEVER) {
            self.due_at = now + limit;
        }
        if let Some(lookup) = &mut self.lookup {
            lookup.read();
        }
        while let Some(notice) = self.registration.poll(now) {
            match notice {
                RegistrationEvent::Left => {}
                RegistrationEvent::Registered(path) => {
                    (self.due, self.due_at) = (None, Instant::NEVER);
                    self.last_error.clear();
                    journal::note(format_args!("announced as {path}"));
                }
                RegistrationEvent::Error(reason) if reason == self.last_error => {}
                RegistrationEvent::Error(reason) => {
                    journal::note(format_args!("ZooKeeper: {reason}"));
                    self.last_error = reason;
                }
            }
        }
        let has_timed_out = self.due.is_some() && now >= self.due_at && !self.is_leaving();
        has_timed_out.then(|| {
            self.due = None;
            self.due_at = Instant::NEVER;
            match self.last_error.as_str() {
                "" => "Creating Announcer Serverset timed out.".to_owned(),
                reason => format!("Creating Announcer Serverset timed out. ZooKeeper: {reason}"),
            }
        })
    }

    /// Returns the command that resolves the server names, if a lookup is due.
    pub(super) fn pending_lookup(&self) -> Option<String> {
        let names = self.registration.unresolved_names();
        let names = names.filter(|_| self.lookup.is_none())?;
        let lookup = |(host, port): &(String, u16)| format!("echo :{port}; getent ahosts '{host}'");
        Some(names.iter().map(lookup).collect::<Vec<_>>().join("; "))
    }

    /// Records the result of spawning the lookup.
    pub(super) fn lookup_started(&mut self, now: Instant, spawned: std::io::Result<Spawned>) {
        match spawned.and_then(Capture::new) {
            Ok(lookup) => self.lookup = Some(lookup),
            Err(error) => {
                self.last_error = format!("failed to resolve the host name: {error}");
                self.registration.set_addresses(now, Vec::new());
            }
        }
    }

    /// Handles a child's exit. Returns false if the child was not the lookup.
    pub(super) fn handle_exit(&mut self, now: Instant, pid: i32) -> bool {
        let Some(mut lookup) = self.lookup.take_if(|lookup| lookup.pid == pid) else {
            return false;
        };
        let addresses = addresses(&lookup.finish(&Mask::default()));
        if addresses.is_empty() {
            self.last_error = "unknown host name".to_owned();
        }
        self.registration.set_addresses(now, addresses);
        true
    }

    pub(super) fn deadline(&self, now: Instant) -> Instant {
        // A task that is down stays in its loop after it has left, so an expired deadline must not wake it.
        if self.has_left(now) {
            return Instant::NEVER;
        }
        let own = self.due_at.min(self.leave_deadline);
        own.min(self.registration.deadline())
    }

    /// Returns the file descriptors to poll, and whether to poll each for writing.
    pub(super) fn fds(&mut self) -> Vec<(BorrowedFd<'_>, bool)> {
        let pipe = self.lookup.as_ref().and_then(Capture::fd);
        let pipe = pipe.map(|fd| (fd, false));
        self.registration.fd().into_iter().chain(pipe).collect()
    }

    /// Starts deregistration.
    pub(super) fn leave(&mut self, now: Instant) {
        if !self.is_leaving() {
            self.registration.leave();
            self.leave_deadline = now + timeouts::ZOOKEEPER_LEAVE;
        }
    }

    /// Registers a task again that has left, in a new session. No failure of that terminates the task.
    pub(super) fn rejoin(&mut self) {
        self.registration = register(&self.source);
        (self.due, self.due_at) = (None, Instant::NEVER);
        self.leave_deadline = Instant::NEVER;
    }

    fn is_leaving(&self) -> bool {
        self.leave_deadline != Instant::NEVER
    }

    /// Whether the znode has been removed, or is left to session expiry.
    pub(super) fn has_left(&self, now: Instant) -> bool {
        self.registration.has_left() || now >= self.leave_deadline
    }
}

fn register((ensemble, access, node): &(Ensemble, Access, Node)) -> Registration {
    Registration::new(
        ensemble.clone(),
        access,
        timeouts::ZOOKEEPER_SESSION,
        node.clone(),
    )
}

/// Reads the credentials and ACL file, if configured. The path is on the host, not in the task's image.
pub(super) fn read_access(flags: &AnnouncerFlags) -> Result<Access, String> {
    let Some(file) = &flags.access_file else {
        return Ok(Access::default());
    };
    let access = config_file::load(file, Access::of_file);
    access.map_err(|error| format!("--announcer-zookeeper-auth-config={error}"))
}

/// Returns the parent path of the task's znode.
fn directory(
    flags: &AnnouncerFlags,
    order: &Order,
    announcement: &Announcement,
) -> Result<String, String> {
    let Some(path) = &announcement.zk_path else {
        let root = flags.root.as_deref().unwrap_or(ROOT).trim_end_matches('/');
        let (role, environment, job) = (&order.role, &order.environment, &order.job);
        return Ok(format!("{root}/{role}/{environment}/{job}"));
    };
    if !flags.allows_paths {
        return Err(
            "announce.zk_path requires the executor flag --announcer-allow-custom-serverset-path"
                .to_owned(),
        );
    }
    let checked = ensemble::check_path(path);
    checked.map_err(|reason| format!("announce.zk_path={path}: expected {reason}"))?;
    Ok(path.clone())
}

/// Parses the lookup output: each list of addresses is preceded by a line with its port.
fn addresses(output: &str) -> Vec<SocketAddr> {
    let mut port = 0;
    let mut found = Vec::new();
    for line in output.lines() {
        if let Some(next) = line.strip_prefix(':').and_then(|it| it.parse().ok()) {
            port = next;
        } else if let Some(address) = line.split_whitespace().next()
            && let Ok(address) = address.parse::<IpAddr>()
            && !found.contains(&SocketAddr::new(address, port))
        {
            found.push(SocketAddr::new(address, port));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_getent_output() {
        let output =
            ":2181\n10.0.0.1 STREAM zk1\n10.0.0.1 DGRAM\n::1 STREAM\n:2182\n10.0.0.1 STREAM z\n";
        let found = ["10.0.0.1:2181", "[::1]:2181", "10.0.0.1:2182"];
        let found = found.map(|it| it.parse().unwrap());
        assert_eq!(addresses(output), found);
        assert_eq!(addresses(":2181\n:2182\n"), []);
    }
}
