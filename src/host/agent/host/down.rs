//! Decides what becomes of a task that is down: all its processes have stopped, and its executor waits for an answer.
//!
//! The task is reported as running and not ready. If a leader acknowledges that, the task terminates, and the leader
//! replaces it. An open connection does not suffice, because the leader may have died unnoticed. Without a leader, the
//! executor restarts the processes. It is still the same task, with the same ports and data, so a leader that has
//! replaced it kills it like one that never crashed.

use super::host::TaskHost;
use super::local_task::LocalTask;
use aurora_executor::control::Command;
use aurora_model::TaskId;
use std::sync::atomic::Ordering;

impl TaskHost {
    /// Records whether the agent is connected to the leader of its own cluster.
    pub fn set_has_leader(&self, has_leader: bool) {
        self.shared.has_leader.store(has_leader, Ordering::Relaxed);
        self.shared.wake_unready();
    }

    /// Records that a leader knows a report of a task. That of another cluster would not replace the task.
    pub(super) fn note_acknowledged(&self, task: &TaskId, sequence: u64) {
        if self.shared.has_leader.load(Ordering::Relaxed) {
            self.shared.with(task, |entry| {
                entry.acknowledged = entry.acknowledged.max(sequence);
                if entry.report.is_unready {
                    entry.wake.try_send(()).unwrap_or_default();
                }
            });
        }
    }
}

impl LocalTask {
    /// Returns the answer to a task that is down, with the sequence number of its record. `None` until it is decided.
    pub(super) fn answer_if_down(&self) -> Option<(u64, Command)> {
        let sequence = self.history.restarts.down.as_ref()?.sequence;
        let must_end = self.shared.with(&self.id, |entry| {
            entry.acknowledged >= sequence || entry.killed_at.is_some() || entry.exceeds_disk
        })?;
        if must_end {
            return Some((sequence, Command::End));
        }
        let has_leader = self.shared.has_leader.load(Ordering::Relaxed);
        (!has_leader).then_some((sequence, Command::Restart))
    }

    /// Forgets that the processes of a task that has been down exceeded its memory limit, so that their successors do
    /// not fail for it.
    pub(super) fn forget_memory_failure(&mut self) {
        let restarts = &mut self.history.restarts;
        if std::mem::take(&mut restarts.was_down) || restarts.down.is_some() {
            self.shared.limiter.excuse_oom_kills(&self.id);
            self.shared.with(&self.id, |entry| {
                entry.failed.take_if(|_| !entry.exceeds_disk);
            });
        }
    }
}
