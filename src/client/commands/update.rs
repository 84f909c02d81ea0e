//! `aurora update`.

use super::plan::UpdateIntent;
use crate::args::{UpdateInfo, UpdateList, UpdateRollback, UpdateStart, UpdateWait};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::files;
use crate::key::ClusterJob;
use crate::names::JobName;
use crate::plan::request::{instances, is_as_checked, update_diff};
use crate::plan::updates::{active, ambiguous, submit, summaries, update_details};
use crate::render::diff::ranges;
use crate::render::update as render;
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::Retry;
use crate::wait::pending;
use crate::wait::rollout::job_build;
use crate::wait::rollout::service::explain;
use crate::wait::{Pace, Waiter};
use aurora_thrift::api::{
    ACTIVE_JOB_UPDATE_STATES, GetJobUpdateDiffResult, JobUpdateKey, JobUpdateQuery,
    JobUpdateStatus, ScheduleStatus,
};
use aurora_thrift::service::{
    AbortJobUpdate, PauseJobUpdate, Request, ResumeJobUpdate, RollbackJobUpdate,
};
use std::collections::BTreeSet;

pub(crate) fn start(session: &mut Session<'_, '_>, args: &UpdateStart) -> Outcome {
    let intent = UpdateIntent::to_start(session, args)?;
    let key = &intent.spec.key;
    let job = intent.load(session)?;
    let update = intent.update_to(&job)?;
    let diff = update_diff(session, &key.cluster, &update)?;
    intent.check(&update, &diff)?;
    show_diff(session, &diff);
    files::upload(session, &job)?;
    job_build::provide(session, key, &job.config, timeouts::ROLLOUT)?;
    session
        .ctx
        .info(&format!("Starting update for: {}", key.job.name()));
    session.ctx.report("job", key.to_string());
    let (message, only) = (args.message.as_deref(), intent.spec.instances.as_ref());
    let (started, detail) = submit(session, key, update, message, only)?;
    if let Some(plan) = &intent.plan {
        plan.remove(&session.ctx.settings);
    }
    let Some(started) = started else {
        session.ctx.print(&detail);
        return Ok(Exit::Ok);
    };
    let id = started.id.clone().unwrap_or_default();
    if intent.plan.is_some() {
        verify(session, key, &started, &diff)?;
    }
    let url = format!("{}/update/{id}", session.job_page(key)?);
    session.ctx.report("update", id);
    session.ctx.report("url", url.as_str());
    session.ctx.print(&format!(
        "Job update has started. View your update progress at {url}"
    ));
    session.open_job_page(key, args.open_browser)?;
    if args.wait {
        wait_for(session, key, started, JobUpdateStatus::RolledForward)
    } else {
        Ok(Exit::Ok)
    }
}

/// Rolls back an update if the job changed after it was last checked. The API has no precondition for starting an
/// update, but the scheduler records the initial state.
fn verify(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    update: &JobUpdateKey,
    diff: &GetJobUpdateDiffResult,
) -> Outcome<()> {
    let details = update_details(session, &key.cluster, update.clone())?;
    let instructions = details.and_then(|details| details.update?.instructions);
    if instructions.is_none_or(|instructions| is_as_checked(diff, &instructions)) {
        return Ok(());
    }
    let request = Request::RollbackJobUpdate(Box::new(RollbackJobUpdate {
        key: Some(update.clone()),
        message: Some("The job had changed since it was planned".to_owned()),
    }));
    let heading = format!(
        "Job {key} changed while the update was starting, so this is not what was planned. The update cannot be \
         rolled back:"
    );
    session.call_ok(&key.cluster, &request, Retry::ById, &heading)?;
    let message = format!(
        "Job {key} changed while the update was starting, so the update is being rolled back. Create a new plan with: \
         aurora job plan"
    );
    Err(CommandError::failure(message))
}

fn show_diff(session: &mut Session<'_, '_>, diff: &GetJobUpdateDiffResult) {
    session.ctx.print("This job update will:");
    let lines = [
        ("add instances", &diff.add),
        ("remove instances", &diff.remove),
        ("update instances", &diff.update),
        ("not change instances", &diff.unchanged),
    ];
    for (what, groups) in lines {
        let instances = instances(groups);
        if !instances.is_empty() {
            let text = format!("{what}: {}", ranges(&instances));
            session.ctx.print(&text);
        }
    }
}

/// An operation on an active update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Stop the update without rolling back.
    Abort,
    /// Suspend the update.
    Pause,
    /// Continue a paused update.
    Resume,
}

/// Aborts, pauses or resumes the active update of a job.
pub(crate) fn change(
    session: &mut Session<'_, '_>,
    name: &JobName,
    message: Option<&String>,
    change: Change,
) -> Outcome {
    let job = &name.resolve(session)?;
    let (key, message) = (Some(require_active(session, job)?), message.cloned());
    let (request, verb, done) = match change {
        Change::Abort => {
            let request = Request::AbortJobUpdate(Box::new(AbortJobUpdate { key, message }));
            (request, "abort", "Update has been aborted.")
        }
        Change::Pause => {
            let request = Request::PauseJobUpdate(Box::new(PauseJobUpdate { key, message }));
            (request, "pause", "Update has been paused.")
        }
        Change::Resume => {
            let request = Request::ResumeJobUpdate(Box::new(ResumeJobUpdate { key, message }));
            (request, "resume", "Update has been resumed.")
        }
    };
    let heading = format!("Failed to {verb} update due to error:");
    session.call_ok(&job.cluster, &request, Retry::ById, &heading)?;
    session.ctx.report("job", job.to_string());
    session.ctx.print(done);
    Ok(Exit::Ok)
}

/// Rolls back the active update of a job.
pub(crate) fn rollback(session: &mut Session<'_, '_>, args: &UpdateRollback) -> Outcome {
    let key = &args.key.resolve(session)?;
    let remedy = "To undo a finished one, run 'aurora revert JOB'.";
    let update =
        require_active(session, key).map_err(|it| it.advise(Exit::InvalidParameter, remedy))?;
    let request = Request::RollbackJobUpdate(Box::new(RollbackJobUpdate {
        key: Some(update.clone()),
        message: args.message.clone(),
    }));
    let heading = "Failed to rollback update due to error:";
    session.call_ok(&key.cluster, &request, Retry::ById, heading)?;
    session.ctx.report("job", key.to_string());
    session.ctx.print("Update rollback has started.");
    if args.wait {
        wait_for(session, key, update, JobUpdateStatus::RolledBack)
    } else {
        Ok(Exit::Ok)
    }
}

pub(crate) fn wait(session: &mut Session<'_, '_>, args: &UpdateWait) -> Outcome {
    let key = &args.key.resolve(session)?;
    let update = match &args.id {
        Some(id) => named(key, id),
        None => require_active(session, key)?,
    };
    wait_for(session, key, update, JobUpdateStatus::RolledForward)
}

fn wait_for(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    update: JobUpdateKey,
    goal: JobUpdateStatus,
) -> Outcome {
    let mut last = None;
    let pace = Pace::Fixed(timeouts::UPDATE_POLL_INTERVAL);
    Waiter::new(session, pace, true).until(session, |session, waiter| {
        let query = JobUpdateQuery {
            key: Some(update.clone()),
            ..JobUpdateQuery::default()
        };
        let found = summaries(session, &key.cluster, query)?;
        let summary = match found.as_slice() {
            [summary] => summary,
            [] => return Err(CommandError::parameter("Job update not found.")),
            [_, _, ..] => return Err(ambiguous()),
        };
        let status = summary.state.as_ref().and_then(|state| state.status);
        let status = status.ok_or_else(|| CommandError::missing("state"))?;
        if last != Some(status) {
            waiter.clear();
            let text = format!("Current state {}", status.name());
            session.ctx.print(&text);
            session.ctx.report("state", status.name());
            last = Some(status);
        } else if ACTIVE_JOB_UPDATE_STATES.contains(&status) {
            let waiting = waiting(session, key)?;
            if !waiting.is_empty() || waiter.is_showing() {
                let text = if waiting.is_empty() {
                    "Waiting for the instances".to_owned()
                } else {
                    format!("Waiting: pending instances {}", waiting.join("; "))
                };
                waiter.show(session, &text);
            }
        }
        if !ACTIVE_JOB_UPDATE_STATES.contains(&status) {
            let exit = match status {
                status if status == goal => return Ok(Some(Exit::Ok)),
                JobUpdateStatus::RolledForward | JobUpdateStatus::RolledBack => {
                    Exit::CommandFailure
                }
                _ => Exit::Unknown,
            };
            // The exit status must not depend on whether the cause can be read.
            let details = update_details(session, &key.cluster, update.clone()).unwrap_or_default();
            let cause = details.and_then(|it| explain(session, key, &it, true));
            return cause.map_or(Ok(Some(exit)), |cause| Err(CommandError::new(exit, cause)));
        }
        Ok(None)
    })
}

/// Returns the pending instances of a job, grouped by reason.
fn waiting(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<Vec<String>> {
    let pending = [ScheduleStatus::Pending];
    let tasks = session.tasks(key, &pending, None)?;
    if tasks.is_empty() {
        return Ok(Vec::new());
    }
    Ok(pending::by_instance(
        &tasks,
        &pending::reasons(session, key)?,
    ))
}

pub(crate) fn list(session: &mut Session<'_, '_>, args: &UpdateList) -> Outcome {
    let filter = args.filter.resolve(session)?;
    let cluster = &filter.cluster;
    let path: Vec<&str> = filter.path.iter().map(String::as_str).collect();
    let job = match path.as_slice() {
        [role, environment, name] => {
            let job = aurora_model::JobKey::new(role, environment, name);
            let job = job.map_err(|error| CommandError::parameter(error.to_string()))?;
            Some(convert::job_key(&job))
        }
        _ => None,
    };
    let role = path.first().filter(|_| job.is_none());
    let states: BTreeSet<i32> = args
        .status
        .iter()
        .flat_map(|states| states.0.iter().map(|s| s.number()))
        .collect();
    let query = JobUpdateQuery {
        role: role.map(|role| (*role).to_owned()),
        job_key: job,
        user: args.user.clone(),
        update_statuses: states
            .into_iter()
            .filter_map(JobUpdateStatus::from_number)
            .collect(),
        ..JobUpdateQuery::default()
    };
    let mut found = summaries(session, cluster, query)?;
    if let Some(wanted) = path.get(1) {
        found.retain(|summary| {
            let job = summary.key.as_ref().and_then(|key| key.job.as_ref());
            job.and_then(|job| job.environment.as_deref()) == Some(*wanted)
        });
    }
    if session.ctx.json {
        session.ctx.print_json(&render::table_json(cluster, &found));
        return Ok(Exit::Ok);
    }
    for line in render::table(cluster, &found) {
        session.ctx.print(&line);
    }
    Ok(Exit::Ok)
}

/// Shows an update.
pub(crate) fn info(session: &mut Session<'_, '_>, args: &UpdateInfo) -> Outcome {
    let key = &args.key.resolve(session)?;
    let cluster = &key.cluster;
    let update = match &args.id {
        Some(id) => Some(named(key, id)),
        None => match active(session, key)? {
            Some(update) => Some(update),
            None => latest(session, key)?,
        },
    };
    let Some(update) = update else {
        let message = "There is no active update for this job. It has no earlier update either.";
        return Err(CommandError::parameter(message));
    };
    let Some(details) = update_details(session, cluster, update)? else {
        return Err(CommandError::parameter("Job update not found."));
    };
    let cause = explain(session, key, &details, false);
    if session.ctx.json {
        let json = render::info_json(cluster, &details, cause);
        session.ctx.print_json(&json);
        return Ok(Exit::Ok);
    }
    session.ctx.print_lines(render::info(cluster, &details));
    if let Some(cause) = cause {
        session.ctx.print_block(&format!("Cause: {cause}"));
    }
    if render::is_active(&details) {
        let waiting = waiting(session, key).unwrap_or_default();
        if !waiting.is_empty() {
            session.ctx.print("Pending instances:");
        }
        for line in waiting {
            session.ctx.print(&format!("  {line}"));
        }
    }
    Ok(Exit::Ok)
}

fn named(key: &ClusterJob, id: &str) -> JobUpdateKey {
    JobUpdateKey {
        job: Some(convert::job_key(&key.job)),
        id: Some(id.to_owned()),
    }
}

/// Returns the most recently started update of a job.
fn latest(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<Option<JobUpdateKey>> {
    let query = JobUpdateQuery {
        job_key: Some(convert::job_key(&key.job)),
        ..JobUpdateQuery::default()
    };
    let all = summaries(session, &key.cluster, query)?.into_iter();
    let last = all.max_by_key(|it| it.state.as_ref().map(|state| state.created_timestamp_ms));
    Ok(last.and_then(|summary| summary.key))
}

fn require_active(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<JobUpdateKey> {
    let found = active(session, key)?;
    let message = "No active update found for this job.";
    found.ok_or_else(|| CommandError::parameter(message))
}
