//! The usage history of one job or host over the last hour.

use super::store::Totals;
use aurora_base::clock::Instant;
use std::collections::VecDeque;

use crate::timeouts;

pub use crate::timeouts::HISTORY_SPAN;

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
        }
    }
}

/// At most 121 points, oldest first.
#[derive(Clone, Debug, Default)]
pub struct History(VecDeque<Point>);

impl History {
    /// The points of the hour before `now`.
    pub fn points(&self, now: Instant) -> impl Iterator<Item = &Point> {
        let is_recent = move |it: &&Point| now.since(it.at) <= HISTORY_SPAN;
        self.0.iter().filter(is_recent)
    }

    pub(super) fn record(&mut self, now: Instant, totals: &Totals) {
        let period = |at: Instant| {
            at.since(Instant::ZERO).as_secs() / timeouts::HISTORY_RESOLUTION.as_secs()
        };
        self.0
            .retain(|it| period(it.at) != period(now) && now.since(it.at) <= HISTORY_SPAN);
        self.0.push_back(Point::new(now, totals));
    }
}
