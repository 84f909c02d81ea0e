//! Forgets the hosts that a restored backup lists, but that are gone.
//!
//! Unlike a removal, this keeps their keys and the pins of their data. A host that returns after all is admitted, and a
//! job waits for the restore of its data instead of starting empty.

use crate::data;
use crate::step::{Reason, Step};
use aurora_model::{AgentId, Cause, ScheduleStatus};
use aurora_storage::{Op, Tables};
use std::collections::BTreeSet;

/// Forgets the disconnected agents that belong to these hosts, or whose host name another agent has taken.
pub(crate) fn forget_disconnected(step: &mut Step<'_>, hosts: &BTreeSet<String>) {
    let others = step.tables.hosts().filter(|it| !hosts.contains(&it.host));
    let kept = BTreeSet::from_iter(others.map(|it| it.agent.clone()));
    let connections = step.context.connections.clone();
    forget_agents(step, |agent| {
        !kept.contains(agent) && connections.get(agent).is_none_or(|it| !it.connected)
    });
}

/// Forgets the hosts of a backup that `head` has removed since.
pub(crate) fn forget_removed(step: &mut Step<'_>, head: &Tables) {
    forget_agents(step, |agent| head.removed_hosts().is_retired(agent));
}

fn forget_agents(step: &mut Step<'_>, is_lost: impl Fn(&AgentId) -> bool) {
    let tables = step.tables.clone();
    // A lost host has no record if a new host has taken its name, so find the agents by their tasks and data.
    let mut agents = BTreeSet::from_iter(tables.loaded_agents());
    agents.extend(tables.data().iter().map(|it| &it.agent));
    for agent in agents.into_iter().filter(|it| is_lost(it)) {
        data::forget_unrestorable(step, agent);
        for task in tables
            .tasks_on_agent(agent)
            .filter(|it| it.status.is_assigned())
        {
            let reason = Reason::new(
                Cause::AgentLost,
                "Its host was lost before the cluster was restored.",
            );
            step.transition(&task.id, ScheduleStatus::Lost, reason);
        }
    }
    for record in tables.hosts().filter(|it| is_lost(&it.agent)) {
        super::maintenance::remove_request(step, &record.host);
        let host = record.host.clone();
        step.apply(Op::RemoveHost { host });
    }
}
