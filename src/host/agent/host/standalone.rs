//! Runs a task without an agent, for the `thermos` command.
//!
//! Its directory has the same layout as that of an agent's task, so the same tools can display it. Limits, fetching and
//! containers are not supported.

use super::access_check;
use super::config::HostConfig;
use super::directory::{History, TaskDirectory};
use super::launch::to_stored;
use super::starter::{starter, with_program};
use crate::os::{UserError, identity_of};
use aurora_executor::states;
use aurora_model::{LaunchOrder, TaskId, TaskState};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, chown, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

/// The `argv[0]` under which this binary acts as the executor.
const EXECUTOR: &str = "aurora-executor";
/// The tasks directory, relative to the root.
const TASKS: &str = "tasks";

/// Why a standalone task did not start.
#[derive(Debug, thiserror::Error)]
pub enum StandaloneError {
    /// Its files cannot be written, or its executor cannot be run.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// Its ID is taken.
    #[error("task {0} already exists")]
    Exists(TaskId),
    /// Its user cannot be looked up.
    #[error(transparent)]
    User(#[from] UserError),
    /// The caller cannot switch to this user.
    #[error("only root can run a task as '{0}'")]
    NotRoot(String),
    /// Its user cannot reach the sandbox. Holds the advice.
    #[error("{0}")]
    SandboxClosed(String),
    /// Its executor failed, with this last log line.
    #[error("the executor exited: {0}")]
    Exited(String),
}

/// A task to run without an agent.
#[derive(Clone, Debug)]
pub struct StandaloneTask {
    /// The task to run.
    pub order: LaunchOrder,
    /// The user to run as. Only root can choose another user.
    pub user: String,
    /// A directory to use as the sandbox instead of a new one. Created if it does not exist.
    pub sandbox: Option<PathBuf>,
}

/// A started task.
#[derive(Debug)]
pub struct StandaloneRun {
    directory: TaskDirectory,
    history: History,
}

impl StandaloneTask {
    /// Starts the task in a directory under `root`. It keeps running if this process exits.
    ///
    /// # Errors
    ///
    /// The task was not started, and its directory has been removed.
    pub fn start(&self, root: &Path, hostname: &str) -> Result<StandaloneRun, StandaloneError> {
        let tasks = root.join(TASKS);
        DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(&tasks)
            .map_err(|error| {
                io::Error::new(error.kind(), format!("{}: {error}", root.display()))
            })?;
        let directory = TaskDirectory::of(&tasks, &self.order.task);
        if directory.path().exists() {
            return Err(StandaloneError::Exists(self.order.task.clone()));
        }
        let started = self.start_in(&directory, &tasks, hostname);
        if started.is_err() {
            directory.remove()?;
        }
        started.map(|()| StandaloneRun {
            directory,
            history: History::default(),
        })
    }

    fn start_in(
        &self,
        directory: &TaskDirectory,
        tasks: &Path,
        hostname: &str,
    ) -> Result<(), StandaloneError> {
        let identity = identity_of(&self.user, true)?;
        if identity.user != self.user {
            return Err(StandaloneError::NotRoot(self.user.clone()));
        }
        let sandbox_parent = self.sandbox.as_deref().unwrap_or(tasks);
        if let Some(reason) = access_check::sandbox_access_error(sandbox_parent, &identity) {
            return Err(StandaloneError::SandboxClosed(reason));
        }
        match &self.sandbox {
            None => directory.create(Some(&identity))?,
            Some(sandbox) => {
                directory.create(None)?;
                if !sandbox.exists() {
                    fs::create_dir_all(sandbox)?;
                    chown(sandbox, Some(identity.uid), Some(identity.gid))?;
                }
                symlink(fs::canonicalize(sandbox)?, directory.sandbox())?;
            }
        }
        let program = std::env::current_exe()?;
        let config = HostConfig::new(tasks.to_owned(), program.clone(), hostname);
        directory.store_order(&to_stored(&self.order, identity, &config))?;
        let mut command = starter(&program, directory, Vec::new())?;
        let status = command.arg0(EXECUTOR).status();
        let status = status.map_err(|error| with_program(&command, &error))?;
        if status.success() {
            return Ok(());
        }
        Err(StandaloneError::Exited(directory.last_log_line()))
    }
}

impl StandaloneRun {
    /// Returns the task directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the task's working directory.
    pub fn sandbox(&self) -> PathBuf {
        let sandbox = self.directory.sandbox();
        fs::canonicalize(&sandbox).unwrap_or(sandbox)
    }

    /// Returns the task's terminal state and message, or `None` while it is running.
    ///
    /// # Errors
    ///
    /// The checkpoint cannot be read.
    pub fn end(&mut self) -> io::Result<Option<(TaskState, Option<String>)>> {
        // ORDER: check liveness first, because an executor writes the terminal state before it exits.
        let is_alive = self.directory.is_executor_alive()?;
        self.directory.read_history(&mut self.history)?;
        let last = self.history.last.as_ref();
        let last = last.map(|it| (states::from_record(it.state), it.message.clone()));
        Ok(match last {
            Some((state, message)) if state.is_terminal() => Some((state, message)),
            Some(_) | None if is_alive => None,
            Some(_) | None => {
                let reason = "the executor exited without recording a terminal state".to_owned();
                Some((TaskState::Lost, Some(reason)))
            }
        })
    }
}
