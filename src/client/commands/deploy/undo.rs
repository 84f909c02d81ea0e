//! Requests the rollback of a failed deploy from the scheduler, and reports the result for each job.

use crate::commands::versions::{await_stop, send};
use crate::convert;
use crate::exit::{Exit, Outcome};
use crate::key::ClusterJob;
use crate::plan::step::{Action, Kind, Step};
use crate::plan::updates::{status_of, update_details};
use crate::session::Session;
use crate::task::has_data;
use crate::wait::rollout::service;
use aurora_base::terminal::escape_line;
use aurora_thrift::api::{DeployFailure, JobUpdateStatus, ResponseResult, UndoDeploy, UndoneJob};
use aurora_thrift::service::Request;
use std::collections::BTreeMap;
use std::time::Duration;

/// The scheduler's decision on whether and how to roll back each job.
pub(in crate::commands) type UndoDecisions = Vec<(ClusterJob, UndoneJob)>;

/// Whether a job goes back when another job of its deploy fails.
pub(super) fn is_together(step: &Step) -> bool {
    let config = &step.job.job["update_config"];
    config["rollback_together"] == true && config["rollback_on_failure"] == true
}

/// Calls `undoDeploy` in each cluster of `keys`. Returns the decisions, and the scheduler's advice.
pub(in crate::commands) fn request(
    session: &mut Session<'_, '_>,
    keys: &[&ClusterJob],
    args: &UndoDeploy,
) -> Outcome<(UndoDecisions, String)> {
    let mut undone = Vec::new();
    let mut advice = String::new();
    let mut keys = keys.to_vec();
    keys.sort_by_key(|it| &it.cluster);
    for keys in keys.chunk_by(|a, b| a.cluster == b.cluster) {
        let mut args = Box::new(args.clone());
        args.jobs = keys.iter().map(|it| convert::job_key(&it.job)).collect();
        if let Some(failure) = &mut args.failure {
            failure.changed.retain(|it| args.jobs.contains(it));
        }
        let response = send(session, keys[0], &Request::UndoDeploy(args))?;
        advice =
            Vec::from_iter(response.details.into_iter().filter_map(|it| it.message)).join("\n");
        if let Some(ResponseResult::UndoDeployResult(result)) = response.result {
            for it in result.jobs {
                let job = it.job.as_ref().and_then(convert::model_key);
                undone.extend(job.map(|job| (ClusterJob::new(&keys[0].cluster, job), it)));
            }
        }
    }
    Ok((undone, advice))
}

/// Undoes a deploy that has started the first `started` of its steps. Returns the jobs that were rolled back, and lines
/// for the error message.
pub(super) fn undo(
    session: &mut Session<'_, '_>,
    steps: &[Step],
    started: usize,
    failed: &Step,
    timeout: Duration,
) -> (Vec<ClusterJob>, String) {
    let is_accepted = |it: &Step| it.key != failed.key || it.started_update.is_some();
    let mut changed = Vec::from_iter(&steps[..started]);
    changed.retain(|it| {
        it.action != Action::Unchanged
            && it.kind != Kind::Batch
            && is_together(it)
            && is_accepted(it)
    });
    let args = UndoDeploy {
        deploy_id: failed.deploy_id.clone(),
        failure: Some(DeployFailure {
            job: Some(convert::job_key(&failed.key.job)),
            is_unchanged: failed.action == Action::Unchanged,
            has_run_batch: steps[..started].iter().any(Step::runs_batch),
            changed: changed
                .iter()
                .filter(|it| it.action.is_change())
                .map(|it| convert::job_key(&it.key.job))
                .collect(),
        }),
        ..UndoDeploy::default()
    };
    let mut keys = Vec::from_iter(steps.iter().filter(|it| is_together(it)).map(|it| &it.key));
    // `undoDeploy` needs the permission for the first job in the request, so put the changed jobs first.
    keys.sort_by_cached_key(|key| changed.iter().all(|it| it.key != **key));
    let (decisions, advice) = match request(session, &keys, &args) {
        Ok(result) => result,
        Err(error) if error.exit == Exit::Api => {
            // Without the scheduler's record, any batch job may have run in an interrupted attempt.
            let has_batch = steps[..started].iter().any(|it| it.kind == Kind::Batch);
            let is_certain = update_status(session, failed) == Some(JobUpdateStatus::RolledBack);
            let decide = |it: &&Step| {
                (
                    it.key.clone(),
                    roll_back_update(session, it, has_batch, is_certain),
                )
            };
            (changed.iter().map(decide).collect(), String::new())
        }
        Err(error) => {
            let jobs =
                super::job_line("Possibly not rolled back", changed.iter().map(|it| &it.key));
            return (Vec::new(), format!("\n{}{jobs}", error.message));
        }
    };
    let (undone, text) = await_decisions(session, decisions, &failed.key, timeout);
    (undone, format!("{text}\n{advice}").trim_end().to_owned())
}

fn update_status(session: &mut Session<'_, '_>, step: &Step) -> Option<JobUpdateStatus> {
    status_of(&update_details(session, &step.key.cluster, step.started_update.clone()?).ok()??)
}

/// Without the permission for `undoDeploy`, only an active update is known to return to the right version.
fn roll_back_update(
    session: &mut Session<'_, '_>,
    step: &Step,
    has_batch: bool,
    is_certain: bool,
) -> UndoneJob {
    let (is_safe, obstacle) = if has_data(&step.job.config) {
        (false, "of their data")
    } else if has_batch {
        (
            false,
            "a batch job may have changed the data that their previous version needs",
        )
    } else {
        (
            is_certain,
            "that needs the permission revertJob; use \"aurora revert JOB\"",
        )
    };
    let is_rollback = match (update_status(session, step), &step.started_update) {
        (Some(JobUpdateStatus::RolledBack | JobUpdateStatus::RollingBack), _) => true,
        (Some(JobUpdateStatus::RollingForward), Some(update)) if is_safe => {
            service::stop(session, &step.key, update, true, "another job failed").is_ok()
        }
        _ => false,
    };
    UndoneJob {
        update: step.started_update.clone(),
        is_rollback,
        obstacle: (!is_rollback).then(|| obstacle.to_owned()),
        ..UndoneJob::default()
    }
}

fn await_decisions(
    session: &mut Session<'_, '_>,
    decisions: UndoDecisions,
    failed: &ClusterJob,
    timeout: Duration,
) -> (Vec<ClusterJob>, String) {
    let mut undone = Vec::new();
    let mut text = String::new();
    let mut left: BTreeMap<String, Vec<ClusterJob>> = BTreeMap::new();
    for (key, decision) in decisions {
        if let Some(obstacle) = decision.obstacle {
            left.entry(escape_line(&obstacle)).or_default().push(key);
            continue;
        }
        let result = match &decision.update {
            Some(update) if decision.is_rollback => {
                service::await_rollback(session, &key, update, timeout)
            }
            Some(update) => service::await_update(session, &key, update, timeout),
            None => await_stop(session, &key),
        };
        match result {
            // The deploy's error message already describes the rollback of the failed job's update.
            Ok(()) if key == *failed && decision.is_rollback => {}
            Ok(()) => undone.push(key),
            Err(error) => {
                text += &format!(
                    "\n{key} could not return to its earlier version:\n{}",
                    error.message
                )
            }
        }
    }
    let heading = if undone.contains(failed) {
        "Rolled back"
    } else {
        "Also rolled back"
    };
    text += &super::job_line(heading, &undone);
    for (obstacle, keys) in &left {
        text += &super::job_line(&format!("Not rolled back, because {obstacle}"), keys);
    }
    (undone, text)
}
