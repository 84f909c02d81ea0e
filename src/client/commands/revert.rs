//! `aurora revert`: redeploys an earlier version of one job, or undoes the last deploy of a file.

use super::deploy::undo::{self, UndoDecisions};
use super::remove::jobs_of_file;
use super::versions::{finish, resolve, submit};
use crate::args::{JobRevert, default_file};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::{ClusterJob, KeyError};
use crate::plan::current::versions;
use crate::plan::step::Step;
use crate::plan::{self, image_users, render};
use crate::session::{JobSource, Session};
use crate::timeouts;
use crate::wait::rollout::job_build;
use crate::wait::rollout::service::{self, Reached};
use aurora_thrift::api::{
    GetJobVersionsResult, JobUpdateKey, ResponseResult, RevertJob, UndoDeploy, UndoneJob,
};
use aurora_thrift::service::Request;

pub(crate) fn revert(session: &mut Session<'_, '_>, args: &JobRevert) -> Outcome {
    if !args.read_json && !default_file::is_job_file(&args.job) {
        return revert_job(session, &args.job, args);
    }
    if args.version.is_some() {
        return Err(CommandError::usage(
            "A version needs a job, not a job file.",
        ));
    }
    revert_deploy(session, &args.job, args)
}

fn revert_job(session: &mut Session<'_, '_>, name: &str, args: &JobRevert) -> Outcome {
    if args.environment.is_some() || !args.bind.is_empty() {
        return Err(CommandError::usage(
            "--environment and --bind apply to a job file. Name a job as ROLE/ENV/NAME instead.",
        ));
    }
    let name = name
        .parse()
        .map_err(|it: KeyError| CommandError::usage(it.to_string()))?;
    let key = resolve(session, &name)?;
    let plan_error = match plan::revert::plan(session, &key, args.version, None) {
        Ok(step) => {
            show_plan_and_build(session, &mut [step], args)?;
            None
        }
        Err(error) if args.dry_run => return Err(error),
        // The revert usually fails with the same error, but a user may have permission to revert and not to plan.
        Err(error) => Some(error.message),
    };
    if args.dry_run {
        return Ok(Exit::Ok);
    }
    let decision = UndoneJob {
        update: start_revert(session, &key, args.version)?,
        ..UndoneJob::default()
    };
    if let Some(reason) = plan_error {
        session
            .ctx
            .warn(&format!("This revert has no plan: {reason}"));
    }
    await_updates(session, &vec![(key.clone(), decision)], false)?;
    finish(session, &key)
}

/// Reverts the jobs that the file's last deploy has changed.
fn revert_deploy(session: &mut Session<'_, '_>, path: &str, args: &JobRevert) -> Outcome {
    let source = JobSource::new(path.as_ref(), &args.bind, args.read_json);
    let mut jobs = Vec::new();
    for key in jobs_of_file(session, &source, args.environment.as_deref())? {
        jobs.push((versions(session, &key)?.unwrap_or_default(), key));
    }
    let changes = jobs
        .iter()
        .filter_map(|(found, _)| found.last_change.as_ref());
    let last = changes.max_by_key(|change| change.timestamp_ms);
    let Some(last) = last.filter(|change| change.deploy_id.is_some()) else {
        return Err(CommandError::parameter(format!(
            "The last deploy of {path} was not recorded, which needs rollback_together=True. Name the job: aurora revert JOB"
        )));
    };
    let is_changed = |it: &GetJobVersionsResult| {
        it.last_change
            .iter()
            .any(|it| it.deploy_id == last.deploy_id)
    };
    let changed = jobs.iter().filter(|(found, _)| is_changed(found));
    let keys = Vec::from_iter(changed.map(|(_, key)| key));
    let request = |session: &mut Session<'_, '_>, dry_run| {
        let deploy_id = last.deploy_id.clone();
        let args = UndoDeploy {
            deploy_id,
            dry_run,
            ..UndoDeploy::default()
        };
        undo::request(session, &keys, &args)
    };
    let mut decisions = request(session, true)?.0;
    let mut steps = Vec::new();
    for (key, decision) in decisions.iter().filter(|it| it.1.obstacle.is_none()) {
        steps.push(plan::revert::plan(
            session,
            key,
            decision.version,
            decision.plan.clone(),
        )?);
    }
    if !steps.is_empty() {
        show_plan_and_build(session, &mut steps, args)?;
        if !args.dry_run {
            let messages;
            (decisions, messages) = request(session, false)?;
            messages.lines().for_each(|it| session.ctx.print(it));
        }
    }
    report_unreverted(session, &mut decisions);
    if decisions.is_empty() {
        return Err(CommandError::failure(format!(
            "The last deploy of {path} has nothing to revert. Deploy the earlier file, or select any version with \
             \"aurora revert JOB VERSION\"."
        )));
    }
    if !args.dry_run {
        let reverted = Vec::from_iter(decisions.iter().map(|(key, _)| key.to_string()));
        session.ctx.report("reverted", reverted);
        await_updates(session, &decisions, true)?;
    }
    Ok(Exit::Ok)
}

/// Prints the jobs that will not be reverted, and removes them from `decisions`.
fn report_unreverted(session: &mut Session<'_, '_>, decisions: &mut UndoDecisions) {
    let mut left = Vec::new();
    for (key, decision) in decisions.iter() {
        if let Some(obstacle) = &decision.obstacle {
            session
                .ctx
                .print(&format!("{key}: left as it is, because {obstacle}"));
            left.push(key.to_string());
        }
    }
    session.ctx.report("left", left);
    decisions.retain(|it| it.1.obstacle.is_none());
}

/// Shows the plan, and provides the builds of the target versions, which a host may have removed or never had.
fn show_plan_and_build(
    session: &mut Session<'_, '_>,
    steps: &mut [Step],
    args: &JobRevert,
) -> Outcome<()> {
    image_users::plan(session, steps);
    session.ctx.report("jobs", render::json(steps, &[]));
    // Scripts read the first message of the JSON report.
    if !session.ctx.json {
        session.ctx.print_colored(&render::plan(steps, &[], false));
    }
    if args.dry_run {
        return Ok(());
    }
    let remedy = "\nNothing was changed. If the host is at fault, repair it or run 'aurora host drain' for it.";
    for Step { key, job, .. } in steps {
        // Even a job that is scaled to zero needs a host for its build.
        job.config.instance_count = job.config.instance_count.max(1);
        for runtime in job
            .config
            .task_config
            .iter_mut()
            .flat_map(|it| &mut it.runtime)
        {
            // If `rebuild_id` were unset, the build would inherit that of the job's current version.
            runtime.rebuild_id.get_or_insert(0);
        }
        job_build::provide(session, key, &job.config, timeouts::ROLLOUT)
            .map_err(|it| CommandError::new(it.exit, it.message + remedy))?;
    }
    Ok(())
}

/// Reverts one job. Returns the key of the job update, if the revert needs an update.
fn start_revert(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    version: Option<i32>,
) -> Outcome<Option<JobUpdateKey>> {
    let job = Some(convert::job_key(&key.job));
    let request = Request::RevertJob(Box::new(RevertJob { job, version }));
    match submit(session, key, &request)? {
        Some(ResponseResult::StartJobUpdateResult(started)) => Ok(started.key),
        _ => Ok(None),
    }
}

/// Waits until all updated jobs serve traffic, and then until their watch periods end. A failed update does not stop
/// the wait for the other updates.
fn await_updates(
    session: &mut Session<'_, '_>,
    decisions: &UndoDecisions,
    prints_results: bool,
) -> Outcome<()> {
    let mut progress = Vec::new();
    for (key, decision) in decisions {
        let mut reached = Ok(Reached::End);
        if let Some(update) = &decision.update {
            session.ctx.report("update", update.id.clone());
            reached = service::await_serving(session, key, update, timeouts::ROLLOUT);
        }
        if matches!(reached, Ok(Reached::Serving)) {
            session.ctx.print(&format!("{key}: serving"));
        }
        progress.push(reached);
    }
    let mut outcome = Ok(());
    for ((key, decision), reached) in decisions.iter().zip(progress) {
        let verdict = match (reached, &decision.update) {
            (Ok(Reached::Serving), Some(update)) => {
                service::await_update(session, key, update, timeouts::ROLLOUT)
            }
            (reached, _) => reached.map(drop),
        };
        if prints_results {
            let result = if verdict.is_ok() {
                "reverted"
            } else {
                "not reverted"
            };
            session.ctx.print(&format!("{key}: {result}"));
        }
        if verdict.is_ok() {
            plan::notes::warn_about_conflicts(session, key);
        }
        outcome = outcome.and(verdict);
    }
    outcome
}
