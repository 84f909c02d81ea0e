//! Starts temporary tasks. They run under a generated job key.

use super::convert;
use super::exit::{CommandError, Exit};
use super::key::ClusterJob;
use super::session::Session;
use super::transport::scheduler::Retry;
use aurora_thrift::api::{JobConfiguration, StartBuild, StartRun, TemporaryJobResult};
use aurora_thrift::service::Request;

/// Starts the build of a job whose files are uploaded. The returned job has one assigned task for each host that can
/// run the job, and so may have none.
pub(crate) fn start_build(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    config: &JobConfiguration,
) -> Result<ClusterJob, CommandError> {
    let description = Some(config.clone());
    let request = Request::StartBuild(Box::new(StartBuild { description }));
    start(
        session,
        key,
        &request,
        &format!("Failed to start the build of {key}:"),
    )
}

/// Starts a task that waits for a command.
pub(crate) fn start_run(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instance: Option<u32>,
) -> Result<ClusterJob, CommandError> {
    let request = Request::StartRun(Box::new(StartRun {
        job: Some(convert::job_key(&key.job)),
        instance: instance.map(u32::cast_signed),
    }));
    start(session, key, &request, "Failed to start a temporary task:")
}

fn start(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    request: &Request,
    heading: &str,
) -> Result<ClusterJob, CommandError> {
    let cluster = key.cluster.clone();
    let result = session.call_ok(&cluster, request, Retry::ById, (Exit::Api, heading))?;
    let job = result.and_then(|it| TemporaryJobResult::try_from(it).ok()?.job);
    let unnamed = || CommandError::new(Exit::Unknown, "The scheduler's response has no job key");
    let job = job
        .as_ref()
        .and_then(convert::model_key)
        .ok_or_else(unnamed)?;
    Ok(ClusterJob { cluster, job })
}
