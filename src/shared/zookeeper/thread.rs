//! Runs a registration on a dedicated thread, for processes that have threads and name resolution.

use super::registration::{Registration, RegistrationEvent};
use crate::timeouts;
use aurora_base::address::HostPort;
use aurora_base::clock::{self, Instant};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::io::Read;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

/// Resolves names. A failure for one name does not affect the others.
pub(super) fn resolve(names: &[(String, u16)]) -> Vec<SocketAddr> {
    let find = |(host, port): &(String, u16)| HostPort::new(host, *port).resolve();
    names.iter().flat_map(find).collect()
}

/// Waits until one of the sockets is ready or the deadline has passed.
pub(super) fn wait(fds: &[(BorrowedFd<'_>, bool)], deadline: Instant) {
    let flags = |wants_write| {
        if wants_write {
            PollFlags::POLLIN | PollFlags::POLLOUT
        } else {
            PollFlags::POLLIN
        }
    };
    let mut fds: Vec<PollFd<'_>> = fds
        .iter()
        .map(|(fd, wants_write)| PollFd::new(*fd, flags(*wants_write)))
        .collect();
    // Round up, so that the deadline has passed when the wait returns.
    let left = deadline.since(clock::now()) + Duration::from_millis(1);
    let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
    match poll(&mut fds, timeout) {
        Ok(_) | Err(Errno::EINTR) => {}
        Err(error) => panic!("poll failed on open descriptors: {error}"),
    }
}

/// Maintains a registration until it is dropped, which closes the session.
#[derive(Debug)]
pub struct RegistrationThread {
    /// Closed to stop the thread.
    end: Option<UnixStream>,
    thread: Option<JoinHandle<()>>,
}

impl RegistrationThread {
    /// Starts the thread, which passes each event to `report`.
    ///
    /// # Errors
    ///
    /// If the thread or its socket cannot be created.
    pub fn start(
        registration: Registration,
        report: impl FnMut(RegistrationEvent) + Send + 'static,
    ) -> std::io::Result<Self> {
        let (end, ended) = UnixStream::pair()?;
        ended.set_nonblocking(true)?;
        let keep = || keep(registration, ended, report);
        let thread = Builder::new().name("zookeeper".to_owned()).spawn(keep)?;
        Ok(Self {
            end: Some(end),
            thread: Some(thread),
        })
    }
}

impl Drop for RegistrationThread {
    fn drop(&mut self) {
        self.end = None;
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            log::error!("the ZooKeeper registration thread panicked");
        }
    }
}

fn keep(
    mut registration: Registration,
    mut ended: UnixStream,
    mut report: impl FnMut(RegistrationEvent),
) {
    let mut end = Instant::NEVER;
    while !registration.has_left() && clock::now() < end {
        while let Some(notice) = registration.poll(clock::now()) {
            report(notice);
        }
        if let Some(names) = registration.unresolved_names() {
            let addresses = resolve(names);
            registration.set_addresses(clock::now(), addresses);
            continue;
        }
        let deadline = registration.deadline().min(end);
        let mut fds: Vec<_> = registration.fd().into_iter().collect();
        if end == Instant::NEVER {
            fds.push((ended.as_fd(), false));
        }
        wait(&fds, deadline);
        drop(fds);
        if end == Instant::NEVER && matches!(ended.read(&mut [0]), Ok(0)) {
            registration.leave();
            end = clock::now() + timeouts::LEAVE;
        }
    }
}
