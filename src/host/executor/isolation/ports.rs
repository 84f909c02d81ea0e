//! Binds privileged ports for the processes of a task.
//!
//! Capabilities in a user namespace do not apply to the host's network, and the host's `CAP_NET_BIND_SERVICE` would
//! grant every port. So a seccomp filter passes each `bind` to the executor, which binds the caller's socket if the
//! port is one of the task's. Every other call continues with the caller's own privileges: a process gains nothing by
//! changing the arguments after the check.

use super::seccomp::bind_filter;
use crate::os::{SeccompListener, bind_raw, receive_files};
use nix::libc::{self, seccomp_notif};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

/// The size of `sockaddr_storage`.
const ADDRESS_BYTES_MAX: usize = 128;

/// Whether this process can bind the sockets of other users' processes, which needs root and Linux 5.6.
pub fn can_bind_for_tasks() -> bool {
    let own = pidfd_open(rustix::process::getpid(), PidfdFlags::empty());
    let copy = own.and_then(|it| pidfd_getfd(&it, it.as_raw_fd(), PidfdGetfdFlags::empty()));
    rustix::process::geteuid().is_root() && copy.is_ok()
}

/// The lowest port that any user may bind.
pub fn first_unprivileged_port() -> u16 {
    let text = fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start");
    text.ok()
        .and_then(|it| it.trim().parse().ok())
        .unwrap_or(1_024)
}

/// Passes the `bind` calls of this process and its descendants to the [`PortBinder`] at the other end.
/// Must be called as root: a filter would otherwise need `no_new_privs`, which disables `sudo`.
pub(crate) fn intercept_bind(binder: &UnixStream) -> io::Result<()> {
    let listener = SeccompListener::install(&bind_filter())?;
    let fds = [listener.as_fd().as_raw_fd()];
    let (data, rights) = ([IoSlice::new(&[0])], [ControlMessage::ScmRights(&fds)]);
    sendmsg::<()>(binder.as_raw_fd(), &data, &rights, MsgFlags::empty(), None)?;
    Ok(())
}

/// Handles the `bind` calls of a task's processes.
#[derive(Debug)]
pub(crate) struct PortBinder {
    ports: Vec<u16>,
    /// Receives a listener from each process that the executor starts.
    connection: UnixStream,
    /// The other end, for [`intercept_bind`].
    pub(crate) peer: Arc<UnixStream>,
    listeners: Vec<SeccompListener>,
}

impl PortBinder {
    /// Allows the privileged ports among `ports`. Returns `None` if there are none, or the host cannot do that.
    pub(crate) fn new(ports: impl Iterator<Item = u16>) -> io::Result<Option<Self>> {
        let ports: Vec<u16> = ports.filter(|it| (1..1_024).contains(it)).collect();
        if ports.is_empty() || !can_bind_for_tasks() {
            return Ok(None);
        }
        let (connection, peer) = UnixStream::pair()?;
        connection.set_nonblocking(true)?;
        Ok(Some(Self {
            ports,
            connection,
            peer: Arc::new(peer),
            listeners: Vec::new(),
        }))
    }

    pub(crate) fn fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let listeners = self.listeners.iter().map(AsFd::as_fd);
        listeners.chain([self.connection.as_fd()])
    }

    /// Handles at most one call per listener, so that a task cannot starve the executor's loop.
    pub(crate) fn poll(&mut self) {
        let received = receive_files(&self.connection).unwrap_or_default();
        self.listeners
            .extend(received.into_iter().map(SeccompListener));
        self.listeners.retain(|listener| {
            let mut fds = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
            poll(&mut fds, PollTimeout::ZERO).unwrap_or_default();
            let events = fds[0].revents().unwrap_or(PollFlags::empty());
            if events.contains(PollFlags::POLLIN)
                && let Ok(call) = listener.receive()
            {
                listener.respond(call.id, bind(listener, &call, &self.ports));
            }
            // The last process with this filter has exited.
            !events.contains(PollFlags::POLLHUP)
        });
    }
}

/// Performs the call if it binds one of `ports`. Returns `None` otherwise.
fn bind(
    listener: &SeccompListener,
    call: &seccomp_notif,
    ports: &[u16],
) -> Option<nix::Result<()>> {
    // The kernel ignores the upper half of an `int` argument.
    let [fd, pointer, length, ..] = call.data.args;
    let mut buffer = [0; ADDRESS_BYTES_MAX];
    let address = buffer.get_mut(..length as u32 as usize)?;
    let memory = File::open(format!("/proc/{}/mem", call.pid)).ok()?;
    memory.read_exact_at(address, pointer).ok()?;
    if !ports.contains(&port_of(address)?) {
        return None;
    }
    // The caller may be any thread, but a pidfd requires the thread group leader.
    let status = fs::read(format!("/proc/{}/status", call.pid)).ok()?;
    let status = String::from_utf8_lossy(&status);
    let process = status.lines().find_map(|line| line.strip_prefix("Tgid:"))?;
    let process = Pid::from_raw(process.trim().parse().ok()?)?;
    let process = pidfd_open(process, PidfdFlags::empty()).ok()?;
    let socket = pidfd_getfd(process, fd as i32, PidfdGetfdFlags::empty()).ok()?;
    if !listener.is_pending(call.id) {
        return None;
    }
    bind_raw(&socket, address)
}

/// The port in a `sockaddr_in` or `sockaddr_in6`.
fn port_of(address: &[u8]) -> Option<u16> {
    let [family_0, family_1, port_0, port_1] = *address.first_chunk()?;
    let family = i32::from(u16::from_ne_bytes([family_0, family_1]));
    let is_ip = family == libc::AF_INET || family == libc::AF_INET6;
    is_ip.then(|| u16::from_be_bytes([port_0, port_1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ip_addresses_have_a_port() {
        let address = |family: i32| [(family as u16).to_ne_bytes(), 80_u16.to_be_bytes()].concat();
        assert_eq!(port_of(&address(libc::AF_INET)), Some(80));
        assert_eq!(port_of(&address(libc::AF_INET6)), Some(80));
        assert_eq!(port_of(&address(libc::AF_UNIX)), None);
        assert_eq!(port_of(&address(libc::AF_INET)[..3]), None);
    }
}
