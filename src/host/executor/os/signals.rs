//! Signal helpers.

use nix::sys::signal::{SigHandler, Signal, killpg, signal};
use nix::unistd::Pid;

/// Restores the default SIGCHLD disposition. If the parent ignored SIGCHLD, the kernel would not report child exits.
pub(crate) fn reset_sigchld() -> nix::Result<()> {
    // SAFETY: `SIG_DFL` installs no handler.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }.map(drop)
}

/// Signals a process group whose leader has not been reaped yet. The group may be empty.
pub(crate) fn signal_group(leader: i32, signal: Signal) {
    killpg(Pid::from_raw(leader), signal).unwrap_or_default();
}
