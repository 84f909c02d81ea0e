//! Tracks which running tasks should receive traffic.
//!
//! Readiness is soft state: agents report it again to each leader, and it adds no task events. Updates pass through the
//! outbox, so they stay in order with the committed tables. Otherwise an agent that returns from a reboot would relist
//! its lost tasks until their new states are committed.

use crate::step::Outgoing;
use crate::timers::Timer;
use crate::{Engine, TaskChange};
use aurora_base::clock::Now;
use aurora_model::{AgentId, ScheduleStatus, ScheduledTask, TaskId, TaskReport, TaskState};
use aurora_storage::Tables;
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;

/// Tasks that fail a check or are stopping, and agents that are unreachable.
#[derive(Clone, Debug, Default)]
pub struct Readiness {
    /// The latest report of each active task that has been unready. Recovered tasks stay, because a reconciliation
    /// may deliver an older report after a newer one.
    reports: OrdMap<TaskId, Reported>,
    unreachable: OrdSet<AgentId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reported {
    sequence: u64,
    is_unready: bool,
}

/// A change to [`Readiness`] that is waiting for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadinessUpdate {
    /// An update has changed the routes without a task: it exposes new ports, or starts or ends a watch.
    Ports,
    Reachable(AgentId),
    Report(TaskId, Reported),
    Unreachable(AgentId),
}

impl Readiness {
    /// Whether the task is RUNNING, represents its instance, passes its checks, and has a reachable agent.
    pub fn is_ready(&self, task: &ScheduledTask) -> bool {
        !task.is_secondary && self.can_serve(task)
    }

    /// Like [`Self::is_ready`], also for a secondary task.
    pub(super) fn can_serve(&self, task: &ScheduledTask) -> bool {
        task.status == ScheduleStatus::Running
            && !self.is_unreachable(task)
            && !self.fails_check(task)
    }

    pub(super) fn fails_check(&self, task: &ScheduledTask) -> bool {
        self.reports.get(&task.id).is_some_and(|it| it.is_unready)
    }

    /// The tasks whose readiness may differ between `self` and `other`.
    pub fn differences<'a>(&self, other: &Self, tables: &'a Tables) -> Vec<&'a Arc<ScheduledTask>> {
        let mut tasks = Vec::new();
        for (one, other) in [(self, other), (other, self)] {
            let reports = one.reports.iter();
            let changed = reports.filter(|(id, it)| other.reports.get(*id) != Some(*it));
            tasks.extend(changed.filter_map(|(id, _)| tables.task(id)));
            let agents = one.unreachable.iter();
            let changed = agents.filter(|agent| !other.unreachable.contains(*agent));
            tasks.extend(changed.flat_map(|agent| tables.tasks_on_agent(agent)));
        }
        tasks
    }

    pub(crate) fn has_unreachable(&self) -> bool {
        !self.unreachable.is_empty()
    }

    /// Whether the agent of the task has timed out, or has not reconnected in this term.
    pub fn is_unreachable(&self, task: &ScheduledTask) -> bool {
        let agent = task.agent.as_ref();
        agent.is_some_and(|agent| self.unreachable.contains(agent))
    }
}

impl Engine {
    /// The readiness that matches the committed tables. The pointer changes whenever the content does.
    pub fn readiness(&self) -> &Arc<Readiness> {
        &self.leader.readiness
    }

    /// Whether a task fails its checks. A first such report counts even while it is waiting for the log.
    pub(crate) fn is_reported_unready(&self, task: &ScheduledTask) -> bool {
        let reported = self.leader.readiness.reports.get(&task.id);
        reported.map_or_else(
            || self.leader.unready_seen.contains(&task.id),
            |it| it.is_unready,
        )
    }

    /// Starts a term in which every task counts as ready until its agent reports otherwise or misses the reconnect
    /// timeout.
    pub(crate) fn begin_readiness(&mut self, now: Now) {
        if let Some(timeout) = self.context.options.agent_reconnect_timeout
            && self.committed.loaded_agents().next().is_some()
        {
            self.leader.timers.set(now.mono + timeout, Timer::Reconnect);
        }
    }

    /// Marks the agents that have not connected in this term as unreachable.
    pub(crate) fn reconnect_timeout_expires(&mut self) {
        let agents = self.head.loaded_agents();
        let missing = agents.filter(|agent| self.leader.hosts.get(agent).is_none());
        let updates = missing.cloned().map(ReadinessUpdate::Unreachable);
        self.open.outbox.extend(updates.map(Outgoing::Readiness));
    }

    /// Records the readiness in an agent's reports, and marks the agent as reachable. Must be called after the step
    /// that applied the reports.
    pub(crate) fn record_readiness(&mut self, agent: &AgentId, reports: &[TaskReport]) {
        for report in reports {
            self.record_probe_result(report);
            let is_relevant = report.is_unready || self.leader.unready_seen.contains(&report.task);
            let is_own = |task: &Arc<ScheduledTask>| {
                task.status.is_active() && task.agent.as_ref() == Some(agent)
            };
            if is_relevant
                && report.state == TaskState::Running
                && self.head.task(&report.task).is_some_and(is_own)
            {
                self.leader.unready_seen.insert(report.task.clone());
                let reported = Reported {
                    sequence: report.sequence,
                    is_unready: report.is_unready,
                };
                self.queue_readiness(ReadinessUpdate::Report(report.task.clone(), reported));
            }
        }
        self.queue_readiness(ReadinessUpdate::Reachable(agent.clone()));
    }

    pub(crate) fn queue_readiness(&mut self, update: ReadinessUpdate) {
        self.open.outbox.push(Outgoing::Readiness(update));
    }

    /// Applies an update whose preceding changes are committed.
    pub(crate) fn apply_readiness(&mut self, update: ReadinessUpdate) {
        match update {
            ReadinessUpdate::Ports => {}
            ReadinessUpdate::Reachable(agent) => {
                self.leader.routes.stop_awaiting(&agent);
                if !self.leader.readiness.unreachable.contains(&agent) {
                    return;
                }
                let readiness = Arc::make_mut(&mut self.leader.readiness);
                readiness.unreachable.remove(&agent);
            }
            ReadinessUpdate::Report(task, reported) => {
                let known = self.leader.readiness.reports.get(&task);
                if known.is_some_and(|known| known.sequence >= reported.sequence) {
                    return;
                }
                let readiness = Arc::make_mut(&mut self.leader.readiness);
                readiness.reports.insert(task, reported);
            }
            ReadinessUpdate::Unreachable(agent) => {
                Arc::make_mut(&mut self.leader.readiness)
                    .unreachable
                    .insert(agent);
            }
        }
        self.leader.routes.invalidate();
    }

    /// Updates readiness and routes after a committed task change.
    pub(crate) fn follow_committed(&mut self, change: &TaskChange) {
        let Some(task) = change.after.as_ref().or(change.before.as_ref()) else {
            return;
        };
        if !task.config.runtime.expose.is_empty() {
            self.leader.routes.invalidate();
        }
        let has_ended = change.after.is_none() || task.status.is_terminal();
        if has_ended && self.leader.unready_seen.remove(&task.id) {
            Arc::make_mut(&mut self.leader.readiness)
                .reports
                .remove(&task.id);
        }
    }
}
