//! The cluster's executor wrapper (`-thermos_executor_path` and its resources).
//!
//! A wrapper runs as the agent's user, so the task's user must not be able to modify it. It and its files are copied
//! into a directory next to the sandbox, which the wrapper receives as `MESOS_SANDBOX` and which contains a link to the
//! sandbox. The executor takes the lock itself, no matter how it is started, so nothing else depends on the wrapper.

use super::local_task::LocalTask;
use super::starter::{starter, with_program};
use crate::os::OrphanProcesses;
use crate::timeouts;
use aurora_base::clock;
use aurora_base::missing::MissingOk;
use aurora_executor::paths;
use aurora_net::rt;
use aurora_protocol::order::Order;
use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, Uid};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};

const WRITABLE_BY_OTHERS: u32 = 0o022;

/// The outcome of waiting for a wrapper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitOutcome {
    Exited,
    /// The wait timed out, or the task was killed.
    TimedOut,
}

/// Runs the wrapper until it exits or times out.
pub(super) async fn run(
    task: &mut LocalTask,
    wrapper: &Path,
    words: Vec<String>,
) -> io::Result<()> {
    let mut command = command(task, wrapper, words)?;
    let (shared, id) = (task.shared.clone(), task.id.clone());
    let spawned = rt::unblock(move || {
        shared.limiter.confine(&id)?.apply(&mut command)?;
        command
            .spawn()
            .map_err(|error| with_program(&command, &error))
    });
    let mut child: Child = spawned.await?;
    let group = Pid::from_raw(i32::try_from(child.id()).map_err(io::Error::other)?);
    let waited = wait(task, group).await;
    // Kill what remains in its process group. The wrapper is not reaped yet, so the group ID cannot have been reused.
    killpg(group, Signal::SIGKILL).unwrap_or_default();
    let status = rt::unblock(move || child.wait()).await?;
    let is_started = task.history.header.is_some();
    if waited? == WaitOutcome::Exited && !status.success() && !is_started {
        let words = task.last_log_line();
        return Err(io::Error::other(format!("wrapper: {status}: {words}")));
    }
    Ok(())
}

/// Waits until the wrapper exits or times out, publishing the executor's reports in the meantime.
async fn wait(task: &mut LocalTask, pid: Pid) -> io::Result<WaitOutcome> {
    let mut deadline = clock::now() + timeouts::WRAPPER_START;
    let (mut is_started, mut has_exited) = (false, false);
    loop {
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        task.publish_updates().await?;
        let header = task.history.header.is_some();
        match waitid(Id::Pid(pid), flags)? {
            WaitStatus::StillAlive => {}
            WaitStatus::Exited(_, 0) if header => return Ok(WaitOutcome::Exited),
            // A background process of the wrapper may be about to start the executor.
            WaitStatus::Exited(_, 0) if !has_exited => {
                has_exited = true;
                deadline = deadline.min(clock::now() + timeouts::WRAPPER_EXIT);
            }
            WaitStatus::Exited(_, 0) => {}
            _ => return Ok(WaitOutcome::Exited),
        }
        if header && !is_started {
            is_started = true;
            deadline = deadline.min(clock::now() + timeouts::WRAPPER_EXIT);
        }
        if task.killed_at().is_some() || clock::now() >= deadline {
            return Ok(WaitOutcome::TimedOut);
        }
        task.wait_or_woken(timeouts::WRAPPER_POLL_INTERVAL).await;
    }
}

fn command(task: &LocalTask, wrapper: &Path, words: Vec<String>) -> io::Result<Command> {
    let path = task.directory.path();
    let wrapper_dir = path.join(paths::WRAPPER);
    let name = wrapper.file_name().unwrap_or_default();
    let mut command = starter(&wrapper_dir.join(name), &task.directory, words)?;
    command
        .current_dir(&wrapper_dir)
        .env(paths::TASK_DIR_VARIABLE, path)
        // Also identifies its processes: see `kill`.
        .env("HOME", &wrapper_dir)
        .env("MESOS_DIRECTORY", &wrapper_dir)
        .env("MESOS_EXECUTOR_ID", format!("thermos-{}", task.id))
        .env("MESOS_SANDBOX", &wrapper_dir)
        .stdout(task.directory.open_journal()?)
        .process_group(0);
    Ok(command)
}

/// Kills the wrapper staged in `wrapper_dir`, and its children, which must not include an executor. Returns the number
/// of processes killed.
pub(super) fn kill(wrapper_dir: &Path) -> io::Result<usize> {
    if wrapper_dir.exists() {
        OrphanProcesses::new(wrapper_dir, BTreeMap::new(), 0).kill()
    } else {
        Ok(0)
    }
}

/// Copies the wrapper and its files into `wrapper_dir`. The error is the task's failure message.
pub(super) fn stage(wrapper_dir: &Path, order: &Order) -> Result<(), String> {
    let removed = fs::remove_dir_all(wrapper_dir).missing_ok();
    let created = removed.and_then(|_| DirBuilder::new().mode(0o755).create(wrapper_dir));
    let created = created.and_then(|()| {
        symlink(
            Path::new("..").join(paths::SANDBOX),
            wrapper_dir.join("sandbox"),
        )
    });
    created.map_err(|error| format!("Failed to prepare the executor's directory: {error}"))?;
    let wrapper = order.wrapper.iter();
    for file in wrapper.chain(&order.wrapper_files) {
        copy(Path::new(file), wrapper_dir)
            .map_err(|error| format!("Failed to copy '{file}' for the executor: {error}"))?;
    }
    Ok(())
}

fn copy(from: &Path, wrapper_dir: &Path) -> io::Result<()> {
    let name = from.file_name();
    let name = name.filter(|_| from.is_absolute());
    let name = name.ok_or_else(|| io::Error::other("not an absolute file path"))?;
    let mut file = File::open(from)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    // The copy runs as root.
    let is_foreign = metadata.uid() != 0 || metadata.mode() & WRITABLE_BY_OTHERS != 0;
    if Uid::effective().is_root() && is_foreign {
        let reason =
            "the agent runs as root, so the file must be owned by root and not writable by others";
        return Err(io::Error::other(reason));
    }
    let mut options = OpenOptions::new();
    let to = options.write(true).create_new(true).mode(0o700);
    let mut to = to.open(wrapper_dir.join(name))?;
    io::copy(&mut file, &mut to)?;
    to.set_permissions(Permissions::from_mode(0o755))
}
