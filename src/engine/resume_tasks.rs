//! The beginning of a term for single tasks: pending ones are queued, and those in a state with a
//! time limit get a timer.
//!
//! Most tasks run and need nothing. But to find the others, all tasks may have to be looked at, and
//! for half a million that takes longer than a fail-over should last. So each turn looks at a part
//! of them. Tasks that change in the meantime are followed as usual.

use super::{Engine, expiry};
use aurora_base::clock::{Instant, Now};
use aurora_model::{ScheduleStatus, ScheduledTask, TaskId};
use aurora_storage::Tables;
use std::sync::Arc;
use std::time::Duration;

/// How many tasks are looked at in one turn.
const LOOKED_AT: usize = 4_096;

/// The tables that the term began with, and how far they have been looked at.
#[derive(Debug)]
pub(super) struct ResumeTasks {
    tables: Arc<Tables>,
    last: Option<TaskId>,
    /// How many tasks that need something are still to come.
    left: i64,
    /// When the term began.
    began: Instant,
}

fn concerns(status: ScheduleStatus) -> bool {
    status == ScheduleStatus::Pending || expiry::has_timer(status)
}

impl Engine {
    /// Begins with the first tasks.
    pub(super) fn begin_resuming(&mut self, now: Now) {
        let tables = Arc::clone(&self.committed);
        let concerned = ScheduleStatus::ALL.into_iter().filter(|s| concerns(*s));
        let left = concerned.map(|status| tables.count(status)).sum();
        self.resuming = Some(ResumeTasks {
            tables,
            last: None,
            left,
            began: now.mono,
        });
        self.resume_tasks(now);
    }

    /// Goes on with the next tasks.
    pub(super) fn resume_tasks(&mut self, now: Now) {
        let Some(mut resuming) = self.resuming.take() else {
            return;
        };
        let tables = Arc::clone(&resuming.tables);
        let mut looked_at = 0;
        let last = resuming.last.clone();
        for task in tables.tasks_after(last.as_ref()) {
            if resuming.left == 0 {
                return;
            }
            if looked_at == LOOKED_AT {
                self.resuming = Some(resuming);
                return;
            }
            looked_at += 1;
            if concerns(task.status) {
                resuming.left -= 1;
                self.resume_task(now, task, resuming.began);
            }
            if looked_at == LOOKED_AT {
                resuming.last = Some(task.id.clone());
            }
        }
    }

    /// Queues a task or sets its timer, unless it has taken another state since.
    fn resume_task(&mut self, now: Now, before: &ScheduledTask, began: Instant) {
        let task = self.head.task(&before.id).cloned();
        let Some(task) = task.filter(|task| task.status == before.status) else {
            return;
        };
        if task.status == ScheduleStatus::Pending {
            // It may have left this state and come back.
            if self.pending.has(&task) {
                return;
            }
            let options = &self.context.options;
            // Upstream adds the penalty for flapping once more, although a PENDING task has waited
            // it out. Each change of leaders would delay tasks that restart often.
            let spread = options.max_startup_delay;
            let least = options.first_schedule_delay;
            let spread = self.context.rng.duration(Duration::ZERO, spread);
            let waited = now.mono.since(began);
            let penalty = spread.max(least).saturating_sub(waited);
            self.pending.add(now.mono, &task, penalty);
        }
        self.watch(now, &task);
    }
}
