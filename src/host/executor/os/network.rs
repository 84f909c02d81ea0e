//! System calls for a private network.

use super::detach::clone;
use super::spawn::default_signals;
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::Signal;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use nix::unistd::{ForkResult, dup2_stderr, setsid};
use std::fs::File;
use std::io::{self, PipeWriter, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// Brings up the interface `lo` of this thread's network.
pub(crate) fn set_loopback_up() -> io::Result<()> {
    let (family, kind) = (AddressFamily::Inet, SockType::Datagram);
    let socket = socket(family, kind, SockFlag::SOCK_CLOEXEC, None)?;
    // `struct ifreq`: the name in 16 bytes, then the flags.
    let mut request = [0; size_of::<libc::ifreq>()];
    request[..2].copy_from_slice(b"lo");
    request[16..18].copy_from_slice(&(libc::IFF_UP as u16).to_ne_bytes());
    // SAFETY: the kernel only reads the request, which has the size that it expects.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS as _, &request) };
    Ok(Errno::result(result).map(drop)?)
}

/// Starts a program in its own session and mount namespace, and in the v2 `cgroup` if given. The child runs `prepare`
/// first. Its standard error is `errors`, which also receives the reason if it cannot start.
pub(crate) fn spawn_helper(
    mut command: Command,
    cgroup: Option<&Path>,
    errors: PipeWriter,
    prepare: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let cgroup = cgroup.map(File::open).transpose()?;
    let flags = libc::CLONE_NEWNS.unsigned_abs().into();
    if let ForkResult::Parent { .. } = clone(cgroup.as_ref(), flags)? {
        return Ok(());
    }
    // The helper must survive a signal to all of the task's processes,
    // and a write to `errors` after the reader has closed.
    let signals = Signal::SIGHUP | Signal::SIGINT | Signal::SIGTERM | Signal::SIGPIPE;
    let block = move || Ok(signals.thread_set_mask()?);
    // SAFETY: the process is single-threaded, and `exec` does not fork.
    unsafe { command.pre_exec(block) };
    let run = || {
        dup2_stderr(&errors)?;
        setsid()?;
        default_signals()?;
        prepare()?;
        Err::<(), _>(command.exec())
    };
    if let Err(error) = run() {
        writeln!(&errors, "cannot run it: {error}").unwrap_or_default();
    }
    // SAFETY: exits without running the parent's cleanup a second time.
    unsafe { libc::_exit(1) }
}
