//! `aurora job versions`, `scale`, `stop` and `start`.

use super::overview;
use crate::args::{JobScale, JobStart, JobStop, JobVersions};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::names::{JobName, no_such_job, status};
use crate::plan::notes::warn_about_files;
use crate::render::history::time;
use crate::render::name_instances;
use crate::render::to_json;
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::{Retry, details};
use crate::wait::rollout::{batch, service};
use crate::wait::{self, Stopping};
use aurora_base::format;
use aurora_model::JobCondition;
use aurora_thrift::api::{
    DeployedJob, Deployment, GetJobVersionsResult, JobArguments, JobKind, JobState, JobStatus,
    JobVersion, Response, ResponseCode, ResponseResult, ScaleJob, StartJob, VersionOutcome,
};
use aurora_thrift::service::Request;
use jiff::tz::TimeZone;
use serde_json::{Value, json};

pub(crate) fn versions(session: &mut Session<'_, '_>, args: &JobVersions) -> Outcome {
    let key = resolve(session, &args.job)?;
    let request = Request::GetJobVersions(arguments(&key));
    let found: GetJobVersionsResult = session.query(&key.cluster, &request)?.unwrap_or_default();
    if found.versions.is_empty() {
        return Err(no_such_job(&key));
    }
    let zone = session.ctx.settings.zone.clone();
    let versions = found.versions.iter();
    let versions = versions.map(|it| (it, it.number == found.current_version));
    if session.ctx.json {
        let versions = versions.map(|(it, is_current)| version_json(it, is_current, &zone));
        session.ctx.print_pretty(&Value::from_iter(versions));
        return Ok(Exit::Ok);
    }
    let mut rows = vec![["VERSION", "CREATED", "USER", "OUTCOME", "NOTE"].map(str::to_owned)];
    rows.extend(versions.map(|(it, is_current)| version_row(it, is_current, &zone)));
    session.ctx.print_lines(format::table(&rows));
    Ok(Exit::Ok)
}

fn outcome(version: &JobVersion) -> String {
    version
        .outcome
        .map_or("unknown", |it| it.name())
        .to_lowercase()
}

fn version_row(version: &JobVersion, is_current: bool, zone: &TimeZone) -> [String; 5] {
    let created = time(version.created_timestamp_ms, zone);
    let user = version.user.as_deref().filter(|user| !user.is_empty());
    let note = version.reverts_to.map(|it| format!("revert to {it}"));
    let was_failing = version.outcome == Some(VersionOutcome::Deployed) && !version.has_succeeded;
    let notes = note
        .into_iter()
        .chain(was_failing.then(|| "undone, or failing when replaced".to_owned()))
        .chain(
            version
                .has_failed_requests
                .map(|_| "failed its requests".to_owned()),
        )
        .chain(version.message.clone());
    [
        format!(
            "{}{}",
            version.number,
            if is_current { " (current)" } else { "" }
        ),
        created.strftime("%Y-%m-%d %H:%M:%S").to_string(),
        user.unwrap_or("-").to_owned(),
        outcome(version).replace('_', " "),
        Vec::from_iter(notes).join(", "),
    ]
}

fn version_json(version: &JobVersion, is_current: bool, zone: &TimeZone) -> Value {
    json!({
        "version": version.number,
        "current": is_current,
        "created": time(version.created_timestamp_ms, zone).timestamp().to_string(),
        "user": version.user,
        "outcome": outcome(version),
        "good": version.has_succeeded,
        "failed_requests": version.has_failed_requests == Some(true),
        "reverts_to": version.reverts_to,
        "message": version.message,
        "update": version.update_id,
        "update_settings": version.settings.as_ref().map(to_json),
        "configuration": version.configuration.as_ref().map(to_json),
    })
}

pub(crate) fn scale(session: &mut Session<'_, '_>, args: &JobScale) -> Outcome {
    let key = resolve(session, &args.job)?;
    let before = status(session, &key)?;
    let is_growing = args.count > 0 && args.count >= before.desired;
    if is_growing {
        await_free_instances(session, &key)?;
    } else {
        warn_about_files(session, &key, (args.count.max(0)..before.desired).collect())?;
    }
    let request = Request::ScaleJob(Box::new(ScaleJob {
        job: Some(convert::job_key(&key.job)),
        instance_count: Some(args.count),
    }));
    submit(session, &key, &request)?;
    if !is_growing {
        await_killed(session, &key)?;
    } else if before.kind == Some(JobKind::Service) && before.state != Some(JobState::Stopped) {
        service::await_running(session, &key, timeouts::ROLLOUT)?;
    }
    finish(session, &key)
}

pub(crate) fn stop(session: &mut Session<'_, '_>, args: &JobStop) -> Outcome {
    let key = resolve(session, &args.job)?;
    warn_about_files(session, &key, Vec::new())?;
    let response = send(session, &key, &Request::StopJob(arguments(&key)))?;
    await_stop(session, &key)?;
    // The response reports the job as stopped, so it is printed only after all tasks have exited.
    let after = status(session, &key)?;
    if !is_stopping(&after) {
        print_messages(session, &response);
    }
    let users = Vec::from_iter(
        after
            .data_users
            .iter()
            .filter_map(convert::model_key)
            .map(|it| it.to_string()),
    );
    if !users.is_empty() {
        let names = users.join(", ");
        session.ctx.report("data_used_by", users);
        return Err(CommandError::failure(format!(
            "The tasks of {key} have exited, but its data is still in use by {names}. Stop those before you copy or \
             restore it."
        )));
    }
    finish(session, &key)
}

pub(crate) fn start(session: &mut Session<'_, '_>, args: &JobStart) -> Outcome {
    let key = resolve(session, &args.job)?;
    let kind = status(session, &key)?.kind;
    await_free_instances(session, &key)?;
    submit(session, &key, &start_request(&key))?;
    match kind {
        Some(JobKind::Service) => service::await_running(session, &key, timeouts::ROLLOUT)?,
        Some(JobKind::Batch) => await_batch(session, &key)?,
        Some(JobKind::Cron) | None => {}
    }
    finish(session, &key)
}

/// Removes a job if it still has `revision`, and waits until its tasks have exited.
pub(super) fn remove_job(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    revision: Option<String>,
) -> Outcome<()> {
    let request = Request::RemoveJob(Box::new(DeployedJob {
        job: Some(convert::job_key(&key.job)),
        deployment: Some(Deployment {
            revision,
            ..Deployment::default()
        }),
    }));
    submit(session, key, &request)?;
    await_stop(session, key)
}

/// Waits until the tasks, builds and runs of a stopped job have exited.
pub(super) fn await_stop(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    await_killed(session, key)?;
    wait::await_temporary_kills(session, key, timeouts::JOB_STOP)
}

pub(super) fn start_request(key: &ClusterJob) -> Request {
    let job = Some(convert::job_key(&key.job));
    Request::StartJob(Box::new(StartJob {
        job,
        keeps_secrets: true,
    }))
}

pub(super) fn arguments(key: &ClusterJob) -> Box<JobArguments> {
    let job = Some(convert::job_key(&key.job));
    Box::new(JobArguments { job })
}

pub(super) fn resolve(session: &mut Session<'_, '_>, name: &JobName) -> Outcome<ClusterJob> {
    let key = name.resolve(session)?;
    session.ctx.report("job", key.to_string());
    Ok(key)
}

/// Submits a change and prints the scheduler's message.
pub(super) fn submit(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    request: &Request,
) -> Outcome<Option<ResponseResult>> {
    let response = send(session, key, request)?;
    print_messages(session, &response);
    Ok(response.result)
}

pub(super) fn send(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    request: &Request,
) -> Outcome<Response> {
    let response = session.call(&key.cluster, request, Retry::ById)?;
    if response.response_code != Some(ResponseCode::Ok) {
        return Err(CommandError {
            is_denied: response.response_code == Some(ResponseCode::AuthFailed),
            ..CommandError::api(details(&response))
        });
    }
    Ok(response)
}

fn print_messages(session: &mut Session<'_, '_>, response: &Response) {
    let mut lines = response.details.iter().filter_map(|it| it.message.as_ref());
    session.ctx.print(lines.next().map_or("", String::as_str));
    // The result is followed by any warnings.
    lines.for_each(|it| session.ctx.print_error(it));
}

/// Waits for stopping tasks before a command that reuses their instances.
fn await_free_instances(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    if Stopping::All.tasks(session, key)?.is_empty() {
        return Ok(());
    }
    session.ctx.print_error(&format!(
        "{key} has tasks that are still stopping. Nothing is submitted until they have exited; Ctrl-C cancels."
    ));
    await_killed(session, key)
}

/// Waits until the tasks that are being killed have exited, which frees their instances.
fn await_killed(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    let status = |it: &_| format!("waiting for {} to exit", name_instances(it));
    let Some((late, limit)) =
        wait::await_kills(session, key, timeouts::JOB_STOP, Stopping::All, status)?
    else {
        return Ok(());
    };
    let message = format!(
        "{key}: {} did not exit within {}. The scheduler keeps trying.",
        name_instances(&late),
        format::duration(limit)
    );
    Err(CommandError::new(Exit::Timeout, message))
}

pub(super) fn await_batch(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    if status(session, key)?.state != Some(JobState::Succeeded) {
        let tasks = session.all_tasks(key)?;
        // The count is 0 because instances that finished before a stop may have been pruned.
        batch::attach(session, key, 0, &tasks, timeouts::ROLLOUT)?;
    }
    match status(session, key)?.state {
        Some(JobState::Succeeded) => Ok(()),
        _ => Err(CommandError::failure(format!(
            "{key}: not all instances have finished; see \"aurora job history {key}\""
        ))),
    }
}

fn is_stopping(status: &JobStatus) -> bool {
    overview::health(status) == JobCondition::Stopping.name()
}

/// Reports the state in which the command left the job.
pub(super) fn finish(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome {
    let status = status(session, key)?;
    let (state, health) = (overview::state(&status), overview::health(&status));
    let (running, desired, version) = (status.running, status.desired, status.version);
    let text = format!("{key}: {health}, version {version}, {running}/{desired} running");
    session.ctx.print(&text);
    if is_stopping(&status) {
        for message in status.problems.iter().filter_map(|it| it.message.as_ref()) {
            session.ctx.warn(&format!("{key}: {message}"));
        }
    }
    session.ctx.report("state", state);
    session.ctx.report("health", health);
    for (name, value) in [
        ("version", version),
        ("running", running),
        ("desired", desired),
    ] {
        session.ctx.report(name, value);
    }
    Ok(Exit::Ok)
}
