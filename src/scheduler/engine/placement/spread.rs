//! Counts a job's instances per host, so that placement can spread them.

use super::room::Room;
use crate::timeouts;
use aurora_model::{
    AgentId, AgentState, Cause, JobKey, MaintenanceMode, ScheduleStatus, ScheduledTask,
};
use aurora_policy::placement::{AgentHost, satisfies};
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
        // With `overlap`, an instance counts on the host of its new task.
        let secondary = tables.secondary_tasks(self.job);
        let new: Vec<_> = secondary
            .filter(|it| it.status != ScheduleStatus::Killing)
            .collect();
        // If all of the job's tasks are pending, as in a new job, there is nothing to count.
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

/// Whether a task should wait for hosts that are about to return, rather than join another instance of its service.
///
/// This applies shortly after a cold start, when all running instances replace tasks that a shutdown has stopped.
pub(super) fn waits_for_hosts(room: &Room<'_>, task: &ScheduledTask) -> bool {
    let tables = room.tables;
    let hosts = &room.leader.hosts;
    // With `-offer_order`, the operator prefers packing to spreading.
    if !task.config.is_service || !room.options.offer_order.is_empty() {
        return false;
    }
    if task.is_secondary || !follows_host_shutdown(tables, task) {
        return false;
    }
    let is_up = |agent: &AgentId| hosts.get(agent).is_some_and(is_in_service);
    let mut has_started = false;
    for other in tables.active_tasks_of_job(task.job()) {
        if !other.agent.as_ref().is_some_and(is_up) {
            continue;
        }
        let mut events = other.events.iter();
        let assigned = events.find(|it| it.status == ScheduleStatus::Assigned);
        let is_new =
            assigned.is_some_and(|it| room.now.wall.since(it.at) < timeouts::HOST_BOOT_WAIT);
        if !is_new || !follows_host_shutdown(tables, other) {
            return false;
        }
        has_started = true;
    }
    let known = tables.hosts();
    let mut absent = known.filter(|it| it.mode == MaintenanceMode::None && !is_up(&it.agent));
    has_started && absent.any(|it| satisfies(&task.config, &it.attributes))
}

/// Whether a host is connected, and is not shutting down.
fn is_in_service(host: &AgentHost) -> bool {
    host.connected && host.profile.state != AgentState::Draining
}

/// Whether the task's predecessor was stopped by its host, rather than by the scheduler or a failure.
fn follows_host_shutdown(tables: &Tables, task: &ScheduledTask) -> bool {
    let Some(ancestor) = task.ancestor.as_ref().and_then(|it| tables.task(it)) else {
        return false;
    };
    let Some(end) = ancestor.events.last() else {
        return false;
    };
    if ancestor.events.iter().any(|it| it.status.is_stopping()) {
        return false;
    }
    match end.status {
        ScheduleStatus::Killed => true,
        // The launch came too late, or the host has reported the end only after it counted as unreachable.
        ScheduleStatus::Lost => end.cause == Some(Cause::AgentReport),
        _ => false,
    }
}
