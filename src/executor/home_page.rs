//! The first readiness of an HTTP port without a `check`, which requests `/`.
//!
//! Once that has passed, the port only has to accept connections: a slow home page must not take every instance out.

use super::definition::Definition;
use super::http::{Call, HttpError, Method, Response};
use super::mask::Mask;
use super::probe::{Outcome, describe};
use crate::supervise::CheckId;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::ExposedPort;
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::time::Duration;

const PATH: &str = "/";

/// The state of one port's first readiness.
#[derive(Debug)]
pub(super) struct HomePage {
    /// The task's port.
    pub(super) number: u16,
    exposed: ExposedPort,
    is_on_trial: bool,
    /// When the previous version may be asked next; `None` if there is none.
    next_comparison: Option<Instant>,
    timeout: Duration,
    closing_since: Option<Instant>,
    errors_since: Option<Instant>,
    /// While the previous version is asked: the task's own status, and its description.
    own_error: Option<(u16, String)>,
    /// Whether the task has answered on ::1.
    pub(super) uses_ipv6: bool,
    /// Set once the port is known to speak another protocol. It is the message with which the task fails.
    pub(super) rejection: Option<String>,
}

/// What follows a response.
#[derive(Debug)]
pub(super) enum Next {
    Ask(Box<Call>),
    Done(Outcome),
}

impl HomePage {
    /// Returns those of a task, by the check of their port.
    pub(super) fn all(definition: &Definition, order: &Order) -> BTreeMap<CheckId, Box<Self>> {
        let ports = order
            .runtime
            .expose
            .iter()
            .zip(&definition.task.exposed.ports);
        let mut pages = BTreeMap::new();
        for (check, (exposed, port)) in (definition.task.checks.len()..).zip(ports) {
            if let Some(page) = Self::new(exposed, port.number, order) {
                pages.insert(CheckId(check), Box::new(page));
            }
        }
        pages
    }

    fn new(exposed: &ExposedPort, number: u16, order: &Order) -> Option<Self> {
        // The previous version is reached through the exposed port, unless this task itself listens on that number.
        let has_previous = order.is_secondary && exposed.port != number;
        (exposed.is_http && exposed.check.is_none()).then(|| Self {
            number,
            exposed: exposed.clone(),
            is_on_trial: order.is_on_trial,
            next_comparison: has_previous.then_some(Instant::ZERO),
            timeout: timeouts::HOME_PAGE_MIN,
            closing_since: None,
            errors_since: None,
            own_error: None,
            uses_ipv6: false,
            rejection: None,
        })
    }

    /// Starts a request to the task.
    pub(super) fn begin(&self, now: Instant) -> Result<Call, String> {
        let (has_header, deadline) = (self.exposed.uses_proxy_protocol, now + self.timeout);
        let call = Call::begin(Method::Get, self.number, PATH, has_header, deadline);
        call.map_err(|reason| self.failure(&reason))
    }

    /// Handles the result of `call`.
    pub(super) fn handle(
        &mut self,
        now: Instant,
        call: &Call,
        result: Result<Response, HttpError>,
        mask: &Mask,
    ) -> Next {
        if let Some((status, description)) = self.own_error.take() {
            let is_as_before = result.is_ok_and(|previous| previous.status == status);
            return Next::Done((!is_as_before).then_some(description));
        }
        let response = match result {
            Ok(response) => response,
            Err(reason) => return Next::Done(Some(self.handle_failure(now, call, &reason))),
        };
        (self.closing_since, self.uses_ipv6) = (None, call.uses_ipv6());
        if response.status < 500 {
            return Next::Done(None);
        }
        let erring = now.since(*self.errors_since.get_or_insert(now));
        if !self.is_on_trial && erring >= timeouts::HOME_PAGE_ERRORS_MAX {
            return Next::Done(None);
        }
        let description = describe(&call.url(mask), &response, mask);
        if self.next_comparison.is_none_or(|at| now < at) {
            return Next::Done(Some(description));
        }
        // The exposed port leads to the previous version, since this task gets no traffic yet.
        self.next_comparison = Some(now + timeouts::HOME_PAGE_COMPARISON_INTERVAL);
        match Call::begin(
            Method::Get,
            self.exposed.port,
            PATH,
            false,
            now + self.timeout,
        ) {
            Ok(call) => {
                self.own_error = Some((response.status, description));
                Next::Ask(Box::new(call))
            }
            Err(_) => Next::Done(Some(description)),
        }
    }

    fn handle_failure(&mut self, now: Instant, call: &Call, reason: &HttpError) -> String {
        if now >= call.deadline() {
            self.timeout = (self.timeout * 2).min(timeouts::HOME_PAGE_MAX);
        }
        if !matches!(reason, HttpError::NoResponse) {
            self.closing_since = None;
        }
        let symptom = match reason {
            HttpError::NotHttp => Some("its reply is not HTTP"),
            HttpError::NoResponse
                if now.since(*self.closing_since.get_or_insert(now))
                    >= timeouts::HOME_PAGE_CLOSING_MAX =>
            {
                Some("its reply is not HTTP: it closes the connection")
            }
            _ => None,
        };
        // Fail early only for a new version. An accepted one has served HTTP before, so it gets its whole startup time.
        if let Some(symptom) = symptom
            && self.is_on_trial
        {
            let port = self.exposed.port;
            self.rejection = Some(format!(
                "Port {port} is exposed as HTTP, but {symptom}. For another protocol, or for TLS, write \
                 expose=Expose('{}', {port}, http=False).",
                self.exposed.name
            ));
        }
        self.failure(reason)
    }

    fn failure(&self, reason: &HttpError) -> String {
        format!("GET {PATH} on localhost:{} failed: {reason}", self.number)
    }
}
