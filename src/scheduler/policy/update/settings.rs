//! Validation of update requests.

use crate::validate::Invalid;
use aurora_model::{
    InstanceId, InstanceRange, Metadata, TaskConfig, UpdateSettings, UpdateStrategy,
};
use std::collections::BTreeSet;

/// Maximum number of metadata pairs, and maximum key and value lengths in bytes.
const MAX_METADATA: (usize, usize, usize) = (10_000, 1_024, 65_536);

/// Maximum number of instances listed in an error.
const LISTED_INSTANCES_MAX: usize = 100;

/// Validates the settings of an update of `instances` instances, in upstream's order.
///
/// # Errors
///
/// Returns the first violated rule.
pub fn check_settings(
    settings: &UpdateSettings,
    config: &TaskConfig,
    instances: u32,
    max_failures: i64,
) -> Result<(), Invalid> {
    let reject = |message: &str| Err(Invalid::new(message.to_owned()));
    if !config.is_service {
        return reject("Updates are not supported for non-service tasks.");
    }
    let sum = match &settings.strategy {
        UpdateStrategy::Batch { group_size, .. } | UpdateStrategy::Queue { group_size } => {
            i64::from(*group_size)
        }
        UpdateStrategy::VariableBatch { group_sizes, .. } => {
            if group_sizes.iter().any(|size| *size <= 0) {
                return reject("All update group sizes must be positive.");
            }
            group_sizes.iter().map(|size| i64::from(*size)).sum()
        }
    };
    if sum <= 0 {
        return reject("Update results in no instance being modified.");
    }
    if settings.max_per_instance_failures < 0 {
        return reject("maxPerInstanceFailures must be non-negative.");
    }
    if settings.max_failed_instances < 0 {
        return reject("maxFailedInstances must be non-negative.");
    }
    let failures = i64::from(settings.max_per_instance_failures) * i64::from(instances);
    if failures > max_failures {
        return Err(Invalid::lifted_by(
            "max_update_instance_failures",
            failures,
            "Your update allows too many failures to occur, consider decreasing the per-instance \
             failures or maxFailedInstances.",
        ));
    }
    if settings.min_wait_in_running_ms < 0 {
        return reject("minWaitInInstanceRunningMs must be non-negative.");
    }
    if settings.block_if_no_pulses_after_ms < 0 {
        return reject("blockIfNoPulsesAfterMs must be positive.");
    }
    if settings.progress_deadline_secs == Some(0) {
        return reject("progressDeadlineSecs must be positive.");
    }
    if settings.switch && !(settings.overlap && settings.is_guarded()) {
        return reject("switch cannot be combined with overlap=false or guarded=false.");
    }
    if settings.sla_aware && config.sla_policy.is_none() {
        return reject("slaAware is true, but no task slaPolicy is specified.");
    }
    Ok(())
}

/// Validates the metadata of an update.
///
/// # Errors
///
/// Fails if the metadata exceeds a size limit.
pub fn check_metadata(metadata: &BTreeSet<Metadata>) -> Result<(), Invalid> {
    let (count, key, value) = MAX_METADATA;
    let is_too_long = |pair: &Metadata| pair.key.len() > key || pair.value.len() > value;
    if metadata.len() > count || metadata.iter().any(is_too_long) {
        return Err(Invalid::new(format!(
            "Update metadata must be at most {count} pairs, with keys of at most {key} and values of \
             at most {value} bytes."
        )));
    }
    Ok(())
}

/// Returns the first instances in `only` that are neither active nor desired.
pub fn irrelevant_instances(
    only: &[InstanceRange],
    is_active: impl Fn(InstanceId) -> bool,
    count: u32,
) -> BTreeSet<InstanceId> {
    let mut found = BTreeSet::new();
    for range in only {
        let beyond = range.first.max(count)..=range.last;
        let missing = beyond.filter(|i| !is_active(*i));
        found.extend(missing.take(LISTED_INSTANCES_MAX));
    }
    found.into_iter().take(LISTED_INSTANCES_MAX).collect()
}
