//! Detaches the executor from its parent process.

use nix::errno::Errno;
use nix::libc;
use nix::unistd::{ForkResult, Pid, dup2_stdin, dup2_stdout, fork, pipe2, setsid};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::ExitCode;

/// `clone3` flag that creates the child in the cgroup given by a directory descriptor.
const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;

/// The namespaces that an executor does not share with the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// Mount, PID, UTS and IPC namespaces.
    All,
    /// Only a mount namespace.
    Mounts,
    None,
}

impl Isolation {
    fn flags(self) -> u64 {
        let flags = match self {
            Self::All => {
                libc::CLONE_NEWNS | libc::CLONE_NEWPID | libc::CLONE_NEWUTS | libc::CLONE_NEWIPC
            }
            Self::Mounts => libc::CLONE_NEWNS,
            Self::None => 0,
        };
        flags.unsigned_abs().into()
    }
}

/// The role of this process after the fork.
pub(crate) enum Detached {
    /// The child, which continues in a new session and signals readiness through the pipe.
    Executor(Ready),
    /// The parent, which exits with this code: 0 once the executor is ready.
    Parent(ExitCode),
}

/// Notifies the parent that the executor is ready.
pub(crate) struct Ready(Option<File>);

impl Ready {
    /// Returns a no-op notifier, for an executor without a waiting parent.
    pub(crate) fn noop() -> Self {
        Self(None)
    }

    pub(crate) fn notify(self) -> io::Result<()> {
        self.0.map_or(Ok(()), |mut it| it.write_all(b"r"))
    }
}

/// Forks into a parent that waits for readiness and a daemonized executor. The executor starts in the cgroup directory
/// `cgroup`, if given, and in the new namespaces selected by `isolation`.
pub(crate) fn detach(cgroup: Option<&Path>, isolation: Isolation) -> io::Result<Detached> {
    let (reader, writer) = pipe2(nix::fcntl::OFlag::O_CLOEXEC)?;
    match split(cgroup, isolation)? {
        ForkResult::Parent { .. } => {
            drop(writer);
            let mut byte = [0];
            let code = match File::from(reader).read_exact(&mut byte) {
                Ok(()) => ExitCode::SUCCESS,
                Err(_) => ExitCode::FAILURE,
            };
            Ok(Detached::Parent(code))
        }
        ForkResult::Child => {
            drop(reader);
            setsid()?;
            // Release the parent's stdout, so that its reader does not wait for the executor.
            let null = OpenOptions::new()
                .read(true)
                .write(true)
                .open("/dev/null")?;
            dup2_stdin(&null)?;
            dup2_stdout(&null)?;
            Ok(Detached::Executor(Ready(Some(File::from(writer)))))
        }
    }
}

fn split(cgroup: Option<&Path>, isolation: Isolation) -> io::Result<ForkResult> {
    if isolation != Isolation::None {
        let directory = cgroup.map(File::open).transpose()?;
        super::acquire_capabilities()?;
        return clone(directory.as_ref(), isolation.flags()).map_err(|error| {
            let reason = "failed to create namespaces, which requires CAP_SYS_ADMIN and Linux 5.12";
            io::Error::other(format!("{reason}: {}", io::Error::from(error)))
        });
    }
    if let Some(cgroup) = cgroup {
        match clone(Some(&File::open(cgroup)?), 0) {
            // Older kernels and seccomp filters reject `clone3` or its flag.
            Err(Errno::ENOSYS | Errno::EINVAL | Errno::E2BIG | Errno::EPERM) => {}
            split => return Ok(split?),
        }
    }
    // SAFETY: the process is single-threaded, so the child is not limited to async-signal-safe calls.
    let split = unsafe { fork() }?;
    if let (ForkResult::Child, Some(cgroup)) = (split, cgroup) {
        fs::write(cgroup.join("cgroup.procs"), "0")?;
    }
    Ok(split)
}

/// The kernel's `struct clone_args`.
#[repr(C)]
#[derive(Default)]
struct CloneArgs {
    flags: u64,
    pidfd: u64,
    child_tid: u64,
    parent_tid: u64,
    exit_signal: u64,
    stack: u64,
    stack_size: u64,
    tls: u64,
    set_tid: u64,
    set_tid_size: u64,
    cgroup: u64,
}

/// Forks a child directly into a v2 cgroup. Migrating it afterwards would wait for an RCU grace period.
pub(super) fn clone(cgroup: Option<&File>, namespaces: u64) -> nix::Result<ForkResult> {
    let mut args = CloneArgs {
        flags: namespaces,
        exit_signal: libc::SIGCHLD.unsigned_abs().into(),
        ..CloneArgs::default()
    };
    if let Some(cgroup) = cgroup {
        args.flags |= CLONE_INTO_CGROUP;
        args.cgroup = cgroup.as_raw_fd().unsigned_abs().into();
    }
    // SAFETY: without `CLONE_VM` this is a fork; `args` outlives the call. The process is single-threaded, or the
    // child makes only system calls.
    let pid = unsafe { libc::syscall(libc::SYS_clone3, &raw const args, size_of::<CloneArgs>()) };
    match i32::try_from(Errno::result(pid)?) {
        Ok(0) => Ok(ForkResult::Child),
        Ok(pid) => Ok(ForkResult::Parent {
            child: Pid::from_raw(pid),
        }),
        Err(_) => Err(Errno::EOVERFLOW),
    }
}
