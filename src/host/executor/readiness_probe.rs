//! The initial readiness probe of an HTTP port. It requests the port's `check` path, or else `/`, as a visitor would.
//!
//! ```text
//! Visitor ──3xx, 4xx──▶ Local ──▶ ready, or not
//!     └──5xx in an update──┴──▶ Previous ──▶ ready if the previous version fails in the same way
//! ```
//!
//! Without a domain, the visitor's request is the local request. Once the port has been ready, it only has to pass its
//! `check`, or else to accept connections: a slow home page must not make every instance unready.

use super::definition::Definition;
use super::http::{Call, HttpError, Method, RedirectError, Response};
use super::probe::{Outcome, describe, failed_check};
use crate::supervise::{CheckId, RATE_LIMITED};
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::mask::Mask;
use aurora_model::{ExposedPort, ProbeResult, Traffic};
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::time::Duration;

/// The state of the initial readiness probe of one HTTP port.
#[derive(Debug)]
pub(super) struct ReadinessProbe {
    /// The task's port.
    pub(super) number: u16,
    exposed: ExposedPort,
    /// Whether this port serves the job's domains, if the job has any.
    is_site: bool,
    domains: Vec<String>,
    is_on_trial: bool,
    step: Step,
    probe_result: Option<ProbeResult>,
    /// The status that decides the current probe. A rate limit on either of its requests takes precedence.
    pub(super) status: Option<u16>,
    /// When the previous version may be probed next for comparison; `None` if there is no previous version.
    next_comparison: Option<Instant>,
    timeout: Duration,
    closing_since: Option<Instant>,
    errors_since: Option<Instant>,
    /// Whether the task has answered on ::1.
    pub(super) uses_ipv6: bool,
    /// The domain for which the probe has passed. `None` if the request for `localhost` decided the result.
    pub(super) accepted_domain: Option<String>,
    /// The task's failure message, set once the port is known to speak a protocol other than HTTP.
    pub(super) rejection: Option<String>,
}

/// The request in progress.
#[derive(Debug)]
enum Step {
    /// A request like a visitor's, which follows redirects within the site.
    Visitor,
    /// A request for `localhost`, because some applications answer a probe only under that name.
    Local,
    /// A request to the previous version, after the task has responded with this error.
    Previous {
        status: u16,
        description: String,
        is_visitor: bool,
    },
}

/// What the probe does after a response.
#[derive(Debug)]
pub(super) enum Next {
    Request(Box<Call>),
    Done(Outcome),
}

impl ReadinessProbe {
    /// Returns the probes of a task, keyed by the check ID of their port.
    pub(super) fn all(definition: &Definition, order: &Order) -> BTreeMap<CheckId, Box<Self>> {
        let ports = order
            .runtime
            .expose
            .iter()
            .zip(&definition.task.exposed.ports);
        let mut probes = BTreeMap::new();
        for (check, (exposed, port)) in (definition.task.checks.len()..).zip(ports) {
            if let Some(mut probe) = Self::new(exposed, port.number, order) {
                if exposed.check.is_some() {
                    probe.timeout = definition.probes[check].timeout;
                }
                probes.insert(CheckId(check), Box::new(probe));
            }
        }
        probes
    }

    fn new(exposed: &ExposedPort, number: u16, order: &Order) -> Option<Self> {
        // The previous version is reached through the exposed port, unless this task itself listens on that number.
        let has_previous = order.is_secondary && exposed.port != number;
        let is_site = order.runtime.domain_port() == Some(exposed.port);
        let domains = Vec::from_iter(order.runtime.domains.iter().filter(|_| is_site).cloned());
        let is_needed = !domains.is_empty() || exposed.is_http && exposed.check.is_none();
        is_needed.then(|| Self {
            number,
            exposed: exposed.clone(),
            is_site,
            domains,
            is_on_trial: order.is_on_trial,
            step: Step::Visitor,
            probe_result: None,
            status: None,
            next_comparison: has_previous.then_some(Instant::ZERO),
            timeout: timeouts::HOME_PAGE_MIN,
            closing_since: None,
            errors_since: None,
            uses_ipv6: false,
            accepted_domain: None,
            rejection: None,
        })
    }

    /// Returns the response that a visitor would get from the job's site.
    pub(super) fn probe_result(&self) -> Option<ProbeResult> {
        self.probe_result.filter(|_| self.is_site)
    }

    fn path(&self) -> &str {
        self.exposed.check.as_deref().unwrap_or("/")
    }

    /// Starts a probe of the task.
    pub(super) fn begin(&mut self, now: Instant) -> Result<Call, String> {
        self.step = Step::Visitor;
        self.probe_result = None;
        self.status = None;
        let call = self.start_request(now, self.number, true);
        call.map_err(|reason| self.failure_message(&reason))
    }

    fn start_request(&self, now: Instant, port: u16, is_visitor: bool) -> Result<Call, HttpError> {
        let domain = self.domains.first().filter(|_| is_visitor);
        let has_header = self.exposed.uses_proxy_protocol && port == self.number;
        let path = self.path();
        let deadline = now + self.timeout;
        Call::begin_for(
            domain.map(String::as_str),
            Method::Get,
            port,
            path,
            has_header,
            deadline,
        )
    }

    /// Handles the result of `call`.
    pub(super) fn handle(
        &mut self,
        now: Instant,
        call: &Call,
        result: Result<Response, HttpError>,
        mask: &Mask,
    ) -> Next {
        let is_decisive = !call.was_redirected() && !matches!(self.step, Step::Previous { .. });
        if is_decisive && self.status != Some(RATE_LIMITED) {
            self.status = result.as_ref().ok().map(|it| it.status);
        }
        match std::mem::replace(&mut self.step, Step::Visitor) {
            Step::Visitor => self.handle_visitor(now, call, result, mask),
            Step::Local => self.handle_local(now, call, result, mask),
            Step::Previous {
                status,
                description,
                is_visitor,
            } => {
                if !result.is_ok_and(|previous| previous.status == status) {
                    Next::Done(Some(description))
                } else if is_visitor && self.exposed.check.is_some() {
                    self.request_local(now)
                } else {
                    Next::Done(None)
                }
            }
        }
    }

    fn handle_visitor(
        &mut self,
        now: Instant,
        call: &Call,
        result: Result<Response, HttpError>,
        mask: &Mask,
    ) -> Next {
        if let Ok(response) = &result {
            self.closing_since = None;
            self.uses_ipv6 = call.uses_ipv6();
            let next = call.follow_in_site(response, &self.domains);
            self.probe_result = Some(ProbeResult {
                status: response.status,
                is_loop: matches!(
                    next,
                    Some(Err(RedirectError::Loopback | RedirectError::TooMany))
                ),
            });
            if let Some(Ok(next)) = next {
                return Next::Request(Box::new(next));
            }
        }
        // Only the first response decides readiness. Later responses only show where a visitor ends up.
        match (self.domains.first(), call.was_redirected()) {
            (None, true) => Next::Done(None),
            (None, false) => self.handle_local(now, call, result, mask),
            (Some(_), true) => self.request_local(now),
            (Some(domain), false) => match result {
                Ok(response) if response.status < 300 => {
                    self.accepted_domain = Some(domain.clone());
                    Next::Done(None)
                }
                // Without a previous version to compare with, this may be the site's maintenance page.
                Ok(response)
                    if response.status == Traffic::UNAVAILABLE
                        && self.next_comparison.is_none() =>
                {
                    self.request_local(now)
                }
                Ok(response) if response.status >= 500 && self.is_on_trial => {
                    let description = describe(&call.url(mask), &response, mask);
                    self.probe_previous_version(now, response.status, description, true)
                }
                Err(reason) if self.is_on_trial || matches!(reason, HttpError::Unreachable(_)) => {
                    Next::Done(Some(self.handle_failure(now, call, &reason)))
                }
                Ok(_) | Err(_) => self.request_local(now),
            },
        }
    }

    fn request_local(&mut self, now: Instant) -> Next {
        self.step = Step::Local;
        match self.start_request(now, self.number, false) {
            Ok(call) => Next::Request(Box::new(call)),
            Err(reason) => Next::Done(Some(self.failure_message(&reason))),
        }
    }

    fn handle_local(
        &mut self,
        now: Instant,
        call: &Call,
        result: Result<Response, HttpError>,
        mask: &Mask,
    ) -> Next {
        let response = match result {
            Ok(response) => response,
            Err(reason) => return Next::Done(Some(self.handle_failure(now, call, &reason))),
        };
        self.closing_since = None;
        self.uses_ipv6 = call.uses_ipv6();
        if self.exposed.check.is_some() {
            let has_failed = !super::probe::passes_check(response.status);
            return Next::Done(has_failed.then(|| self.failed_check(call, &response, mask)));
        }
        if response.status < 500 {
            return Next::Done(None);
        }
        let erring = now.since(*self.errors_since.get_or_insert(now));
        if !self.is_on_trial && erring >= timeouts::HOME_PAGE_ERRORS_MAX {
            return Next::Done(None);
        }
        let description = describe(&call.url(mask), &response, mask);
        self.probe_previous_version(now, response.status, description, false)
    }

    fn failed_check(&self, call: &Call, response: &Response, mask: &Mask) -> String {
        let text = failed_check(&call.url(mask), response, mask);
        match (self.domains.first(), self.probe_result) {
            (Some(domain), Some(probe_result)) if probe_result.status != response.status => {
                format!(
                    "as {domain}, the check ends with status {}, and {text}",
                    probe_result.status
                )
            }
            _ => text,
        }
    }

    fn probe_previous_version(
        &mut self,
        now: Instant,
        status: u16,
        description: String,
        is_visitor: bool,
    ) -> Next {
        if self.next_comparison.is_none_or(|at| now < at) {
            return Next::Done(Some(description));
        }
        // The exposed port routes to the previous version, since this task gets no traffic yet.
        self.next_comparison = Some(now + timeouts::HOME_PAGE_COMPARISON_INTERVAL);
        let Ok(call) = self.start_request(now, self.exposed.port, is_visitor) else {
            return Next::Done(Some(description));
        };
        self.step = Step::Previous {
            status,
            description,
            is_visitor,
        };
        Next::Request(Box::new(call))
    }

    fn handle_failure(&mut self, now: Instant, call: &Call, reason: &HttpError) -> String {
        // The timeout of a `check` is not extended, because it also applies later. A `check` also implies that the port
        // is meant to speak HTTP.
        if self.exposed.check.is_some() {
            return self.failure_message(reason);
        }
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
        // Fail early only for a new version. An accepted version has served HTTP before, so it gets its whole startup
        // time.
        if let Some(symptom) = symptom
            && self.is_on_trial
        {
            let port = self.exposed.port;
            let plain = self
                .exposed
                .to_job_file()
                .replace("http=True", "http=False");
            self.rejection = Some(format!(
                "Port {port} is exposed as HTTP, but {symptom}. For another protocol, or for TLS, expose it as {plain}."
            ));
        }
        self.failure_message(reason)
    }

    fn failure_message(&self, reason: &HttpError) -> String {
        format!(
            "GET {} on localhost:{} failed: {reason}",
            self.path(),
            self.number
        )
    }
}
