//! Tracks the reports that the scheduler has not acknowledged.

use aurora_base::clock::Instant;
use aurora_base::sync::Mutex;
use aurora_model::{TaskId, TaskReport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
struct Entry {
    sequence: u64,
    sent: Instant,
    acknowledged: bool,
}

/// The reports sent on one connection, with their send times. Holds at most one entry per task.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    entries: BTreeMap<TaskId, Entry>,
    /// Whether everything was acknowledged at the last poll, and nothing has happened since.
    is_settled: bool,
}

/// A ledger shared by both halves of a connection: one records sends, the other acknowledgments.
pub(super) type SharedLedger = Arc<Mutex<Ledger>>;

impl Ledger {
    /// Records that a report was sent.
    pub(super) fn handle_sent(&mut self, task: &TaskId, sequence: u64, now: Instant) {
        let fresh = Entry {
            sequence,
            sent: now,
            acknowledged: false,
        };
        let entry = self.entries.entry(task.clone()).or_insert(fresh);
        if sequence > entry.sequence {
            *entry = fresh;
        }
        entry.sent = now;
        self.is_settled = false;
    }

    /// Records that the host may have added or forgotten a task.
    pub(super) fn handle_tasks_changed(&mut self) {
        self.is_settled = false;
    }

    /// Whether [`Ledger::poll_resend`] would find nothing to do.
    pub(super) fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Records that a report was acknowledged, along with all earlier ones of the task.
    pub(super) fn handle_acknowledged(&mut self, task: &TaskId, sequence: u64) {
        if let Some(entry) = self.entries.get_mut(task)
            && sequence >= entry.sequence
        {
            entry.acknowledged = true;
        }
    }

    /// Returns the host's latest reports that are due to be resent at `now`. Drops the entries of tasks that the host
    /// no longer has.
    pub(super) fn poll_resend(
        &mut self,
        reports: Vec<TaskReport>,
        now: Instant,
        after: Duration,
    ) -> Vec<TaskReport> {
        let known: BTreeMap<&TaskId, u64> = reports.iter().map(|r| (&r.task, r.sequence)).collect();
        self.entries.retain(|task, _| known.contains_key(task));
        let due = |report: &TaskReport| match self.entries.get(&report.task) {
            None => true,
            Some(entry) if report.sequence > entry.sequence => true,
            Some(entry) => !entry.acknowledged && now.since(entry.sent) >= after,
        };
        let due: Vec<TaskReport> = reports.into_iter().filter(due).collect();
        self.is_settled = due.is_empty() && self.entries.values().all(|it| it.acknowledged);
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::clock::Timestamp;
    use aurora_model::TaskState;
    use aurora_testkit::tasks;

    const AFTER: Duration = Duration::from_secs(10);

    fn report(task: &str, sequence: u64) -> TaskReport {
        tasks::report(
            TaskId::new(task),
            sequence,
            TaskState::Running,
            Timestamp(0),
        )
    }

    fn at(secs: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(secs)
    }

    #[test]
    fn unacknowledged_report_is_resent_after_timeout() {
        let mut ledger = Ledger::default();
        let task = TaskId::new("t");
        let due = |ledger: &mut Ledger, sequence, secs| {
            let reports = vec![report("t", sequence)];
            !ledger.poll_resend(reports, at(secs), AFTER).is_empty()
        };
        assert!(due(&mut ledger, 0, 1), "never sent");
        ledger.handle_sent(&task, 0, at(1));
        assert!(!due(&mut ledger, 0, 10));
        assert!(due(&mut ledger, 0, 11));
        ledger.handle_acknowledged(&task, 0);
        assert!(!due(&mut ledger, 0, 100));
        assert!(due(&mut ledger, 1, 100), "a newer report must be due");
        ledger.handle_sent(&task, 1, at(100));
        ledger.handle_acknowledged(&task, 0);
        assert!(
            due(&mut ledger, 1, 110),
            "a stale acknowledgment must be ignored"
        );
        ledger.handle_acknowledged(&task, 1);
        assert!(!due(&mut ledger, 1, 200));
    }

    #[test]
    fn entries_of_forgotten_tasks_are_dropped() {
        let mut ledger = Ledger::default();
        ledger.handle_sent(&TaskId::new("t"), 1, at(1));
        assert!(ledger.poll_resend(Vec::new(), at(2), AFTER).is_empty());
        assert!(ledger.entries.is_empty());
    }
}
