//! The memory that hosts have measured. Most jobs reserve far less than they use, so their reservations do not show
//! whether a second set of tasks fits.

use aurora_model::{AgentId, JobKey, ScheduledTask};
use aurora_protocol::usage::HostMemory;
use aurora_storage::Tables;
use imbl::OrdMap;
use std::sync::Arc;

/// Memory that replacements leave to the rest of the host.
const HEADROOM_BYTES: u64 = 64 << 20;
/// Number of a job's tasks from which the usage of a new one is estimated.
const SAMPLES_MAX: usize = 16;

/// The latest measurement of each host. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct MeasuredMemory(OrdMap<AgentId, Arc<HostMemory>>);

impl MeasuredMemory {
    pub(crate) fn set(&mut self, agent: AgentId, memory: HostMemory) {
        self.0.insert(agent, Arc::new(memory));
    }

    pub(crate) fn remove(&mut self, agent: &AgentId) {
        self.0.remove(agent);
    }

    /// Returns how many more tasks of a job fit on a host. Without measurements, any number does.
    pub(crate) fn room(&self, tables: &Tables, agent: &AgentId, job: &JobKey) -> u64 {
        let (Some(host), Some(need)) = (self.0.get(agent), self.estimate(tables, job)) else {
            return u64::MAX;
        };
        // A measurement can be a minute old, so the tasks that have ended or started since are accounted for.
        let mut free = host.available_bytes;
        for (id, bytes) in &host.tasks {
            if tables.task(id).is_none_or(|task| task.status.is_terminal()) {
                free = free.saturating_add(*bytes);
            }
        }
        for task in tables.tasks_on_agent(agent) {
            if task.status.is_assigned() && !host.tasks.contains_key(&task.id) {
                free = free.saturating_sub(self.estimate(tables, task.job()).unwrap_or(0));
            }
        }
        free.saturating_sub(HEADROOM_BYTES) / need.max(1)
    }

    /// Returns the largest usage among a job's tasks.
    fn estimate(&self, tables: &Tables, job: &JobKey) -> Option<u64> {
        let usage = |task: &Arc<ScheduledTask>| {
            let host = self.0.get(task.agent.as_ref()?)?;
            host.tasks.get(&task.id).copied()
        };
        let current = tables.active_tasks_of_job(job).take(SAMPLES_MAX);
        // Right after a switch, only the standbys have been measured.
        let others = tables.secondary_tasks(job).take(SAMPLES_MAX);
        current.chain(others).filter_map(usage).max()
    }
}
