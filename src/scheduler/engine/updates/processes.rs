//! Failures of processes that the executor restarts. Their task stays RUNNING, so an update would otherwise succeed.
//!
//! This is soft state: a process that keeps failing is reported again, also to a new leader.

use super::super::Engine;
use super::ActiveUpdates;
use aurora_base::clock::{Instant, Now};
use aurora_model::job_data::{JobData, Process, Task};
use aurora_model::{AgentId, ScheduleStatus, ScheduledTask, TaskId, UpdateAction, UpdateStatus};
use aurora_policy::update::resumed;
use aurora_protocol::usage::{LOOP_FAILURES, ProcessFailure, STABLE_RUN};
use aurora_storage::{Tables, UpdateRecord};

use crate::hosts::drain_overlap;
use crate::timeouts;
use std::time::Duration;

/// The process failures within a new task.
#[derive(Debug)]
pub(super) struct Restarting {
    pub(super) latest: ProcessFailure,
    /// The number of failures that count against the instance.
    counted: u32,
    /// The time since which the instance has counted as down.
    pub(super) since: Instant,
    /// The time at which it counts as up again, if the restarted process keeps running.
    pub(super) until: Instant,
}

/// Returns the definition of a task and of its failed process, unless that is ephemeral.
pub(crate) fn failed_process(
    task: &ScheduledTask,
    failure: &ProcessFailure,
) -> Option<(Task, Process)> {
    let data = JobData::parse(task.config.executor.as_ref()?.data.as_deref()?).task;
    let mut processes = data.processes.iter();
    let process = processes
        .find(|process| process.name == failure.process && !process.ephemeral)?
        .clone();
    Some((data, process))
}

/// Whether the failure of a process within `task` concerns an update.
fn watches_processes(
    record: &UpdateRecord,
    task: &ScheduledTask,
    failure: &ProcessFailure,
) -> bool {
    let update = record.update();
    if !update.settings.is_guarded() || resumed(record.status()) != UpdateStatus::RollingForward {
        return false;
    }
    // An update that only adds instances puts no working task at risk, and its processes may be failing only until a
    // job that they need is deployed.
    if update.initial.is_empty() && failure.task_crashes == 0 {
        return false;
    }
    // An update that only removes instances has no new version to judge.
    let Some(desired) = &update.desired else {
        return false;
    };
    record.has_any_action(task.instance) && desired.config == task.config
}

/// Returns how many failures of a process count against its instance. The progress deadline bounds the others.
fn counted_failures(task: &Task, process: &Process, latest: &ProcessFailure) -> u32 {
    // The executor gives up by itself on a process with limited retries.
    if process.max_failures > 0 {
        return 0;
    }
    // A process that runs before others may be meant to retry, like a migration that waits for its database.
    for constraint in &task.constraints {
        if let Some((_, earlier)) = constraint.order.split_last()
            && earlier.contains(&process.name)
        {
            return 0;
        }
    }
    // Ignore consecutive failures until there are `LOOP_FAILURES`, which make a crash loop and count as one.
    (latest.streak + 1).saturating_sub(LOOP_FAILURES as u32)
}

impl Engine {
    /// Returns for how long a new task has counted as down because its processes fail.
    pub(crate) fn restarting_for(&self, now: Now, task: &ScheduledTask) -> Option<Duration> {
        let restarting = self.leader.updates.restarting.get(&task.id)?;
        (now.mono < restarting.until).then(|| now.mono.since(restarting.since))
    }

    /// Whether a task does not serve. It stays RUNNING while it fails its check, or while the executor restarts a
    /// process.
    pub(crate) fn is_down(&self, now: Now, task: &ScheduledTask) -> bool {
        task.status != ScheduleStatus::Running
            || self.is_reported_unready(task)
            || self.restarting_for(now, task).is_some()
    }

    /// Records a failure for the job's update, or for a drain that moves it. Returns `None` if it concerns neither.
    pub(crate) fn handle_process_failure(
        &mut self,
        now: Now,
        agent: &AgentId,
        id: &TaskId,
        mut latest: ProcessFailure,
    ) -> Option<()> {
        let (task, updates) = (self.head.task(id)?, &mut self.leader.updates);
        let settings = match self.head.updates().active_of(task.job()) {
            Some(record) => {
                // The count covers the task's whole life.
                if task.events.first()?.at < record.created() {
                    latest.task_crashes = 0;
                }
                watches_processes(record, task, &latest).then_some(&record.update().settings)?
            }
            None => drain_overlap::settings(&self.head, task).filter(|_| task.is_secondary)?,
        };
        let known = updates.restarting.get(id);
        // The report arrived after the task had stopped, or is not from the task's host.
        if task.status != ScheduleStatus::Running || task.agent.as_ref() != Some(agent) {
            return None;
        }
        // An agent may report the same failure again.
        if let Some(known) = known
            && known.latest.at >= latest.at
        {
            return None;
        }
        let (data, process) = failed_process(task, &latest)?;
        let counted = counted_failures(&data, &process, &latest).max(latest.task_crashes);
        let since = match known {
            // The process failed again before it had recovered, so the progress deadline keeps running.
            Some(known) if known.until > now.mono => known.since,
            Some(_) | None => now.mono,
        };
        let watch = settings.min_wait().max(timeouts::PROCESS_WATCH_MIN);
        let restarting = Restarting {
            latest,
            counted,
            since,
            until: now.mono + process.min_duration.min(STABLE_RUN) + watch,
        };
        updates.restarting.insert(id.clone(), restarting);
        updates.watch_again(task);
        Some(())
    }
}

impl ActiveUpdates {
    fn watch_again(&mut self, task: &ScheduledTask) {
        if let Some(rolling) = self.rolling.get_mut(task.job()) {
            let counted = self
                .restarting
                .get(&task.id)
                .map_or(0, |known| known.counted);
            rolling.updater.handle_restart(task, counted);
            self.mark(task.job().clone(), Some(task.instance));
        }
    }

    /// Passes the failures to the updaters again after an update has changed its state, and forgets the obsolete ones.
    pub(super) fn recall_restarts(&mut self, tables: &Tables) {
        for (id, restarting) in std::mem::take(&mut self.restarting) {
            let Some(task) = tables.task(&id).filter(|task| task.status.is_active()) else {
                continue;
            };
            let Some(record) = tables.updates().active_of(task.job()) else {
                // A drain's replacement is still being watched.
                self.restarting
                    .extend(task.is_secondary.then_some((id, restarting)));
                continue;
            };
            // A rollback stops all down instances at once. Only those that failed the update keep counting as down,
            // because one whose process merely restarted may still be serving.
            let is_forward = resumed(record.status()) == UpdateStatus::RollingForward;
            if is_forward || record.has_action(task.instance, UpdateAction::UpdateFailed) {
                self.restarting.insert(id, restarting);
                self.watch_again(task);
            }
        }
    }
}
