//! Polling of file descriptors.

use aurora_base::clock::{self, Instant};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::os::fd::BorrowedFd;
use std::time::Duration;

/// Returns a poll entry for either writing or reading.
pub(crate) fn interest((fd, wants_write): (BorrowedFd<'_>, bool)) -> PollFd<'_> {
    if wants_write {
        PollFd::new(fd, PollFlags::POLLOUT)
    } else {
        PollFd::new(fd, PollFlags::POLLIN)
    }
}

/// Blocks until a descriptor is ready, a signal arrives or the deadline passes.
pub(crate) fn wait_ready(fds: &mut [PollFd<'_>], deadline: Option<Instant>) {
    let timeout = deadline.map_or(PollTimeout::NONE, |due| {
        // Round up, so that the deadline has passed when `poll` returns.
        let wait = due.since(clock::now()) + Duration::from_millis(1);
        PollTimeout::try_from(wait).unwrap_or(PollTimeout::MAX)
    });
    match poll(fds, timeout) {
        Ok(_) | Err(Errno::EINTR) => {}
        Err(error) => panic!("poll failed: {}", std::io::Error::from(error)),
    }
}
