//! Task groups: identical pending tasks that are scheduled together.

use super::limit_counts::LimitCounts;
use aurora_base::clock::Instant;
use aurora_model::{JobKey, ScheduledTask, TaskConfig, TaskId};
use aurora_policy::placement::{Limits, NearestFit};
use aurora_storage::Tables;
use foldhash::HashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Pending tasks with equal configurations.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) config: Arc<TaskConfig>,
    /// In arrival order.
    pub(crate) tasks: BTreeMap<u64, TaskId>,
    pub(crate) penalty: Duration,
    pub(crate) due: Instant,
    /// Hosts whose last change is at or before this number have vetoed the group.
    pub(crate) seen: u64,
    /// Hosts that have not improved since this number have vetoed the group.
    pub(crate) rejected: u64,
    /// The job's limit counts at the time of the vetoes, if it has limit constraints.
    pub(crate) limits: Option<Limits>,
    /// Time of the last full scan.
    pub(crate) scanned: Instant,
    pub(crate) nearest: NearestFit,
    /// The host index's change number when preemption last found no capacity.
    pub(crate) searched: Option<u64>,
    /// Whether the group's last placement attempt left a task pending only in order to spread the job.
    pub(crate) waits_for_hosts: bool,
}

impl Group {
    /// Whether the job's limit counts have decreased since the last vetoes, which may lift them.
    pub(crate) fn have_limits_fallen(&self, counts: &LimitCounts, tables: &Tables) -> bool {
        let Some(before) = &self.limits else {
            return false;
        };
        let limits = counts.get(tables, &self.config);
        limits.is_some_and(|limits| limits.is_below(before))
    }
}

/// The pending tasks of one job. They tend to be added and removed together, so this small map stays in the CPU cache.
#[derive(Debug, Default)]
struct JobPendingTasks {
    groups: Vec<u64>,
    /// The group of each task and its position in the group.
    positions: HashMap<TaskId, (u64, u64)>,
}

/// All pending tasks.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    groups: BTreeMap<u64, Group>,
    by_job: HashMap<JobKey, JobPendingTasks>,
    due: BTreeSet<(Instant, u64)>,
    next: u64,
    bucket: Bucket,
    /// Whether a due group is waiting for the rate limiter.
    is_blocked: bool,
    blocks: u64,
}

impl Pending {
    pub(crate) fn new(attempts_per_sec: Option<u32>) -> Self {
        Self {
            bucket: Bucket::new(attempts_per_sec),
            ..Self::default()
        }
    }

    /// Returns the number of times that a group had to wait for the rate limiter.
    pub(crate) fn blocks(&self) -> u64 {
        self.blocks
    }

    /// Adds a task to its group. A new group is due after `penalty`; an existing one keeps its schedule.
    pub(crate) fn add(&mut self, now: Instant, task: &ScheduledTask, penalty: Duration) {
        let of_job = match self.by_job.get_mut(task.job()) {
            Some(of_job) => of_job,
            None => self.by_job.entry(task.job().clone()).or_default(),
        };
        let groups = &self.groups;
        let alike = |id: &&u64| {
            let config = &groups[*id].config;
            Arc::ptr_eq(config, &task.config) || *config == task.config
        };
        self.next += 1;
        let position = self.next;
        // A task with data may be pinned to a host of its own, so it must not hold up others.
        let known = if task.config.runtime.data.is_empty() {
            of_job.groups.iter().find(alike)
        } else {
            None
        };
        // A new group takes the position of its first task as its id.
        let id = known.copied().unwrap_or(position);
        if id == position {
            of_job.groups.push(id);
            let group = Group {
                config: Arc::clone(&task.config),
                tasks: BTreeMap::new(),
                penalty,
                due: now + penalty,
                seen: 0,
                rejected: 0,
                limits: None,
                scanned: now,
                nearest: NearestFit::default(),
                searched: None,
                waits_for_hosts: false,
            };
            self.due.insert((group.due, id));
            self.groups.insert(id, group);
        }
        if let Some(group) = self.groups.get_mut(&id) {
            group.tasks.insert(position, task.id.clone());
            of_job.positions.insert(task.id.clone(), (id, position));
        }
    }

    /// Removes a task and returns its group id. An empty group is deleted.
    pub(crate) fn remove(&mut self, task: &ScheduledTask) -> Option<u64> {
        let of_job = self.by_job.get_mut(task.job())?;
        let (id, position) = of_job.positions.remove(&task.id)?;
        let group = self.groups.get_mut(&id)?;
        let removed = group.tasks.remove(&position);
        debug_assert_eq!(removed.as_ref(), Some(&task.id), "positions match groups");
        if !group.tasks.is_empty() {
            return Some(id);
        }
        self.due.remove(&(group.due, id));
        self.groups.remove(&id);
        of_job.groups.retain(|other| *other != id);
        if of_job.groups.is_empty() {
            self.by_job.remove(task.job());
        }
        Some(id)
    }

    /// Whether the task is queued.
    pub(crate) fn has(&self, task: &ScheduledTask) -> bool {
        self.group_of(task).is_some()
    }

    /// Returns the group id of a queued task.
    pub(crate) fn group_of(&self, task: &ScheduledTask) -> Option<u64> {
        let (group, _) = self.by_job.get(task.job())?.positions.get(&task.id)?;
        Some(*group)
    }

    /// Iterates over all groups with their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &Group)> {
        self.groups.iter().map(|(id, group)| (*id, group))
    }

    /// The next group that is due, if the rate limit allows an attempt.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<u64> {
        let (due, id) = *self.due.first()?;
        if due > now {
            return None;
        }
        if self.bucket.take(now) {
            self.is_blocked = false;
            return Some(id);
        }
        // One wait counts once, however often the event loop asks.
        if !self.is_blocked {
            self.is_blocked = true;
            self.blocks += 1;
        }
        None
    }

    /// The next time at which [`Pending::take_due`] returns a group.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due
            .first()
            .map(|(due, _)| (*due).max(self.bucket.ready))
    }

    pub(crate) fn get(&self, id: u64) -> Option<&Group> {
        self.groups.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: u64) -> Option<&mut Group> {
        self.groups.get_mut(&id)
    }

    /// Schedules a group's next attempt `penalty` from now.
    pub(crate) fn postpone(&mut self, now: Instant, id: u64, penalty: Duration) {
        if let Some(group) = self.groups.get_mut(&id) {
            let was_scheduled = self.due.remove(&(group.due, id));
            debug_assert!(was_scheduled, "every group has a next attempt");
            group.penalty = penalty;
            group.due = now + penalty;
            self.due.insert((group.due, id));
        }
    }

    /// Caps every group's remaining delay at `penalty`.
    pub(crate) fn retry_soon(&mut self, now: Instant, penalty: Duration) {
        let late: Vec<u64> = self
            .due
            .range((now + penalty, u64::MAX)..)
            .map(|(_, id)| *id)
            .collect();
        for id in late {
            self.postpone(now, id, penalty);
        }
    }

    /// Returns the number of groups.
    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }
}

/// A rate limiter for attempts, with a burst of one second's worth.
#[derive(Debug, Default)]
struct Bucket {
    /// Zero without a limit.
    interval: Duration,
    /// The time at which all attempts so far would have completed if evenly spaced.
    spread: Instant,
    ready: Instant,
}

impl Bucket {
    fn new(per_sec: Option<u32>) -> Self {
        Self {
            interval: per_sec.map_or(Duration::ZERO, |rate| Duration::from_secs(1) / rate.max(1)),
            spread: Instant::ZERO,
            ready: Instant::ZERO,
        }
    }

    fn take(&mut self, now: Instant) -> bool {
        if now < self.ready {
            return false;
        }
        if self.interval.is_zero() {
            return true;
        }
        self.spread = self.spread.max(now) + self.interval;
        let ahead = self.spread.since(now);
        self.ready = now + ahead.saturating_sub(Duration::from_secs(1));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_wait_is_counted_once() {
        let mut pending = Pending::new(Some(1));
        let at = |ms: u64| Instant::from_nanos(ms * 1_000_000);
        assert_eq!((pending.take_due(at(1)), pending.blocks()), (None, 0));
        pending.due.insert((at(0), 7));
        while pending.take_due(at(5_000)).is_some() {}
        assert_eq!((pending.take_due(at(5_001)), pending.blocks()), (None, 1));
        assert_eq!(pending.take_due(at(9_000)), Some(7));
        assert_eq!(pending.blocks(), 1);
    }

    #[test]
    fn rate_limiter_allows_burst_then_steady_rate() {
        let mut bucket = Bucket::new(Some(10));
        let at = |ms: u64| Instant::from_nanos(ms * 1_000_000);
        let taken = (0..100).filter(|_| bucket.take(at(5_000))).count();
        assert!((10..=11).contains(&taken), "{taken}");
        let taken = (5_000..7_000).filter(|ms| bucket.take(at(*ms))).count();
        assert!((19..=21).contains(&taken), "{taken}");
    }
}
