//! Start before stop: the replacement of a task runs beside it until it has proved itself.
//!
//! The replacement starts as a [secondary](ScheduledTask::is_secondary) task, so the old one keeps representing the
//! instance and receiving its traffic. The updater watches the replacement like any new task, with the same deadline
//! and failure limit. When it is due to take over, the updater is shown the old task again, and the step that kills
//! that task also swaps the two.
//!
//! With `switch`, the replacements of a batch are due together, as soon as all are ready. The old task is not killed
//! then, but becomes a standby, and the watch starts again. In a rollback, the standby is a replacement that is ready.
//!
//! A [drain](crate::hosts::drain_overlap) moves a task in the same way, while its job has no active update.
//!
//! The role of a secondary task follows from its configuration. All state is in the tasks, so a new leader
//! simply continues.

use super::super::commands::check_quota;
use super::super::step::{Reason, Step};
use super::view::UpdatedJob;
use aurora_base::clock::Now;
use aurora_model::{
    Cause, InstanceId, JobKey, ScheduleStatus, ScheduledTask, TaskConfig, TaskId, UpdateSettings,
    UpdateStatus,
};
use aurora_policy::quota::Consumption;
use aurora_policy::update::{Availability, InjectedBug, JobView, overlap_conflict};
use aurora_storage::{Op, Tables, UpdateRecord};
use std::sync::Arc;
use std::time::Duration;

use crate::{Engine, timeouts};

impl Engine {
    /// Whether a replacement that has been up for `age` takes over. If `old` is down, waiting would prolong an outage.
    pub(crate) fn is_handover_due(
        &self,
        now: Now,
        old: &ScheduledTask,
        age: Duration,
        settings: &UpdateSettings,
    ) -> bool {
        self.is_down(now, old) || age >= settings.min_wait()
    }
}

impl UpdatedJob<'_> {
    /// Returns the task that the updater must look at, given the one that represents the instance.
    pub(super) fn task_to_watch<'t>(
        &'t self,
        task: &'t Arc<ScheduledTask>,
    ) -> &'t Arc<ScheduledTask> {
        let tables = &self.engine.head;
        if let Some(new) = replacement(tables, task.job(), task.instance) {
            return if self.must_take_over(task, new) {
                task
            } else {
                new
            };
        }
        // A switch waits for stopping tasks between batches, not here. Otherwise an open connection to an old task
        // would delay the result of the watch.
        if self.record.update().settings.switch {
            return task;
        }
        // A new task that has yet to start is subject to the deadline, even while the previous one is stopping.
        if task.status != ScheduleStatus::Running {
            return task;
        }
        // The instance is not done while its previous task is stopping, since the next one may need that room.
        let stopping = tables.secondary_tasks_of(task.job(), task.instance).next();
        stopping.unwrap_or(task)
    }

    /// Whether `new` must take over from `old` now.
    fn must_take_over(&self, old: &ScheduledTask, new: &ScheduledTask) -> bool {
        debug_assert!(new.is_secondary, "a replacement is a secondary task");
        debug_assert_eq!(
            old.instance, new.instance,
            "a handover stays within an instance"
        );
        let age = self.age(new.last_event_at().unwrap_or_default());
        if new.status == ScheduleStatus::Pending {
            return self.must_stop_first(old, new, age);
        }
        if self.availability(new) != Availability::Up && !InjectedBug::HandOverUnready.is_on() {
            return false;
        }
        // In a rollback, `old` runs the rejected version, so hand over without the minimum wait.
        if self.record.status() == UpdateStatus::RollingBack {
            return true;
        }
        let settings = &self.record.update().settings;
        if settings.switch {
            return self.engine.is_down(self.now, old) || self.is_batch_ready();
        }
        self.engine.is_handover_due(self.now, old, age, settings)
    }

    /// Whether `old` must stop to make room for its pending replacement.
    fn must_stop_first(
        &self,
        old: &ScheduledTask,
        new: &ScheduledTask,
        pending_for: Duration,
    ) -> bool {
        if pending_for < timeouts::OVERLAP_PENDING_MIN {
            return false;
        }
        // `old` is pending, but its predecessor may still serve on an unreachable host. Stopping `old` would free no
        // room, and would drop that route.
        if old.agent.is_none() && self.availability(old) == Availability::Unknown {
            return false;
        }
        // `has_room_for` can be wrong, so ignore it once `new` has waited long and was vetoed. Without a veto, `new`
        // may only have lacked a host or a secret.
        let is_overdue = pending_for >= timeouts::OVERLAP_PENDING_MAX && self.was_vetoed(new);
        if !is_overdue && self.has_room_for(new) {
            return false;
        }
        // More room does not help a replacement that lacks a secret.
        if self.engine.unavailable_secrets(&new.config).is_some() {
            return false;
        }
        // If the replacement would not fit even without the old task, that one keeps running.
        self.forecast().will_place_without(new, old)
    }

    /// Whether placement has recorded why a pending task does not fit on a host.
    fn was_vetoed(&self, task: &ScheduledTask) -> bool {
        let pending = &self.engine.leader.pending;
        let group = pending.group_of(task).and_then(|id| pending.get(id));
        group.is_some_and(|group| !group.nearest.reasons().is_empty())
    }

    fn has_room_for(&self, new: &ScheduledTask) -> bool {
        if self.record.update().settings.switch {
            // The replacement passed the quota check when it was created, and must not be counted twice.
            let room = self
                .forecast()
                .switch_room(&new.config, 1, &Consumption::default());
            return room > 0;
        }
        self.forecast().has_room(&new.config, 1)
    }

    /// Whether the replacements of a switch are ready, apart from those that have found no host.
    pub(super) fn is_batch_ready(&self) -> bool {
        let is_awaited = |task: &Arc<ScheduledTask>| match task.status {
            ScheduleStatus::Pending => {
                self.age(task.last_event_at().unwrap_or_default()) < timeouts::OVERLAP_PENDING_MIN
            }
            _ => self.availability(task) != Availability::Up,
        };
        let check = || !self.replacements().any(is_awaited);
        *self.is_batch_ready.get_or_init(check)
    }

    /// Returns the standbys that a rollback must not wait for: their host is unreachable, unlike that of the task that
    /// they are to replace.
    pub(super) fn absent_standbys(&self) -> Vec<Arc<ScheduledTask>> {
        if self.record.status() != UpdateStatus::RollingBack {
            return Vec::new();
        }
        let is_absent = |task: &&Arc<ScheduledTask>| {
            if !self.record.is_standby(task) || task.agent.is_none() {
                return false;
            }
            // An agent that is only restarting will be back in a moment.
            if self.is_reachable_task(task) || self.expects_agent(task) {
                return false;
            }
            let current = self.engine.head.active_instance(task.job(), task.instance);
            current.is_some_and(|current| self.is_reachable_task(current))
        };
        self.replacements().filter(is_absent).cloned().collect()
    }

    pub(super) fn replacements(&self) -> impl Iterator<Item = &Arc<ScheduledTask>> {
        let tasks = self.engine.head.secondary_tasks(&self.record.key().job);
        tasks.filter(|task| is_kept(task) && self.record.is_replacement(task))
    }
}

pub(crate) fn is_kept(task: &ScheduledTask) -> bool {
    task.status != ScheduleStatus::Killing
}

/// Whether the job has an active update with `switch`.
pub(crate) fn is_switching(tables: &Tables, job: &JobKey) -> bool {
    let record = tables.updates().active_of(job);
    record.is_some_and(|record| record.update().settings.switch)
}

/// Returns the task that is to replace an instance's current one.
pub(crate) fn replacement<'t>(
    tables: &'t Tables,
    job: &JobKey,
    instance: InstanceId,
) -> Option<&'t Arc<ScheduledTask>> {
    let is_wanted = |task: &ScheduledTask| {
        tables
            .updates()
            .active_of(job)
            .is_none_or(|it| it.is_replacement(task))
    };
    let mut tasks = tables.secondary_tasks_of(job, instance);
    tasks.find(|task| is_kept(task) && is_wanted(task))
}

/// Whether a task has started. A partitioned one may still be serving.
pub(super) fn may_be_serving(task: &ScheduledTask) -> bool {
    matches!(
        task.status,
        ScheduleStatus::Partitioned | ScheduleStatus::Running
    )
}

/// Whether `old` needs a replacement and may have one beside it, if there is room.
pub(super) fn may_start_beside(tables: &Tables, old: &ScheduledTask, config: &TaskConfig) -> bool {
    if replacement(tables, old.job(), old.instance).is_some() && !InjectedBug::ReplaceTwice.is_on()
    {
        return false;
    }
    overlap_conflict(&old.config, config).is_none()
}

/// Starts a replacement beside `old`, unless it has one or must stop first. Returns whether it did.
pub(crate) fn start_beside(
    step: &mut Step<'_>,
    old: &ScheduledTask,
    config: &Arc<TaskConfig>,
    cause: Cause,
) -> bool {
    if !may_start_beside(&step.tables, old, config) {
        return false;
    }
    // Both tasks count against the role's quota while they overlap.
    if check_quota(step, config, 1).is_err() {
        return false;
    }
    let reason = Reason::new(cause, "Starts beside the task that it replaces.");
    let op = Op::AddSecondaryTask {
        config: Arc::clone(config),
        instance: old.instance,
        task: TaskId::fresh(&config.job, old.instance, &mut step.context.rng),
        event: step.event(None, ScheduleStatus::Pending, reason),
    };
    step.apply(op);
    true
}

/// Lets the replacement of `old`, if there is one, represent the instance. Returns whether it already has a host.
pub(crate) fn hand_over(step: &mut Step<'_>, old: &ScheduledTask, cause: Cause) -> bool {
    let Some(new) = replacement(&step.tables, old.job(), old.instance).cloned() else {
        return false;
    };
    let task = new.id.clone();
    step.apply(Op::HandOver { task });
    if !new.status.is_assigned() {
        let message = "No host has room for a second task, so the previous one stops first.";
        step.note(&new, Reason::new(cause, message));
    }
    new.status.is_assigned()
}

/// Starts the watch of the task that has just taken over from `old` in a switch. Returns whether `old` stays as its
/// standby.
pub(super) fn begin_watch(step: &mut Step<'_>, record: &UpdateRecord, old: &ScheduledTask) -> bool {
    if !record.update().settings.switch || record.status() != UpdateStatus::RollingForward {
        return false;
    }
    let new = step
        .tables
        .active_instance(old.job(), old.instance)
        .cloned();
    let Some(new) = new else {
        return false;
    };
    // There was no replacement, or it is pending until `old` has freed its room.
    if new.id == old.id || new.status != ScheduleStatus::Running {
        return false;
    }
    // The watch is measured from a task's last event, so this event restarts it.
    let message = format!("Took over in job update {}", record.key().id);
    step.note(&new, Reason::new(Cause::Update, message));
    // Traffic could not return to a task that is not running.
    if old.status != ScheduleStatus::Running || InjectedBug::DropStandby.is_on() {
        return false;
    }
    // `old` is a copy from before the handover, which has made the stored task secondary.
    step.tables
        .task(&old.id)
        .is_some_and(|stored| record.is_standby(stored))
}

/// Gives an instance back to its standby, if it has one. That is for a failure that the update tolerates.
pub(super) fn hand_back(step: &mut Step<'_>, record: &UpdateRecord, instance: InstanceId) {
    let is_running_standby = |task: &&Arc<ScheduledTask>| {
        task.status == ScheduleStatus::Running && record.is_standby(task)
    };
    let tasks = step.tables.secondary_tasks_of(&record.key().job, instance);
    let standby = tasks.filter(is_running_standby).last().cloned();
    if let Some(standby) = standby {
        let task = standby.id.clone();
        step.apply(Op::HandOver { task });
    }
}

/// Kills the secondary tasks that the job's active update does not need, or all if it has none. A pause keeps them, or
/// an update with intermittent pulses might never finish.
pub(super) fn kill_unused(step: &mut Step<'_>, job: &JobKey) {
    if InjectedBug::KeepReplacements.is_on() {
        return;
    }
    let record = step.tables.updates().active_of(job).cloned();
    let is_needed = |task: &ScheduledTask| {
        record
            .iter()
            .any(|record| record.is_replacement(task) || record.is_standby(task))
    };
    let tasks = step.tables.secondary_tasks(job);
    let unused = tasks.filter(|task| !is_needed(task)).cloned().collect();
    kill(step, unused);
}

/// Kills the secondary tasks of an instance whose turn is over.
pub(super) fn kill_secondary(step: &mut Step<'_>, job: &JobKey, instance: InstanceId) {
    let tasks = step.tables.secondary_tasks_of(job, instance);
    let tasks = tasks.cloned().collect();
    kill(step, tasks);
}

pub(super) fn kill(step: &mut Step<'_>, tasks: Vec<Arc<ScheduledTask>>) {
    for task in tasks.iter().filter(|task| is_kept(task)) {
        debug_assert!(task.is_secondary, "the task that serves is not killed here");
        let message = "Killed because another task serves its instance after a job update.";
        let reason = Reason::new(Cause::Update, message);
        step.transition(&task.id, ScheduleStatus::Killing, reason);
    }
}
