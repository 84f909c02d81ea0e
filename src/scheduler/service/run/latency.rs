//! Measures the latency from proposing an entry until it is learned.
//!
//! Each entry is one event of `scheduler_log_native_append`, so the ratio of that metric's two counter rates is the
//! mean write latency, regardless of how many entries shared a sync.

use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_base::stats::{self, Counter, Sliding};
use aurora_net::Throttle;
use std::collections::BTreeMap;

/// The entries in flight and the latency metrics.
#[derive(Debug)]
pub(super) struct Latency {
    proposed: BTreeMap<u64, Instant>,
    appends: Sliding,
    failures: Counter,
    slow_appends: Throttle,
}

impl Default for Latency {
    fn default() -> Self {
        let registry = stats::global();
        Self {
            proposed: BTreeMap::new(),
            appends: registry.sliding("scheduler_log_native_append", "nanos"),
            failures: registry.counter("scheduler_log_native_append_failures"),
            slow_appends: Throttle::new(timeouts::LOG_SUMMARY_PERIOD),
        }
    }
}

impl Latency {
    pub(super) fn proposed(&mut self, now: Instant, ticket: u64) {
        self.proposed.insert(ticket, now);
    }

    /// Records a learned entry. Returns a line for the log if it was slow.
    pub(super) fn learned(&mut self, now: Instant, ticket: Option<u64>) -> Option<String> {
        let took = now.since(self.proposed.remove(&ticket?)?);
        self.appends.record_nanos(took);
        if took < timeouts::SLOW_APPEND {
            return None;
        }
        let muted = self.slow_appends.admit(now)?;
        Some(format!(
            "a write to the replicated log took {took:.1?}; if that repeats, check the disks and the load of the \
             schedulers, and the network between them ({muted} similar messages suppressed)"
        ))
    }

    /// Counts the entries in flight as failures, because this scheduler will not find out whether they are learned.
    pub(super) fn fail_all(&mut self) {
        let lost = std::mem::take(&mut self.proposed);
        self.failures.add(lost.len() as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn slow_writes_are_logged_once_per_period() {
        let mut latency = Latency::default();
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let mut write = |proposed, learned| {
            latency.proposed(at(proposed), 1);
            latency.learned(at(learned), Some(1))
        };
        assert_eq!(write(0, 10), None);
        assert!(write(10, 2_010).unwrap().contains("log took 2.0s"));
        assert_eq!(write(3_000, 5_000), None);
        assert!(write(70_000, 71_000).unwrap().contains("(1 similar"));
    }
}
