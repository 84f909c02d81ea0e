//! Starts updates, and looks them up.

use super::request::{MARK, Update};
use crate::convert;
use crate::exit::{CommandError, Outcome};
use crate::hooks::HookedCall;
use crate::key::ClusterJob;
use crate::session::Session;
use crate::transport::scheduler::{Retry, details, expect_ok};
use aurora_thrift::api::{
    ACTIVE_JOB_UPDATE_STATES, JobUpdateDetails, JobUpdateInstructions, JobUpdateKey,
    JobUpdateQuery, JobUpdateSettings, JobUpdateStatus, JobUpdateSummary, Metadata, Response,
    ResponseCode, ResponseResult, StartJobUpdateResult,
};
use aurora_thrift::api::{GetJobUpdateDetailsResult, GetJobUpdateSummariesResult};
use aurora_thrift::service::{GetJobUpdateDetails, GetJobUpdateSummaries, Request, StartJobUpdate};
use serde_json::json;
use std::collections::BTreeSet;

/// Starts an update, running its hooks. Returns its key, or `None` if there is nothing to change, and the scheduler's
/// message.
pub(crate) fn submit(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    update: Update,
    message: Option<&str>,
    instances: Option<&BTreeSet<u32>>,
) -> Outcome<(Option<JobUpdateKey>, String)> {
    let mut request = Request::StartJobUpdate(Box::new(StartJobUpdate {
        deployment: update.deployment,
        request: Some(update.request),
        message: message.map(str::to_owned),
    }));
    let hooked = HookedCall {
        method: "start_job_update",
        values: json!({
            "message": message,
            "instances": instances,
            "metadata": {MARK: update.mark.value},
        }),
    };
    let response = session.call_hooked(&key.cluster, &mut request, Retry::Always, &hooked)?;
    let detail = details(&response);
    Ok((started(session, response, &update.mark)?, detail))
}

/// Returns the update that was started, or `None` if there is nothing to change.
///
/// If an active update has our mark, the response to an earlier attempt was lost.
fn started(
    session: &mut Session<'_, '_>,
    response: Response,
    mark: &Metadata,
) -> Outcome<Option<JobUpdateKey>> {
    let marked = |result: &StartJobUpdateResult| {
        let summary = result.update_summary.as_ref();
        summary.is_some_and(|summary| summary.metadata.contains(mark))
    };
    if response.response_code == Some(ResponseCode::InvalidRequest)
        && let Some(ResponseResult::StartJobUpdateResult(result)) = &response.result
        && marked(result)
    {
        return Ok(result.key.clone());
    }
    let heading = "Failed to start update due to error:";
    match expect_ok(session.ctx, response, heading)? {
        Some(ResponseResult::StartJobUpdateResult(result)) => Ok(result.key),
        _ => Ok(None),
    }
}

pub(crate) fn update_details(
    session: &mut Session<'_, '_>,
    cluster: &str,
    update: JobUpdateKey,
) -> Outcome<Option<JobUpdateDetails>> {
    let request = Request::GetJobUpdateDetails(Box::new(GetJobUpdateDetails {
        key: None,
        query: Some(JobUpdateQuery {
            key: Some(update),
            ..JobUpdateQuery::default()
        }),
    }));
    let result: Option<GetJobUpdateDetailsResult> = session.query(cluster, &request)?;
    Ok(result.and_then(|result| result.details_list.into_iter().next()))
}

pub(crate) fn ambiguous() -> CommandError {
    let message = "The scheduler returned more than one update where only one was expected.";
    CommandError::api(message)
}

/// Returns the active update of a job.
pub(crate) fn active(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<Option<JobUpdateKey>> {
    let query = JobUpdateQuery {
        job_key: Some(convert::job_key(&key.job)),
        update_statuses: ACTIVE_JOB_UPDATE_STATES.to_vec(),
        ..JobUpdateQuery::default()
    };
    match summaries(session, &key.cluster, query)?.as_slice() {
        [] => Ok(None),
        [summary] => Ok(summary.key.clone()),
        [_, _, ..] => Err(ambiguous()),
    }
}

pub(crate) fn summaries(
    session: &mut Session<'_, '_>,
    cluster: &str,
    query: JobUpdateQuery,
) -> Outcome<Vec<JobUpdateSummary>> {
    let request = Request::GetJobUpdateSummaries(Box::new(GetJobUpdateSummaries {
        job_update_query: Some(query),
    }));
    let result: Option<GetJobUpdateSummariesResult> = session.query(cluster, &request)?;
    Ok(result.unwrap_or_default().update_summaries)
}

pub(crate) fn status_of(details: &JobUpdateDetails) -> Option<JobUpdateStatus> {
    let summary = details.update.as_ref()?.summary.as_ref()?;
    summary.state.as_ref()?.status
}

pub(crate) fn settings_of(details: &JobUpdateDetails) -> Option<&JobUpdateSettings> {
    instructions_of(details)?.settings.as_ref()
}

pub(crate) fn instructions_of(details: &JobUpdateDetails) -> Option<&JobUpdateInstructions> {
    details.update.as_ref()?.instructions.as_ref()
}

/// Returns the error for a job whose update is paused.
pub(crate) fn paused(key: &ClusterJob) -> CommandError {
    CommandError::failure(format!(
        "{key}: its update is paused. Run \"aurora update resume {key}\", \"aurora update rollback {key}\" \
         or \"aurora update abort {key}\", then repeat this command."
    ))
}
