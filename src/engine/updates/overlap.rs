//! Start before stop: the replacement of a task runs beside it until it has proved itself.
//!
//! The replacement starts as a [secondary](ScheduledTask::is_secondary) task, so the old one keeps representing the
//! instance and receiving its traffic. The updater watches the replacement like any new task, with the same deadline
//! and failure limit. When it is due to take over, the updater is shown the old task again, and the step that kills
//! that task also swaps the two.
//!
//! All state is in the tasks, so a new leader simply continues.

use super::super::commands::check_quota;
use super::super::step::{Reason, Step};
use super::view::UpdatedJob;
use aurora_domain::update::{Availability, InjectedBug, JobView, overlap_conflict, resumed};
use aurora_model::{
    Cause, InstanceId, JobKey, ScheduleStatus, ScheduledTask, TaskConfig, TaskId, UpdateKey,
    UpdateStatus,
};
use aurora_storage::{Op, Tables};
use std::sync::Arc;
use std::time::Duration;

/// Time for a placement attempt, before the forecast is consulted.
const PENDING_MIN: Duration = Duration::from_secs(1);

/// Maximum time that a replacement stays pending although the forecast has room for it. The forecast ignores capacity
/// that is merely reserved.
const PENDING_MAX: Duration = Duration::from_secs(60);

impl UpdatedJob<'_> {
    /// Returns the task that the updater must look at, given the one that represents the instance.
    pub(super) fn task_to_watch<'t>(
        &'t self,
        task: &'t Arc<ScheduledTask>,
    ) -> &'t Arc<ScheduledTask> {
        let tables = &self.engine.head;
        if let Some(new) = replacement(tables, task.job(), task.instance) {
            return if self.is_due(task, new) { task } else { new };
        }
        // The instance is not done while its previous task is stopping, since the next one may need that room.
        let stopping = tables.secondary_tasks_of(task.job(), task.instance).next();
        let stopping = stopping.filter(|_| task.status == ScheduleStatus::Running);
        stopping.unwrap_or(task)
    }

    /// Whether `new` must take over from `old` now.
    fn is_due(&self, old: &ScheduledTask, new: &ScheduledTask) -> bool {
        let age = self.age(new.last_event_at().unwrap_or_default());
        if new.status == ScheduleStatus::Pending {
            // Giving up an instance that was lost with its host frees no room, and drops its route.
            let is_lost = old.agent.is_none() && self.availability(old) == Availability::Unknown;
            // A host or a secret that it has been waiting for may have only just arrived.
            let pending = &self.engine.leader.pending;
            let group = pending.group_of(new).and_then(|id| pending.get(id));
            let was_rejected = || group.is_some_and(|it| !it.nearest.reasons().is_empty());
            // If the replacement could not start even without the old task, that one keeps running.
            return age >= PENDING_MIN
                && !is_lost
                && (age >= PENDING_MAX && was_rejected()
                    || !self.forecast().has_room(&new.config, 1))
                && self.engine.unavailable_secrets(&new.config).is_none()
                && self.forecast().will_place_without(new, old);
        }
        // The watch is not worth an outage, and in a rollback the old task is the suspect one.
        let is_urgent = old.status != ScheduleStatus::Running
            || self.engine.is_reported_unready(old)
            || self.record.status() == UpdateStatus::RollingBack;
        (self.availability(new) == Availability::Up || InjectedBug::HandOverUnready.is_on())
            && (is_urgent || age >= self.record.update().settings.min_wait())
    }
}

/// Returns the task that has been started to replace an instance's current one.
pub(super) fn replacement<'t>(
    tables: &'t Tables,
    job: &JobKey,
    instance: InstanceId,
) -> Option<&'t Arc<ScheduledTask>> {
    let mut tasks = tables.secondary_tasks_of(job, instance);
    tasks.find(|task| task.status != ScheduleStatus::Killing)
}

/// Starts a replacement beside `old`, unless it has one or must stop first. Returns whether it did.
pub(super) fn start_beside(
    step: &mut Step<'_>,
    old: &ScheduledTask,
    config: &Arc<TaskConfig>,
) -> bool {
    // A partitioned task may still be serving.
    let can_start = matches!(
        old.status,
        ScheduleStatus::Partitioned | ScheduleStatus::Running
    ) && (replacement(&step.tables, old.job(), old.instance).is_none()
        || InjectedBug::ReplaceTwice.is_on())
        && overlap_conflict(&old.config, config).is_none()
        && check_quota(step, config, 1).is_ok();
    if can_start {
        let reason = Reason::new(Cause::Update, "Starts beside the task that it replaces.");
        let op = Op::AddSecondaryTask {
            config: Arc::clone(config),
            instance: old.instance,
            task: TaskId::fresh(&config.job, old.instance, &mut step.context.rng),
            event: step.event(None, ScheduleStatus::Pending, reason),
        };
        step.apply(op);
    }
    can_start
}

/// Lets the replacement of `old`, if there is one, represent the instance. Returns whether it already has a host.
pub(super) fn hand_over(step: &mut Step<'_>, old: &ScheduledTask) -> bool {
    let Some(new) = replacement(&step.tables, old.job(), old.instance).cloned() else {
        return false;
    };
    let task = new.id.clone();
    step.apply(Op::HandOver { task });
    if !new.status.is_assigned() {
        let message = "No host has room for a second task, so the previous one stops first.";
        step.note(&new, Reason::new(Cause::Update, message));
    }
    new.status.is_assigned()
}

/// Kills an update's replacements if it ends or turns back. A pause keeps them, or an update with intermittent pulses
/// might never finish.
pub(super) fn follow_status(
    step: &mut Step<'_>,
    key: &UpdateKey,
    from: UpdateStatus,
    to: UpdateStatus,
) {
    if (!to.is_active() || resumed(from) != resumed(to)) && !InjectedBug::KeepReplacements.is_on() {
        let tasks = step.tables.secondary_tasks(&key.job);
        for instance in Vec::from_iter(tasks.map(|task| task.instance)) {
            cancel(step, key, instance);
        }
    }
}

/// Kills the replacement of an instance, if it has one that has not taken over.
pub(super) fn cancel(step: &mut Step<'_>, key: &UpdateKey, instance: InstanceId) {
    if let Some(task) = replacement(&step.tables, &key.job, instance).cloned() {
        let message = format!("Killed before it took over in job update {}", key.id);
        let reason = Reason::new(Cause::Update, message);
        step.transition(&task.id, ScheduleStatus::Killing, reason);
    }
}
