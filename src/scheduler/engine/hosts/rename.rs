//! Hosts whose agent reconnects under another name.
//!
//! Limits, endpoints and drains find tasks by host name, so active tasks and the maintenance state
//! move to the new name. Terminated tasks keep the name they ran under. The record of a former name
//! is removed.

use super::maintenance::remove_request;
use crate::step::{Reason, Step};
use aurora_model::{
    AgentId, Cause, HostAttributes, MaintenanceMode, MaintenanceRequest, ScheduleStatus,
};
use aurora_policy::placement::{AgentHost, HostIndex};
use aurora_storage::{Op, Tables};
use foldhash::HashMap;
use std::sync::Arc;

/// The maintenance mode of a host, and its drain request.
type Maintenance = (MaintenanceMode, Option<Arc<MaintenanceRequest>>);

fn maintenance_of(tables: &Tables, host: &HostAttributes) -> Maintenance {
    (host.mode, tables.maintenance(&host.host).cloned())
}

/// Tracks the host name of each agent during a term.
#[derive(Debug, Default)]
pub(crate) struct HostNames {
    /// Saves a scan of all hosts whenever an agent connects.
    by_agent: HashMap<AgentId, Vec<String>>,
    /// The state of disconnected agents whose name another agent has taken, as when hosts swap names.
    displaced: HashMap<AgentId, Maintenance>,
}

impl HostNames {
    /// Indexes the stored hosts. An agent may have records under former names.
    pub(crate) fn of(tables: &Tables) -> Self {
        let mut index = Self::default();
        for host in tables.hosts() {
            let names = index.by_agent.entry(host.agent.clone()).or_default();
            names.push(host.host.clone());
        }
        index
    }

    /// Moves a connecting host's maintenance state from its former names, and releases those names.
    pub(crate) fn connect(
        &mut self,
        step: &mut Step<'_>,
        hosts: &HostIndex,
        agent_host: &mut AgentHost,
    ) {
        let (agent, host) = (&agent_host.agent, agent_host.host.to_string());
        let mut former = self
            .by_agent
            .insert(agent.clone(), vec![host.clone()])
            .unwrap_or_default();
        former.retain(|name| *name != host);
        let mut carried = self.displaced.remove(agent).filter(|_| !former.is_empty());
        for name in former {
            if let Some(old) = step
                .tables
                .host(&name)
                .filter(|it| it.agent == *agent)
                .cloned()
            {
                let states = carried
                    .into_iter()
                    .chain([maintenance_of(&step.tables, &old)]);
                carried = states.max_by_key(|(mode, _)| *mode);
                release_name(step, hosts, &old);
            }
        }
        if let Some(holder) = step.tables.host(&host) {
            let state = maintenance_of(&step.tables, holder);
            if holder.agent == *agent {
                // Tasks under this name show that the agent is not returning to a former name.
                let mut tasks = step.tables.tasks_on_agent(agent);
                let is_current = tasks.any(|task| task.host.as_ref() == Some(&agent_host.host));
                carried = carried.filter(|(mode, _)| !is_current && *mode > state.0);
            } else if hosts
                .get(&holder.agent)
                .is_some_and(|it| it.connected && it.host == agent_host.host)
            {
                // A name that is in use keeps its state.
                return;
            } else {
                self.displaced.insert(holder.agent.clone(), state);
            }
        }
        let Some((mode, request)) = carried else {
            return;
        };
        agent_host.mode = mode;
        remove_request(step, &host);
        if let Some(request) = request {
            let request = MaintenanceRequest {
                host,
                ..MaintenanceRequest::clone(&request)
            };
            step.apply(Op::SetMaintenance(Arc::new(request)));
        }
    }
}

/// Whether the record's agent runs its tasks under another name. Draining it would report success and move nothing.
pub(crate) fn is_former_name(tables: &Tables, record: &HostAttributes) -> bool {
    let mut tasks = tables.tasks_on_agent(&record.agent).peekable();
    tasks.peek().is_some() && tasks.all(|task| task.host.as_deref() != Some(record.host.as_str()))
}

/// Removes the record of a former name, or hands it to another agent that shares the name.
pub(super) fn release_name(step: &mut Step<'_>, hosts: &HostIndex, old: &HostAttributes) {
    let mut others = hosts
        .iter()
        .filter(|it| it.connected && it.agent != old.agent);
    let Some(other) = others.find(|it| *it.host == old.host) else {
        remove_request(step, &old.host);
        let host = old.host.clone();
        return step.apply(Op::RemoveHost { host });
    };
    let record = HostAttributes {
        agent: other.agent.clone(),
        attributes: other.attributes.clone(),
        ..old.clone()
    };
    if record != *old {
        step.apply(Op::SetHost(Arc::new(record)));
    }
}

/// Moves a host's active tasks to its current name, after their reports have been applied.
pub(crate) fn move_tasks(step: &mut Step<'_>, agent_host: &AgentHost) {
    let tasks = step.tables.tasks_on_agent(&agent_host.agent);
    // A task that is still PARTITIONED was not reported, and is about to become LOST.
    let tasks = tasks.filter(|task| {
        task.host.as_ref() != Some(&agent_host.host) && task.status != ScheduleStatus::Partitioned
    });
    for task in tasks.cloned().collect::<Vec<_>>() {
        let (old, new) = (task.host.as_deref().unwrap_or_default(), &agent_host.host);
        let reason = format!("Its host has since been renamed from {old} to {new}.");
        let mut event = step.event(
            Some(&task),
            task.status,
            Reason::new(Cause::AgentReconnected, reason),
        );
        // SLA policies and updates measure uptime from the last event.
        event.at = task.last_event_at().unwrap_or(event.at);
        step.apply(Op::Assign {
            task: task.id.clone(),
            agent: agent_host.agent.clone(),
            host: agent_host.host.clone(),
            ports: task.ports.clone(),
            event,
        });
    }
}
