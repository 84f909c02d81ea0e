//! Finds the remaining users of a data directory.
//!
//! The agent's task table covers known tasks. A search of `/proc` covers the rest: processes that survived their task,
//! and tasks from before a reset of the work directory. The search ignores processes with a controlling terminal, so
//! that an operator's shell does not prevent a task from starting.

use super::super::directory::TaskDirectory;
use super::stamp::Record;
use super::store::{OpenError, failed};
use crate::containers::docker::PRIVATE_PREFIX;
use crate::files::subdirectories;
use aurora_base::durable;
use aurora_base::missing::MissingOk;
use aurora_executor::os::proc;
use aurora_model::TaskId;
use aurora_protocol::order::Order;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The file with the [`LastUser`] of an instance's directories.
pub(super) const USER_FILE: &str = ".user";

/// Returns whether a task is known to the agent and not terminal.
pub(super) type IsAlive<'a> = &'a dyn Fn(&TaskId) -> bool;

/// The last task that opened the directories of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastUser {
    pub(super) task: String,
    /// The working directory of its executor, and the parent of its sandbox.
    task_dir: PathBuf,
    /// The directories that it declares.
    pub(super) names: Vec<String>,
    /// The state of each directory that has an identity, including those of earlier tasks.
    #[serde(default)]
    pub(super) records: BTreeMap<String, Record>,
}

impl LastUser {
    pub(super) fn of(order: &Order, task_dir: &Path) -> Self {
        let names = order.runtime.own_data().cloned();
        Self {
            task: order.task.clone(),
            task_dir: task_dir.to_owned(),
            names: names.collect(),
            records: BTreeMap::new(),
        }
    }

    pub(super) fn read(instance: &Path) -> io::Result<Option<Self>> {
        let bytes = fs::read(instance.join(USER_FILE)).missing_ok()?;
        let parsed = bytes.map(|it| serde_json::from_slice(&it)).transpose();
        parsed.map_err(|_| {
            io::Error::other(format!(
                "{USER_FILE} is corrupt. Delete that file once no task uses the data."
            ))
        })
    }

    pub(super) fn write(&self, instance: &Path) -> io::Result<()> {
        durable::write(instance, USER_FILE, &serde_json::to_vec(self)?)
    }

    /// Fails if any process of the `last` task is still running, or a process of a directory's owner has it open.
    /// Processes of the live tasks in the directory `tasks` do not count: they may share the data.
    pub(super) fn check_gone(
        last: Option<&Self>,
        directories: &[PathBuf],
        is_alive: IsAlive<'_>,
        tasks: Option<&Path>,
    ) -> Result<(), OpenError> {
        if let Some(last) = last.filter(|it| is_alive(&TaskId::new(&it.task))) {
            return Err(OpenError::InUse(format!("task {}", last.task)));
        }
        let resolve =
            |path: &PathBuf| Some((path.canonicalize().ok()?, path.metadata().ok()?.uid()));
        let directories: Vec<_> = directories.iter().filter_map(resolve).collect();
        if last.is_none() && directories.is_empty() {
            return Ok(());
        }
        let all = proc::all().map_err(failed(Path::new("/proc")))?;
        let others = tasks.into_iter().flat_map(subdirectories);
        let others = others.filter(|it| last.is_none_or(|last| last.task_dir != *it));
        let others: BTreeMap<_, _> = others.filter_map(|it| Some((inode(&it)?, it))).collect();
        let pids = all.iter().map(|it| it.pid);
        let executors = pids
            .filter(|pid| is_live_executor(*pid, tasks, &others))
            .collect();
        let of_live_tasks = proc::with_descendants(&all, executors);
        for process in all.iter().filter(|it| !of_live_tasks.contains(&it.pid)) {
            let base = PathBuf::from(format!("/proc/{}", process.pid));
            // Any user may enter the directory of a task, but only root and the data's owners can write to the data.
            let may_write = |uid| uid == 0 || directories.iter().any(|it| it.1 == uid);
            let is_leftover = last.is_some_and(|it| points_into(&base.join("cwd"), &it.task_dir))
                && user_of(&base).is_some_and(may_write);
            // The agent itself opens the directories, as when it measures them.
            if u32::try_from(process.pid) == Ok(std::process::id()) {
                continue;
            }
            let is_user = is_leftover || has_open(&base, &directories);
            if is_user && !has_terminal(&base) {
                return Err(OpenError::InUse(format!("process {}", process.pid)));
            }
        }
        Ok(())
    }
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    let found = path.metadata().ok()?;
    Some((found.dev(), found.ino()))
}

/// Whether a process works in one of the task directories in `by_inode`, and that task's executor is alive. Inodes are
/// compared, because a task directory has another path in a container.
fn is_live_executor(
    pid: i32,
    tasks: Option<&Path>,
    by_inode: &BTreeMap<(u64, u64), PathBuf>,
) -> bool {
    let link = PathBuf::from(format!("/proc/{pid}/cwd"));
    let Ok(target) = fs::read_link(&link) else {
        return false;
    };
    // Any other working directory may be on a dead mount, where reading its inode would block.
    if target.parent() != tasks && !target.to_string_lossy().starts_with(PRIVATE_PREFIX) {
        return false;
    }
    let Some(directory) = inode(&link).and_then(|it| by_inode.get(&it)) else {
        return false;
    };
    TaskDirectory::at(directory.clone())
        .is_executor_alive()
        .unwrap_or(false)
}

/// Whether a link in `/proc` leads into `directory`, even if that was deleted.
fn points_into(link: &Path, directory: &Path) -> bool {
    fs::read_link(link).is_ok_and(|target| {
        let target = target.to_string_lossy();
        Path::new(target.trim_end_matches(" (deleted)")).starts_with(directory)
    })
}

/// Returns the real user ID of a process.
fn user_of(process: &Path) -> Option<u32> {
    let status = fs::read(process.join("status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    ids.and_then(|ids| ids.split_whitespace().next()?.parse().ok())
}

/// Whether a process runs as the owner of a directory, and has its working directory or an open file in it.
fn has_open(process: &Path, directories: &[(PathBuf, u32)]) -> bool {
    let uid = user_of(process);
    let mut owned = directories.iter().filter(|(_, owner)| Some(*owner) == uid);
    owned.any(|(directory, _)| {
        let files = fs::read_dir(process.join("fd")).into_iter().flatten();
        let files = files.flatten().map(|entry| entry.path());
        let mut links = files.chain([process.join("cwd")]);
        links.any(|link| points_into(&link, directory))
    })
}

fn has_terminal(process: &Path) -> bool {
    let stat = fs::read(process.join("stat")).unwrap_or_default();
    let stat = String::from_utf8_lossy(&stat);
    // Field 7 of proc_pid_stat(5), the fifth after the command name.
    let fields = stat.rsplit_once(')').map(|(_, rest)| rest);
    let terminal = fields.and_then(|it| it.split_whitespace().nth(4));
    terminal.is_some_and(|it| it != "0")
}
