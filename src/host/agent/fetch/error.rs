//! Fetch errors.

use aurora_net::web;
use std::io;
use thiserror::Error;

/// The cause of a fetch failure, without the URI.
#[derive(Debug, Error)]
pub(super) enum Cause {
    #[error("the fetch cache is unavailable or full")]
    CacheUnusable,
    #[error("download from scheduler {0} failed: {1}")]
    Download(String, io::Error),
    #[error("no scheduler has the content; run aurora deploy with the job file to upload it again")]
    NotUploaded,
    #[error("cannot store the download: {0}")]
    Scratch(io::Error),
    #[error("the task was killed")]
    Cancelled,
    #[error("{}", web::explain(.0, None))]
    Http(Box<ureq::Error>),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("invalid archive member '{name}': {reason}")]
    Member { name: String, reason: &'static str },
    #[error("'{0}' is not a valid path in the sandbox")]
    Name(String),
    #[error("permission denied for the task's user")]
    NotReadable,
    #[error("timed out after {0} s")]
    Timeout(u64),
    #[error("the server returned status {0}")]
    Status(u16),
    #[error("the content is larger than the {0} MiB that the task may fetch")]
    TooLarge(u64),
    #[error("only absolute paths, file, http and https can be fetched")]
    UnknownScheme,
}

impl Cause {
    /// Whether the error is transient, so that a retry may succeed.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Http(error) => match &**error {
                ureq::Error::ConnectionFailed
                | ureq::Error::HostNotFound
                | ureq::Error::Io(_)
                | ureq::Error::Protocol(_)
                | ureq::Error::Timeout(_) => true,
                // A 4xx response from a proxy is permanent.
                ureq::Error::ConnectProxyFailed(message) => !message.contains("responded 4"),
                _ => false,
            },
            Self::Download(..) | Self::Io(_) => true,
            Self::Status(status) => matches!(status, 408 | 429 | 500 | 502..=504),
            Self::CacheUnusable
            | Self::NotUploaded
            | Self::Scratch(_)
            | Self::Cancelled
            | Self::Timeout(_)
            | Self::Member { .. }
            | Self::Name(_)
            | Self::NotReadable
            | Self::TooLarge(_)
            | Self::UnknownScheme => false,
        }
    }
}

/// Failure to fetch the files of a task.
#[derive(Debug, Error)]
pub(crate) enum FetchError {
    /// A file cannot be fetched.
    #[error("Failed to fetch '{uri}': {cause}")]
    File {
        /// The file's URI.
        uri: String,
        /// The cause of the failure.
        cause: String,
    },
    /// The content of a `Files` cannot be downloaded or unpacked.
    #[error("Failed to fetch Files('{path}'): {cause}")]
    Files {
        /// The destination in the sandbox.
        path: String,
        /// The cause of the failure.
        cause: String,
    },
    /// The sandbox cannot be prepared.
    #[error("Failed to prepare the sandbox: {0}")]
    Sandbox(#[from] io::Error),
}
