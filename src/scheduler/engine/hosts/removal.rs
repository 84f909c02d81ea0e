//! Removes hosts and keeps their agents out of the cluster.
//!
//! A retired agent may stay connected, but it is never a placement target, and every task that it reports is killed.
//! Rejecting its connection would leave those tasks running alongside their replacements.

use super::rename::is_former_name;
use crate::Engine;
use crate::command::HostRemoval;
use crate::step::{Outgoing, Reason, Step};
use aurora_base::clock::Now;
use aurora_model::{AgentId, Cause, ScheduleStatus, ScheduledTask, TaskReport};
use aurora_storage::{DataPin, Op, RemovedHost, Reply, Tables};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Every reason why a host cannot be removed now.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct RemovalRefused(Vec<String>);

/// Maximum number of pinned instances listed in a message.
const LISTED_MAX: usize = 20;

/// Everything in the tables that belongs to a host.
struct Footprint {
    agents: BTreeSet<AgentId>,
    tasks: Vec<Arc<ScheduledTask>>,
    pins: Vec<Arc<DataPin>>,
}

impl Footprint {
    fn of(tables: &Tables, removal: &HostRemoval) -> Self {
        let host = &removal.host;
        let record = tables.host(host).filter(|it| !is_former_name(tables, it));
        let tasks = tables.tasks_on_host(host);
        let tasks: Vec<_> = tasks
            .filter(|it| it.status.is_assigned())
            .cloned()
            .collect();
        let mut agents = removal.connected.clone();
        agents.extend(record.map(|it| it.agent.clone()));
        agents.extend(tasks.iter().filter_map(|it| it.agent.clone()));
        let pins = tables.data().iter();
        let pins = pins.filter(|pin| pin.host == *host || agents.contains(&pin.agent));
        Self {
            pins: pins.cloned().collect(),
            agents,
            tasks,
        }
    }
}

impl HostRemoval {
    /// Checks the removal against the tables.
    ///
    /// # Errors
    ///
    /// Returns the cause and the remedy.
    pub fn check(&self, tables: &Tables) -> Result<(), RemovalRefused> {
        let (host, is_live) = (&self.host, !self.connected.is_empty());
        let Footprint { tasks, pins, .. } = Footprint::of(tables, self);
        let mut problems = Vec::new();
        if is_live && !tasks.is_empty() {
            problems.push(format!(
                "{host} is connected and runs {} task(s). Run 'aurora host drain {host}' first. If the host has just \
                 failed, wait until 'aurora host list' reports the failure.",
                tasks.len()
            ));
        }
        if !pins.is_empty() && !self.forget_data {
            problems.push(pinned_data(host, &pins));
        }
        if problems.is_empty() {
            return Ok(());
        }
        Err(RemovalRefused(problems))
    }
}

/// Lists the first pinned instances, one per line.
fn list_pins(pins: &[Arc<DataPin>]) -> String {
    let line = |pin: &Arc<DataPin>| {
        let names: Vec<&str> = pin.directories.keys().map(String::as_str).collect();
        format!("  {}/{}: {}", pin.job, pin.instance, names.join(", "))
    };
    let mut lines: Vec<String> = pins.iter().take(LISTED_MAX).map(line).collect();
    if pins.len() > LISTED_MAX {
        lines.push(format!("  and {} more instances", pins.len() - LISTED_MAX));
    }
    lines.join("\n")
}

fn pinned_data(host: &str, pins: &[Arc<DataPin>]) -> String {
    format!(
        "Data is pinned to {host}:\n{}\nTo keep it, stop the job and run 'aurora data move JOB/INSTANCE HOST' while \
         this host is connected, or else 'aurora data restore'. To start these instances elsewhere with empty \
         directories, repeat this command with --forget-data.",
        list_pins(pins)
    )
}

/// Removes a host and reschedules its tasks.
pub(crate) fn remove(step: &mut Step<'_>, removal: &HostRemoval) -> Result<Reply, Reply> {
    removal
        .check(&step.tables)
        .map_err(|it| Reply::invalid(it.to_string()))?;
    let mut found = Footprint::of(&step.tables, removal);
    let host = || removal.host.clone();
    let mut reply = Reply::ok();
    if !found.pins.is_empty() {
        let pins = list_pins(&found.pins);
        reply.messages.push(format!("Forgot this data:\n{pins}"));
    }
    for pin in &found.pins {
        for name in pin.directories.keys() {
            crate::versions::handle_data_removal(step, pin, name);
        }
        let (job, instance) = pin.key();
        step.apply(Op::RemoveDataPin { job, instance });
    }
    for task in &found.tasks {
        let reason = Reason::new(Cause::AgentLost, "Its host was removed.").by(&removal.user);
        step.transition(&task.id, ScheduleStatus::Lost, reason);
    }
    super::maintenance::remove_request(step, &removal.host);
    if step.tables.host(&removal.host).is_some() {
        step.apply(Op::RemoveHost { host: host() });
    }
    super::keys::remove_host(step, &removal.host, &found.agents);
    let earlier = step.tables.removed_hosts().get(&removal.host);
    let earlier = earlier.iter().flat_map(|it| &it.agents);
    found.agents.extend(earlier.cloned());
    let (host, agents) = (host(), found.agents);
    step.apply(Op::SetRemovedHost(Arc::new(RemovedHost { host, agents })));
    Ok(reply)
}

/// Accepts the agents of a removed host again. Does nothing for other hosts.
pub(crate) fn readmit(step: &mut Step<'_>, host: &str) {
    if step.tables.removed_hosts().get(host).is_some() {
        let host = host.to_owned();
        step.apply(Op::ReadmitHost { host });
    }
}

impl Engine {
    pub(crate) fn is_retired(&self, agent: &AgentId) -> bool {
        self.head.removed_hosts().is_retired(agent)
    }

    /// Stops placing tasks on the agents of a host that was just removed.
    pub(crate) fn retire_agents(&mut self, record: &RemovedHost) {
        self.leader.routes.invalidate();
        for agent in &record.agents {
            self.disconnect(agent);
            self.leader.blocked_ports.remove(agent);
            self.leader.open_ports.remove(agent);
            Arc::make_mut(&mut self.leader.contacts).remove(agent);
            self.leader.memory.remove(agent);
            self.leader.updates.traffic.remove(agent);
        }
    }

    /// Kills the tasks of a retired agent that has connected.
    pub(crate) fn retired_agent_up(&mut self, now: Now, agent: &AgentId, reports: &[TaskReport]) {
        self.run_step(now, |step| {
            for report in reports {
                step.outbox.push(if report.state.is_terminal() {
                    super::reports::acknowledgement(agent, report)
                } else {
                    let (agent, task) = (agent.clone(), report.task.clone());
                    Outgoing::Kill { agent, task }
                });
            }
        });
    }
}
