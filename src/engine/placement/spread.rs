//! Counts a job's instances per host, so that placement can spread them.

use aurora_model::{AgentId, JobKey, ScheduleStatus};
use aurora_storage::Tables;
use foldhash::HashMap;
use std::cell::OnceCell;

/// Larger jobs are spread only by the rotation of hosts, so that the work per placement stays bounded.
const INSTANCES_MAX: usize = 64;

/// The counts for one placement attempt. Computed on first use, because most attempts of a stuck group find no host.
pub(crate) struct Spread<'a> {
    job: &'a JobKey,
    /// The number of tasks in the group.
    pending: usize,
    counts: OnceCell<Option<HashMap<AgentId, usize>>>,
}

impl<'a> Spread<'a> {
    pub(crate) fn new(job: &'a JobKey, pending: usize) -> Self {
        let counts = OnceCell::new();
        Self {
            job,
            pending,
            counts,
        }
    }

    /// Returns the number of the job's instances on an agent.
    pub(crate) fn instances(&self, tables: &Tables, agent: &AgentId) -> usize {
        let counts = self.counts.get_or_init(|| self.count(tables)).as_ref();
        counts.and_then(|it| it.get(agent)).copied().unwrap_or(0)
    }

    /// Counts a task that has just been assigned.
    pub(crate) fn add(&mut self, agent: &AgentId) {
        debug_assert!(self.pending > 0, "only tasks of the group are placed");
        self.pending -= 1;
        if let Some(Some(counts)) = self.counts.get_mut() {
            *counts.entry(agent.clone()).or_default() += 1;
        }
    }

    fn count(&self, tables: &Tables) -> Option<HashMap<AgentId, usize>> {
        let active = tables.job(self.job)?.active_count();
        if active > INSTANCES_MAX {
            return None;
        }
        let mut counts = HashMap::default();
        // With `overlap`, an instance counts where its new task is.
        let secondary = tables.secondary_tasks(self.job);
        let new: Vec<_> = secondary
            .filter(|it| it.status != ScheduleStatus::Killing)
            .collect();
        // If all of the job's tasks are pending, as in a new job, none has a host to count.
        if active <= self.pending && new.is_empty() {
            return Some(counts);
        }
        let tasks = tables.active_tasks_of_job(self.job);
        let staying = tasks.filter(|task| new.iter().all(|it| it.instance != task.instance));
        for task in staying.chain(new.iter().copied()) {
            if let Some(agent) = &task.agent {
                *counts.entry(agent.clone()).or_default() += 1;
            }
        }
        Some(counts)
    }
}
