//! Starts a `task exec` command in the namespaces of a task.

use super::spawn::{default_signals, drop_privileges, raise_oom_score};
use super::unshare_cgroup_namespace;
use crate::isolation::Restrictions;
use aurora_protocol::order::Identity;
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{SigSet, SigmaskHow, sigprocmask};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{ForkResult, Pid, dup2_stderr, dup2_stdin, dup2_stdout, fork, isatty, setsid};
use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::fchown;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The OOM killer picks an exec command before any process of the task.
const COMMAND_OOM_SCORE: i32 = 1_000;

/// The namespaces that a container may have, in the order they are entered. The mount namespace is last because the
/// host's files are needed until then.
const NAMES: [&str; 5] = ["ipc", "uts", "net", PIDS, "mnt"];
/// The PID namespace of a task's processes, which may be nested in that of its executor.
const PIDS: &str = "pid_for_children";

/// The namespaces in which a process differs from this one.
#[derive(Default)]
pub(crate) struct Namespaces(Vec<(&'static str, File)>);

impl Namespaces {
    /// Opens the namespaces of process `pid`.
    pub(crate) fn of(pid: &str) -> io::Result<Self> {
        let mut found = Vec::new();
        // An executor without root owns its mounts through a user namespace.
        let user = (!nix::unistd::Uid::effective().is_root()
            && Path::new("/proc/self/ns/user").exists())
        .then_some("user");
        for name in user.into_iter().chain(NAMES) {
            let path = Path::new("/proc").join(pid).join("ns").join(name);
            if fs::read_link(&path)? != fs::read_link(format!("/proc/self/ns/{name}"))? {
                found.push((name, File::open(path)?));
            }
        }
        Ok(Self(found))
    }

    /// Whether they include a PID namespace, which only the children of this process will join.
    pub(crate) fn has_pid_namespace(&self) -> bool {
        self.0.iter().any(|(name, _)| *name == PIDS)
    }

    /// Whether the children of process `pid` are in another PID namespace than itself.
    pub(crate) fn is_nested(pid: &str) -> io::Result<bool> {
        let link = |name| fs::read_link(format!("/proc/{pid}/ns/{name}"));
        Ok(link("pid")? != link(PIDS)?)
    }

    pub(crate) fn enter(self) -> io::Result<()> {
        for (_, namespace) in self.0 {
            // SAFETY: the call takes only integers, and the process is single-threaded.
            Errno::result(unsafe { libc::setns(namespace.as_raw_fd(), 0) })?;
        }
        Ok(())
    }
}

/// Forks, and returns the child's PID in the parent.
pub(crate) fn fork_once() -> io::Result<Option<Pid>> {
    // SAFETY: the process is single-threaded, so the child is not limited to async-signal-safe calls.
    Ok(match unsafe { fork() }? {
        ForkResult::Parent { child } => Some(child),
        ForkResult::Child => None,
    })
}

/// Receives one byte with up to three descriptors.
pub(crate) fn receive_files(stream: &UnixStream) -> io::Result<Vec<OwnedFd>> {
    let mut byte = [0];
    let mut data = [IoSliceMut::new(&mut byte)];
    let mut space = nix::cmsg_space!([RawFd; 3]);
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let message = recvmsg::<()>(stream.as_raw_fd(), &mut data, Some(&mut space), flags)?;
    let mut files = Vec::new();
    for part in message.cmsgs()? {
        if let ControlMessageOwned::ScmRights(numbers) = part {
            // SAFETY: the kernel has just created these descriptors for this process.
            files.extend(
                numbers
                    .into_iter()
                    .map(|it| unsafe { OwnedFd::from_raw_fd(it) }),
            );
        }
    }
    Ok(files)
}

/// Replaces stdin, stdout and stderr with the descriptors that the peer sends.
pub(crate) fn take_streams(stream: &UnixStream) -> io::Result<()> {
    let files = receive_files(stream)?;
    let [input, output, errors] = files.as_slice() else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    dup2_stdin(input)?;
    dup2_stdout(output)?;
    dup2_stderr(errors)?;
    Ok(())
}

/// Starts a command as the task's user in a new session. If stdin is a terminal, it becomes the controlling one.
pub(crate) fn spawn_command(
    mut command: Command,
    identity: Identity,
    restrictions: Option<Restrictions>,
    directory: PathBuf,
) -> io::Result<i32> {
    let prepare = move || prepare_command(&identity, restrictions.as_ref(), &directory);
    // SAFETY: the process is single-threaded, so no lock is held in the child and it may allocate.
    unsafe { command.pre_exec(prepare) };
    Ok(command.spawn()?.id().cast_signed())
}

fn prepare_command(
    identity: &Identity,
    restrictions: Option<&Restrictions>,
    directory: &Path,
) -> io::Result<()> {
    setsid()?;
    if isatty(io::stdin())? {
        // SAFETY: the ioctl takes an integer and does not access this process's memory.
        Errno::result(unsafe { libc::ioctl(libc::STDIN_FILENO, libc::TIOCSCTTY, 0) })?;
        if restrictions.is_some() {
            // The agent made the role its owner, and opening `/dev/stdout` checks permissions again.
            fchown(io::stdin(), Some(identity.uid), None).unwrap_or_default();
        }
    }
    // Before switching user, which makes the files in `/proc/self` root-owned.
    raise_oom_score(COMMAND_OOM_SCORE);
    if restrictions.is_some() {
        // Hides the path of the command's cgroup, which the task's /sys/fs/cgroup does not contain.
        unshare_cgroup_namespace()?;
    }
    drop_privileges(identity, restrictions)?;
    // ORDER: as the user, because the image controls what this path resolves to.
    std::env::set_current_dir(directory)?;
    umask(Mode::from_bits_truncate(0o022));
    default_signals()?;
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)?;
    Ok(())
}
