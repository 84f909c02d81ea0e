//! Converts command-line values to the API's structs.

use aurora_model::{InstanceRange, JobKey as ModelKey};
use aurora_thrift::api::{JobKey, JobUpdateSettings, Range};
use std::collections::BTreeSet;

pub(crate) use aurora_thrift::convert::job_key_to_wire as job_key;

/// Converts a job key of the API. Returns `None` if it is incomplete or invalid.
pub(crate) fn model_key(key: &JobKey) -> Option<ModelKey> {
    let (role, environment) = (key.role.as_ref()?, key.environment.as_ref()?);
    ModelKey::new(role, environment, key.name.as_ref()?).ok()
}

/// Restricts an update to `instances`, if specified.
pub(crate) fn update_settings(
    settings: &JobUpdateSettings,
    instances: Option<&BTreeSet<u32>>,
) -> JobUpdateSettings {
    let only = InstanceRange::of(instances.into_iter().flatten().copied());
    let range = |range: &InstanceRange| Range {
        first: range.first.cast_signed(),
        last: range.last.cast_signed(),
    };
    JobUpdateSettings {
        update_only_these_instances: only.iter().map(range).collect(),
        ..settings.clone()
    }
}
