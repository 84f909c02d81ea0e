//! `aurora job create`.

use crate::args::{Create, WaitUntil};
use crate::exit::{CommandError, Exit, Outcome};
use crate::files;
use crate::hooks::HookedCall;
use crate::key::ClusterJob;
use crate::session::{JobSource, Session};
use crate::timeouts;
use crate::transport::scheduler::Retry;
use crate::wait::rollout::batch::describe_failure;
use crate::wait::rollout::job_build;
use crate::wait::{TargetState, first_launch_failure, has_privileged_role, wait};
use aurora_thrift::service::{CreateJob, Request};
use serde_json::json;
use std::collections::BTreeSet;

/// Creates a job from its file, and optionally waits for it.
pub(crate) fn create(session: &mut Session<'_, '_>, args: &Create) -> Outcome {
    let source = JobSource::new(&args.config_file, &args.bind, args.read_json);
    let key = &args.key.resolve_in(session, &source)?;
    let job = session.load_job(key, &source)?;
    if job.config.cron_schedule.is_some() {
        return Err(CommandError::failure(format!(
            "{key} is a cron job: use \"aurora cron schedule\" instead of \"aurora job create\""
        )));
    }
    files::upload(session, &job)?;
    job_build::provide(session, key, &job.config, timeouts::ROLLOUT)?;
    session
        .ctx
        .info(&format!("Creating job {}", key.job.name()));
    let request = Request::CreateJob(Box::new(CreateJob {
        deployment: None,
        description: Some(job.config.clone()),
    }));
    let heading = "Job creation failed due to error:";
    let hooked = HookedCall {
        method: "create_job",
        values: json!({}),
    };
    session
        .call_hooked_ok(&key.cluster, &request, Retry::ById, heading, &hooked)
        .map_err(|error| error.rejected_as(Exit::CommandFailure))?;
    let url = session.job_page(key)?;
    session.ctx.info(&format!("Job url: {url}"));
    session.ctx.report("job", key.to_string());
    session.ctx.report("url", url.as_str());
    session.open_job_page(key, args.open_browser)?;
    if has_privileged_role(key)
        && let Some(message) = first_launch_failure(session, key)?
    {
        return Err(CommandError::failure(format!(
            "{key} was created, but its task cannot start: {message}\nA job runs as the user named by its role. To \
             use an unprivileged user instead, run \"aurora job killall {key}\" and create the job with that role."
        )));
    }
    wait_until(session, key, None, args.wait_until)?;
    if session.all_tasks(key)?.is_empty() {
        return Err(CommandError::failure(format!(
            "Error occurred while creating job {key}"
        )));
    }
    session
        .ctx
        .print(&format!("Job create succeeded: job url={url}"));
    let instances = (0..u32::try_from(job.config.instance_count).unwrap_or(0)).collect();
    report_failure(session, key, &instances, args.wait_until)?;
    Ok(Exit::Ok)
}

/// Waits until instances reach the state of `--wait-until`.
pub(crate) fn wait_until(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instances: Option<&BTreeSet<u32>>,
    until: WaitUntil,
) -> Outcome<()> {
    let goal = match until {
        WaitUntil::Pending => return Ok(()),
        WaitUntil::Running => TargetState::Running,
        WaitUntil::Finished => TargetState::Terminal,
    };
    wait(session, key, instances, goal, None).map(|_| ())
}

/// Reports instances that have failed by the end of `--wait-until`.
///
/// COMPAT: the exit status stays 0, as upstream's does (`wait_until_finished_reports_a_failed_job`).
pub(super) fn report_failure(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instances: &BTreeSet<u32>,
    until: WaitUntil,
) -> Outcome<()> {
    if until != WaitUntil::Pending
        && let Some(failure) = describe_failure(session, key, instances)?
    {
        session.ctx.warn_block(&failure);
        session.ctx.report("failure", failure);
    }
    Ok(())
}
