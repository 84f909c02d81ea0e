//! `aurora revert`: redeploys an earlier version of one job, or undoes the last deploy of a file.

use super::deploy::has_data;
use super::remove::jobs_of_file;
use super::versions::{arguments, finish, resolve, submit};
use crate::args::{JobRevert, default_file};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::{ClusterJob, KeyError};
use crate::plan::current::{current_version, versions};
use crate::plan::step::Kind;
use crate::session::{JobSource, Session};
use crate::timeouts;
use crate::transport::scheduler::Retry;
use crate::wait::rollout::job_build;
use crate::wait::rollout::service::{self, Reached};
use crate::wait::rollout::watches::Watches;
use aurora_thrift::api::{DeployedChange, GetJobVersionsResult, ResponseResult, RevertJob};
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
    build_version(session, &key, args.version)?;
    let mut watches = Watches::default();
    begin(session, &key, args.version, &mut watches)?;
    await_verdicts(session, watches)?;
    finish(session, &key)
}

/// Reverts the jobs that the file's last deploy has changed, last one first.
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
    let Some(id) = last.and_then(|change| change.deploy_id.as_ref()) else {
        return Err(CommandError::parameter(format!(
            "The last deploy of {path} was not recorded, which needs edition = 2. Name the job: aurora revert JOB"
        )));
    };
    let (mut keys, mut left) = (Vec::new(), Vec::new());
    for (found, key) in &jobs {
        let Some(change) = found
            .last_change
            .as_ref()
            .filter(|it| it.deploy_id.as_ref() == Some(id))
        else {
            continue;
        };
        match reason_to_leave(found, change) {
            Some(reason) => {
                session
                    .ctx
                    .print(&format!("{key}: left as it is, because {reason}"));
                left.push(key.to_string());
            }
            None => keys.push(key),
        }
    }
    session.ctx.report("left", left);
    if keys.is_empty() {
        return Err(CommandError::failure(format!(
            "The last deploy of {path} has nothing to revert. \"aurora revert JOB VERSION\" selects any version."
        )));
    }
    keys.iter()
        .try_for_each(|key| build_version(session, key, None))?;
    let (mut watches, mut reverted) = (Watches::default(), Vec::new());
    for key in &keys {
        begin(session, key, None, &mut watches)?;
        reverted.push(key.to_string());
        session.ctx.report("reverted", reverted.clone());
    }
    await_verdicts(session, watches)?;
    for key in keys {
        session.ctx.print(&format!("{key}: reverted"));
    }
    Ok(Exit::Ok)
}

/// Returns why a change of the last deploy is not reverted, if it is not.
fn reason_to_leave(found: &GetJobVersionsResult, change: &DeployedChange) -> Option<&'static str> {
    let job = current_version(found)?;
    if Kind::of(job) == Kind::Batch {
        return Some("what a batch job has done, such as a migration, cannot be undone");
    }
    let Some(version) = change.version else {
        return Some("that deploy only scaled or started it");
    };
    if version != found.current_version {
        return Some("it has already gone back");
    }
    if found.previous_good_version.is_none() {
        return Some("it has no earlier version that worked");
    }
    has_data(job).then_some("its data may not fit the earlier version; name the job to revert it")
}

/// Starts a revert, and waits until it serves. If its watch remains, that is added to `watches`.
fn begin(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    version: Option<i32>,
    watches: &mut Watches,
) -> Outcome<()> {
    let job = Some(convert::job_key(&key.job));
    let request = Request::RevertJob(Box::new(RevertJob { job, version }));
    let Some(ResponseResult::StartJobUpdateResult(started)) = submit(session, key, &request)?
    else {
        return Ok(());
    };
    let update = started
        .key
        .ok_or_else(|| CommandError::missing("update key"))?;
    session.ctx.report("update", update.id.clone());
    if service::await_serving(session, key, &update, timeouts::ROLLOUT)? == Reached::Serving {
        session.ctx.print(&format!("{key}: serving"));
        watches.add(key, &update);
    }
    Ok(())
}

fn await_verdicts(session: &mut Session<'_, '_>, mut watches: Watches) -> Outcome<()> {
    while let Some((key, update)) = watches.next_ended(session)? {
        service::await_update(session, &key, &update, timeouts::ROLLOUT)?;
    }
    Ok(())
}

/// Provides the build of the version that a revert restores, which a host may have removed or never had.
fn build_version(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    number: Option<i32>,
) -> Outcome<()> {
    // Ignore errors: a user may revert without the permission to read versions, and the revert reports other errors.
    let request = Request::GetJobVersions(arguments(key));
    let response = session.call(&key.cluster, &request, Retry::Always);
    let Ok(Some(ResponseResult::GetJobVersionsResult(found))) = response.map(|it| it.result) else {
        return Ok(());
    };
    let number = number.or(found.previous_good_version);
    let target = found.versions.iter().filter(|it| Some(it.number) == number);
    let remedy = "\nNothing was changed. If the host is at fault, repair it or run 'aurora host drain' for it.";
    for mut config in target.filter_map(|it| it.configuration.clone()) {
        if let Some(runtime) = config
            .task_config
            .as_mut()
            .and_then(|it| it.runtime.as_mut())
        {
            // If `rebuild_id` were unset, the build would inherit that of the job's current version.
            runtime.rebuild_id.get_or_insert(0);
        }
        job_build::provide(session, key, &config, timeouts::ROLLOUT)
            .map_err(|it| CommandError::new(it.exit, it.message + remedy))?;
    }
    Ok(())
}
