//! Update events that explain why instances are pending.

use super::super::Engine;
use super::turn::{has_event, instance_event};
use aurora_base::clock::Now;
use aurora_policy::placement::PendingReason;
use aurora_storage::{Op, UpdateOp};

use crate::timeouts;

impl Engine {
    /// Records a group's pending reasons in the update that is waiting for its tasks, once per reason.
    pub(crate) fn report_pending_to_update(&mut self, now: Now, group: u64) {
        let Some(group) = self.leader.pending.get(group) else {
            return;
        };
        let Some(rolling) = self.leader.updates.rolling.get(&group.config.job) else {
            return;
        };
        let Some(record) = self.head.updates().get(&rolling.key).cloned() else {
            return;
        };
        let reasons = self.reasons(group, now);
        if reasons.is_empty() {
            return;
        }
        let text = format!(
            "Waiting for a host: {}",
            PendingReason::join(&reasons, ", ")
        );
        let action = rolling.updater.direction().started();
        let batch_size = self.context.options.max_tasks_per_attempt;
        let tasks = group.tasks.values().take(batch_size);
        let tasks = tasks.filter_map(|task| self.head.task(task));
        let waiting = tasks.filter(|task| {
            if !rolling.updater.is_working(task.instance) {
                return false;
            }
            let since = task.last_event_at().unwrap_or_default();
            if self.context.ages.of(now, since) < timeouts::PENDING_REASON_DELAY {
                return false;
            }
            !has_event(&record, task.instance, action, &text)
        });
        let instances: Vec<_> = waiting.map(|task| task.instance).collect();
        if instances.is_empty() {
            return;
        }
        let key = rolling.key.clone();
        self.run_step(now, |step| {
            let events = instances.into_iter();
            let events = events
                .map(|instance| instance_event(step, &record, instance, action, Some(&text)))
                .collect();
            step.apply(Op::Update(UpdateOp::InstanceEvents { key, events }));
        });
    }
}
