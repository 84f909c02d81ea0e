//! Resumes tasks at the start of a term: queues pending tasks, and sets timers for states that have a timeout.
//!
//! Most tasks are running and need nothing, but finding the others may require a full scan. With half a million tasks
//! that would take longer than a failover should, so each turn scans one batch. Tasks that change in the meantime are
//! handled as usual.

use crate::{Engine, expiry};
use aurora_base::clock::{Instant, Now};
use aurora_model::{ScheduleStatus, ScheduledTask, TaskId};
use aurora_storage::Tables;
use std::sync::Arc;
use std::time::Duration;

/// Number of tasks scanned per turn.
const SCAN_BATCH_SIZE: usize = 4_096;

/// The tables at the start of the term, and the progress of the scan.
#[derive(Debug)]
pub(crate) struct ResumeTasks {
    tables: Arc<Tables>,
    last: Option<TaskId>,
    /// Number of tasks that still need to be resumed.
    left: i64,
    /// Start of the term.
    began: Instant,
}

fn concerns(status: ScheduleStatus) -> bool {
    status == ScheduleStatus::Pending || expiry::has_timer(status)
}

impl Engine {
    /// Starts the scan and handles the first batch.
    pub(crate) fn begin_resuming(&mut self, now: Now) {
        let tables = Arc::clone(&self.committed);
        let concerned = ScheduleStatus::ALL.into_iter().filter(|s| concerns(*s));
        let left = concerned.map(|status| tables.count(status)).sum();
        self.leader.resuming = Some(ResumeTasks {
            tables,
            last: None,
            left,
            began: now.mono,
        });
        self.resume_tasks(now);
    }

    /// Handles the next batch of tasks.
    pub(crate) fn resume_tasks(&mut self, now: Now) {
        let Some(mut resuming) = self.leader.resuming.take() else {
            return;
        };
        let tables = Arc::clone(&resuming.tables);
        let mut scanned = 0;
        let last = resuming.last.clone();
        for task in tables.tasks_after(last.as_ref()) {
            if resuming.left == 0 {
                return;
            }
            if scanned == SCAN_BATCH_SIZE {
                self.leader.resuming = Some(resuming);
                return;
            }
            scanned += 1;
            if concerns(task.status) {
                resuming.left -= 1;
                self.resume_task(now, task, resuming.began);
            }
            if scanned == SCAN_BATCH_SIZE {
                resuming.last = Some(task.id.clone());
            }
        }
    }

    /// Queues a task or sets its timer, unless its state has changed since the term started.
    fn resume_task(&mut self, now: Now, before: &ScheduledTask, began: Instant) {
        let task = self.head.task(&before.id).cloned();
        let Some(task) = task.filter(|task| task.status == before.status) else {
            return;
        };
        if task.status == ScheduleStatus::Pending {
            // The task may have left this state and returned to it.
            if self.leader.pending.has(&task) {
                return;
            }
            let options = &self.context.options;
            // Upstream applies the flapping penalty again here, although a PENDING task has already served it. Every
            // failover would then delay tasks that restart often.
            let spread = options.max_startup_delay;
            let least = options.first_schedule_delay;
            let spread = self.context.rng.duration(Duration::ZERO, spread);
            let waited = now.mono.since(began);
            let penalty = spread.max(least).saturating_sub(waited);
            self.leader.pending.add(now.mono, &task, penalty);
        }
        self.set_task_timer(now, &task);
    }
}
