//! Validates jobs and converts them from the wire format to the stored one.

use aurora_policy::validate::{
    Invalid, ResourceKind, Rules, check_key_length, check_owner, kept_workdir, reject,
};
use aurora_thrift::api::{JobConfiguration, Resource, TaskConfig};
use aurora_thrift::convert;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Validates a job configuration and fills in defaults. The instance limit is checked later.
///
/// # Errors
///
/// Returns the first violated rule.
pub(super) fn job(
    rules: &Rules,
    job: &JobConfiguration,
) -> Result<aurora_model::JobConfiguration, Invalid> {
    let Some(config) = &job.task_config else {
        return reject("Job configuration must have taskConfig set.");
    };
    if job.instance_count <= 0 {
        return reject("Instance count must be positive.");
    }
    let key = convert::job_key(job.key.as_ref()).map_err(text)?;
    rules.check_key(&key)?;
    // COMPAT: the task's owner is not checked, because clients send arbitrary or empty values.
    if let Some(owner) = &job.owner {
        check_owner(owner.user.as_deref().unwrap_or_default())?;
    }
    let mut job = convert::job_configuration(job).map_err(text)?;
    let task = Arc::make_mut(&mut job.task);
    check_not_temporary(task)?;
    rules.populate(task, job.instance_count, &repeated(config))?;
    if task.job != key {
        return reject(format!(
            "Job key {key} does not match the key of its task configuration, {}.",
            task.job
        ));
    }
    let is_cron = job.cron_schedule.as_ref().is_some_and(|it| !it.is_empty());
    if !is_cron && job.cron_timezone.is_some() {
        return reject("cron_timezone requires a cron_schedule.");
    }
    kept_workdir::check_sharer(task, is_cron)?;
    if is_cron && task.is_service {
        return reject(format!(
            "A service task may not be run on a cron schedule: {key}"
        ));
    }
    Ok(job)
}

/// Validates the task configuration of an update to `instances` instances, and fills in defaults.
///
/// # Errors
///
/// Returns the first violated rule.
pub(super) fn task(
    rules: &Rules,
    config: &TaskConfig,
    instances: u32,
) -> Result<aurora_model::TaskConfig, Invalid> {
    let mut task = convert::task_config(config).map_err(text)?;
    // COMPAT: any environment is accepted, because the job may predate the rule for new ones.
    check_key_length(&task.job)?;
    check_not_temporary(&task)?;
    rules.populate(&mut task, instances, &repeated(config))?;
    kept_workdir::check_sharer(&task, false)?;
    Ok(task)
}

/// Such a task would escape reservations and quota, and get the permissions of another job.
fn check_not_temporary(task: &aurora_model::TaskConfig) -> Result<(), Invalid> {
    match task.runtime.temporary {
        Some(_) => {
            reject("Only the scheduler sets runtime.temporary; call startBuild or startRun.")
        }
        None => Ok(()),
    }
}

fn text(error: convert::ConvertError) -> Invalid {
    Invalid::new(error.to_string())
}

/// Returns the resource kinds that are specified more than once.
fn repeated(config: &TaskConfig) -> BTreeSet<ResourceKind> {
    let mut seen = BTreeSet::new();
    let kinds = config
        .resources
        .iter()
        .filter_map(|resource| match resource {
            Resource::NumCpus(_) => Some(ResourceKind::Cpu),
            Resource::RamMb(_) => Some(ResourceKind::Ram),
            Resource::DiskMb(_) => Some(ResourceKind::Disk),
            Resource::NumGpus(_) => Some(ResourceKind::Gpu),
            Resource::NamedPort(_) => None,
        });
    kinds.filter(|kind| !seen.insert(*kind)).collect()
}
