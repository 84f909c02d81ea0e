//! The configurations that rule out two tasks of one instance, and the number of instances that have two.

use aurora_model::{TaskConfig, UpdateStrategy};

/// Something that only one task of an instance can have at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverlapConflict {
    /// A data directory.
    Data,
    /// A fixed port of the host.
    FixedPort,
    /// The only place on its host.
    PerHost,
}

/// Returns why a task with configuration `new` cannot start beside one with `old`, if there is a reason.
pub fn overlap_conflict(old: &TaskConfig, new: &TaskConfig) -> Option<OverlapConflict> {
    let both = [&old.runtime, &new.runtime];
    if both.iter().any(|runtime| !runtime.data.is_empty()) {
        return Some(OverlapConflict::Data);
    }
    if both.iter().any(|runtime| runtime.is_per_host) {
        return Some(OverlapConflict::PerHost);
    }
    if both
        .iter()
        .any(|runtime| runtime.fixed_ports().next().is_some())
    {
        return Some(OverlapConflict::FixedPort);
    }
    None
}

/// Returns the maximum number of instances that a strategy updates at once.
pub fn largest_batch(strategy: &UpdateStrategy) -> usize {
    let size = match strategy {
        UpdateStrategy::Batch { group_size, .. } | UpdateStrategy::Queue { group_size } => {
            Some(group_size)
        }
        UpdateStrategy::VariableBatch { group_sizes, .. } => group_sizes.iter().max(),
    };
    size.and_then(|size| usize::try_from(*size).ok())
        .unwrap_or(1)
}
