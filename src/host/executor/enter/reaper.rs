//! Supervises a `task exec` command, so that none of its processes outlives it, its client or the agent.
//!
//! This process is a subreaper, so every process of the command remains its descendant, even after `setsid` or a double
//! fork. The agent holds the other end of stdout and stderr; a hangup there means that it has died or closed the
//! session.

use crate::os::{Children, peek, proc, reap, signal_group, wait_ready};
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use nix::poll::{PollFd, PollFlags};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{Pid, getpid};
use std::io;
use std::os::fd::AsFd;

/// Rounds of SIGKILL, after which a process is considered stuck in the kernel.
const KILL_ROUNDS: u32 = 500;

/// The next step of the termination.
#[derive(Clone, Copy)]
enum Phase {
    Running,
    HangUp(Instant),
    Kill(Instant, u32),
}

/// Reaps all children that have exited, and stores the status of `child`. Returns whether any are left.
fn reap_all(child: i32, status: &mut Option<u8>) -> io::Result<bool> {
    loop {
        let exited = match peek()? {
            Children::Exited(exited) => exited,
            Children::None => return Ok(false),
            Children::Running => return Ok(true),
        };
        reap(exited.pid);
        if exited.pid == child {
            let code = exited.code + if exited.is_signalled { 128 } else { 0 };
            status.get_or_insert(u8::try_from(code).unwrap_or(u8::MAX));
        }
    }
}

fn signal_descendants(signals: &[Signal]) {
    for process in proc::descendants_of(getpid().as_raw()).unwrap_or_default() {
        proc::signal_in_order(&process, signals);
    }
}

/// Forwards signals to the process group of `child`, and returns its exit status once all descendants are gone. SIGHUP
/// terminates them all. Signals must be blocked.
pub(super) fn supervise(child: i32) -> io::Result<u8> {
    let flags = SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK;
    let signals = SignalFd::with_flags(&SigSet::all(), flags)?;
    let (stdout, stderr) = (io::stdout(), io::stderr());
    let (mut status, mut phase) = (None, Phase::Running);
    let mut is_hung_up = false;
    while reap_all(child, &mut status)? {
        let now = clock::now();
        phase = match phase {
            Phase::Running if is_hung_up => Phase::HangUp(now),
            Phase::Running if status.is_some() => Phase::HangUp(now + timeouts::COMMAND_LINGER),
            Phase::HangUp(due) if now >= due => {
                // A stopped process could not act on SIGHUP.
                signal_descendants(&[Signal::SIGHUP, Signal::SIGCONT]);
                Phase::Kill(now + timeouts::COMMAND_GRACE, 0)
            }
            Phase::Kill(_, KILL_ROUNDS) => break,
            Phase::Kill(due, round) if now >= due => {
                signal_descendants(&[Signal::SIGKILL]);
                Phase::Kill(now + timeouts::COMMAND_KILL_INTERVAL, round + 1)
            }
            unchanged => unchanged,
        };
        let mut fds = vec![PollFd::new(signals.as_fd(), PollFlags::POLLIN)];
        let deadline = match phase {
            Phase::Running => {
                let outputs = [stdout.as_fd(), stderr.as_fd()];
                fds.extend(outputs.map(|fd| PollFd::new(fd, PollFlags::empty())));
                None
            }
            Phase::HangUp(due) | Phase::Kill(due, _) => Some(due),
        };
        wait_ready(&mut fds, deadline);
        is_hung_up |= fds[1..].iter().any(|fd| fd.any() == Some(true));
        while let Ok(Some(info)) = signals.read_signal() {
            match Signal::try_from(info.ssi_signo.cast_signed()) {
                Ok(Signal::SIGHUP) => is_hung_up = true,
                Ok(Signal::SIGCHLD) | Err(_) => {}
                Ok(signal) if status.is_none() => signal_group(child, signal),
                Ok(_) => {}
            }
        }
    }
    Ok(status.unwrap_or(u8::MAX))
}

/// Forwards signals to a supervisor in another PID namespace, and returns its exit status. Signals must be blocked.
pub(super) fn relay(child: Pid) -> io::Result<u8> {
    // `SigSet::wait` panics on a real-time signal.
    let signals = SignalFd::with_flags(&SigSet::all(), SfdFlags::SFD_CLOEXEC)?;
    let mut status = None;
    while reap_all(child.as_raw(), &mut status)? {
        let info = signals.read_signal().ok().flatten();
        match info.and_then(|it| Signal::try_from(it.ssi_signo.cast_signed()).ok()) {
            Some(Signal::SIGCHLD) | None => {}
            Some(signal) => kill(child, signal).unwrap_or_default(),
        }
    }
    Ok(status.unwrap_or(u8::MAX))
}
