//! Errors of the bundle store and its replication.

use aurora_base::{advice, format};
use std::io;
use std::path::PathBuf;
use thiserror::Error;

/// An error while storing or reading a bundle.
#[derive(Debug, Error)]
pub enum BundleError {
    /// The file system failed.
    #[error("cannot access {}: {}", .0.display(), advice::explain(.0, .1))]
    Disk(PathBuf, io::Error),
    /// The content has a different digest or size.
    #[error("the content does not match its digest")]
    Mismatch,
    /// No member has the bundle.
    #[error("no scheduler has the content")]
    Missing,
    /// The bundle would use disk space that is reserved for the log.
    #[error(
        "not enough disk space in {} for {}: {} are free, of which {} are reserved for the log; free some space",
        path.display(), format::bytes(*size), format::bytes(*free), format::bytes(*reserve)
    )]
    NoSpace {
        /// The directory.
        path: PathBuf,
        /// Bytes to write.
        size: u64,
        /// Free bytes.
        free: u64,
        /// Bytes that must stay free.
        reserve: u64,
    },
    /// The bundle would use disk space that is kept for other roles.
    #[error("{0}")]
    OverShare(String),
    /// The bundle exceeds `-max_files_size`.
    #[error(
        "{} exceed the limit of {} for one Files(); exclude files, or run: \
         sudo aurora setting set max_files_size SIZE",
        format::bytes(*size), format::bytes(*limit)
    )]
    TooLarge { size: u64, limit: u64 },
    /// The transfer connection failed.
    #[error("{0}")]
    Transfer(#[from] io::Error),
    /// Other schedulers failed. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
}
