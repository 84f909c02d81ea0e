//! Waits for child exits. This uses libc directly because nix fails on real-time signals.

use nix::libc;
use std::io;

/// A child that has exited but has not been reaped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Exited {
    pub(crate) pid: i32,
    /// Exit status or signal number.
    pub(crate) code: i32,
    pub(crate) is_signalled: bool,
}

/// The state of the children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Children {
    Exited(Exited),
    None,
    Running,
}

/// Checks for an exited child without reaping it.
pub(crate) fn peek() -> io::Result<Children> {
    let flags = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
    // SAFETY: all zeroes is a valid value of this plain C structure.
    let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
    // SAFETY: the pointer is to a local `siginfo_t`, which the call fills.
    if unsafe { libc::waitid(libc::P_ALL, 0, &raw mut info, flags) } != 0 {
        let error = io::Error::last_os_error();
        return match error.raw_os_error() {
            Some(libc::ECHILD) => Ok(Children::None),
            _ => Err(error),
        };
    }
    // SAFETY: after a successful call the structure is zero or describes a child.
    let pid = unsafe { info.si_pid() };
    if pid == 0 {
        return Ok(Children::Running);
    }
    Ok(Children::Exited(Exited {
        pid,
        // SAFETY: as above: the structure describes a child.
        code: unsafe { info.si_status() },
        is_signalled: info.si_code != libc::CLD_EXITED,
    }))
}

/// Reaps the zombie `pid`, a child of this process.
pub(crate) fn reap(pid: i32) {
    let mut status = 0;
    // SAFETY: the pointer is to a local integer.
    let reaped = unsafe { libc::waitpid(pid, &raw mut status, libc::WNOHANG) };
    debug_assert_eq!(reaped, pid, "only this thread reaps");
}
