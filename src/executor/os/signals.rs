//! Signals to others, whose receiver may be gone, and those of the kernel.

use nix::sys::signal::{SigHandler, Signal, killpg, signal};
use nix::unistd::Pid;

/// Has the kernel report ended children, which it does not if the starter ignored SIGCHLD.
pub(crate) fn hear_of_children() -> nix::Result<()> {
    // SAFETY: the default runs no code of this program.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }.map(drop)
}

/// Signals a process group whose leader is not reaped yet. The group may well be empty.
pub(crate) fn signal_group(leader: i32, signal: Signal) {
    killpg(Pid::from_raw(leader), signal).unwrap_or_default();
}
