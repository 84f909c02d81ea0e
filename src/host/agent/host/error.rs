//! Errors of the task host.

use aurora_model::TaskId;
use std::io;
use std::path::PathBuf;
use thiserror::Error;

/// Failure to use the work directory.
#[derive(Debug, Error)]
pub enum HostError {
    /// A file or directory cannot be created, read or written.
    #[error("cannot use {path}")]
    File {
        /// The affected path.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// Another agent holds the lock.
    #[error("work directory {0} is in use by another agent")]
    InUse(PathBuf),
    /// A file has unexpected content.
    #[error("{path} is corrupt: {what}")]
    Corrupt {
        /// The affected file.
        path: PathBuf,
        /// Description of the corruption.
        what: String,
    },
}

/// A rejected launch. No part of the task was or will be started.
#[derive(Debug, Error)]
pub enum LaunchError {
    /// The task has already run on this host.
    #[error("task {0} has already terminated on this host")]
    Ended(TaskId),
    /// The role's user does not exist on this host. The scheduler learns that from the agent's profile, not from a
    /// report.
    #[error("user '{0}' does not exist on this host")]
    MissingUser(String),
    /// The ID is not a valid directory name.
    #[error("task ID '{0}' is not a valid directory name")]
    UnsafeId(TaskId),
    /// The order could not be stored.
    #[error("cannot store task {task}")]
    Storage {
        task: TaskId,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
}

/// An unknown task, or one that was forgotten after its terminal state was acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("task {0} is unknown on this host")]
pub struct UnknownTask(pub TaskId);

/// Formats an error with its sources.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        cause = inner.source();
    }
    text
}
