//! Lets a clone replace its original when the cluster's only scheduler was copied with it.
//!
//! The log is then a copy too. The original is gone, or belongs to the original scheduler, so nothing else can run
//! this log's tasks or use its data pins.

use crate::data;
use crate::step::{Reason, Step};
use aurora_model::{AgentId, Cause, ScheduleStatus};
use aurora_policy::placement::{AgentHost, HostIndex};
use aurora_storage::Op;
use aurora_storage::keys::KeyOwner;

/// Hands the original's data pins to a connecting clone, and reschedules the original's tasks.
pub(super) fn replace_original(step: &mut Step<'_>, hosts: &HostIndex, clone: &AgentHost) {
    let Some(origin) = &clone.profile.origin else {
        return;
    };
    let original = &origin.agent;
    // Move the pins only at the clone's first connection, so that a reconnect never undoes `aurora data move`.
    if step.tables.hosts().any(|it| it.agent == clone.agent) {
        return;
    }
    if hosts.get(original).is_some_and(|it| it.connected) {
        return;
    }
    data::move_pins(step, original, clone);
    let tasks = Vec::from_iter(step.tables.tasks_on_agent(original).cloned());
    for task in tasks {
        let reason = Reason::new(
            Cause::AgentLost,
            "Its host was restored on another machine.",
        );
        step.transition(&task.id, ScheduleStatus::Lost, reason);
    }
    forget(step, hosts, original, clone);
}

fn forget(step: &mut Step<'_>, hosts: &HostIndex, original: &AgentId, clone: &AgentHost) {
    let records = step.tables.hosts().filter(|it| it.agent == *original);
    // The clone takes over a record with its own name, including the maintenance state.
    let records = Vec::from_iter(records.filter(|it| it.host != *clone.host).cloned());
    for record in records {
        super::rename::release_name(step, hosts, &record);
    }
    let owner = KeyOwner::Agent(original.clone());
    if step.tables.keys().get(&owner).is_some() {
        step.apply(Op::RemoveHostKey(owner));
    }
}
