//! Failures of processes that the executor restarts. Their task stays RUNNING, so an update would otherwise succeed.
//!
//! This is soft state: a process that keeps failing is reported again, also to a new leader.

use super::super::Engine;
use aurora_base::clock::{Instant, Now};
use aurora_model::job_data::JobData;
use aurora_model::{AgentId, TaskId, UpdateStatus};
use aurora_protocol::usage::{ProcessFailure, STABLE_RUN};
use std::time::Duration;

/// Time for a restarted process to fail again, and for the agent to report it.
const WATCH_MIN: Duration = Duration::from_secs(3);

/// The latest process failure within a new task.
#[derive(Debug)]
pub(super) struct Restarting {
    pub(super) failure: ProcessFailure,
    /// The instance counts as down until then: the process must be restarted and watched again.
    pub(super) until: Instant,
}

impl Engine {
    pub(crate) fn handle_process_failures(
        &mut self,
        now: Now,
        agent: &AgentId,
        failures: Vec<(TaskId, ProcessFailure)>,
    ) {
        for (task, failure) in failures {
            self.handle_process_failure(now, agent, &task, failure);
        }
    }

    /// Returns `None` if the failure concerns no update.
    fn handle_process_failure(
        &mut self,
        now: Now,
        agent: &AgentId,
        id: &TaskId,
        failure: ProcessFailure,
    ) -> Option<()> {
        let (task, updates) = (self.head.task(id)?, &mut self.leader.updates);
        let record = self.head.updates().active_of(task.job())?;
        let (update, known) = (record.update(), updates.restarting.get(id));
        // A new job replaces nothing that works, and its processes may be waiting for a job that is deployed later.
        let is_watched = update.settings.is_guarded()
            && !update.initial.is_empty()
            && record.status() == UpdateStatus::RollingForward
            && task.events.first()?.at >= record.created();
        let is_own = task.status.is_active() && task.agent.as_ref() == Some(agent);
        if !is_watched || !is_own || known.is_some_and(|it| it.failure.at >= failure.at) {
            return None;
        }
        let data = JobData::parse(task.config.executor.as_ref()?.data.as_deref()?);
        let mut processes = data.task.processes.iter();
        let process = processes.find(|it| it.name == failure.process && !it.ephemeral)?;
        let watch = update.settings.min_wait().max(WATCH_MIN);
        let until = now.mono + process.min_duration.min(STABLE_RUN) + watch;
        if failure.is_loop() {
            let rolling = updates.rolling.get_mut(task.job())?;
            rolling.updater.handle_exit(task);
            updates.mark(task.job().clone(), Some(task.instance));
        }
        let restarting = Restarting { failure, until };
        updates.restarting.insert(id.clone(), restarting);
        Some(())
    }
}
