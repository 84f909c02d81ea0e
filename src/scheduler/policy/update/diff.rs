//! Computes the changes that an update would make.

use super::config_match::{ConfigMatcher, group_by_config, group_by_identical_config};
use aurora_model::{InstanceConfig, InstanceId, InstanceRange, TaskConfig};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The current configuration of each instance.
type RunningConfigs = BTreeMap<InstanceId, Arc<TaskConfig>>;

/// A job's instances, classified by the effect of an update.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diff {
    pub add: Vec<InstanceRange>,
    /// Instances to remove, with their current configurations.
    pub remove: RunningConfigs,
    /// Instances to update, with their current configurations.
    pub update: RunningConfigs,
    pub unchanged: RunningConfigs,
}

impl Diff {
    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        self.add.is_empty() && self.remove.is_empty() && self.update.is_empty()
    }

    /// Returns the current configurations of the updated and removed instances, grouping identical ones.
    pub fn initial(&self) -> Vec<InstanceConfig> {
        let running = self.update.iter().chain(&self.remove);
        let groups =
            group_by_identical_config(running.map(|(instance, config)| (*instance, config)));
        groups.into_iter().map(instance_config).collect()
    }

    /// Returns the added and updated instances.
    pub fn desired(&self) -> Vec<InstanceRange> {
        let added = self.add.iter().flat_map(|range| range.instances());
        InstanceRange::of(added.chain(self.update.keys().copied()))
    }
}

/// Groups instances with equivalent configurations, ordered by first instance.
pub fn group<'a>(
    running: impl Iterator<Item = (&'a InstanceId, &'a Arc<TaskConfig>)>,
) -> Vec<InstanceConfig> {
    let groups = group_by_config(running.map(|(instance, config)| (*instance, config)));
    groups.into_iter().map(instance_config).collect()
}

fn instance_config((config, instances): (Arc<TaskConfig>, Vec<InstanceId>)) -> InstanceConfig {
    InstanceConfig {
        config,
        instances: InstanceRange::of(instances),
    }
}

/// Compares the `current` instances with `count` instances of `desired`. A non-empty `only` restricts the comparison to
/// those instances.
pub fn diff(
    current: impl IntoIterator<Item = (InstanceId, Arc<TaskConfig>)>,
    desired: &Arc<TaskConfig>,
    count: u32,
    only: &[InstanceRange],
) -> Diff {
    let current: RunningConfigs = current.into_iter().collect();
    let mut diff = Diff::default();
    for range in wanted(count, only) {
        add_missing(range, &current, &mut diff.add);
    }
    let mut matcher = ConfigMatcher::new(desired);
    // Most tasks share one allocation of their configuration, which is then compared only once.
    let mut compared: HashMap<usize, bool> = HashMap::new();
    let is_selected =
        |i: &InstanceId| only.is_empty() || only.iter().any(|range| range.contains(*i));
    for (instance, config) in current {
        if !is_selected(&instance) {
            continue;
        }
        let mut is_alike = || {
            let address = Arc::as_ptr(&config).addr();
            let compare = || matcher.matches(&config);
            *compared.entry(address).or_insert_with(compare)
        };
        // A rolling restart changes only the restart ID, which the comparison ignores.
        let is_restarted = config.restart_id < desired.restart_id;
        let category = if instance >= count {
            &mut diff.remove
        } else if !is_restarted && is_alike() {
            &mut diff.unchanged
        } else {
            &mut diff.update
        };
        category.insert(instance, config);
    }
    diff
}

/// Returns the desired instances as disjoint ranges.
fn wanted(count: u32, only: &[InstanceRange]) -> Vec<InstanceRange> {
    let Some(last) = count.checked_sub(1) else {
        return Vec::new();
    };
    let all = InstanceRange { first: 0, last };
    if only.is_empty() {
        return vec![all];
    }
    let mut ranges: Vec<InstanceRange> = only.to_vec();
    ranges.sort();
    let mut merged: Vec<InstanceRange> = Vec::new();
    for range in ranges.iter().filter(|range| range.first <= last) {
        let end = range.last.min(last);
        match merged.last_mut() {
            Some(before) if range.first <= before.last => before.last = before.last.max(end),
            _ => merged.push(InstanceRange {
                first: range.first,
                last: end,
            }),
        }
    }
    merged
}

/// Adds the parts of `range` that have no current instance.
fn add_missing(range: InstanceRange, current: &RunningConfigs, add: &mut Vec<InstanceRange>) {
    let mut next = Some(range.first);
    for present in current.range(range.first..=range.last).map(|(i, _)| *i) {
        if let Some(first) = next
            && first < present
        {
            let last = present - 1;
            add.push(InstanceRange { first, last });
        }
        next = present.checked_add(1);
    }
    if let Some(first) = next
        && first <= range.last
    {
        let last = range.last;
        add.push(InstanceRange { first, last });
    }
}
