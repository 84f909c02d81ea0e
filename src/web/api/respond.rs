//! Response builders.

use super::Outcome;
use aurora_base::format::shorten;
use aurora_policy::validate::Invalid;
use aurora_scheduler::NotReady;
use aurora_storage::{Reply, ReplyCode};
use aurora_thrift::api::{
    JobKey, JobUpdateKey, Response, ResponseCode, ResponseDetail, ResponseResult,
};
use aurora_thrift::convert::{self, ConvertError};
use aurora_thrift::stream::Rows;

/// Longer messages are truncated. They can quote an argument of any size, and are also logged.
const MESSAGE_CHARS_MAX: usize = 64 << 10;

/// A response that rejects a request.
#[derive(Debug)]
pub(super) struct Rejection(pub(super) Box<Response>);

/// The result of a read-only request.
pub(super) type ReadResult = Result<Response, Rejection>;

/// The result of a mutating request.
pub(super) type Handled = Result<Outcome, Rejection>;

/// The result of a listing: a response whose list is left empty, and the rows to stream into it.
pub(super) type Listing = Result<(ResponseResult, Rows), Rejection>;

/// A response with these messages and no payload.
pub(super) fn with(code: ResponseCode, messages: impl IntoIterator<Item = String>) -> Response {
    let detail = |message: String| ResponseDetail {
        message: Some(shorten(&message, MESSAGE_CHARS_MAX)),
    };
    Response {
        response_code: Some(code),
        details: messages.into_iter().map(detail).collect(),
        ..Response::default()
    }
}

/// Creates a successful response with a payload.
pub(super) fn found(result: impl Into<ResponseResult>) -> Response {
    Response {
        result: Some(result.into()),
        ..with(ResponseCode::Ok, [])
    }
}

fn reject(code: ResponseCode, messages: impl IntoIterator<Item = String>) -> Rejection {
    Rejection(Box::new(with(code, messages)))
}

/// Rejects an invalid request.
pub(super) fn invalid(message: impl Into<String>) -> Rejection {
    reject(ResponseCode::InvalidRequest, [message.into()])
}

/// Reports a malformed request or an internal failure.
pub(super) fn error(message: impl Into<String>) -> Rejection {
    reject(ResponseCode::Error, [message.into()])
}

/// Reports a transient failure. Nothing was executed, and a retry may succeed.
pub(super) fn transient(message: impl Into<String>) -> Rejection {
    reject(ResponseCode::ErrorTransient, [message.into()])
}

/// Rejects a request that lacks the argument `name`.
pub(super) fn required<T>(value: Option<T>, name: &str) -> Result<T, Rejection> {
    value.ok_or_else(|| error(format!("{name} is not set")))
}

/// The response of a scheduler that is waiting for `initialize`. Clients retry a transient error for minutes, which
/// cannot help here, so the message includes the remedy.
pub(super) fn never_initialized() -> Response {
    let message = format!(
        "Storage is not READY: Replica in EMPTY status. The log was not initialized when the scheduler started. {}",
        aurora_base::advice::initialize_log(None, false)
    );
    with(ResponseCode::ErrorTransient, [message])
}

/// The response of a scheduler that will never have a leader again.
pub(super) fn stood_down() -> Response {
    let message = "This scheduler has stood down, because its cluster was restored on another host. 'aurora doctor' \
                   shows where.";
    with(ResponseCode::Error, [message.to_owned()])
}

/// Converts a job key that is a top-level argument.
///
/// COMPAT: as in upstream, an invalid key is an ERROR here, and an INVALID_REQUEST only inside a job configuration
/// (`invalid_key_is_an_error_except_in_a_job_configuration`).
pub(super) fn asserted_key(key: Option<&JobKey>) -> Result<aurora_model::JobKey, Rejection> {
    convert::job_key(key).map_err(|none| error(none.to_string()))
}

/// Converts an update key that is a top-level argument; see [`asserted_key`].
pub(super) fn asserted_update(
    key: Option<&JobUpdateKey>,
) -> Result<aurora_model::UpdateKey, Rejection> {
    convert::update_key(key).map_err(|none| error(none.to_string()))
}

/// Rejects a method that this version does not implement.
pub(super) fn unsupported(method: &str) -> Rejection {
    error(format!(
        "{method} is not supported yet by this version of aurora"
    ))
}

/// Converts a command's reply into a response.
pub(super) fn replied(reply: Reply) -> Response {
    let code = match reply.code {
        ReplyCode::Error => ResponseCode::Error,
        ReplyCode::InvalidRequest => ResponseCode::InvalidRequest,
        ReplyCode::JobUpdatingError => ResponseCode::JobUpdatingError,
        ReplyCode::Ok => ResponseCode::Ok,
    };
    with(code, reply.messages)
}

impl Rejection {
    pub(super) fn message(self) -> String {
        Vec::from_iter(self.0.details.into_iter().filter_map(|it| it.message)).join(" ")
    }
}

impl From<NotReady> for Rejection {
    fn from(not_ready: NotReady) -> Self {
        transient(not_ready.to_string())
    }
}

impl From<ConvertError> for Rejection {
    fn from(error: ConvertError) -> Self {
        invalid(error.to_string())
    }
}

impl From<Invalid> for Rejection {
    fn from(Invalid { message, remedy }: Invalid) -> Self {
        let messages = std::iter::once(message).chain(remedy);
        reject(ResponseCode::InvalidRequest, messages)
    }
}

/// Returns as much of a caller's text as a message may quote.
pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(300).collect()
}
