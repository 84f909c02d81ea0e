//! Updates pins from agent reports, and sends the resulting orders.

use super::survey::key_of;
use super::{pinned_host, store};
use crate::step::{Outgoing, Step};
use crate::{Effect, Engine};
use aurora_base::clock::Now;
use aurora_model::{
    AgentId, Capability, InstanceKey, ScheduledTask, TaskId, TaskReport, TaskState,
};
use aurora_policy::placement::AgentHost;
use aurora_policy::update::InjectedBug;
use aurora_protocol::data::{DataOrder, DataReport};
use aurora_protocol::driver::DriverCommand;
use aurora_storage::{DataPin, DataState};
use std::collections::BTreeSet;

/// Confirms or drops the directories that the reported task was to create.
///
/// An agent discards a task only after its last report is in the log, so a report that the task is unknown also proves
/// that it created nothing.
pub(crate) fn handle_report(step: &mut Step<'_>, agent: &AgentId, report: &TaskReport) {
    super::backups::handle_report(step, report);
    let pins = step.tables.data();
    let has_run = matches!(report.state, TaskState::Running | TaskState::Finished);
    let has_data = report.has_data || has_run;
    if pins.is_empty() {
        return;
    }
    // The task is still being prepared, and may or may not create its directories.
    if !has_data && !report.state.is_terminal() {
        return;
    }
    let unconfirmed = DataState::Unconfirmed(report.task.clone());
    let task = step.tables.task(&report.task);
    let pin = match task {
        Some(task) if task.agent.as_ref() == Some(agent) => step.tables.own_pin(task),
        // The task is not assigned to this agent, whose report therefore says nothing about the pinned copy.
        Some(_) => None,
        // The task was pruned while its agent was disconnected.
        None => pins
            .on_agent(agent)
            .find(|pin| pin.names_in(&unconfirmed).next().is_some()),
    };
    let Some(mut pin) = pin.map(|pin| DataPin::clone(pin)) else {
        return;
    };
    if has_data {
        let states = pin.directories.values_mut();
        for state in states.filter(|state| **state == unconfirmed) {
            *state = DataState::Exists;
        }
        confirm_generations(&mut pin, task.map(|it| &**it), report);
        // After a reset of its work directory, the host has a new agent ID. That agent has now found the directories.
        if task.is_some_and(|task| task.status.is_assigned()) {
            pin.agent = agent.clone();
        }
    } else {
        pin.directories.retain(|_, state| *state != unconfirmed);
    }
    store(step, pin);
}

/// Records the generations that a task has written. From then on, agents reject older copies.
fn confirm_generations(pin: &mut DataPin, task: Option<&ScheduledTask>, report: &TaskReport) {
    // A late report of an earlier task must not confirm the generations that were issued to its replacement.
    let is_opener = pin.opener.as_ref() == Some(&report.task);
    if is_opener {
        pin.opener = None;
    }
    if is_opener && !InjectedBug::ForgetGeneration.is_on() {
        for name in task.iter().flat_map(|it| it.config.runtime.own_data()) {
            if let Some(claim) = pin.claims.get_mut(name) {
                claim.confirmed = claim.issued;
                claim.is_accepted = false;
            }
        }
    }
    // The agent also advances generations on its own, as when the task ends.
    for claim in pin.claims.values_mut() {
        if let Some(generation) = report.generations.get(&claim.id) {
            claim.raise(*generation);
        }
    }
}

/// Updates the pins of an agent that has connected, after its task reports were applied.
pub(crate) fn agent_up(step: &mut Step<'_>, agent_host: &AgentHost, reports: &[TaskReport]) {
    if step.tables.data().is_empty() {
        return;
    }
    let agent = &agent_host.agent;
    // After a failover, every agent reports all its tasks. Most have nothing to do with data.
    let has_pins = step.tables.data().on_agent(agent).next().is_some();
    let is_relevant = |it: &&TaskReport| has_pins || it.has_data || it.state.is_terminal();
    for report in reports.iter().filter(is_relevant) {
        handle_report(step, agent, report);
    }
    let pins = step.tables.data().on_agent(agent);
    let pins: Vec<DataPin> = pins.map(|pin| DataPin::clone(pin)).collect();
    if pins.is_empty() {
        return;
    }
    let reported: BTreeSet<&TaskId> = reports.iter().map(|report| &report.task).collect();
    for mut pin in pins {
        pin.host = agent_host.host.to_string();
        let unconfirmed = pin.directories.values().filter_map(|state| match state {
            DataState::Unconfirmed(task) => Some(task),
            _ => None,
        });
        for task in unconfirmed.filter(|task| !reported.contains(task)) {
            // The launch may still be in flight. The reply to a kill is ordered after it, and is therefore conclusive.
            if step
                .tables
                .task(task)
                .is_none_or(|it| !it.status.is_assigned())
            {
                let (agent, task) = (agent.clone(), task.clone());
                step.outbox.push(Outgoing::Kill { agent, task });
            }
        }
        store(step, pin);
    }
}

impl Engine {
    /// Requests the directories of a newly connected agent, and resends its pending deletions.
    pub(crate) fn sync_data(&mut self, agent: &AgentId) {
        let agent_host = self.leader.hosts.get(agent);
        if agent_host.is_some_and(supports_data) {
            let list = DriverCommand::Data {
                agent: agent.clone(),
                order: DataOrder::List,
            };
            self.effects.push_back(Effect::Driver(list));
            self.resume_removals(agent);
        }
    }

    /// Sends an agent's pending deletions.
    pub(crate) fn resume_removals(&mut self, agent: &AgentId) {
        for pin in self.head.data().removing() {
            let agent_host = pinned_host(pin, &self.head, &self.leader.hosts);
            if agent_host.is_some_and(|it| it.agent == *agent) {
                self.open.outbox.push(Outgoing::RemoveData(pin.key()));
            }
        }
    }

    /// Returns the orders to delete an instance's directories that are still marked for removal.
    pub(crate) fn removal_orders(&self, (job, instance): &InstanceKey) -> Vec<Effect> {
        let pins = [&self.head, &*self.committed].map(|it| it.data().get(job, *instance));
        let [Some(pin), Some(committed)] = pins else {
            return Vec::new();
        };
        let Some(agent_host) = pinned_host(pin, &self.head, &self.leader.hosts) else {
            return Vec::new();
        };
        if !supports_data(agent_host) {
            return Vec::new();
        }
        // A lost task may still use the directories; the order follows when it has exited.
        if self.leader.strays.blocks(&agent_host.agent, job) {
            return Vec::new();
        }
        let names = pin.names_in(&DataState::Removing);
        // A failover can undo a removal that is not committed yet, but cannot bring deleted files back.
        let names = names.filter(|name| committed.has_state(name, &DataState::Removing));
        let order = |name: &String| {
            Effect::Driver(DriverCommand::Data {
                agent: agent_host.agent.clone(),
                order: DataOrder::Remove(key_of(pin, name)),
            })
        };
        names.map(order).collect()
    }

    /// Handles an agent's reply to a [`DataOrder`].
    pub(crate) fn data_report(&mut self, now: Now, agent: &AgentId, report: DataReport) {
        let Some(agent_host) = self.leader.hosts.get(agent) else {
            return;
        };
        if let DataReport::Copies(copies) = report {
            let host = agent_host.host.to_string();
            if agent_host.connected {
                self.record_survey(now, agent, host, copies);
            }
            return;
        }
        let hosts = &self.leader.hosts;
        let mut step = Step::new(now, &mut self.context, &self.head);
        let is_here = |step: &Step<'_>, pin: &DataPin| {
            pinned_host(pin, &step.tables, hosts).is_some_and(|it| it.agent == *agent)
        };
        match report {
            DataReport::Copies(_) => {}
            // Directories that are missing from the log, because it was restored from an older backup or reinitialized.
            DataReport::Found(keys) => {
                for key in keys {
                    let mut pin = match step.tables.data().get(&key.job, key.instance) {
                        Some(pin) if is_here(&step, pin) => DataPin::clone(pin),
                        // The old copy after a move, or the new one before it.
                        Some(_) => continue,
                        None => DataPin::new(
                            key.job,
                            key.instance,
                            agent.clone(),
                            agent_host.host.to_string(),
                        ),
                    };
                    pin.directories.entry(key.name).or_insert(DataState::Exists);
                    store(&mut step, pin);
                }
            }
            DataReport::Removed { key, error } => {
                // A late reply must not affect a directory that was forgotten, and then created again.
                if let Some(pin) = step.tables.data().get(&key.job, key.instance)
                    && pin.has_state(&key.name, &DataState::Removing)
                    && is_here(&step, pin)
                {
                    let mut pin = DataPin::clone(pin);
                    match error.map(DataState::RemovalFailed) {
                        Some(failed) => pin.directories.insert(key.name, failed),
                        None => pin.directories.remove(&key.name),
                    };
                    store(&mut step, pin);
                }
            }
        }
        let done = step.done();
        self.apply_step(now, done);
    }
}

fn supports_data(agent_host: &AgentHost) -> bool {
    agent_host.supports(Capability::Runtime)
}
