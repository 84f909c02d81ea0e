//! Determines when the old and the new task of an instance cannot overlap, and how many instances overlap at once.

use aurora_model::{RuntimeConfig, TaskConfig, UpdateSettings, UpdateStrategy};

/// Something that only one task of an instance can have at a time. If several apply, the first is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OverlapConflict {
    /// A data directory.
    Data,
    /// The host of a per-host job, which runs only one task of the job.
    PerHost,
    /// A fixed port of the host.
    FixedPort,
}

/// Returns what keeps a task with these settings from running beside another task of its instance.
pub fn exclusive_resource(runtime: &RuntimeConfig) -> Option<OverlapConflict> {
    if !runtime.data.is_empty() {
        Some(OverlapConflict::Data)
    } else if runtime.is_per_host {
        Some(OverlapConflict::PerHost)
    } else if runtime.fixed_ports().next().is_some() {
        Some(OverlapConflict::FixedPort)
    } else {
        None
    }
}

/// Returns why a task with configuration `new` cannot start beside one with `old`, if there is a reason.
pub fn overlap_conflict(old: &TaskConfig, new: &TaskConfig) -> Option<OverlapConflict> {
    let both = [&old.runtime, &new.runtime];
    both.into_iter().filter_map(exclusive_resource).min()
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

/// Whether an update of `count` instances without overlap stops all instances of an exposed service at once.
pub fn interrupts_service(
    runtime: &RuntimeConfig,
    settings: &UpdateSettings,
    count: usize,
) -> bool {
    // Whatever its batch size, a switch stops only one instance at a time.
    let stopped = if settings.switch {
        1
    } else {
        first_batch(&settings.strategy)
    };
    !runtime.expose.is_empty() && count <= stopped
}

/// Returns the number of instances that a strategy starts with.
pub fn first_batch(strategy: &UpdateStrategy) -> usize {
    let size = match strategy {
        UpdateStrategy::Batch { group_size, .. } | UpdateStrategy::Queue { group_size } => {
            Some(group_size)
        }
        UpdateStrategy::VariableBatch { group_sizes, .. } => group_sizes.first(),
    };
    size.and_then(|size| usize::try_from(*size).ok())
        .unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{DataDirectory, ExposedPort, JobKey};

    fn exposed(target: Option<u16>) -> TaskConfig {
        let mut config = TaskConfig::empty(JobKey::new("role", "prod", "web").unwrap());
        config.runtime.expose.push(ExposedPort {
            name: "http".to_owned(),
            port: 80,
            is_public: false,
            check: None,
            uses_proxy_protocol: false,
            users: Vec::new(),
            drain_secs: 0,
            target,
            is_http: false,
        });
        config
    }

    #[test]
    fn either_version_can_prevent_overlap() {
        let mut old = exposed(None);
        let fixed = exposed(Some(8000));
        assert_eq!(overlap_conflict(&old, &old), None);
        assert_eq!(
            overlap_conflict(&old, &fixed),
            Some(OverlapConflict::FixedPort)
        );
        old.runtime.is_per_host = true;
        assert_eq!(
            overlap_conflict(&fixed, &old),
            Some(OverlapConflict::PerHost)
        );
        old.runtime.data = vec![DataDirectory::new("db".to_owned(), None, None)];
        assert_eq!(overlap_conflict(&old, &fixed), Some(OverlapConflict::Data));
    }

    #[test]
    fn service_is_interrupted_if_its_first_batch_has_all_instances() {
        let runtime = exposed(None).runtime;
        let mut settings = UpdateSettings {
            strategy: UpdateStrategy::VariableBatch {
                group_sizes: vec![2, 5],
                autopause: false,
            },
            ..UpdateSettings::default()
        };
        assert!(interrupts_service(&runtime, &settings, 2));
        assert!(!interrupts_service(&runtime, &settings, 3));
        assert!(!interrupts_service(&RuntimeConfig::default(), &settings, 2));
        settings.switch = true;
        assert!(interrupts_service(&runtime, &settings, 1));
        assert!(!interrupts_service(&runtime, &settings, 2));
    }
}
