//! Sends one message over HTTP.

use super::WebhookConfig;
use super::event::Event;
use crate::timeouts;
use aurora_base::clock;
use aurora_base::stats::{self, Counter};
use aurora_net::web::{self, Web};
use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use ureq::typestate::WithBody;
use ureq::{RequestBuilder, SendBody};

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A success status.
    Delivered,
    /// A temporary error status.
    Failed(u16),
    /// The event was sent, but the request timed out or the connection broke.
    NoResponse(String),
    /// A status that a retry would not change.
    Rejected(u16),
    /// A temporary error status with `Retry-After`: the receiver accepts no request for this long.
    Throttled(u16, Duration),
    /// The event was not sent, because there is no connection.
    Unreachable(String),
}

impl Outcome {
    fn of_response(status: u16, retry_after: Option<Duration>) -> Self {
        match (status, retry_after) {
            (200..=299, _) => Self::Delivered,
            (429 | 503, Some(pause)) => {
                Self::Throttled(status, pause.min(timeouts::RETRY_AFTER_MAX))
            }
            (408 | 425 | 429 | 500..=599, _) => Self::Failed(status),
            _ => Self::Rejected(status),
        }
    }
}

/// Creates a client that does not follow redirects, which could send a request to any other address.
pub(super) fn agent(web: Web, timeout: Duration) -> ureq::Agent {
    let limits = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .max_redirects_will_error(false)
        .timeout_global(Some(timeout))
        .user_agent("Aurora");
    web.agent(limits)
}

/// Sends a request once. The response's body is never read.
pub(super) fn post(
    request: RequestBuilder<WithBody>,
    id: &str,
    body: Vec<u8>,
    describe: impl Fn(&ureq::Error) -> String,
) -> Outcome {
    let mut body = Cursor::new(body);
    let response = request
        .header("Timestamp", clock::wall().as_ms().to_string())
        .header("X-Aurora-Event-Id", id)
        .header("Content-Length", body.get_ref().len())
        .send(SendBody::from_reader(&mut body));
    match response {
        Ok(response) => Outcome::of_response(
            response.status().as_u16(),
            web::retry_after(response.headers()),
        ),
        // A timeout error does not name its phase, but the body is only read once there is a connection.
        Err(error) if body.position() == 0 => Outcome::Unreachable(describe(&error)),
        Err(error) => Outcome::NoResponse(describe(&error)),
    }
}

/// Request metrics, under upstream's names.
#[derive(Debug)]
pub struct Counters {
    attempts: Counter,
    success: Counter,
    errors: Counter,
    user_errors: Counter,
}

impl Counters {
    /// Registers the counters, so that they are exported even without a receiver.
    pub fn global() -> Self {
        let counter = |name: &str| stats::global().counter(&format!("webhooks_{name}"));
        Self {
            attempts: counter("attempts"),
            success: counter("success"),
            errors: counter("errors"),
            user_errors: counter("user_errors"),
        }
    }
}

/// The HTTP client for the receiver.
pub(super) struct Post {
    config: Arc<WebhookConfig>,
    agent: ureq::Agent,
    counters: Counters,
    /// Whether the last request failed. Only changes are logged.
    is_failing: AtomicBool,
}

impl Post {
    pub(super) fn new(config: Arc<WebhookConfig>) -> Self {
        Self {
            agent: agent(Web::from_env(), config.timeout),
            config,
            counters: Counters::global(),
            is_failing: AtomicBool::new(false),
        }
    }

    /// Sends an event, and blocks for at most the configured timeout.
    pub(super) fn send(&self, event: &Event) -> Outcome {
        self.counters.attempts.increment();
        let mut request = self.agent.post(&self.config.url);
        for (name, value) in &self.config.headers {
            request = request.header(name, value);
        }
        let outcome = post(request, &event.id(), event.body(), |it| {
            web::explain(it, None)
        });
        self.record(&outcome);
        outcome
    }

    fn record(&self, outcome: &Outcome) {
        let timeout = self.config.timeout.as_millis();
        let (counter, failure) = match outcome {
            Outcome::Delivered => (&self.counters.success, None),
            Outcome::Failed(status) | Outcome::Rejected(status) => (
                &self.counters.user_errors,
                Some(format!("HTTP status {status}")),
            ),
            Outcome::Throttled(status, pause) => (
                &self.counters.user_errors,
                Some(format!(
                    "HTTP status {status}; pausing for {}s",
                    pause.as_secs()
                )),
            ),
            Outcome::NoResponse(reason) => (
                &self.counters.errors,
                Some(format!("no response (timeoutMsec is {timeout}): {reason}")),
            ),
            Outcome::Unreachable(reason) => (&self.counters.errors, Some(reason.clone())),
        };
        counter.increment();
        let was_failing = self.is_failing.swap(failure.is_some(), Ordering::Relaxed);
        let authority = &self.config.authority;
        match failure {
            Some(reason) if !was_failing => {
                log::warn!("webhook delivery to {authority} failed: {reason}")
            }
            None if was_failing => log::info!("webhook delivery to {authority} has recovered"),
            Some(_) | None => {}
        }
    }
}
