//! Moves a service off a draining host as a deploy with `overlap` replaces it: the new task starts first.
//!
//! Outside an update, a secondary task that is not being killed is such a replacement. It exists only while its
//! instance's task runs on a draining host: it takes over if that task ends, and is canceled if anything else stops
//! that task, ends the drain or updates the job.
//!
//! The other host may lack something, so the replacement is judged like a new version. With `switch`, it gets the
//! traffic during its watch, and the old task is its fallback. If it is rejected, the old task stays until the drain is
//! requested again.

use super::drain_guard::DrainHold;
use crate::placement::failed_hosts::{drain_rejection, has_exited};
use crate::step::{Reason, Step};
use crate::updates::{overlap, summary};
use crate::{Engine, timeouts};
use aurora_base::clock::{Now, Timestamp};
use aurora_base::format;
use aurora_model::{Cause, InstanceId, JobKey, ScheduleStatus, ScheduledTask, UpdateSettings};
use aurora_policy::update::{
    InjectedBug, Verdict, exclusive_resource, has_lost_page, is_same_config,
};
use aurora_storage::Tables;
use std::sync::Arc;
use std::time::Duration;

/// A leader of an earlier release would leave a replacement running for good.
const FEATURE_LEVEL: u32 = 10;

/// The state of a move.
#[derive(Clone, Debug)]
pub(super) enum Progress {
    Waiting(DrainHold),
    /// The replacement takes over.
    Ready,
    /// The replacement serves worse than the old task, as described.
    Rejected(String),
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

/// Returns why a task's move cannot begin: an update or another move is replacing tasks of its job, or a replacement
/// was rejected `since` the drain was requested.
pub(super) fn hold(step: &Step<'_>, task: &ScheduledTask, since: Timestamp) -> Option<DrainHold> {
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
    let is_recent =
        |it: &&Arc<ScheduledTask>| it.config == task.config && it.last_event_at() >= Some(since);
    let mut recent = step.tables.tasks_of_job(task.job()).filter(is_recent);
    if let Some(reason) = recent.find_map(|it| rejection(&step.tables, it, since)) {
        return Some(DrainHold::Blocked(format!(
            "{reason}. Give the other hosts what the job needs, and drain again"
        )));
    }
    let mut others = step.tables.secondary_tasks(task.job());
    others
        .any(|it| it.instance != task.instance && overlap::is_kept(it))
        .then_some(DrainHold::Turn)
}

/// Describes how a replacement has failed its watch `since` then, if it has.
fn rejection(tables: &Tables, task: &ScheduledTask, since: Timestamp) -> Option<String> {
    let reason = match drain_rejection(task).filter(|it| it.at >= since) {
        Some(event) => event.message.as_deref()?,
        None if has_crashed_in_watch(tables, task) => {
            "the new task has crashed; see 'aurora logs --history'"
        }
        None => return None,
    };
    Some(format!("on {}, {reason}", task.host.as_deref()?))
}

/// Whether a replacement has crashed under traffic. It gets no successor, which would drop requests again.
pub(crate) fn has_crashed_in_watch(tables: &Tables, task: &ScheduledTask) -> bool {
    task.is_secondary
        && tables.updates().active_of(task.job()).is_none()
        && has_exited(task)
        && task.run_time().is_some()
        && !task.has_succeeded()
        && settings(tables, task).is_some_and(UpdateSettings::watches_traffic)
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

/// Returns the replacement of a task's instance, if it is judged by its requests.
pub(crate) fn watched_replacement<'t>(
    tables: &'t Tables,
    task: &ScheduledTask,
) -> Option<&'t Arc<ScheduledTask>> {
    let new = replacement(tables, task.job(), task.instance)?;
    settings(tables, new)?.watches_traffic().then_some(new)
}

/// Kills the replacement of `old`, which returns the traffic to it.
pub(super) fn reject(step: &mut Step<'_>, old: &ScheduledTask, description: &str) {
    if let Some(new) = replacement(&step.tables, old.job(), old.instance).cloned() {
        let reason = Reason::new(Cause::FailedRequests, description);
        step.transition(&new.id, ScheduleStatus::Killing, reason);
    }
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
        let previous = new.ancestor.as_ref().and_then(|it| tables.task(it));
        let host = new.agent.as_ref().and_then(|it| self.leader.hosts.get(it));
        let is_linked =
            host.is_some_and(|it| it.connected && !self.leader.unlinked.contains(&it.agent));
        let is_running = is_linked && new.status == ScheduleStatus::Running;
        if is_running && let Some(progress) = self.watch_move(now, old, new, age, settings) {
            return Some(progress);
        }
        // Stopping `old` would not help, because the room of a draining host is of no use.
        if new.status == ScheduleStatus::Pending && age >= timeouts::OVERLAP_PENDING_MAX {
            let reason = "its replacement has found no host".to_owned();
            return Some(Progress::Waiting(DrainHold::Blocked(reason)));
        }
        let deadline = settings.progress_deadline().filter(|it| age >= *it);
        let reason = match (previous.filter(|it| has_exited(it)), deadline) {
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
        // It may pass its check while a process keeps failing, and must not keep the traffic for good.
        let is_looping = deadline.is_some() && self.restarting_for(now, new) >= deadline;
        if is_running && is_looping && settings.watches_traffic() {
            return Some(Progress::Rejected(reason));
        }
        Some(Progress::Waiting(DrainHold::Blocked(reason)))
    }

    /// Judges a replacement that has been running for `age`. Returns `None` if it is down, but not rejected.
    fn watch_move(
        &self,
        now: Now,
        old: &ScheduledTask,
        new: &ScheduledTask,
        age: Duration,
        settings: &UpdateSettings,
    ) -> Option<Progress> {
        let evidence = self.compare_tasks(old, new);
        if let (Some(before), Some(after)) = (evidence.old_probe, evidence.new_probe)
            && settings.judges_probe()
            && has_lost_page(before, after)
        {
            let description = summary::describe_probe(Some(before), after, &new.config.runtime);
            return Some(Progress::Rejected(description));
        }
        let expects_counts = || {
            let created = new.events.first().map(|it| it.at).unwrap_or_default();
            let age = self.context.ages.of(now, created);
            let silent = self.silent_hosts(now, old.job(), age, |it| it.id == new.id);
            self.expects_counts(now, &silent, age)
        };
        let verdict = match evidence.verdict(age) {
            _ if !settings.watches_traffic() => Verdict::Passes,
            Verdict::Passes if expects_counts() => Verdict::Undecided,
            verdict => verdict,
        };
        Some(match verdict {
            Verdict::Fails => Progress::Rejected(summary::describe_failed_watch(&evidence, "task")),
            _ if self.is_down(now, new) => return None,
            Verdict::Passes if self.is_handover_due(now, old, age, settings) => Progress::Ready,
            Verdict::Passes | Verdict::Undecided => Progress::Waiting(DrainHold::Replacement),
        })
    }
}
