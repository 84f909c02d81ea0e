//! Sockets in the private networks of tasks.
//!
//! Entering a network namespace needs root, which the forwarder gives up. A helper process keeps it and reads no
//! network input: it receives a namespace from the forwarder, and returns unconnected sockets in it.

use crate::control::{self, Message};
use crate::socket::tcp_socket;
use aurora_model::TaskId;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The first argument that selects the helper.
pub const HELPER_MODE: &str = "sockets";
/// Sockets per request to the helper.
pub(crate) const BATCH: usize = 8;

/// The private networks of this host's tasks.
#[derive(Debug, Default)]
pub struct Networks {
    helper: Option<OwnedFd>,
    /// Whether the helper has exited. Only a new forwarder can start another.
    pub(crate) is_broken: bool,
    pub(crate) namespaces: BTreeMap<TaskId, OwnedFd>,
    /// Unused sockets, by task and whether they are IPv6.
    spare: BTreeMap<(TaskId, bool), Vec<OwnedFd>>,
}

impl Networks {
    /// Starts the helper if the caller is root. It exits when the result is dropped.
    ///
    /// # Errors
    ///
    /// The process cannot be created.
    pub fn start() -> io::Result<Self> {
        let mut networks = Self::default();
        if rustix::process::geteuid().is_root() {
            let (own, other) = socketpair(
                AddressFamily::UNIX,
                SocketType::SEQPACKET,
                SocketFlags::CLOEXEC,
                None,
            )?;
            let mut command = Command::new("/proc/self/exe");
            drop(
                command
                    .current_dir("/")
                    .arg0("aurora-sockets")
                    .arg(HELPER_MODE)
                    .stdin(other)
                    .spawn()?,
            );
            networks.helper = Some(own);
        }
        Ok(networks)
    }

    pub(crate) fn set(&mut self, namespaces: BTreeMap<TaskId, OwnedFd>) {
        self.spare
            .retain(|(task, _), _| namespaces.contains_key(task));
        self.namespaces = namespaces;
    }

    pub(crate) fn socket(&mut self, task: &TaskId, is_ipv6: bool) -> io::Result<OwnedFd> {
        let missing = || io::Error::other("cannot create a socket in the task's network");
        let (helper, namespace) = self
            .helper
            .as_ref()
            .zip(self.namespaces.get(task))
            .ok_or_else(missing)?;
        let spare = self.spare.entry((task.clone(), is_ipv6)).or_default();
        if spare.is_empty() {
            let sent = control::send(helper, &Message::Sockets { is_ipv6 }, &[namespace.as_fd()]);
            let received = sent.and_then(|()| control::receive(helper, spare));
            let is_closed = |it: &io::Error| {
                matches!(
                    it.kind(),
                    io::ErrorKind::BrokenPipe | io::ErrorKind::UnexpectedEof
                )
            };
            self.is_broken = received.as_ref().is_err_and(is_closed);
            received?;
        }
        spare.pop().ok_or_else(missing)
    }
}

/// Runs the helper, with the forwarder at its standard input.
///
/// # Errors
///
/// It cannot return to the host's network.
pub fn serve_sockets() -> io::Result<()> {
    rustix::thread::set_name(c"aurora-sockets")?;
    let enter = |namespace: &OwnedFd| {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
    };
    let (home, mut namespaces) = (File::open("/proc/self/ns/net")?.into(), Vec::new());
    while let Ok(request @ Message::Sockets { is_ipv6 }) =
        control::receive(io::stdin(), &mut namespaces)
    {
        let mut sockets = Vec::new();
        if namespaces.pop().is_some_and(|it| enter(&it).is_ok()) {
            sockets.extend((0..BATCH).filter_map(|_| tcp_socket(is_ipv6).ok()));
            // Return to the host's network, or this process would keep the task's namespace alive after the task.
            enter(&home)?;
        }
        let sockets: Vec<_> = sockets.iter().map(AsFd::as_fd).collect();
        control::send(io::stdin(), &request, &sockets)?;
    }
    Ok(())
}
