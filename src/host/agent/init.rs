//! A minimal init for running the agent as PID 1 of a container.
//!
//! Orphaned processes, including executors, become children of PID 1 and stay zombies until it reaps them. But a
//! process that reaps everything would also consume the exit status of children that the agent waits for. An agent that
//! is PID 1 therefore re-executes itself as a child, and the parent only forwards signals and reaps.

use super::os;
use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Environment variable that marks an agent whose parent is this init.
const UNDER_INIT_VARIABLE: &str = "AURORA_BELOW_FIRST";

/// Whether this process is PID 1.
pub fn is_init() -> bool {
    std::process::id() == 1
}

/// Whether this process was started by [`run_as_init`].
pub fn is_under_init() -> bool {
    std::env::var_os(UNDER_INIT_VARIABLE).is_some()
}

/// Runs the agent with the flags `args` as a child and returns its exit status. Must be called before any thread is
/// started.
///
/// # Errors
///
/// The agent cannot be started.
pub fn run_as_init(args: &[String]) -> io::Result<u8> {
    let mut set = SigSet::empty();
    for signal in [
        Signal::SIGCHLD,
        Signal::SIGHUP,
        Signal::SIGINT,
        Signal::SIGPWR,
        Signal::SIGTERM,
        Signal::SIGUSR1,
        Signal::SIGUSR2,
    ] {
        set.add(signal);
    }
    set.thread_block()?;
    let mut command = Command::new(std::env::current_exe()?);
    command
        .arg0("aurora-agent")
        .args(args)
        .env(UNDER_INIT_VARIABLE, "1");
    // The agent must not inherit the blocked signals.
    os::confine(&mut command, Vec::new(), Vec::new());
    let agent = Pid::from_raw(i32::try_from(command.spawn()?.id()).map_err(io::Error::other)?);
    loop {
        match set.wait() {
            Ok(Signal::SIGCHLD) => {
                if let Some(status) = reap(agent)? {
                    return Ok(status);
                }
            }
            // The agent may have just exited.
            Ok(signal) => kill(agent, signal).unwrap_or_default(),
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Reaps all exited children. If the agent is among them, returns its exit status, using the shell convention for
/// signals.
fn reap(agent: Pid) -> io::Result<Option<u8>> {
    let mut status = None;
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return Ok(status),
            Ok(WaitStatus::Exited(pid, code)) if pid == agent => {
                status = Some(u8::try_from(code).unwrap_or(u8::MAX));
            }
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == agent => {
                status = Some(u8::try_from(128 + signal as i32).unwrap_or(u8::MAX));
            }
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}
