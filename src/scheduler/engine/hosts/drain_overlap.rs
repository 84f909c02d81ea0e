//! Moves a service off a draining host as a deploy with `overlap` replaces it: the new task starts first.
//!
//! Outside an update, a secondary task that is not being killed is such a replacement. It exists only while its
//! instance's task runs on a draining host: it takes over if that task ends, and is canceled if anything else stops
//! that task, ends the drain or updates the job.

use super::drain_guard::DrainHold;
use crate::step::{Reason, Step};
use crate::updates::overlap;
use crate::{Engine, timeouts};
use aurora_base::clock::Now;
use aurora_base::format;
use aurora_model::{Cause, InstanceId, JobKey, ScheduleStatus, ScheduledTask, UpdateSettings};
use aurora_policy::update::{InjectedBug, exclusive_resource, is_same_config};
use aurora_storage::Tables;
use std::sync::Arc;

/// A leader of an earlier release would leave a replacement running for good.
const FEATURE_LEVEL: u32 = 10;

/// The state of a move.
#[derive(Clone, Debug)]
pub(super) enum Progress {
    Waiting(DrainHold),
    /// The replacement takes over.
    Ready,
}

/// Returns the settings with which the task's version was deployed, if they replace it side by side.
pub(crate) fn settings<'t>(tables: &'t Tables, task: &ScheduledTask) -> Option<&'t UpdateSettings> {
    let config = &task.config;
    if !config.is_service || exclusive_resource(&config.runtime).is_some() {
        return None;
    }
    let mut versions = tables.stored_record(task.job())?.versions().iter();
    let version = versions.rfind(|it| is_same_config(&it.job.task, config))?;
    version.settings.as_ref().filter(|it| it.overlap)
}

/// Whether a drain starts the task's replacement first, if there is room.
pub(super) fn applies_to(step: &Step<'_>, task: &ScheduledTask) -> bool {
    step.context.level >= FEATURE_LEVEL
        && task.status == ScheduleStatus::Running
        && !task.is_secondary
        && settings(&step.tables, task).is_some()
        && !InjectedBug::StopBeforeMove.is_on()
}

/// Returns why a task's move cannot begin: an update or another move is replacing tasks of its job.
pub(super) fn hold(step: &Step<'_>, task: &ScheduledTask) -> Option<DrainHold> {
    if !applies_to(step, task) {
        return None;
    }
    if let Some(update) = step.tables.updates().active_of(task.job()) {
        let paused =
            || DrainHold::Blocked("an update of the job is paused; resume or abort it".to_owned());
        return Some(if update.status().is_rolling() {
            DrainHold::Turn
        } else {
            paused()
        });
    }
    let mut others = step.tables.secondary_tasks(task.job());
    others
        .any(|it| it.instance != task.instance && overlap::is_kept(it))
        .then_some(DrainHold::Turn)
}

/// Returns the task that a drain has started beside an instance's current one.
pub(crate) fn replacement<'t>(
    tables: &'t Tables,
    job: &JobKey,
    instance: InstanceId,
) -> Option<&'t Arc<ScheduledTask>> {
    overlap::replacement(tables, job, instance)
        .filter(|_| tables.updates().active_of(job).is_none())
}

/// Lets the replacement of `old`, if it has one, represent the instance. Returns whether it did.
pub(crate) fn hand_over(step: &mut Step<'_>, old: &ScheduledTask) -> bool {
    let has_replacement =
        !old.is_secondary && replacement(&step.tables, old.job(), old.instance).is_some();
    if has_replacement {
        overlap::hand_over(step, old, Cause::Drain);
    }
    has_replacement
}

/// Kills the replacement of `old`, if it has one.
pub(crate) fn cancel(step: &mut Step<'_>, old: &ScheduledTask) {
    if !old.is_secondary
        && !InjectedBug::KeepReplacements.is_on()
        && let Some(new) = replacement(&step.tables, old.job(), old.instance).cloned()
    {
        let reason = Reason::new(Cause::Drain, "Killed because its instance no longer moves.");
        step.transition(&new.id, ScheduleStatus::Killing, reason);
    }
}

pub(crate) fn cancel_all(step: &mut Step<'_>, job: &JobKey) {
    let tables = step.tables.clone();
    let moving = tables
        .secondary_tasks(job)
        .filter_map(|it| tables.active_instance(job, it.instance));
    moving.for_each(|old| cancel(step, old));
}

impl Engine {
    /// Returns `None` unless `old` has a replacement and is still worth keeping.
    pub(super) fn move_progress(&self, now: Now, old: &ScheduledTask) -> Option<Progress> {
        let tables = &self.head;
        let new = replacement(tables, old.job(), old.instance)?;
        let settings = settings(tables, old).filter(|_| old.status == ScheduleStatus::Running)?;
        let age = self
            .context
            .ages
            .of(now, new.last_event_at().unwrap_or_default());
        let host = new.agent.as_ref().and_then(|it| self.leader.hosts.get(it));
        let is_linked =
            host.is_some_and(|it| it.connected && !self.leader.unlinked.contains(&it.agent));
        if is_linked && !self.is_down(now, new) {
            if self.is_handover_due(now, old, age, settings) {
                return Some(Progress::Ready);
            }
            return Some(Progress::Waiting(DrainHold::Replacement));
        }
        // Stopping `old` would not help, because the room of a draining host is of no use.
        if new.status == ScheduleStatus::Pending && age >= timeouts::OVERLAP_PENDING_MAX {
            let reason = "its replacement has found no host".to_owned();
            return Some(Progress::Waiting(DrainHold::Blocked(reason)));
        }
        let previous = new.ancestor.as_ref().and_then(|it| tables.task(it));
        let has_failed = |it: &&Arc<ScheduledTask>| {
            matches!(it.status, ScheduleStatus::Failed | ScheduleStatus::Finished)
        };
        let deadline = settings.progress_deadline().filter(|it| age >= *it);
        let reason = match (previous.filter(has_failed), deadline) {
            (Some(failed), _) => format!(
                "its replacement has failed on {}",
                failed.host.as_deref().unwrap_or_default()
            ),
            (None, Some(deadline)) => format!(
                "its replacement is not ready after {}",
                format::duration(deadline)
            ),
            (None, None) => return Some(Progress::Waiting(DrainHold::Replacement)),
        };
        let reason = format!("{reason}; see 'aurora logs --history'");
        Some(Progress::Waiting(DrainHold::Blocked(reason)))
    }
}
