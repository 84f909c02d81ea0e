//! The difference that an update would make.

use super::config_match::{ConfigMatcher, by_description, by_equal_description};
use aurora_model::{InstanceConfig, InstanceId, InstanceRange, TaskConfig};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Descriptions that instances run.
type RunningConfigs = BTreeMap<InstanceId, Arc<TaskConfig>>;

/// The instances of a job, by what an update would do to them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diff {
    /// Those that are added.
    pub add: Vec<InstanceRange>,
    /// Those that are removed, with what they run.
    pub remove: RunningConfigs,
    /// Those that change, with what they run now.
    pub update: RunningConfigs,
    /// Those that stay as they are.
    pub unchanged: RunningConfigs,
}

impl Diff {
    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        self.add.is_empty() && self.remove.is_empty() && self.update.is_empty()
    }

    /// The present descriptions of the instances that change or are removed, equal ones together.
    pub fn initial(&self) -> Vec<InstanceConfig> {
        let running = self.update.iter().chain(&self.remove);
        let groups = by_equal_description(running.map(|(instance, config)| (*instance, config)));
        groups.into_iter().map(instance_config).collect()
    }

    /// The instances that are added or change.
    pub fn desired(&self) -> Vec<InstanceRange> {
        let added = self.add.iter().flat_map(|range| range.instances());
        InstanceRange::of(added.chain(self.update.keys().copied()))
    }
}

/// Groups instances whose descriptions mean the same, in the order of their first instances.
pub fn group<'a>(
    running: impl Iterator<Item = (&'a InstanceId, &'a Arc<TaskConfig>)>,
) -> Vec<InstanceConfig> {
    let groups = by_description(running.map(|(instance, config)| (*instance, config)));
    groups.into_iter().map(instance_config).collect()
}

fn instance_config((config, instances): (Arc<TaskConfig>, Vec<InstanceId>)) -> InstanceConfig {
    InstanceConfig {
        config,
        instances: InstanceRange::of(instances),
    }
}

/// Compares instances that run `current` with a job of `count` instances that run `desired`; only the instances in
/// `only`, if it is not empty.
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
    let mut likeness = ConfigMatcher::to(desired);
    // Most tasks share their description.
    let mut compared: HashMap<usize, bool> = HashMap::new();
    let meant = |i: &InstanceId| only.is_empty() || only.iter().any(|range| range.contains(*i));
    for (instance, config) in current {
        if !meant(&instance) {
            continue;
        }
        let mut is_alike = || {
            let place = Arc::as_ptr(&config).addr();
            let compare = || likeness.has(&config);
            *compared.entry(place).or_insert_with(compare)
        };
        let of_kind = if instance >= count {
            &mut diff.remove
        } else if is_alike() {
            &mut diff.unchanged
        } else {
            &mut diff.update
        };
        of_kind.insert(instance, config);
    }
    diff
}

/// The instances that are to run, as ranges that do not overlap.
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

/// Adds the parts of `range` in which nothing runs.
fn add_missing(range: InstanceRange, current: &RunningConfigs, add: &mut Vec<InstanceRange>) {
    let mut next = Some(range.first);
    for present in current.range(range.first..=range.last).map(|(i, _)| *i) {
        if let Some(first) = next.filter(|first| *first < present) {
            let last = present - 1;
            add.push(InstanceRange { first, last });
        }
        next = present.checked_add(1);
    }
    if let Some(first) = next.filter(|first| *first <= range.last) {
        let last = range.last;
        add.push(InstanceRange { first, last });
    }
}
