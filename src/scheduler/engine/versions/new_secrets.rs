//! Deploys the current version of a job with the latest values of its secrets.

use super::control::{self, ok};
use super::{record_cron, record_update, submit};
use crate::jobs::{cron_runs, secrets};
use crate::step::Step;
use aurora_model::{JobConfiguration, ScheduleStatus};
use aurora_policy::update::is_same_config;
use aurora_storage::{
    JobKind, JobRecord, JobState, JobVersion, Reply, ReplyResult, VersionOutcome,
};
use std::sync::Arc;

pub(super) fn apply(step: &mut Step<'_>, record: &JobRecord, user: &str) -> Result<Reply, Reply> {
    let (key, current) = (record.key(), record.current());
    control::check_not_updating(step, key)?;
    let job = JobConfiguration {
        task: secrets::with_current_versions(step, &current.job.task)?,
        ..current.job.clone()
    };
    let is_idle = control::is_idle(step, key);
    if current.kind() == JobKind::Service && !is_idle {
        return update_service(step, record, &job, user);
    }
    if current.matches(&job) {
        return unchanged(&job);
    }
    if step.tables.cron_job(key).is_some() {
        cron_runs::schedule(step, &job, true)?;
        record_cron(step, key, user, 0);
        return ok(format!(
            "The next runs of {key} get the latest values of its secrets."
        ));
    }
    if !is_idle {
        return Err(Reply::invalid(format!(
            "Batch job {key} is still running. Wait until it has ended, or stop it."
        )));
    }
    let outcome = match (current.kind(), record.state()) {
        (JobKind::Batch, JobState::Killed) => VersionOutcome::Aborted,
        (JobKind::Batch, _) => VersionOutcome::InProgress,
        (JobKind::Cron | JobKind::Service, _) => VersionOutcome::Deployed,
    };
    let version = JobVersion {
        settings: current.settings.clone(),
        ..JobVersion::new(job, user, step.now.wall, outcome)
    };
    submit(step, version);
    // As in a deploy, a batch job that has ended runs again.
    if current.kind() == JobKind::Batch
        && *record.state() == JobState::Active
        && let Some(changed) = step.tables.stored_record(key).cloned()
    {
        return control::start(step, &changed, user);
    }
    ok(format!(
        "Job {key} now has the latest values of its secrets. It is not running and was not started."
    ))
}

fn unchanged(job: &JobConfiguration) -> Result<Reply, Reply> {
    ok(format!(
        "Job {} already has the latest values of its secrets. Nothing was changed.",
        job.key
    ))
}

fn update_service(
    step: &mut Step<'_>,
    record: &JobRecord,
    job: &JobConfiguration,
    user: &str,
) -> Result<Reply, Reply> {
    let (key, tables) = (record.key(), step.tables.clone());
    let tasks = tables
        .active_tasks_of_job(key)
        .filter(|it| it.status != ScheduleStatus::Killing);
    let mut running = Vec::from_iter(tasks.map(|it| Arc::clone(&it.config)));
    running.dedup_by(|a, b| Arc::ptr_eq(a, b));
    // The update must not complete a canary, or another unfinished deploy.
    for mut config in running {
        secrets::copy_versions(&mut config, job.task.runtime.secret_refs());
        if !is_same_config(&config, &job.task) {
            return Err(Reply::invalid(format!(
                "The instances of {key} run different versions. Deploy or revert the job."
            )));
        }
    }
    let settings = control::revert_settings(&tables, record, record.current());
    let instances = tables.active_instances(key);
    let message = "New secret values".to_owned();
    let Some(update) =
        control::start_update_to(step, &job.task, &instances, settings, message, user)?
    else {
        return unchanged(job);
    };
    record_update(step, &update, instances.len() as u32, 0);
    let reply = ok(format!(
        "Restarting {key} with the latest values of its secrets."
    ))?;
    Ok(reply.with_result(ReplyResult::Update(update)))
}
