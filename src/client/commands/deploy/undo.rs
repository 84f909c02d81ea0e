//! Rolls back the other jobs of a deploy after one has failed, so that the application goes back as a whole.

use crate::commands::versions::{arguments, remove_job};
use crate::convert;
use crate::exit::{CommandError, Outcome};
use crate::plan::current::versions;
use crate::plan::step::{Kind, Step};
use crate::plan::updates::{status_of, update_details};
use crate::session::Session;
use crate::task::job_runtime;
use crate::transport::scheduler::Retry;
use crate::wait::rollout::service;
use aurora_thrift::api::{
    JobConfiguration, JobUpdateKey, JobUpdateStatus, ResponseResult, RevertJob, ScaleJob,
};
use aurora_thrift::service::Request;
use std::time::Duration;

/// Whether a job has data. Its new version may have changed that in a way that the old one cannot read.
pub(in crate::commands) fn has_data(job: &JobConfiguration) -> bool {
    job_runtime(job).is_some_and(|it| !it.data.is_empty())
}

/// Whether a job goes back when another job of its deploy fails.
pub(super) fn is_together(step: &Step) -> bool {
    let config = &step.job.job["update_config"];
    config["rollback_together"] == true && config["rollback_on_failure"] == true
}

/// Rolls back the `steps` that a deploy has applied, and the `failed` one only if it `has_passed` its update.
/// Returns those that went back, and lines for the error.
pub(super) fn undo(
    session: &mut Session<'_, '_>,
    steps: &[Step],
    failed: usize,
    has_passed: bool,
    timeout: Duration,
) -> (Vec<usize>, String) {
    let is_candidate = |at: &usize| {
        let step = &steps[*at];
        let is_changed = step.action.is_change() || step.started_update.is_some();
        (*at != failed || has_passed) && is_together(step) && is_changed && step.kind != Kind::Batch
    };
    let (with_data, others): (Vec<_>, Vec<_>) = (0..steps.len())
        .filter(is_candidate)
        .partition(|at| has_data(&steps[*at].job.config));
    let line = |heading: &str, listed: &[usize]| {
        let names = Vec::from_iter(listed.iter().map(|at| steps[*at].key.job.name()));
        match names.as_slice() {
            [] => String::new(),
            _ => format!("\n{heading}: {}", names.join(", ")),
        }
    };
    let mut text = line("Not rolled back, because of their data", &with_data);
    if others.is_empty() || was_taken_over(session, &steps[failed]) {
        return (Vec::new(), text);
    }
    if steps.iter().any(has_run_batch) {
        text += &line("Not rolled back, because a batch job has run", &others);
        text += "\nIf their previous version fits what that has changed, run \"aurora revert\".";
        return (Vec::new(), text);
    }
    // Start all rollbacks before awaiting any, or a job's watch could end meanwhile and its standbys be killed.
    let begin = |at: &usize| (*at, begin(session, &steps[*at], &steps[failed]));
    let begun: Vec<_> = others.iter().rev().map(begin).collect();
    let mut undone = Vec::new();
    for (at, update) in begun {
        let key = &steps[at].key;
        let result = update.and_then(|update| match update {
            Some(update) => service::await_return(session, key, &update, timeout),
            None => Ok(()),
        });
        match result {
            Ok(()) => undone.insert(0, at),
            Err(error) => text += &format!("\n{key} could not be rolled back: {}", error.message),
        }
    }
    text += &line(
        if has_passed {
            "Rolled back"
        } else {
            "Also rolled back"
        },
        &undone,
    );
    (undone, text)
}

/// Whether the step's batch job has run in this deploy, also before it was interrupted and continued.
fn has_run_batch(step: &Step) -> bool {
    let is_continued = step.deploy_id.is_some() && step.last_deploy_id() == step.deploy_id;
    step.runs_batch() || step.kind == Kind::Batch && is_continued
}

/// Whether a person or a newer deploy has stopped the step's update. What runs next is then their decision.
fn was_taken_over(session: &mut Session<'_, '_>, step: &Step) -> bool {
    use JobUpdateStatus::{Aborted, RollForwardPaused};
    matches!(
        update_status(session, step),
        Ok(Some(Aborted | RollForwardPaused))
    )
}

fn update_status(session: &mut Session<'_, '_>, step: &Step) -> Outcome<Option<JobUpdateStatus>> {
    let Some(update) = step.started_update.clone() else {
        return Ok(None);
    };
    let details = update_details(session, &step.key.cluster, update)?;
    Ok(details.as_ref().and_then(status_of))
}

/// Starts to undo a step. Returns the update to wait for, if any.
fn begin(
    session: &mut Session<'_, '_>,
    step: &Step,
    failed: &Step,
) -> Outcome<Option<JobUpdateKey>> {
    let key = &step.key;
    if let Some(update) = &step.started_update {
        let cause = format!("{} failed in the same deploy", failed.key.job.name());
        service::stop(session, key, update, true, &cause)?;
        // An update that has already passed its watch cannot be rolled back, and needs the revert below.
        if update_status(session, step)? != Some(JobUpdateStatus::RolledForward) {
            return Ok(Some(update.clone()));
        }
    }
    let found = versions(session, key)?.unwrap_or_default();
    let change = found
        .last_change
        .as_ref()
        .filter(|it| it.deploy_id == step.deploy_id);
    let Some(change) = change else {
        return Err(CommandError::failure(
            "another deploy has changed it since, or the cluster is below feature level 7",
        ));
    };
    if change.version.is_some_and(|it| it != found.current_version) {
        return Err(CommandError::failure("someone else has changed it since"));
    }
    let was_stopped = step.versions.as_ref().is_some_and(|it| it.is_stopped);
    if !was_stopped && step.current_count == 0 {
        return remove_job(session, key, None).map(|()| None);
    }
    let job = Some(convert::job_key(&key.job));
    let mut requests = Vec::new();
    if was_stopped {
        requests.push(Request::StopJob(arguments(key)));
    } else if step.current_count != step.count() as usize && step.per_host_count.is_none() {
        requests.push(Request::ScaleJob(Box::new(ScaleJob {
            job: job.clone(),
            instance_count: i32::try_from(step.current_count).ok(),
        })));
    }
    if change.version.is_some() {
        let version = None;
        requests.push(Request::RevertJob(Box::new(RevertJob { job, version })));
    }
    let mut update = None;
    for request in requests {
        let heading = "The scheduler rejected that:";
        let result = session.call_ok(&key.cluster, &request, Retry::ById, heading)?;
        if let Some(ResponseResult::StartJobUpdateResult(started)) = result {
            update = started.key;
        }
    }
    Ok(update)
}
