//! Counts how the requests of each task end, and reports that while an update watches them.

use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::{TaskId, Traffic};
use std::collections::BTreeMap;

/// A period lasts until it has this many requests. A quiet service thus keeps a sample from long ago.
const PERIOD_REQUESTS_MIN: u64 = 20;

/// The latest requests of the tasks behind one port.
#[derive(Debug, Default)]
pub(crate) struct Counts(BTreeMap<TaskId, Periods>);

/// Only new requests end a period, so a standby keeps the counts from just before the switch.
#[derive(Debug, Default)]
struct Periods {
    previous: Traffic,
    current: Traffic,
    since: Instant,
    is_reported: bool,
}

impl Counts {
    pub(crate) fn add(&mut self, task: &TaskId, traffic: Traffic, now: Instant) {
        let periods = self.0.entry(task.clone()).or_insert_with(|| Periods {
            since: now,
            ..Periods::default()
        });
        if now.since(periods.since) >= timeouts::COUNTS_PERIOD_MIN
            && periods.current.requests() >= PERIOD_REQUESTS_MIN
        {
            periods.previous = std::mem::take(&mut periods.current);
            periods.since = now;
        }
        periods.current += traffic;
        periods.is_reported = false;
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&TaskId) -> bool) {
        self.0.retain(|task, _| is_kept(task));
    }

    /// Makes the next report include every task, for an agent that may know none.
    pub(crate) fn repeat(&mut self) {
        for periods in self.0.values_mut() {
            periods.is_reported = false;
        }
    }

    /// Passes the counts that have changed to `send`, which returns whether they were delivered. Returns whether all
    /// were.
    pub(crate) fn report(&mut self, mut send: impl FnMut(&TaskId, Traffic) -> bool) -> bool {
        for (task, periods) in self.0.iter_mut().filter(|(_, it)| !it.is_reported) {
            let mut traffic = periods.previous;
            traffic += periods.current;
            if !send(task, traffic) {
                return false;
            }
            periods.is_reported = true;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn reported(counts: &mut Counts) -> Vec<u64> {
        let mut found = Vec::new();
        counts.report(|_, traffic| {
            found.push(traffic.responses);
            true
        });
        found
    }

    #[test]
    fn counts_cover_the_last_two_periods_that_had_requests() {
        let (mut counts, task) = (Counts::default(), TaskId::new("t"));
        for (secs, responses, expected) in [
            (0, 100, 100),
            (4, 1, 101),
            (5, 2, 103),
            (3_600, 18, 121),
            (3_601, 1, 21),
        ] {
            let traffic = Traffic {
                responses,
                ..Traffic::default()
            };
            counts.add(&task, traffic, Instant::ZERO + Duration::from_secs(secs));
            assert!(!counts.report(|_, _| false));
            assert_eq!(reported(&mut counts), [expected]);
        }
        assert!(reported(&mut counts).is_empty());
        counts.repeat();
        assert_eq!(reported(&mut counts), [21]);
    }
}
