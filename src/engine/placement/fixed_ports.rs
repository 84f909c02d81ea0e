//! Fixed ports. Each can be held by at most one task per host.

use aurora_model::{AgentId, ScheduledTask, TaskConfig};
use aurora_storage::Tables;

/// Returns the first fixed port of `config` that is held on the agent, and the task that holds it.
pub(crate) fn holder<'t>(
    tables: &'t Tables,
    agent: &AgentId,
    config: &TaskConfig,
) -> Option<(u16, &'t ScheduledTask)> {
    let is_held = |port: &u16| tables.load(agent).is_some_and(|it| it.has_port(*port));
    let port = config.runtime.fixed_ports().find(is_held)?;
    let mut tasks = tables.tasks_on_agent(agent);
    let task =
        tasks.find(|it| it.status.is_assigned() && it.ports.values().any(|held| *held == port));
    Some((port, task?))
}

/// Describes the conflict if one of the task's fixed ports is in use on the host.
pub(crate) fn conflict(tables: &Tables, agent: &AgentId, config: &TaskConfig) -> Option<String> {
    let (port, task) = holder(tables, agent, config)?;
    Some(format!(
        "port {port} is the target of {}/{}, and only one task per host can listen on it",
        task.job(),
        task.instance
    ))
}
