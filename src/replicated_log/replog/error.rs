//! Errors from opening, initializing and appending to a replica.

use aurora_base::advice;
use aurora_logstore::disk::DiskError;
use aurora_paxos::Position;
use std::path::PathBuf;
use thiserror::Error;

/// The reason why a replica could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The directory contains unrelated files.
    #[error(
        "{path} contains '{found}' and no replica of the log; set -native_log_file_path to another directory, or move \
         its contents away and run: aurora-log initialize --path={path}",
        path = path.display()
    )]
    Foreign {
        /// The log directory.
        path: PathBuf,
        /// The name of an unexpected file.
        found: String,
    },
    /// Another process has the replica open.
    #[error("the replica in {path} is in use by another process", path = path.display())]
    InUse {
        /// The log directory.
        path: PathBuf,
    },
    /// A file system operation failed.
    #[error(
        "the replica in {path} cannot be opened: {cause}",
        path = path.display(),
        cause = advice::explain(path, cause)
    )]
    Io {
        /// The log directory.
        path: PathBuf,
        /// The underlying error.
        cause: std::io::Error,
    },
    /// The path is a file.
    #[error("{path} is not a directory", path = path.display())]
    NotADirectory {
        /// The configured path.
        path: PathBuf,
    },
    /// The quorum size does not match the ensemble.
    #[error(
        "-native_log_quorum_size={given} does not match this replica: its ensemble has {members} member(s) and a \
         quorum of {stored}; start it with -native_log_quorum_size={stored}"
    )]
    Quorum {
        /// The size given by the flag.
        given: u32,
        /// The size stored in the log.
        stored: u32,
        /// The number of members.
        members: usize,
    },
    /// The replica cannot verify that it holds everything it has acknowledged.
    #[error(
        "the replica in {path} cannot prove that it still holds everything it has acknowledged and has no peers to \
         recover from, so it refuses to start: {cause}. The disk may be failing, or files were removed, restored or \
         copied manually. Keep a copy of the directory. If you have a complete copy from when the scheduler last ran, \
         put it back. Otherwise move the directory away, run: aurora-log initialize --path={path} then start the \
         scheduler and restore the latest backup with: aurora_admin scheduler_restore <cluster> <backup>",
        path = path.display()
    )]
    Unproven {
        /// The log directory.
        path: PathBuf,
        /// The mismatch.
        cause: DiskError,
    },
}

/// The reason why a replica could not be initialized. Except for `Io`, nothing was changed.
#[derive(Debug, Error)]
pub enum InitializeError {
    /// A replica already exists.
    #[error(
        "The log is not empty: {path} has been initialized before; nothing was changed",
        path = path.display()
    )]
    AlreadyInitialized {
        /// The log directory.
        path: PathBuf,
    },
    /// The directory contains unrelated files.
    #[error(
        "{path} is not empty: it contains '{found}', which is not part of a log; nothing was changed",
        path = path.display()
    )]
    Foreign {
        /// The log directory.
        path: PathBuf,
        /// The name of an unexpected file.
        found: String,
    },
    /// Another process has the replica open.
    #[error(
        "The log is not empty: {path} is in use by a running process; nothing was changed",
        path = path.display()
    )]
    InUse {
        /// The log directory.
        path: PathBuf,
    },
    /// A disk operation failed. The partial result is not treated as a replica, so initialization can be retried.
    #[error("failed to initialize the log in {path}: {cause}", path = path.display())]
    Io {
        /// The log directory.
        path: PathBuf,
        /// The underlying error.
        cause: String,
    },
    /// The path is a file.
    #[error("{path} is not a directory; nothing was changed", path = path.display())]
    NotADirectory {
        /// The configured path.
        path: PathBuf,
    },
}

/// The reason why an entry was rejected. It has not been appended and never will be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AppendError {
    /// Entries that do not exist yet cannot be truncated.
    #[error("truncation to {to} is beyond the last learned entry at {learned}")]
    BeyondEnd {
        /// The requested position.
        to: Position,
        /// The watermark.
        learned: Position,
    },
    /// The log has been closed, or has failed.
    #[error("the log is closed")]
    Closed,
    /// This replica is not the leader of the ballot's term.
    #[error("not the coordinator of this ballot")]
    NotCoordinator,
    /// The entry exceeds [`super::ENTRY_BYTES_MAX`].
    #[error("an entry of {bytes} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// The size of the entry.
        bytes: usize,
        limit: usize,
    },
}
