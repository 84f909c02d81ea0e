//! Makes this process one beside those of a task.

use super::spawn::{default_signals, raise_oom_score, switch};
use aurora_protocol::order::Identity;
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{SigSet, SigmaskHow, sigprocmask};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{
    dup2_stderr, dup2_stdin, dup2_stdout, getpid, getsid, isatty, setgroups, setresgid, setresuid,
    setsid,
};
use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::Path;

/// The namespaces that a container may have, in the order in which they are entered: the files of the machine are
/// needed until the last.
const NAMES: [&str; 5] = ["ipc", "uts", "net", "pid", "mnt"];

/// The namespaces in which a process differs from this one.
#[derive(Default)]
pub(crate) struct Namespaces(Vec<(&'static str, File)>);

impl Namespaces {
    /// Opens those of the process `pid`.
    pub(crate) fn of(pid: &str) -> io::Result<Self> {
        let mut found = Vec::new();
        for name in NAMES {
            let path = Path::new("/proc").join(pid).join("ns").join(name);
            if fs::read_link(&path)? != fs::read_link(format!("/proc/self/ns/{name}"))? {
                found.push((name, File::open(path)?));
            }
        }
        Ok(Self(found))
    }

    /// Whether there are other processes in them. This one will not be among those, but its children.
    pub(crate) fn has_processes(&self) -> bool {
        self.0.iter().any(|(name, _)| *name == "pid")
    }

    fn enter(self) -> io::Result<()> {
        for (_, namespace) in self.0 {
            // SAFETY: the call takes numbers, and the program has one thread.
            Errno::result(unsafe { libc::setns(namespace.as_raw_fd(), 0) })?;
        }
        Ok(())
    }
}

/// What such a process is.
pub(crate) struct ExecContext<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) oom_score: i32,
    pub(crate) namespaces: Namespaces,
}

/// Takes the input, the output and the place for errors that somebody has sent over `stream`.
pub(crate) fn take_streams(stream: &UnixStream) -> io::Result<()> {
    let mut byte = [0];
    let mut data = [IoSliceMut::new(&mut byte)];
    let mut space = nix::cmsg_space!([RawFd; 3]);
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let message = recvmsg::<()>(stream.as_raw_fd(), &mut data, Some(&mut space), flags)?;
    let mut files = Vec::new();
    for part in message.cmsgs()? {
        if let ControlMessageOwned::ScmRights(numbers) = part {
            // SAFETY: the kernel has just made them for this process.
            files.extend(
                numbers
                    .into_iter()
                    .map(|it| unsafe { OwnedFd::from_raw_fd(it) }),
            );
        }
    }
    let [input, output, errors] = files.as_slice() else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    dup2_stdin(input)?;
    dup2_stdout(output)?;
    dup2_stderr(errors)?;
    Ok(())
}

/// Gives this process a session of its own, with its input as the terminal if it is one, the task's namespaces and its
/// user.
pub(crate) fn become_visitor(visitor: ExecContext<'_>) -> io::Result<()> {
    // An engine has done that already.
    if getsid(None)? != getpid() {
        setsid()?;
    }
    if isatty(io::stdin())? {
        // SAFETY: the call takes a number, and changes nothing of this program's memory.
        Errno::result(unsafe { libc::ioctl(libc::STDIN_FILENO, libc::TIOCSCTTY, 0) })?;
    }
    // Before the change of user, after which these files are root's.
    raise_oom_score(visitor.oom_score);
    visitor.namespaces.enter()?;
    if visitor.identity.is_switched {
        let (groups, gid, uid) = switch(visitor.identity);
        setgroups(&groups)?;
        setresgid(gid, gid, gid)?;
        setresuid(uid, uid, uid)?;
    }
    umask(Mode::from_bits_truncate(0o022));
    default_signals()?;
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)?;
    Ok(())
}
