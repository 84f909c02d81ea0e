//! Removes what the read policy hides from listings: a job's configuration, and event messages, which can quote
//! commands and their output.

use super::Api;
use super::respond::{self, Rejection};
use aurora_access::Caller;
use aurora_thrift::api::{
    ExecutorConfig, JobConfiguration, JobUpdateDetails, RuntimeConfig, ScheduledTask, TaskConfig,
};
use std::collections::BTreeSet;

/// The jobs that are redacted for one caller.
pub(super) type Hidden = BTreeSet<aurora_model::JobKey>;

impl Api {
    pub(super) async fn hidden<'a>(
        &self,
        caller: &Caller,
        jobs: impl IntoIterator<Item = &'a aurora_model::JobKey>,
    ) -> Result<Hidden, Rejection> {
        let hidden = self.access.hidden_jobs(caller, jobs).await;
        hidden.map_err(|error| respond::transient(error.to_string()))
    }
}

/// Lists the fields to keep, so that a new field is hidden by default.
fn config(config: &mut TaskConfig) {
    let full = std::mem::take(config);
    let stop_timeout_secs = full.runtime.and_then(|it| it.stop_timeout_secs);
    *config = TaskConfig {
        job: full.job,
        owner: full.owner,
        is_service: full.is_service,
        priority: full.priority,
        max_task_failures: full.max_task_failures,
        production: full.production,
        tier: full.tier,
        resources: full.resources,
        executor_config: full.executor_config.map(|executor| ExecutorConfig {
            name: executor.name,
            data: None,
        }),
        // The stop timeout stays visible, because clients add it to their wait for a killed task.
        runtime: stop_timeout_secs.map(|_| RuntimeConfig {
            stop_timeout_secs,
            ..RuntimeConfig::default()
        }),
        ..TaskConfig::default()
    };
}

pub(super) fn job(job: &mut JobConfiguration) {
    job.task_config.iter_mut().for_each(config);
}

pub(super) fn task(task: &mut ScheduledTask) {
    let assigned = task.assigned_task.iter_mut();
    assigned.flat_map(|it| &mut it.task).for_each(config);
    task.last_probe = None;
    for event in &mut task.task_events {
        event.message = None;
    }
}

pub(super) fn update(details: &mut JobUpdateDetails) {
    let updates = details.update.iter_mut();
    for instructions in updates.flat_map(|update| &mut update.instructions) {
        let initial = instructions.initial_state.iter_mut();
        let groups = initial.chain(&mut instructions.desired_state);
        groups.flat_map(|group| &mut group.task).for_each(config);
    }
    for event in &mut details.update_events {
        event.message = None;
    }
    for event in &mut details.instance_events {
        event.message = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stop_timeout_remains_of_the_runtime() {
        let public = RuntimeConfig {
            stop_timeout_secs: Some(900),
            ..RuntimeConfig::default()
        };
        let env = [("A".to_owned(), "private".to_owned())].into();
        let mut wire = TaskConfig {
            runtime: Some(RuntimeConfig {
                env,
                ..public.clone()
            }),
            ..TaskConfig::default()
        };
        config(&mut wire);
        assert_eq!(wire.runtime, Some(public));
    }

    #[test]
    fn probe_result_is_hidden() {
        let mut wire = ScheduledTask {
            last_probe: Some("a response body".to_owned()),
            ..ScheduledTask::default()
        };
        task(&mut wire);
        assert_eq!(wire.last_probe, None);
    }
}
