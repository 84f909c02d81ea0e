//! The log line that shows where a busy loop spends its time.

use crate::timeouts;
use aurora_base::clock::Instant;
use std::time::Duration;

/// A period is reported if the engine's work took at least 1/`BUSY_SHARE` of it.
const BUSY_SHARE: u32 = 4;

/// The time that each kind of work has taken in the current period.
#[derive(Debug)]
pub(super) struct Load {
    began: Instant,
    pub(super) due_work: Duration,
    pub(super) status_updates: Duration,
    pub(super) offers: Duration,
    pub(super) changes: Duration,
}

impl Load {
    pub(super) fn new(began: Instant) -> Self {
        Self {
            began,
            due_work: Duration::ZERO,
            status_updates: Duration::ZERO,
            offers: Duration::ZERO,
            changes: Duration::ZERO,
        }
    }

    /// Ends the period if it is over at `now`. Returns a line if it was busy.
    pub(super) fn summarize(&mut self, now: Instant) -> Option<String> {
        let period = now.since(self.began);
        if period < timeouts::LOG_SUMMARY_PERIOD {
            return None;
        }
        let Self {
            began: _,
            due_work,
            status_updates,
            offers,
            changes,
        } = std::mem::replace(self, Self::new(now));
        (due_work + status_updates + offers + changes >= period / BUSY_SHARE).then(|| {
            format!(
                "the scheduler is busy: of the last {period:.0?}, it spent {due_work:.1?} on scheduling attempts and \
                 timers, {status_updates:.1?} on status updates, {offers:.1?} on offers, and {changes:.1?} on \
                 requests and other changes"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_period_is_reported() {
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        let mut load = Load::new(at(0));
        load.due_work = Duration::from_secs(40);
        load.status_updates = Duration::from_secs(5);
        assert_eq!(load.summarize(at(59)), None);
        let line = load.summarize(at(60)).unwrap();
        assert!(line.contains("40.0s on scheduling attempts"), "{line}");
        assert!(line.contains("5.0s on status updates"), "{line}");
        load.changes += Duration::from_secs(1);
        assert_eq!(load.summarize(at(120)), None);
    }
}
