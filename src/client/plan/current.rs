//! Reads a job's current configuration from the cluster, and compares task configurations.

use crate::convert;
use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::render::fields::{Difference, differences};
use crate::session::Session;
use crate::transport::scheduler::Retry;
use aurora_model::JobKey;
use aurora_policy::update::is_same_config;
use aurora_thrift::api::ListData;
use aurora_thrift::api::{DataStatus, DataUsage, ListDataResult};
use aurora_thrift::api::{
    GetJobVersionsResult, GetJobsResult, JobArguments, JobConfiguration, JobUpdateSettings,
    JobVersion, ResponseResult, TaskConfig,
};
use aurora_thrift::convert::task_config;
use aurora_thrift::service::{GetJobs, Request};
use serde_json::Value;

/// Returns the job if it has active tasks or a cron schedule.
pub(crate) fn current_job(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<Option<JobConfiguration>> {
    let owner_role = Some(key.job.role().to_owned());
    let request = Request::GetJobs(Box::new(GetJobs { owner_role }));
    let jobs: GetJobsResult = session.query(&key.cluster, &request)?.unwrap_or_default();
    let wanted = Some(convert::job_key(&key.job));
    Ok(jobs.configs.into_iter().find(|job| job.key == wanted))
}

/// Returns the retained versions of a job, or `None` from Apache Aurora's scheduler.
pub(crate) fn versions(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<Option<GetJobVersionsResult>> {
    let job = Some(convert::job_key(&key.job));
    let request = Request::GetJobVersions(Box::new(JobArguments { job }));
    match session.query(&key.cluster, &request) {
        Err(error) if error.lacks_method => Ok(None),
        result => result,
    }
}

/// Describes the differences between two configurations that are not [equivalent](is_equivalent).
pub(crate) fn changes(old: &TaskConfig, new: &TaskConfig) -> Vec<Difference> {
    let old = TaskConfig {
        owner: new.owner.clone(),
        ..old.clone()
    };
    let mut found = differences(&old, new);
    // Other clients order the executor's JSON differently.
    let parsed =
        |value: &Option<Value>| serde_json::from_str::<Value>(value.as_ref()?.as_str()?).ok();
    found.retain(|it| {
        it.field != "executorConfig.data"
            || parsed(&it.old).is_none_or(|old| Some(old) != parsed(&it.new))
    });
    found
}

/// Returns whether the scheduler treats two configurations as equal.
pub(crate) fn is_equivalent(old: &TaskConfig, new: &TaskConfig) -> bool {
    match (task_config(old), task_config(new)) {
        (Ok(old), Ok(new)) => is_same_config(&old.into(), &new.into()),
        _ => old == new,
    }
}

pub(crate) fn current_version(versions: &GetJobVersionsResult) -> Option<&JobConfiguration> {
    find_current(versions)?.configuration.as_ref()
}

/// Returns the update settings that a restart would use.
pub(crate) fn current_settings(versions: &GetJobVersionsResult) -> Option<&JobUpdateSettings> {
    find_current(versions)?.settings.as_ref()
}

pub(super) fn find_current(versions: &GetJobVersionsResult) -> Option<&JobVersion> {
    let mut all = versions.versions.iter();
    all.find(|it| it.number == versions.current_version)
}

pub(crate) fn data_directories(
    session: &mut Session<'_, '_>,
    cluster: &str,
    query: ListData,
) -> Outcome<Vec<DataStatus>> {
    let request = Request::ListData(Box::new(query));
    let found: Option<ListDataResult> = session.query(cluster, &request)?;
    Ok(found.unwrap_or_default().directories)
}

/// Returns the directories that pin an instance to one of these hosts, including those of a cron job between runs.
pub(crate) fn pinning_directories(
    session: &mut Session<'_, '_>,
    cluster: &str,
    hosts: Vec<String>,
) -> Vec<DataStatus> {
    let request = Request::ListData(Box::new(ListData { job: None, hosts }));
    // Apache Aurora's scheduler rejects the method, and has no pins.
    let response = session.call(cluster, &request, Retry::Always);
    let Some(ResponseResult::ListDataResult(found)) = response.ok().and_then(|it| it.result) else {
        return Vec::new();
    };
    let mut directories = found.directories;
    directories.retain(|it| matches!(it.usage, Some(DataUsage::InUse | DataUsage::Idle)));
    directories
}

pub(crate) fn job_of(directory: &DataStatus) -> Option<JobKey> {
    convert::model_key(directory.job.as_ref()?)
}
