//! The effect of a job file on the instances of a job. `deploy`, `job plan` and `job diff` render it.

use super::current::{changes, is_equivalent};
use super::request::instances;
use crate::render::fields::Difference;
use aurora_thrift::api::{ConfigGroup, GetJobUpdateDiffResult, TaskConfig};
use std::collections::BTreeSet;

/// Instances with the same configuration that are replaced.
#[derive(Debug)]
pub(crate) struct Replaced {
    pub instances: BTreeSet<u32>,
    /// Their current configuration.
    pub config: TaskConfig,
    pub fields: Vec<Difference>,
}

/// The instances of a job, classified by what happens to them.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub add: BTreeSet<u32>,
    pub remove: BTreeSet<u32>,
    pub update: Vec<Replaced>,
    pub unchanged: BTreeSet<u32>,
}

impl Changes {
    /// Converts the scheduler's diff of an update to `wanted`.
    pub(crate) fn new(diff: &GetJobUpdateDiffResult, wanted: &TaskConfig) -> Self {
        let mut all = Self {
            add: instances(&diff.add),
            remove: instances(&diff.remove),
            update: Vec::new(),
            unchanged: instances(&diff.unchanged),
        };
        for group in &diff.update {
            all.replace(group, instances(std::slice::from_ref(group)), wanted);
        }
        all
    }

    /// Compares `count` instances of `wanted` with groups for which the scheduler offers no diff: a cron template, or
    /// another job.
    pub(crate) fn between(
        current: &[ConfigGroup],
        wanted: &TaskConfig,
        count: u32,
        only: Option<&BTreeSet<u32>>,
    ) -> Self {
        let is_selected = |instance: &u32| only.is_none_or(|only| only.contains(instance));
        let mut all = Self {
            add: &BTreeSet::from_iter((0..count).filter(is_selected)) - &instances(current),
            ..Self::default()
        };
        for group in current {
            let mut kept = instances(std::slice::from_ref(group));
            kept.retain(is_selected);
            all.remove.append(&mut kept.split_off(&count));
            if group.config.iter().any(|it| is_equivalent(it, wanted)) {
                all.unchanged.append(&mut kept);
            } else if !kept.is_empty() {
                all.replace(group, kept, wanted);
            }
        }
        all
    }

    fn replace(&mut self, group: &ConfigGroup, instances: BTreeSet<u32>, wanted: &TaskConfig) {
        let config = group.config.clone().unwrap_or_default();
        self.update.push(Replaced {
            instances,
            fields: changes(&config, wanted),
            config,
        });
    }

    /// Returns the instances that are added, replaced or removed.
    pub(crate) fn affected(&self) -> impl Iterator<Item = &u32> {
        let replaced = self.update.iter().flat_map(|it| &it.instances);
        replaced.chain(&self.add).chain(&self.remove)
    }

    /// Returns the number of instances before the change.
    pub(crate) fn current_count(&self) -> usize {
        self.affected().count() - self.add.len() + self.unchanged.len()
    }

    /// Returns each changed field once.
    pub(crate) fn fields(&self) -> Vec<Difference> {
        let mut fields = Vec::new();
        for field in self.update.iter().flat_map(|it| &it.fields) {
            if !fields.contains(field) {
                fields.push(field.clone());
            }
        }
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::api::{Identity, JobKey, PartitionPolicy, Range};

    fn group(priority: i32, first: i32, last: i32) -> ConfigGroup {
        let part = || Some("a".to_owned());
        ConfigGroup {
            config: Some(TaskConfig {
                job: Some(JobKey {
                    role: part(),
                    environment: part(),
                    name: part(),
                }),
                priority,
                ..TaskConfig::default()
            }),
            instances: vec![Range { first, last }],
        }
    }

    #[test]
    fn instances_are_classified_by_change() {
        let wanted = group(1, 0, 0).config.unwrap();
        let current = [group(1, 0, 1), group(2, 2, 5)];
        let found = Changes::between(&current, &wanted, 4, None);
        assert!(found.add.is_empty());
        assert_eq!(found.unchanged, BTreeSet::from([0, 1]));
        assert_eq!(found.remove, BTreeSet::from([4, 5]));
        assert_eq!(found.update[0].instances, BTreeSet::from([2, 3]));
        assert_eq!(found.current_count(), 6);
        let found = Changes::between(&current, &wanted, 8, Some(&BTreeSet::from([0, 7])));
        assert_eq!(found.add, BTreeSet::from([7]));
        assert_eq!(found.unchanged, BTreeSet::from([0]));
        assert!(found.update.is_empty() && found.remove.is_empty());
    }

    #[test]
    fn owner_and_explicit_defaults_are_no_change() {
        let wanted = TaskConfig {
            owner: Some(Identity {
                user: Some("bob".to_owned()),
            }),
            partition_policy: Some(PartitionPolicy {
                reschedule: true,
                delay_secs: 0,
            }),
            ..group(1, 0, 0).config.unwrap()
        };
        let found = Changes::between(&[group(1, 0, 1)], &wanted, 2, None);
        assert_eq!(found.affected().count(), 0);
    }
}
