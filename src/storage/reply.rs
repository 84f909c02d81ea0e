//! Answers to commands, kept for a while so that a repeated request gets the first answer again.

use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::{PulseStatus, UpdateKey};

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReplyCode {
    /// Failed for a reason of our own.
    Error,
    /// The request cannot be done as it is.
    InvalidRequest,
    /// The job is being updated.
    JobUpdatingError,
    /// Done.
    Ok,
}

/// Data that an answer has besides its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplyResult {
    /// The state of the update that got a pulse.
    Pulse(PulseStatus),
    /// The update that was started, or that stands in the way.
    Update(UpdateKey),
}

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The outcome.
    pub code: ReplyCode,
    /// Messages to show.
    pub messages: Vec<String>,
    /// Further data.
    pub result: Option<ReplyResult>,
}

impl Reply {
    /// Success without a message.
    pub fn ok() -> Self {
        Self {
            code: ReplyCode::Ok,
            messages: Vec::new(),
            result: None,
        }
    }

    /// An answer with one message.
    pub fn with(code: ReplyCode, message: impl Into<String>) -> Self {
        Self {
            code,
            messages: vec![message.into()],
            result: None,
        }
    }

    /// Adds data to the answer.
    #[must_use]
    pub fn telling(self, result: ReplyResult) -> Self {
        Self {
            result: Some(result),
            ..self
        }
    }

    /// A refusal: the request cannot be done as it is.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::with(ReplyCode::InvalidRequest, message)
    }
}

/// An answer that was given, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedReply {
    /// The time of the answer.
    pub at: Timestamp,
    /// The answer itself.
    pub reply: Reply,
}

tagged_struct! {
    Reply { 0 code, 1 messages, 2 result }
    CachedReply { 0 at, 1 reply }
}
tagged_enum! {
    ReplyCode { 0 Ok, 1 InvalidRequest, 2 JobUpdatingError, 3 Error }
    ReplyResult { 0 Pulse(status), 1 Update(key) }
}
