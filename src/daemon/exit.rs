//! Exit statuses of the daemons, and the error that carries one.

use super::flags::FlagError;
use std::fmt::Display;
use thiserror::Error;

/// Success, or a requested shutdown.
pub(crate) const OK: u8 = 0;
/// Invalid flags, or another error that is reported on stderr.
pub(crate) const FAILED: u8 = 1;
/// The log failed to write or sync: the replica must restart to recover.
pub(crate) const LOG_POISONED: u8 = 70;
/// Leadership was lost; a supervisor restarts the scheduler as a follower.
pub(crate) const NOT_LEADER: u8 = 71;
/// The other replicas reject this one: its disk is a copy, is older than what it has
/// acknowledged, or belongs to another ensemble. A restart does not help.
pub(crate) const LOG_REJECTED: u8 = 72;

/// A fatal error: a one-line message and an exit status.
#[derive(Debug, Error)]
#[error("{message}")]
pub(crate) struct Failure {
    message: String,
    status: u8,
}

impl Failure {
    /// A failure with exit status [`FAILED`].
    pub(crate) fn new(message: impl Display) -> Self {
        Self::with_status(message.to_string(), FAILED)
    }

    /// A failure that is caused by the value of a flag.
    pub(crate) fn of_flag(name: &str, reason: impl Display) -> Self {
        Self::new(format!("-{name}: {reason}"))
    }

    /// A failure with a specific exit status.
    pub(crate) fn with_status(message: String, status: u8) -> Self {
        Self { message, status }
    }

    pub(crate) fn status(&self) -> u8 {
        self.status
    }
}

impl From<FlagError> for Failure {
    fn from(error: FlagError) -> Self {
        Self::new(error)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::new(error)
    }
}
