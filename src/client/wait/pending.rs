//! The scheduler's reasons for pending instances.

use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::render::diff::ranges;
use crate::session::{Session, instance_of, task_query};
use crate::task::id_of;
use crate::transport::scheduler::Retry;
use aurora_thrift::api::{PendingReason, ResponseResult, ScheduledTask};
use aurora_thrift::service::{GetPendingReason, Request};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the reason for each pending task of a job, by task ID.
///
/// # Errors
///
/// Fails if the scheduler does not respond.
pub(crate) fn reasons(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<BTreeMap<String, String>> {
    let query = task_query(&key.job, &[], None);
    let request = Request::GetPendingReason(Box::new(GetPendingReason {
        query: Some(query),
        forecast: None,
    }));
    let response = session.call(&key.cluster, &request, Retry::Always)?;
    let Some(ResponseResult::GetPendingReasonResult(result)) = response.result else {
        return Ok(BTreeMap::new());
    };
    let reasons = result.reasons.into_iter();
    Ok(reasons
        .filter_map(|one| Some((one.task_id.clone()?, describe(&one)?)))
        .collect())
}

/// Returns a reason with its amounts, or `None` if the scheduler has none yet.
pub(crate) fn describe(pending: &PendingReason) -> Option<String> {
    let reason = pending.reason.as_ref().filter(|it| !it.is_empty())?;
    let amounts = pending.amounts.as_ref().map(|it| format!(" ({it})"));
    Some(format!("{reason}{}", amounts.unwrap_or_default()))
}

/// Groups instances by reason, such as `[0-2]: Insufficient: CPU`.
pub(crate) fn by_instance(
    tasks: &[ScheduledTask],
    reasons: &BTreeMap<String, String>,
) -> Vec<String> {
    let mut groups: BTreeMap<&str, BTreeSet<u32>> = BTreeMap::new();
    for task in tasks {
        let reason = reasons.get(id_of(task));
        if let (Some(reason), Some(instance)) = (reason, instance_of(task)) {
            groups.entry(reason).or_default().insert(instance);
        }
    }
    let line =
        |(reason, instances): (&str, BTreeSet<u32>)| format!("{}: {reason}", ranges(&instances));
    groups.into_iter().map(line).collect()
}
