//! Timing metrics of the event loop, with upstream's names.
//!
//! The engine has no clock of its own, so it is measured from outside.

use super::Loop;
use super::load::Load;
use crate::port::LogPort;
use aurora_base::clock::{self, Instant, Timestamp};
use aurora_base::stats::{self, Counter, RequestTimer, Sliding};

/// The kind of an input to the engine.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Change,
    Offer,
    StatusUpdate,
}

#[derive(Debug)]
pub(super) struct LoopMetrics {
    began: Instant,
    load: Load,
    attempt: Sliding,
    assign: Sliding,
    change: Sliding,
    delivery: RequestTimer,
    offers: Sliding,
    penalty: Sliding,
    prepare: Sliding,
    preemption: Sliding,
    recover: Sliding,
    snapshot: Sliding,
    snapshot_began: Option<Instant>,
    start: Sliding,
    status_updates: Sliding,
    throttle: Sliding,
    /// Time that a command waits in the queue. Upstream has a lock there, hence the metric's name.
    turn: Sliding,
    entries_read: Counter,
    bytes_read: Counter,
}

impl Default for LoopMetrics {
    fn default() -> Self {
        let registry = stats::global();
        let nanos = |name| registry.sliding(name, "nanos");
        Self {
            began: clock::now(),
            load: Load::new(clock::now()),
            attempt: nanos("task_schedule_attempt"),
            assign: nanos("assigner_maybe_assign"),
            change: nanos("mem_storage_write_operation"),
            delivery: registry.requests("task_delivery_delay_SOURCE_SLAVE"),
            offers: nanos("scheduler_resource_offers"),
            penalty: registry.sliding("scheduled_task_penalty", "ms"),
            prepare: nanos("scheduler_storage_prepare"),
            preemption: nanos("pending_task_processor_run"),
            recover: nanos("scheduler_storage_recover"),
            snapshot: nanos("scheduler_log_snapshot"),
            snapshot_began: None,
            start: nanos("scheduler_storage_start"),
            status_updates: nanos("scheduler_status_update"),
            throttle: registry.sliding("task_throttle", "ms"),
            turn: registry.sliding("storage_write_lock_wait", "ns"),
            entries_read: registry.counter("scheduler_log_entries_read"),
            bytes_read: registry.counter("scheduler_log_bytes_read"),
        }
    }
}

impl LoopMetrics {
    /// Records the processing time of an input, measured from `start`.
    pub(super) fn taken(&mut self, kind: Kind, start: Instant) {
        let took = clock::now().since(start);
        self.change.record_nanos(took);
        match kind {
            Kind::Change => self.load.changes += took,
            Kind::Offer => {
                self.offers.record_nanos(took);
                self.load.offers += took;
            }
            Kind::StatusUpdate => {
                self.status_updates.record_nanos(took);
                self.load.status_updates += took;
            }
        }
    }

    pub(super) fn log_load(&mut self, now: Instant) {
        if let Some(line) = self.load.summarize(now) {
            log::info!("{line}");
        }
    }

    /// Records the queueing time of a command that was submitted at `submitted`.
    pub(super) fn waited(&self, now: Instant, submitted: Instant) {
        self.turn.record_nanos(now.since(submitted));
    }

    /// Records the delivery delay of an agent's report.
    pub(super) fn delivered(&self, now: Timestamp, happened: Timestamp) {
        self.delivery.record(now.since(happened));
    }

    /// Counts an entry that was read from the log rather than written by this scheduler.
    pub(super) fn read(&self, bytes: usize) {
        self.entries_read.increment();
        self.bytes_read.add(bytes as u64);
    }

    pub(super) fn prepared(&self) {
        self.prepare.record_nanos(clock::now().since(self.began));
    }

    /// Records the startup time of a term, measured from `start`.
    pub(super) fn leads(&self, start: Instant) {
        let now = clock::now();
        self.start.record_nanos(now.since(start));
        self.recover.record_nanos(now.since(self.began));
    }

    pub(super) fn snapshot_begins(&mut self) {
        self.snapshot_began = Some(clock::now());
    }

    /// Records the duration of a completed snapshot.
    pub(super) fn snapshot_ends(&mut self) {
        if let Some(began) = self.snapshot_began.take() {
            self.snapshot.record_nanos(clock::now().since(began));
        }
    }
}

impl<L: LogPort> Loop<L> {
    /// Runs the engine's due work, and records the duration of any placement attempts.
    pub(super) fn run_due_work(&mut self, now: clock::Now) {
        let tried = (
            "scheduled_task_penalty_events",
            "preemptor_task_processor_runs",
        );
        let count = |this: &Self| (this.engine.counted(tried.0), this.engine.counted(tried.1));
        let before = count(self);
        self.engine.handle_timeout(now);
        let after = count(self);
        let took = clock::now().since(now.mono);
        self.metrics.load.due_work += took;
        if let Ok(attempts @ 1..) = u32::try_from(after.0 - before.0) {
            for _ in 0..attempts {
                self.metrics.attempt.record_nanos(took / attempts);
                self.metrics.assign.record_nanos(took / attempts);
            }
        }
        if after.1 > before.1 {
            self.metrics.preemption.record_nanos(took);
        }
    }

    /// Publishes the totals that the engine maintains itself.
    pub(super) fn publish_sums(&self) {
        for (sliding, name) in [
            (&self.metrics.penalty, "scheduled_task_penalty"),
            (&self.metrics.throttle, "task_throttle"),
        ] {
            let of = |suffix: &str| self.engine.counted(&format!("{name}_{suffix}"));
            sliding.set(of("events"), of("ms_total"));
        }
    }
}
