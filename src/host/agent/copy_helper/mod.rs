//! The task side of `aurora task cp`: the agent binary, re-executed under another name.
//!
//! It enters the task's file system, switches to the task's user, and then writes a tar stream to stdout or reads one
//! from stdin. It runs nothing from the task, so it works with any image and any version of the executor.

mod view;

use crate::host::TaskDirectory;
use aurora_archive::{Devices, FileAccess, block_staging, pack, source_name, unpack};
use aurora_executor::confinement;
use aurora_executor::layout::SandboxLayout;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, raise};
use nix::sys::stat::{Mode, umask};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The program name that selects the helper.
pub const NAME: &str = "aurora-copy-helper";

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Direction {
    Download,
    Upload,
}

/// The helper's only argument. Both sides are the same build.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CopyRequest {
    pub(crate) direction: Direction,
    /// The path to copy: absolute, or relative as in [`SandboxLayout::resolve`].
    pub(crate) path: String,
    /// The task directory.
    pub(crate) directory: PathBuf,
    /// Process ID and start time of the executor; `None` if the task has terminated.
    pub(crate) executor: Option<(i32, u64)>,
}

impl CopyRequest {
    pub(crate) fn command(&self) -> io::Result<Command> {
        // Also works after a package upgrade has replaced the file.
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).arg(serde_json::to_string(self)?);
        Ok(command)
    }

    /// Applies the task's resource limits, and switches to its file system and user. Also returns the path to copy,
    /// relative to the new current directory.
    fn enter(&self) -> io::Result<(FileAccess, &Path)> {
        // Only closed streams end a copy, so that its staged files are always removed.
        SigSet::all().thread_block()?;
        confinement::enter()?;
        // The agent may be exempt from OOM kills; a copy is not.
        fs::write("/proc/self/oom_score_adj", "1000").unwrap_or_default();
        let directory = TaskDirectory::at(self.directory.clone());
        let order = directory.read_order()?.ok_or(io::ErrorKind::NotFound)?;
        let devices = if order.container.is_docker() {
            Devices::Null
        } else {
            Devices::All
        };
        let access = FileAccess::new(devices)?;
        let sandbox = view::enter(&directory, &order, self.executor)?;
        let (base, path) = SandboxLayout::of(&order).resolve(&self.path);
        std::env::set_current_dir(sandbox.join(base))?;
        umask(Mode::from_bits_truncate(0o022));
        std::thread::Builder::new().spawn(exit_on_hangup)?;
        Ok((access, Path::new(path)))
    }

    fn run(&self) -> io::Result<()> {
        let (access, path) = self
            .enter()
            .map_err(|error| io::Error::other(format!("cannot enter the task: {error}")))?;
        match self.direction {
            // The client would name the downloaded directory `~`.
            Direction::Download if source_name(path) != source_name(Path::new(&self.path)) => Err(
                io::Error::other("to copy the contents of HOME, write ~/. as the path"),
            ),
            Direction::Download => {
                // `Stdout` would buffer by line.
                let out = File::from(io::stdout().as_fd().try_clone_to_owned()?);
                pack(&access, path, source_name(path), out, &mut |it| report(&it))
            }
            Direction::Upload => unpack(&access, io::stdin(), None, path),
        }
    }
}

/// Kills the helper when the agent has died or closed the copy. The main thread may be blocked on a FIFO.
fn exit_on_hangup() {
    let stderr = io::stderr();
    let mut fds = [PollFd::new(stderr.as_fd(), PollFlags::empty())];
    while poll(&mut fds, PollTimeout::NONE).is_err() {}
    let _guard = block_staging();
    raise(Signal::SIGKILL).unwrap_or_default();
}

fn report(message: &str) {
    writeln!(io::stderr(), "{message}").unwrap_or_default();
}

/// Runs the helper. Must be called before any thread is started.
pub fn main(args: &[String]) -> ExitCode {
    let request = serde_json::from_str::<CopyRequest>(args.first().map_or("", String::as_str));
    match request.map_err(io::Error::from).and_then(|it| it.run()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            report(&error.to_string());
            ExitCode::FAILURE
        }
    }
}
