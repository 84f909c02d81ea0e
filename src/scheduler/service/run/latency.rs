//! Measures the latency from proposing an entry until it is learned.
//!
//! Each entry is one event of `scheduler_log_native_append`, so the ratio of that metric's two counter rates is the
//! mean write latency, regardless of how many entries shared a sync.

use aurora_base::clock::Instant;
use aurora_base::stats::{self, Counter, Sliding};
use std::collections::BTreeMap;

/// The entries in flight and the latency metrics.
#[derive(Debug)]
pub(super) struct Latency {
    proposed: BTreeMap<u64, Instant>,
    appends: Sliding,
    failures: Counter,
}

impl Default for Latency {
    fn default() -> Self {
        let registry = stats::global();
        Self {
            proposed: BTreeMap::new(),
            appends: registry.sliding("scheduler_log_native_append", "nanos"),
            failures: registry.counter("scheduler_log_native_append_failures"),
        }
    }
}

impl Latency {
    pub(super) fn proposed(&mut self, now: Instant, ticket: u64) {
        self.proposed.insert(ticket, now);
    }

    pub(super) fn learned(&mut self, now: Instant, ticket: Option<u64>) {
        let at = ticket.and_then(|ticket| self.proposed.remove(&ticket));
        if let Some(at) = at {
            self.appends.record_nanos(now.since(at));
        }
    }

    /// Counts the entries in flight as failures, because this scheduler will not find out whether they are learned.
    pub(super) fn fail_all(&mut self) {
        let lost = std::mem::take(&mut self.proposed);
        self.failures.add(lost.len() as u64);
    }
}
