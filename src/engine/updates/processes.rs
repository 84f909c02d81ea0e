//! Failures of processes that the executor restarts. Their task stays RUNNING, so an update would otherwise succeed.
//!
//! This is soft state: a process that keeps failing is reported again, also to a new leader.

use super::super::Engine;
use super::ActiveUpdates;
use aurora_base::clock::{Instant, Now};
use aurora_domain::update::resumed;
use aurora_model::job_data::{JobData, Process, Task};
use aurora_model::{AgentId, ScheduleStatus, ScheduledTask, TaskId, UpdateAction, UpdateStatus};
use aurora_protocol::usage::{LOOP_FAILURES, ProcessFailure, STABLE_RUN};
use aurora_storage::Tables;
use std::time::Duration;

/// Time for a restarted process to fail again, and for the agent to report it.
const WATCH_MIN: Duration = Duration::from_secs(3);

/// The process failures within a new task.
#[derive(Debug)]
pub(super) struct Restarting {
    pub(super) latest: ProcessFailure,
    /// The number of failures that count against the instance.
    counted: u32,
    /// The time since which the instance has counted as down.
    pub(super) since: Instant,
    /// It does so until the process has been restarted and watched again.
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
        .find(|it| it.name == failure.process && !it.ephemeral)?
        .clone();
    Some((data, process))
}

impl Engine {
    /// Records a failure for the job's update. Returns `None` if it concerns none.
    pub(crate) fn handle_process_failure(
        &mut self,
        now: Now,
        agent: &AgentId,
        id: &TaskId,
        latest: ProcessFailure,
    ) -> Option<()> {
        let (task, updates) = (self.head.task(id)?, &mut self.leader.updates);
        let record = self.head.updates().active_of(task.job())?;
        let (update, known) = (record.update(), updates.restarting.get(id));
        // Added instances replace nothing that works, and may be waiting for a job that is deployed later.
        let is_watched = update.settings.is_guarded()
            && !update.initial.is_empty()
            && resumed(record.status()) == UpdateStatus::RollingForward
            && record.has_any_action(task.instance)
            && update.desired.as_ref()?.config == task.config;
        let is_running =
            task.status == ScheduleStatus::Running && task.agent.as_ref() == Some(agent);
        if !is_watched || !is_running || known.is_some_and(|it| it.latest.at >= latest.at) {
            return None;
        }
        let (data, process) = failed_process(task, &latest)?;
        // Limited retries end by themselves, and a setup process may be meant to retry. The deadline bounds both.
        let earlier = data
            .constraints
            .iter()
            .filter_map(|it| it.order.split_last());
        let is_setup = earlier.flat_map(|it| it.1).any(|it| *it == process.name);
        let counted = (latest.streak + 1).saturating_sub(LOOP_FAILURES as u32);
        let watch = update.settings.min_wait().max(WATCH_MIN);
        let restarting = Restarting {
            latest,
            counted: if process.max_failures > 0 || is_setup {
                0
            } else {
                counted
            },
            since: known
                .filter(|it| it.until > now.mono)
                .map_or(now.mono, |it| it.since),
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
            let counted = self.restarting.get(&task.id).map_or(0, |it| it.counted);
            rolling.updater.handle_restart(task, counted);
            self.mark(task.job().clone(), Some(task.instance));
        }
    }

    /// Passes the failures to the updaters again after an update has changed its state, and forgets the obsolete ones.
    pub(super) fn recall_restarts(&mut self, tables: &Tables) {
        for (id, restarting) in std::mem::take(&mut self.restarting) {
            let task = tables.task(&id).filter(|it| it.status.is_active());
            // The other instances may still be serving, so a rollback must not stop them all at once.
            if let Some(task) = task
                && let Some(record) = tables.updates().active_of(task.job())
                && (resumed(record.status()) == UpdateStatus::RollingForward
                    || record.has_action(task.instance, UpdateAction::UpdateFailed))
            {
                self.restarting.insert(id, restarting);
                self.watch_again(task);
            }
        }
    }
}
