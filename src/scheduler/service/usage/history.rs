//! The usage history of one job or host over the last hour.

use super::store::Totals;
use aurora_base::clock::Instant;
use aurora_model::Traffic;
use std::collections::VecDeque;
use std::time::Duration;

use crate::timeouts;

pub use crate::timeouts::{HISTORY_RESOLUTION, HISTORY_SPAN};

/// The number of complete periods that count as recent, in addition to the current period.
const RECENT_PERIODS: u64 = 2;

/// Usage at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// Time of the report.
    pub at: Instant,
    /// CPU in use, in thousandths of a core.
    pub cpu_milli: u64,
    pub reserved_cpu_milli: u64,
    /// Memory in use.
    pub memory_bytes: u64,
    pub reserved_memory_bytes: u64,
    /// The requests to a job in the point's period.
    pub requests: Requests,
}

/// A summary of [`Traffic`] that is small enough for a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// The number of responses by status class: below 300, 3xx, 4xx and 5xx.
    pub by_class: [u64; 4],
    /// Requests that have failed without a response.
    pub unanswered: u64,
    /// Requests that have ended without a response after a wait, as long polls may.
    pub timed_out: u64,
    /// Responses below status 400 whose body was cut short.
    pub truncated: u64,
    /// The sum of the responses' durations.
    pub micros: u64,
}

impl Requests {
    pub fn of(traffic: &Traffic) -> Self {
        let others = traffic.redirects.saturating_add(traffic.client_errors);
        let plain = traffic.successes().saturating_sub(others);
        Self {
            by_class: [
                plain,
                traffic.redirects,
                traffic.client_errors,
                traffic.errors,
            ],
            unanswered: traffic.unanswered,
            timed_out: traffic.timed_out(),
            truncated: traffic.truncated,
            micros: traffic.durations.sum_micros,
        }
    }

    fn add(&mut self, other: &Self) {
        for (sum, count) in self.by_class.iter_mut().zip(other.by_class) {
            *sum = sum.saturating_add(count);
        }
        self.unanswered = self.unanswered.saturating_add(other.unanswered);
        self.timed_out = self.timed_out.saturating_add(other.timed_out);
        self.truncated = self.truncated.saturating_add(other.truncated);
        self.micros = self.micros.saturating_add(other.micros);
    }

    pub fn responses(&self) -> u64 {
        self.by_class.into_iter().fold(0, u64::saturating_add)
    }

    pub fn without_response(&self) -> u64 {
        self.unanswered.saturating_add(self.timed_out)
    }

    pub fn count(&self) -> u64 {
        self.responses().saturating_add(self.without_response())
    }

    pub fn failures(&self) -> u64 {
        let broken = self.unanswered.saturating_add(self.truncated);
        self.by_class[3].saturating_add(broken)
    }
}

impl Point {
    /// Creates a point from the CPU and memory of `totals`.
    pub fn new(at: Instant, totals: &Totals) -> Self {
        Self {
            at,
            cpu_milli: totals.used.cpu_milli,
            reserved_cpu_milli: totals.reserved.cpu_milli,
            memory_bytes: totals.used.memory_bytes,
            reserved_memory_bytes: totals.reserved.memory_bytes,
            requests: Requests::default(),
        }
    }

    /// The start of the period of [`HISTORY_RESOLUTION`] that this point's requests belong to.
    pub fn period_start(&self) -> Instant {
        start_of_period(period_number(self.at))
    }
}

/// The usage of one job or host.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// At most 121 points, oldest first.
    points: VecDeque<Point>,
    since: Option<Instant>,
}

impl History {
    /// The points of the hour before `now`.
    pub fn points(&self, now: Instant) -> impl Iterator<Item = &Point> {
        let is_recent = move |it: &&Point| now.since(it.at) <= HISTORY_SPAN;
        self.points.iter().filter(is_recent)
    }

    /// Returns the requests of the last minute or so, and the length of that period.
    pub fn recent_requests(&self, now: Instant) -> (Requests, Duration) {
        let first = period_number(now).saturating_sub(RECENT_PERIODS);
        let mut sum = Requests::default();
        for point in self
            .points
            .iter()
            .filter(|it| period_number(it.at) >= first)
        {
            sum.add(&point.requests);
        }
        let start = start_of_period(first);
        // Nothing is known about the time before a new job, or a new leader.
        let known = self.since.map_or(start, |since| since.max(start));
        (sum, now.since(known).max(timeouts::REQUEST_RATE_PERIOD_MIN))
    }

    pub(super) fn record(&mut self, now: Instant, totals: &Totals, requests: &Traffic) {
        let mut point = Point::new(now, totals);
        point.requests = Requests::of(requests);
        if let Some(replaced) = self
            .points
            .back()
            .filter(|it| period_number(it.at) == period_number(now))
        {
            point.requests.add(&replaced.requests);
        }
        self.points.retain(|it| {
            period_number(it.at) != period_number(now) && now.since(it.at) <= HISTORY_SPAN
        });
        self.points.push_back(point);
        self.since.get_or_insert(now);
    }
}

fn period_number(at: Instant) -> u64 {
    at.since(Instant::ZERO).as_secs() / HISTORY_RESOLUTION.as_secs()
}

fn start_of_period(period: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(period * HISTORY_RESOLUTION.as_secs())
}
