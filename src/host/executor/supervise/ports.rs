//! Readiness of a task's exposed ports: when each is probed, and what the results mean.

use super::definition::ExposedPorts;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::failure_text::PORT_NOT_READY;
use std::time::Duration;

/// Number of consecutive failures that leave a port ready, because a busy server may respond late to one probe.
const FAILURES_TOLERATED: u32 = 1;

/// The HTTP status for an exceeded rate limit, which the probes alone can cause.
pub(crate) const RATE_LIMITED: u16 = 429;

#[derive(Clone, Debug, Default)]
struct Port {
    name: String,
    /// `None` before the first process starts and during a probe.
    due: Option<Instant>,
    was_ready: bool,
    failures: u32,
    last_error: Option<String>,
    /// The status that the latest probe got, if any.
    status: Option<u16>,
    /// The failure, if any, of the latest probe that got a status other than [`RATE_LIMITED`].
    last_failure: Option<String>,
    /// Since when every probe has failed with status 500.
    errors_since: Option<Instant>,
}

impl Port {
    fn is_ready(&self) -> bool {
        self.was_ready && self.failures <= FAILURES_TOLERATED
    }
}

/// The probe schedule and results of all exposed ports.
#[derive(Clone, Debug)]
pub(super) struct PortChecks {
    ports: Vec<Port>,
    timeout: Duration,
    is_outage: bool,
    started: Option<Instant>,
}

impl PortChecks {
    pub(super) fn new(exposed: &ExposedPorts) -> Self {
        let ports = exposed.ports.iter().map(|port| Port {
            name: port.name.clone(),
            ..Port::default()
        });
        Self {
            ports: ports.collect(),
            timeout: exposed.ready_timeout,
            is_outage: exposed.is_outage,
            started: None,
        }
    }

    /// Starts probing. Later calls have no effect.
    pub(super) fn begin(&mut self, now: Instant) {
        if self.started.is_none() {
            self.started = Some(now);
            self.ports.iter_mut().for_each(|port| port.due = Some(now));
        }
    }

    /// The time of the next probe.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.ports.iter().filter_map(|port| port.due).min()
    }

    /// Returns the index of a port whose probe starts now.
    pub(super) fn poll(&mut self, now: Instant) -> Option<usize> {
        let is_due = |port: &Port| port.due.is_some_and(|due| due <= now);
        let index = self.ports.iter().position(is_due)?;
        self.ports[index].due = None;
        Some(index)
    }

    /// Records the status of a probe, and returns its failure. A rate-limited probe is inconclusive, so it repeats the
    /// result of the last other status.
    pub(super) fn record_status(
        &mut self,
        now: Instant,
        index: usize,
        status: Option<u16>,
        failure: Option<String>,
    ) -> Option<String> {
        let Some(port) = self.ports.get_mut(index) else {
            return failure;
        };
        port.status = status;
        if status == Some(RATE_LIMITED) {
            return failure.or_else(|| port.last_failure.clone());
        }
        if status == Some(500) && failure.is_some() {
            port.errors_since.get_or_insert(now);
        } else {
            port.errors_since = None;
        }
        if status.is_some() {
            port.last_failure.clone_from(&failure);
        }
        failure
    }

    /// Records the result of a probe.
    pub(super) fn handle_probed(&mut self, now: Instant, index: usize, failure: Option<String>) {
        let Some(port) = self.ports.get_mut(index) else {
            return;
        };
        if failure.is_some() {
            port.failures = port.failures.saturating_add(1);
            port.last_error = failure;
        } else {
            (port.was_ready, port.failures) = (true, 0);
        }
        let waited = now.since(self.started.unwrap_or(now));
        let startup = (waited / 10).max(timeouts::STARTUP_PROBE_INTERVAL_MIN);
        let interval = match port.status.take() {
            Some(RATE_LIMITED) => timeouts::RATE_LIMITED_PROBE_INTERVAL,
            _ if port.was_ready => timeouts::PORT_PROBE_INTERVAL,
            // Probe less often once the server responds: these probes cause work, and count against its rate limit.
            Some(_) => startup.clamp(
                timeouts::STARTUP_PROBE_INTERVAL_MAX,
                timeouts::PORT_PROBE_INTERVAL,
            ),
            None => startup.min(timeouts::STARTUP_PROBE_INTERVAL_MAX),
        };
        port.due = Some(now + interval);
    }

    /// Describes the first port that is not ready.
    pub(super) fn failure(&self) -> Option<String> {
        let port = self.ports.iter().find(|port| !port.is_ready())?;
        let error = port.last_error.as_deref().unwrap_or("no response yet");
        Some(format!("Port '{}' {PORT_NOT_READY} {error}", port.name))
    }

    /// The time at which a starting task fails, while a port is not ready.
    pub(super) fn startup_deadline(&self) -> Option<Instant> {
        let is_waiting = !self.ports.iter().all(Port::is_ready);
        let timeout = self.started.filter(|_| is_waiting)? + self.timeout;
        Some(
            self.server_errors_deadline()
                .map_or(timeout, |it| it.min(timeout)),
        )
    }

    /// Returns when to stop waiting for a status other than 500, if visitors are waiting for this task.
    fn server_errors_deadline(&self) -> Option<Instant> {
        let since = self.ports.iter().filter_map(|port| port.errors_since).min();
        Some(since.filter(|_| self.is_outage)? + timeouts::HOME_PAGE_ERRORS_MAX)
    }

    /// The message of a task that missed [`PortChecks::startup_deadline`].
    pub(super) fn timeout_message(&self) -> String {
        let failure = self.failure().unwrap_or_default();
        if self.server_errors_deadline() == self.startup_deadline() {
            return format!(
                "Task did not become ready: it answered status 500 for {:?} while no instance was serving. A \
                 program that is still starting must answer 503. {failure}",
                timeouts::HOME_PAGE_ERRORS_MAX
            );
        }
        format!(
            "Task did not become ready within {:?} (ready_timeout_secs). {failure}",
            self.timeout
        )
    }

    /// Stops probing. Returns whether there were any ports.
    pub(super) fn stop(&mut self) -> bool {
        !std::mem::take(&mut self.ports).is_empty()
    }
}
