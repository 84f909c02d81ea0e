//! Spawns a task process with its own session, user and standard streams.

use super::plain_command::PlainCommand;
use super::reopenable_pipe;
use crate::confined::as_user;
use crate::isolation::{Restrictions, intercept_bind};
use aurora_protocol::order::Identity;
use nix::sys::prctl::{set_no_new_privs, set_pdeathsig};
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal, sigprocmask};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Gid, Pid, Uid, getppid, setgroups, setresgid};
use nix::unistd::{setresuid, setsid};
use std::fs::{self, File};
use std::io::{self, PipeWriter};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// The destination of a process's output.
pub(crate) enum Output {
    /// Discarded.
    Nothing,
    /// Both streams to one pipe that the caller reads.
    Pipe,
    /// Each stream to its own pipe.
    Streams {
        stdout: PipeWriter,
        stderr: PipeWriter,
    },
}

/// The command that a process runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Program<'a> {
    /// An argument vector, run without a shell.
    Argv(&'a [String]),
    /// A shell with this command.
    Shell(&'a Path, &'a str),
}

impl Program<'_> {
    fn command(self) -> Command {
        let mut command;
        match self {
            Self::Argv(words) => {
                command = Command::new(words.first().map_or("", String::as_str));
                command.args(words.iter().skip(1));
            }
            Self::Shell(shell, cmdline) => {
                command = Command::new(shell);
                command.arg("-c").arg(cmdline);
            }
        }
        command
    }
}

/// A process to start.
pub(crate) struct Spawn<'a> {
    pub(crate) program: Program<'a>,
    pub(crate) directory: PathBuf,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) identity: &'a Identity,
    /// Set for an isolated task, and for an image that runs without an engine.
    pub(crate) restrictions: Option<Arc<Restrictions>>,
    /// The connection to the task's `PortBinder`, if it has one.
    pub(crate) binder: Option<Arc<UnixStream>>,
    /// Whether this process's children are in a nested PID namespace.
    pub(crate) is_nested: bool,
    /// Minimum `oom_score_adj`; a higher inherited value is kept.
    pub(crate) oom_score: i32,
    /// Whether setuid programs gain no privileges.
    pub(crate) has_no_new_privileges: bool,
    pub(crate) output: Output,
}

/// A spawned process.
pub(crate) struct Spawned {
    pub(crate) pid: i32,
    /// The read end of [`Output::Pipe`].
    pub(crate) pipe: Option<OwnedFd>,
}

/// Setup that the child performs between fork and exec.
struct PreExec {
    parent: Pid,
    directory: PathBuf,
    oom_score: i32,
    has_no_new_privileges: bool,
    identity: Identity,
    restrictions: Option<Arc<Restrictions>>,
    binder: Option<Arc<UnixStream>>,
    is_nested: bool,
    /// Replaces the shell, whose startup costs as much as that of a small program.
    plain: Option<PlainCommand>,
}

impl Spawn<'_> {
    /// Spawns the process.
    pub(crate) fn start(self) -> io::Result<Spawned> {
        let preparation = PreExec {
            parent: nix::unistd::getpid(),
            directory: self.directory.clone(),
            oom_score: self.oom_score,
            has_no_new_privileges: self.has_no_new_privileges,
            identity: self.identity.clone(),
            restrictions: self.restrictions,
            binder: self.binder,
            is_nested: self.is_nested,
            plain: match self.program {
                Program::Shell(shell, cmdline) if shell.ends_with("bash") => {
                    PlainCommand::parse(cmdline, &self.environment)
                }
                Program::Argv(_) | Program::Shell(..) => None,
            },
        };
        // A Docker image can replace /dev with a volume.
        let null = as_user(self.identity, || {
            File::options().read(true).write(true).open("/dev/null")
        })?;
        let mut command = self.program.command();
        command
            .env_clear()
            .envs(self.environment)
            .stdin(null.try_clone()?);
        let pipe = match self.output {
            Output::Nothing => {
                command.stdout(null.try_clone()?).stderr(null);
                None
            }
            Output::Pipe => {
                let (reader, writer) = reopenable_pipe()?;
                command.stdout(writer.try_clone()?).stderr(writer);
                Some(OwnedFd::from(reader))
            }
            Output::Streams { stdout, stderr } => {
                command.stdout(stdout).stderr(stderr);
                None
            }
        };
        // SAFETY: the process is single-threaded, so no lock is held in the child and it may allocate.
        unsafe { command.pre_exec(move || preparation.run()) };
        let child = command.spawn()?;
        Ok(Spawned {
            pid: i32::try_from(child.id()).map_err(io::Error::other)?,
            pipe,
        })
    }
}

/// Permanently changes the user and groups of this process, if the identity requires it.
pub fn set_ids(identity: &Identity) -> io::Result<()> {
    if identity.is_switched {
        let groups: Vec<_> = identity.groups.iter().copied().map(Gid::from_raw).collect();
        let (uid, gid) = (Uid::from_raw(identity.uid), Gid::from_raw(identity.gid));
        setgroups(&groups)?;
        setresgid(gid, gid, gid)?;
        setresuid(uid, uid, uid)?;
    }
    Ok(())
}

pub(super) fn drop_privileges(
    identity: &Identity,
    restrictions: Option<&Restrictions>,
) -> io::Result<()> {
    match restrictions {
        Some(restrictions) => restrictions.apply(identity),
        None => set_ids(identity).and_then(|()| super::ambient::raise()),
    }
}

/// Resets all signal dispositions, so that a task does not inherit signals ignored by the agent's parent.
pub(super) fn default_signals() -> io::Result<()> {
    let fixed = [Signal::SIGKILL, Signal::SIGSTOP];
    for which in Signal::iterator().filter(|which| !fixed.contains(which)) {
        // SAFETY: `SIG_DFL` installs no handler.
        unsafe { signal(which, SigHandler::SigDfl) }?;
    }
    Ok(())
}

/// Raises `oom_score_adj` to at least the given value. The agent and its executors may be protected from the OOM
/// killer, but a task must not inherit that. Raising one's own score requires no privilege.
pub(super) fn raise_oom_score(min_score: i32) {
    const SCORE: &str = "/proc/self/oom_score_adj";
    let own = fs::read_to_string(SCORE).ok();
    let own: Option<i32> = own.and_then(|text| text.trim().parse().ok());
    if own.is_some_and(|own| own < min_score) {
        // Best effort: the task runs even if the host forbids this.
        fs::write(SCORE, min_score.to_string()).unwrap_or_default();
    }
}

impl PreExec {
    fn run(&self) -> io::Result<()> {
        setsid()?;
        // Before switching user, which makes the files in `/proc/self` root-owned.
        raise_oom_score(self.oom_score);
        if self.is_nested {
            crate::root::replace_proc()?;
        }
        if let Some(binder) = &self.binder {
            intercept_bind(binder)?;
        }
        drop_privileges(&self.identity, self.restrictions.as_deref())?;
        if self.has_no_new_privileges {
            set_no_new_privs()?;
        }
        // ORDER: as the user, because the image controls what this path resolves to.
        std::env::set_current_dir(&self.directory)?;
        // After switching user, which clears this setting. The shell must not outlive its executor.
        set_pdeathsig(Signal::SIGKILL)?;
        // Detect an executor that died before `set_pdeathsig`. A process in a nested PID namespace cannot see its
        // parent, but is killed with the parent's namespace.
        if !self.is_nested && getppid() != self.parent {
            return Err(io::Error::from(io::ErrorKind::BrokenPipe));
        }
        umask(Mode::from_bits_truncate(0o022));
        default_signals()?;
        sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)?;
        self.plain.as_ref().and_then(PlainCommand::exec);
        Ok(())
    }
}
