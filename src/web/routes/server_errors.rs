//! Logs the cause of each response that `http_500_responses_events` counts.

use crate::timeouts;
use aurora_base::clock;
use aurora_net::Throttle;
use aurora_net::http1::{Body, HandlerOutcome, Method, Peer, Request};

/// Maximum length of the path and of the cause, both of which may quote the client.
const QUOTE_BYTES_MAX: usize = 300;

/// Throttled, because any client can send a malformed Thrift message, which gets this status as in upstream.
static THROTTLE: Throttle = Throttle::new(timeouts::SERVER_ERROR_LOG_INTERVAL);

/// Converts the result of a route to its response, and logs an internal error, which that response does not show.
pub(super) fn log_route_error(pattern: &str, result: tide::Result) -> tide::Response {
    static THROTTLE: Throttle = Throttle::new(timeouts::SERVER_ERROR_LOG_INTERVAL);
    let response = result.unwrap_or_else(tide::Response::from);
    if response.status() == tide::StatusCode::InternalServerError
        && let Some(error) = response.error()
        && let Some(muted) = THROTTLE.admit(clock::now())
    {
        log::error!("route {pattern} failed: {error} ({muted} similar messages suppressed)");
    }
    response
}

/// What the log says about a request. Its query is omitted, because that may hold a secret.
pub(super) struct Subject {
    method: Method,
    path: String,
    peer: Peer,
}

impl Subject {
    pub(super) fn of(request: &Request) -> Self {
        Self {
            method: request.method,
            path: request.path().to_owned(),
            peer: request.peer,
        }
    }

    pub(super) fn log_if_failed(&self, outcome: &HandlerOutcome) {
        if let HandlerOutcome::Reply(response) = outcome
            && response.status == 500
            && let Some(muted) = THROTTLE.admit(clock::now())
        {
            let is_encoded = response.headers.iter().any(|it| it.0 == "content-encoding");
            let cause = match &response.body {
                Body::Bytes(bytes) if !is_encoded => &bytes[..bytes.len().min(QUOTE_BYTES_MAX)],
                _ => b"see the response",
            };
            log::warn!(
                "{} {:.QUOTE_BYTES_MAX$} from {} failed with status 500: {} ({muted} similar messages suppressed)",
                self.method.as_str(),
                self.path,
                self.peer,
                String::from_utf8_lossy(cause).trim_end()
            );
        }
    }
}
