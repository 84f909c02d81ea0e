//! Decides whether the running tasks of a service have been up for long enough. A crash loop passes through RUNNING
//! too, so a command that starts tasks waits for this.

use super::is_failure;
use super::state::JobStates;
use crate::timeouts;
use aurora_model::job_data::JobData;
use aurora_model::{Cause, JobKey, ScheduleStatus, ScheduledTask, TaskConfig};
use aurora_protocol::usage::STABLE_RUN;
use std::time::Duration;

impl JobStates<'_> {
    /// Whether a running task is too young to rule out a crash loop.
    pub fn is_settling(&self, job: &JobKey) -> bool {
        let uptime =
            |task: &ScheduledTask| self.now.since(task.last_event_at().unwrap_or_default());
        let tasks = self.tables.active_tasks_of_job(job);
        let is_running = |task: &&ScheduledTask| {
            task.config.is_service && task.status == ScheduleStatus::Running
        };
        let running: Vec<_> = tasks.map(|task| &**task).filter(is_running).collect();
        if running.iter().any(|task| {
            uptime(task) < self.required_uptime(task) || self.has_new_process_failure(task)
        }) {
            return true;
        }
        let Some(oldest) = running.into_iter().max_by_key(|task| uptime(task)) else {
            return false;
        };
        uptime(oldest) < timeouts::PROCESS_RESTART_MAX
            && first_restart(&oldest.config).is_some_and(|after| uptime(oldest) < after)
    }

    /// Whether a process has failed too recently to tell whether it will fail again.
    fn has_new_process_failure(&self, task: &ScheduledTask) -> bool {
        let Some(failure) = self.usage.of_task(task).and_then(|it| it.failure) else {
            return false;
        };
        !failure.is_loop()
            && self.now.since(failure.restarted_at.unwrap_or(failure.at))
                < timeouts::RECOVERED_UPTIME
    }

    fn required_uptime(&self, task: &ScheduledTask) -> Duration {
        let Some(ancestor) = &task.ancestor else {
            let cause = task.events.first().and_then(|event| event.cause);
            return match cause {
                Some(Cause::Update) => Duration::ZERO,
                _ => timeouts::NEW_TASK_UPTIME,
            };
        };
        let failed = self.tables.task(ancestor);
        let Some(failed) = failed.filter(|it| is_failure(it) && it.status != ScheduleStatus::Lost)
        else {
            return timeouts::REPLACEMENT_UPTIME;
        };
        // The new task may crash at the same point as the failed one, so it must run clearly longer.
        let ran = failed.run_time().unwrap_or_default();
        (ran * 2).clamp(timeouts::REPLACEMENT_UPTIME, STABLE_RUN)
    }
}

/// Returns when a process that exits immediately would be known to have restarted, if the executor restarts any.
fn first_restart(config: &TaskConfig) -> Option<Duration> {
    // A task with an exposed port has already passed its readiness check.
    if !config.runtime.expose.is_empty() {
        return None;
    }
    let task = JobData::parse(config.executor.as_ref()?.data.as_deref()?).task;
    let processes = task.processes.iter();
    let restarted = processes.filter(|it| !it.is_final && (it.daemon || it.max_failures != 1));
    let delay = restarted.map(|process| process.min_duration).min()?;
    let after = delay.saturating_add(timeouts::PROCESS_RESTART_MARGIN);
    (after <= timeouts::PROCESS_RESTART_MAX).then_some(after)
}
