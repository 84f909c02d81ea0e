//! Tracks a request while it waits for its response, and counts the outcome.

use crate::connection::Context;
use crate::control::Backend;
use crate::http::Tracker;
use aurora_base::clock::Instant;
use aurora_model::{RequestEnd, Traffic};
use std::time::Duration;

/// The wait for a response on one connection to a backend. Among pipelined requests, only the first can count as
/// delayed.
#[derive(Clone, Debug)]
pub(crate) struct Wait {
    stage: Stage,
    /// When the backend was last sent data, unless a request was already waiting.
    since: Instant,
    /// Whether the client disconnected before the request counted as delayed. The task may still respond.
    has_client_disconnected_early: bool,
    /// While the body of a successful response is incomplete: how long its request has waited.
    incomplete_body_wait: Option<Duration>,
    /// Whether the client has read that body more slowly than the backend has sent it.
    has_slow_client: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// No complete request is waiting for a response.
    None,
    Begun,
    /// The request is counted as delayed.
    Delayed,
}

impl Wait {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            stage: Stage::None,
            since: now,
            has_client_disconnected_early: false,
            incomplete_body_wait: None,
            has_slow_client: false,
        }
    }

    pub(crate) fn delayed_at(&self) -> Option<Instant> {
        (self.stage == Stage::Begun).then(|| self.since + Traffic::DELAY)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.stage != Stage::None
    }

    /// Stops tracking the request without counting it.
    pub(crate) fn cancel(&mut self) {
        self.incomplete_body_wait = None;
        self.stage = Stage::None;
    }

    /// Handles data that was sent to the backend.
    pub(crate) fn note_request(&mut self, http: Option<&Tracker>, context: &mut Context<'_>) {
        // The tracker now holds the path of the next request, so the previous response can no longer be classified.
        self.incomplete_body_wait = None;
        if self.stage == Stage::None {
            self.since = context.now;
            if http.is_some_and(Tracker::is_awaiting_response) {
                self.stage = Stage::Begun;
                context.due.sweep = true;
            }
        }
    }

    /// Counts a request that has become delayed, or whose client has disconnected since. A request whose client
    /// disconnects earlier still counts if the task keeps it open, because a hung service's only client may be a
    /// monitor with a short timeout.
    pub(crate) fn check(
        &mut self,
        backend: &Backend,
        http: Option<&Tracker>,
        has_client: bool,
        context: &mut Context<'_>,
    ) {
        if self.delayed_at().is_some_and(|at| at <= context.now) {
            self.stage = Stage::Delayed;
            let delayed = Traffic {
                delayed: 1,
                ..Traffic::default()
            };
            context.count_traffic(backend, delayed);
            if let Some(http) = http.filter(|_| self.has_client_disconnected_early) {
                context.classify(backend, http, RequestEnd::GivenUp, Traffic::DELAY);
            }
        }
        self.has_client_disconnected_early |= self.stage == Stage::Begun && !has_client;
        if self.stage == Stage::Delayed && !has_client && !self.has_client_disconnected_early {
            self.stage = Stage::None;
            let waited = context.now.since(self.since);
            let is_impatient = waited < Traffic::LONG_POLL_MIN;
            let given_up = Traffic {
                abandoned: is_impatient.into(),
                expired: (!is_impatient).into(),
                ..Traffic::default()
            };
            context.count_traffic(backend, given_up);
            if let Some(http) = http {
                context.classify(backend, http, RequestEnd::GivenUp, waited);
            }
        }
    }

    /// Counts the responses that the tracker has seen.
    pub(crate) fn note_response(
        &mut self,
        backend: &Backend,
        http: &mut Tracker,
        context: &mut Context<'_>,
    ) {
        let mut answered = std::mem::take(&mut http.answered);
        let waited = context.now.since(self.since);
        answered.durations.record(waited, answered.responses);
        // The periodic sweep may not have counted this request as delayed yet.
        answered.delayed = answered.durations.delayed();
        if self.stage == Stage::Delayed {
            answered.delayed = answered.delayed.saturating_sub(1);
        }
        self.stage = Stage::None;
        context.count_traffic(backend, answered);
        self.incomplete_body_wait = None;
        if !http.is_for_latest_request {
            return;
        }
        if http.status < 400 && http.is_in_response_body() && !http.is_stream {
            self.incomplete_body_wait = Some(waited);
            self.has_slow_client = false;
        } else {
            context.classify(backend, http, RequestEnd::Response(http.status), waited);
        }
    }

    /// Counts a successful response once its body is complete.
    pub(crate) fn note_body(
        &mut self,
        backend: &Backend,
        http: &Tracker,
        context: &mut Context<'_>,
    ) {
        if let Some(waited) = self
            .incomplete_body_wait
            .take_if(|_| !http.is_in_response_body())
        {
            context.classify(backend, http, RequestEnd::Response(http.status), waited);
        }
    }

    /// Handles a client whose buffers are full.
    pub(crate) fn note_slow_client(&mut self) {
        self.has_slow_client = true;
    }

    /// Counts a response that the backend has truncated by closing the connection. Servers do that to a client that
    /// stops reading, such as a paused video player, so the response has not failed if its client was slow.
    pub(crate) fn note_end_of_data(
        &mut self,
        backend: &Backend,
        http: &Tracker,
        context: &mut Context<'_>,
    ) {
        if let Some(waited) = self.incomplete_body_wait.take()
            && !self.has_slow_client
        {
            let truncated = Traffic {
                truncated: 1,
                ..Traffic::default()
            };
            context.count_traffic(backend, truncated);
            context.classify(backend, http, RequestEnd::Truncated(http.status), waited);
        }
    }

    /// Counts a request after which the backend has closed the connection.
    pub(crate) fn note_close(
        &mut self,
        backend: &Backend,
        http: &Tracker,
        context: &mut Context<'_>,
    ) {
        let is_delayed = std::mem::replace(&mut self.stage, Stage::None) == Stage::Delayed;
        // A server may close the connection of a client that has stalled in the middle of its request.
        let waited = context.now.since(self.since);
        if !is_delayed && waited > Traffic::DELAY {
            return;
        }
        let closed = Traffic {
            unanswered: (!is_delayed).into(),
            dropped: is_delayed.into(),
            ..Traffic::default()
        };
        context.count_traffic(backend, closed);
        // A server may also close the connection to reject a malformed or oversized request before the request is
        // complete.
        if http.is_awaiting_response() {
            context.classify(backend, http, RequestEnd::Closed, waited);
        }
    }
}

impl Context<'_> {
    fn count_traffic(&mut self, backend: &Backend, traffic: Traffic) {
        if let Some(pool) = &mut self.pool {
            pool.counts.add(backend.task.as_ref(), traffic, self.now);
            self.due.new_counts = true;
            self.due.latest_counts |= pool.is_watched;
        }
    }

    /// Counts a request for which no backend has become available.
    pub(crate) fn count_unserved(&mut self) {
        let unanswered = Traffic {
            unanswered: 1,
            ..Traffic::default()
        };
        if let Some(pool) = &mut self.pool {
            pool.counts.add(None, unanswered, self.now);
            self.due.new_counts = true;
        }
    }

    fn classify(&mut self, backend: &Backend, http: &Tracker, end: RequestEnd, waited: Duration) {
        if let (Some(pool), Some(task)) = (&mut self.pool, &backend.task) {
            pool.counts
                .classify(task, &http.request, http.client, end, waited, self.now);
            self.due.new_counts = true;
            self.due.latest_counts |= pool.is_watched;
        }
    }
}
