//! Replies to commands, cached temporarily so that a retried request receives the original reply.

use crate::UndoneJob;
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::{PulseStatus, UpdateKey};

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReplyCode {
    /// The command failed with an internal error.
    Error,
    InvalidRequest,
    /// The job is being updated.
    JobUpdatingError,
    /// The command succeeded.
    Ok,
}

/// The data that a reply carries in addition to its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplyResult {
    /// The state of the update that received a pulse.
    Pulse(PulseStatus),
    /// The update that was started, or the conflicting one.
    Update(UpdateKey),
    /// What the undo of a deploy does with each job.
    Undo(Vec<UndoneJob>),
}

/// The reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The outcome.
    pub code: ReplyCode,
    /// Messages for the user.
    pub messages: Vec<String>,
    /// Additional data.
    pub result: Option<ReplyResult>,
}

impl Reply {
    /// Creates a successful reply without a message.
    pub fn ok() -> Self {
        Self {
            code: ReplyCode::Ok,
            messages: Vec::new(),
            result: None,
        }
    }

    pub fn with(code: ReplyCode, message: impl Into<String>) -> Self {
        Self {
            code,
            messages: vec![message.into()],
            result: None,
        }
    }

    /// Adds data to the reply.
    #[must_use]
    pub fn with_result(self, result: ReplyResult) -> Self {
        Self {
            result: Some(result),
            ..self
        }
    }

    /// Creates a reply that rejects an invalid request.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::with(ReplyCode::InvalidRequest, message)
    }
}

/// A reply and the time at which it was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedReply {
    /// The time of the reply.
    pub at: Timestamp,
    pub reply: Reply,
}

tagged_struct! {
    Reply { 0 code, 1 messages, 2 result }
    CachedReply { 0 at, 1 reply }
}
tagged_enum! {
    ReplyCode { 0 Ok, 1 InvalidRequest, 2 JobUpdatingError, 3 Error }
    ReplyResult { 0 Pulse(status), 1 Update(key), 2 Undo(jobs) since 8 }
}
