//! Applies a task's TCP keepalive settings to the connections that its helper makes for it.
//!
//! The helper answers the task's probes itself, and has no option to send any. The agent therefore copies the settings
//! from the task's sockets to the helper's. Only the peer's address links the two, so all connections to one peer get
//! the same settings.

use super::HELPER_ID;
use super::redirect::NetworkRecord;
use crate::os::proc;
use crate::timeouts;
use aurora_forwarder::TcpInfo;
use rustix::net::{connect_unspec, sockopt};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{IpAddr, TcpStream};
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The kernel's limit for `TCP_KEEPCNT`.
const PROBES_MAX: u32 = 127;

/// The outbound connections of one private network.
#[derive(Debug)]
pub struct Keepalive {
    helper: Process,
    /// The target of the link `ns/net` in the task's processes.
    namespace: PathBuf,
    /// The helper's sockets, by inode.
    sockets: BTreeMap<u64, State>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// Skipped once, because most connections are short, and a program may set its options after it has connected.
    New,
    WithoutKeepalive,
    /// With the number of probes that may remain unanswered.
    Probing(u32),
}

impl Keepalive {
    /// Finds the helper of a running task. Blocks.
    ///
    /// # Errors
    ///
    /// The task has no helper, or has ended.
    pub fn open(task_directory: &Path, executor_host_pid: i32) -> io::Result<Self> {
        // The helper has inherited the executor's descriptor of the network namespace, and is found by it.
        let link = format!("fd/{}", NetworkRecord::read(task_directory)?.namespace);
        let namespace = fs::read_link(format!("/proc/{executor_host_pid}/{link}"))?;
        let holders = processes_by_link(&link)
            .remove(&namespace)
            .unwrap_or_default();
        let is_helper = |it: &Process| {
            fs::metadata(format!("/proc/{}", it.pid)).is_ok_and(|it| it.uid() == HELPER_ID)
        };
        let helper = holders.iter().filter_map(Process::open).find(is_helper);
        Ok(Self {
            helper: helper.ok_or(io::ErrorKind::NotFound)?,
            namespace,
            sockets: BTreeMap::new(),
        })
    }

    /// Configures new connections, and resets those whose peer has stopped responding. Blocks.
    pub fn update(&mut self, members: &NetworkMembers) {
        let (mut sockets, mut of_task) = (BTreeMap::new(), None);
        for (fd, inode) in proc::sockets_of(self.helper.pid) {
            let mut state = self.sockets.get(&inode).copied();
            if matches!(state, Some(State::New | State::Probing(_)))
                && let Some((stream, peer)) = self.helper.connection(fd, inode)
            {
                if let Some(State::Probing(limit)) = state {
                    if TcpInfo::of(&stream).is_some_and(|it| it.unanswered_keepalives() > limit) {
                        connect_unspec(&stream).unwrap_or_default();
                    }
                } else {
                    state = match of_task
                        .get_or_insert_with(|| self.settings(members))
                        .get(&peer)
                    {
                        Some(it) => it.apply(&stream).ok().map(|()| State::Probing(it.probes)),
                        None => Some(State::WithoutKeepalive),
                    };
                }
            }
            sockets.insert(inode, state.unwrap_or(State::New));
        }
        self.sockets = sockets;
    }

    /// Returns the task's settings for each peer: those that probe first, if they differ.
    fn settings(&self, members: &NetworkMembers) -> BTreeMap<Peer, Settings> {
        let mut all = BTreeMap::new();
        let members = members.0.get_or_init(|| processes_by_link("ns/net"));
        for process in members
            .get(&self.namespace)
            .into_iter()
            .flatten()
            .filter_map(Process::open)
        {
            for (fd, inode) in proc::sockets_of(process.pid) {
                if let Some((stream, peer)) = process.connection(fd, inode)
                    && sockopt::socket_keepalive(&stream) == Ok(true)
                    && let Ok(settings) = Settings::of(&stream)
                {
                    let known = all.entry(peer).or_insert(settings);
                    *known = settings.min(*known);
                }
            }
        }
        all
    }
}

/// The processes of each network. They are listed on demand, and once for all tasks.
#[derive(Debug, Default)]
pub struct NetworkMembers(OnceCell<BTreeMap<PathBuf, Vec<i32>>>);

/// Groups the host's processes by the target of a link in their directories.
fn processes_by_link(link: &str) -> BTreeMap<PathBuf, Vec<i32>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        if let Ok(pid) = entry.file_name().to_string_lossy().parse()
            && let Ok(target) = fs::read_link(entry.path().join(link))
        {
            all.entry(target).or_default().push(pid);
        }
    }
    all
}

type Peer = (IpAddr, u16);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Settings {
    idle: Duration,
    interval: Duration,
    probes: u32,
    user_timeout_ms: u32,
}

impl Settings {
    fn of(stream: &TcpStream) -> io::Result<Self> {
        Ok(Self {
            idle: sockopt::tcp_keepidle(stream)?,
            interval: sockopt::tcp_keepintvl(stream)?,
            probes: sockopt::tcp_keepcnt(stream)?,
            user_timeout_ms: sockopt::tcp_user_timeout(stream)?,
        })
    }

    fn apply(&self, stream: &TcpStream) -> io::Result<()> {
        let margin = timeouts::KEEPALIVE_RESET_MARGIN
            .as_secs()
            .div_ceil(self.interval.as_secs().max(1)) as u32;
        sockopt::set_tcp_keepcnt(stream, PROBES_MAX.min(self.probes + margin))?;
        sockopt::set_tcp_keepintvl(stream, self.interval)?;
        sockopt::set_tcp_user_timeout(stream, self.user_timeout_ms)?;
        sockopt::set_socket_keepalive(stream, true)?;
        // ORDER: set the idle time after enabling keepalive, so that the kernel counts the time already spent idle.
        Ok(sockopt::set_tcp_keepidle(stream, self.idle)?)
    }
}

#[derive(Debug)]
struct Process {
    pid: i32,
    pidfd: OwnedFd,
}

impl Process {
    fn open(pid: &i32) -> Option<Self> {
        let pidfd = pidfd_open(Pid::from_raw(*pid)?, PidfdFlags::empty()).ok()?;
        Some(Self { pid: *pid, pidfd })
    }

    /// Copies a socket if it is connected, unless its descriptor has been reused.
    fn connection(&self, fd: RawFd, inode: u64) -> Option<(TcpStream, Peer)> {
        let stream = TcpStream::from(pidfd_getfd(&self.pidfd, fd, PidfdGetfdFlags::empty()).ok()?);
        let peer = stream.peer_addr().ok()?;
        let is_same = rustix::fs::fstat(&stream).ok()?.st_ino == inode;
        is_same.then_some((stream, (peer.ip().to_canonical(), peer.port())))
    }
}
