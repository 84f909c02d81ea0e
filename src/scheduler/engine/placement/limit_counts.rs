//! Running counts for `limit` constraints, so that an attempt does not visit all tasks of its job.

use crate::TaskChange;
use aurora_model::{HostAttributes, JobKey, ScheduledTask, TaskConfig};
use aurora_policy::placement::Limits;
use aurora_storage::{Op, Tables};
use foldhash::HashMap;

/// A cache of [`count_limits`] for the head tables.
#[derive(Debug, Default)]
pub(crate) struct LimitCounts {
    /// One entry per set of limited attributes, which may differ between the versions of a job.
    by_job: HashMap<JobKey, Vec<Limits>>,
}

impl LimitCounts {
    /// Starts to maintain the counts that tasks with this configuration need.
    pub(crate) fn track(&mut self, tables: &Tables, config: &TaskConfig) {
        if let Some(empty) = Limits::of(config)
            && self.find(&config.job, &empty).is_none()
        {
            let tracked = self.by_job.entry(config.job.clone()).or_default();
            tracked.extend(count_limits(tables, config));
        }
    }

    /// Equivalent to [`count_limits`], but takes constant time if the configuration is tracked.
    pub(crate) fn get(&self, tables: &Tables, config: &TaskConfig) -> Option<Limits> {
        let tracked = self.find(&config.job, &Limits::of(config)?).cloned();
        #[cfg(test)]
        assert!(tracked.is_none() || tracked == count_limits(tables, config));
        tracked.or_else(|| count_limits(tables, config))
    }

    fn find(&self, job: &JobKey, like: &Limits) -> Option<&Limits> {
        let mut tracked = self.by_job.get(job)?.iter();
        tracked.find(|limits| limits.has_same_attributes(like))
    }

    /// Applies a step, whose result is `tables`.
    pub(crate) fn follow(&mut self, tables: &Tables, ops: &[Op], changes: &[TaskChange]) {
        if self.by_job.is_empty() {
            return;
        }
        // Attributes rarely change, so the counts are rebuilt on demand.
        let changes_host = |op: &Op| matches!(op, Op::SetHost(_) | Op::RemoveHost { .. });
        if ops.iter().any(changes_host) {
            self.by_job.clear();
            return;
        }
        for change in changes {
            self.follow_task(tables, change);
        }
    }

    fn follow_task(&mut self, tables: &Tables, change: &TaskChange) {
        let (before, after) = (change.before.as_deref(), change.after.as_deref());
        let Some(job) = before.or(after).map(ScheduledTask::job) else {
            return;
        };
        let Some(tracked) = self.by_job.get_mut(job) else {
            return;
        };
        if tables.job(job).is_none_or(|it| it.active_count() == 0) {
            self.by_job.remove(job);
            return;
        }
        let [old, new] = [before, after].map(|task| host_of(tables, task?));
        if old.map(|it| &it.host) == new.map(|it| &it.host) {
            return;
        }
        for limits in tracked {
            if let Some(old) = old {
                limits.remove(&old.attributes);
            }
            if let Some(new) = new {
                limits.add(&new.attributes);
            }
        }
    }
}

/// The host whose resources a task holds.
fn host_of<'t>(tables: &'t Tables, task: &ScheduledTask) -> Option<&'t HostAttributes> {
    // A terminal task still names its host.
    if !task.status.is_assigned() {
        return None;
    }
    let name = task.host.as_ref()?;
    tables.host(name).map(|host| &**host)
}

/// Counts the job's tasks that hold resources, by the attributes that `config` limits. `None` if it limits none.
pub(crate) fn count_limits(tables: &Tables, config: &TaskConfig) -> Option<Limits> {
    let mut limits = Limits::of(config)?;
    let tasks = tables.tasks_of_job(&config.job);
    for host in tasks.filter_map(|task| host_of(tables, task)) {
        limits.add(&host.attributes);
    }
    Some(limits)
}
