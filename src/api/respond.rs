//! Builders of answers.

use super::Outcome;
use aurora_domain::validate::Invalid;
use aurora_scheduler::NotReady;
use aurora_storage::{Reply, ReplyCode};
use aurora_thrift::api::{
    JobKey, JobUpdateKey, Response, ResponseCode, ResponseDetail, ResponseResult,
};
use aurora_thrift::convert::{self, ConvertError};
use aurora_thrift::stream::Rows;

/// An answer that refuses a request, with the reason.
#[derive(Debug)]
pub(super) struct Refusal(pub(super) Box<Response>);

/// The answer to a request that only reads, or its refusal.
pub(super) type ReadResult = Result<Response, Refusal>;

/// The outcome of a request that was accepted, or its refusal.
pub(super) type Handled = Result<Outcome, Refusal>;

/// A result whose list is left empty, with the rows to stream into it; or a refusal.
pub(super) type Listing = Result<(ResponseResult, Rows), Refusal>;

/// A response with these messages and no payload.
pub(super) fn with(code: ResponseCode, messages: impl IntoIterator<Item = String>) -> Response {
    let detail = |message| ResponseDetail {
        message: Some(message),
    };
    Response {
        response_code: Some(code),
        details: messages.into_iter().map(detail).collect(),
        ..Response::default()
    }
}

/// Success with a payload.
pub(super) fn found(result: impl Into<ResponseResult>) -> Response {
    Response {
        result: Some(result.into()),
        ..with(ResponseCode::Ok, [])
    }
}

fn refuse(code: ResponseCode, messages: impl IntoIterator<Item = String>) -> Refusal {
    Refusal(Box::new(with(code, messages)))
}

/// The request cannot be done as it is.
pub(super) fn invalid(message: impl Into<String>) -> Refusal {
    refuse(ResponseCode::InvalidRequest, [message.into()])
}

/// The request makes no sense, or the scheduler failed.
pub(super) fn error(message: impl Into<String>) -> Refusal {
    refuse(ResponseCode::Error, [message.into()])
}

/// Nothing was done, and the same request may succeed later.
pub(super) fn transient(message: impl Into<String>) -> Refusal {
    refuse(ResponseCode::ErrorTransient, [message.into()])
}

/// Refuses a request that lacks the argument `name`.
pub(super) fn required<T>(value: Option<T>, name: &str) -> Result<T, Refusal> {
    value.ok_or_else(|| error(format!("{name} is not set")))
}

/// The answer of a scheduler that waits for `initialize`. Clients retry a transient error for minutes, which
/// is of no use here, so it says what to do.
pub(super) fn never_initialized() -> Response {
    let message = "Storage is not READY: Replica in EMPTY status. The log was never initialized: stop the \
                   scheduler, run \"aurora-log initialize --path=DIR\" for its -native_log_file_path, and start it \
                   again.";
    with(ResponseCode::ErrorTransient, [message.to_owned()])
}

/// The job key in an argument of its own.
///
/// COMPAT: as upstream, an invalid key is an ERROR here, and an INVALID_REQUEST only within the description of
/// a job (`an_invalid_key_is_an_error_except_in_a_description`).
pub(super) fn asserted_key(key: Option<&JobKey>) -> Result<aurora_model::JobKey, Refusal> {
    convert::job_key(key).map_err(|none| error(none.to_string()))
}

/// The update key in an argument of its own; see [`asserted_key`].
pub(super) fn asserted_update(
    key: Option<&JobUpdateKey>,
) -> Result<aurora_model::UpdateKey, Refusal> {
    convert::update_key(key).map_err(|none| error(none.to_string()))
}

/// The refusal of a method that this version does not have yet.
pub(super) fn unsupported(method: &str) -> Refusal {
    error(format!(
        "{method} is not supported yet by this version of aurora"
    ))
}

/// The answer to a command.
pub(super) fn replied(reply: Reply) -> Response {
    let code = match reply.code {
        ReplyCode::Error => ResponseCode::Error,
        ReplyCode::InvalidRequest => ResponseCode::InvalidRequest,
        ReplyCode::JobUpdatingError => ResponseCode::JobUpdatingError,
        ReplyCode::Ok => ResponseCode::Ok,
    };
    with(code, reply.messages)
}

impl From<NotReady> for Refusal {
    fn from(not_ready: NotReady) -> Self {
        transient(not_ready.to_string())
    }
}

impl From<ConvertError> for Refusal {
    fn from(error: ConvertError) -> Self {
        invalid(error.to_string())
    }
}

impl From<Invalid> for Refusal {
    fn from(Invalid { message, remedy }: Invalid) -> Self {
        let messages = std::iter::once(message).chain(remedy);
        refuse(ResponseCode::InvalidRequest, messages)
    }
}
