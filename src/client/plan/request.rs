//! The request for an update, and the scheduler's preview of it.

use super::current::is_equivalent;
use crate::exit::{CommandError, Outcome};
use crate::key::MAX_INSTANCES;
use crate::session::Session;
use aurora_base::rng::Rng;
use aurora_thrift::api::PopulateJobResult;
use aurora_thrift::api::{
    ConfigGroup, Deployment, GetJobUpdateDiffResult, JobConfiguration, JobUpdateInstructions,
    JobUpdateRequest, JobUpdateSettings, Metadata, Range, TaskConfig,
};
use aurora_thrift::service::{GetJobUpdateDiff, PopulateJobConfig, Request};
use std::collections::{BTreeMap, BTreeSet};

/// Metadata key that marks an update as ours. It identifies the update if the response to its start was lost.
pub(crate) const MARK: &str = "org.apache.aurora.client.update_id";

/// An update that is ready to start.
pub(crate) struct Update {
    /// The request for the scheduler.
    pub request: JobUpdateRequest,
    /// Metadata that identifies the update.
    pub mark: Metadata,
    /// The conditions of the deploy that the update is part of.
    pub deployment: Option<Deployment>,
}

impl Update {
    /// Creates an update to the task configuration and instance count of `job`.
    pub(crate) fn new(job: &JobConfiguration, settings: JobUpdateSettings) -> Self {
        let mark = Metadata {
            key: Some(MARK.to_owned()),
            value: Some(Rng::from_os().uuid()),
        };
        let request = JobUpdateRequest {
            task_config: job.task_config.clone(),
            instance_count: job.instance_count,
            settings: Some(settings),
            metadata: vec![mark.clone()],
        };
        Self {
            request,
            mark,
            deployment: None,
        }
    }
}

/// Returns whether an update started from the state recorded in `diff`.
pub(crate) fn is_as_checked(
    diff: &GetJobUpdateDiffResult,
    instructions: &JobUpdateInstructions,
) -> bool {
    let mut before: BTreeMap<u32, &TaskConfig> = BTreeMap::new();
    for group in diff.update.iter().chain(&diff.remove) {
        let Some(config) = &group.config else {
            continue;
        };
        let all = instances(std::slice::from_ref(group));
        before.extend(all.into_iter().map(|instance| (instance, config)));
    }
    for group in &instructions.initial_state {
        let Some(config) = &group.task else { continue };
        // Adjacent instances usually share their task configuration.
        let mut same: Option<&TaskConfig> = None;
        for instance in numbers(&group.instances) {
            let Some(checked) = before.remove(&instance) else {
                return false;
            };
            if same.is_some_and(|same| std::ptr::eq(same, checked)) {
                continue;
            }
            if !is_equivalent(checked, config) {
                return false;
            }
            same = Some(checked);
        }
    }
    let desired = instructions.desired_state.as_ref();
    let desired = desired
        .map(|group| numbers(&group.instances))
        .unwrap_or_default();
    before.is_empty() && desired == &instances(&diff.add) | &instances(&diff.update)
}

/// Fetches the diff of an update from the scheduler.
///
/// # Errors
///
/// Fails if there is no response or the update is rejected.
pub(crate) fn update_diff(
    session: &mut Session<'_, '_>,
    cluster: &str,
    update: &Update,
) -> Outcome<GetJobUpdateDiffResult> {
    let request = Request::GetJobUpdateDiff(Box::new(GetJobUpdateDiff {
        request: Some(update.request.clone()),
    }));
    let diff: Option<GetJobUpdateDiffResult> = session.query(cluster, &request)?;
    let mut diff = diff.ok_or_else(|| CommandError::missing("difference"))?;
    // Sets arrive in arbitrary order.
    for groups in [
        &mut diff.add,
        &mut diff.remove,
        &mut diff.update,
        &mut diff.unchanged,
    ] {
        groups.sort_by_key(|group| instances(std::slice::from_ref(group)).first().copied());
    }
    Ok(diff)
}

/// Returns a job's task configuration as populated by the scheduler.
///
/// # Errors
///
/// Fails if there is no response or the job is rejected.
pub(crate) fn populated(
    session: &mut Session<'_, '_>,
    cluster: &str,
    configuration: JobConfiguration,
    deployment: Option<Deployment>,
) -> Outcome<TaskConfig> {
    let request = Request::PopulateJobConfig(Box::new(PopulateJobConfig {
        description: Some(configuration),
        deployment,
        ..PopulateJobConfig::default()
    }));
    let result: Option<PopulateJobResult> = session.query(cluster, &request)?;
    let config = result.and_then(|result| result.task_config);
    config.ok_or_else(|| CommandError::missing("task configuration"))
}

/// Returns the instances in `groups`.
pub(crate) fn instances(groups: &[ConfigGroup]) -> BTreeSet<u32> {
    numbers(groups.iter().flat_map(|group| &group.instances))
}

/// Returns the instances in `ranges`.
pub(crate) fn numbers<'r>(ranges: impl IntoIterator<Item = &'r Range>) -> BTreeSet<u32> {
    let one = |n: i32| u32::try_from(n).unwrap_or(0);
    let all = ranges
        .into_iter()
        .flat_map(|range| one(range.first)..=one(range.last));
    all.take(MAX_INSTANCES).collect()
}
