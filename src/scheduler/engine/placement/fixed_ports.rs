//! Fixed ports. Each can be held by at most one task per host.

use aurora_model::{AgentId, ScheduledTask, TaskConfig};
use aurora_storage::Tables;

/// A fixed port that another task holds.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "port {port} is the target of {}/{}, and only one task per host can listen on it",
    .holder.job(),
    .holder.instance
)]
pub(crate) struct PortConflict<'t> {
    pub(crate) port: u16,
    pub(crate) holder: &'t ScheduledTask,
}

/// Returns the first fixed port of `config` that is held on the agent.
pub(crate) fn conflict<'t>(
    tables: &'t Tables,
    agent: &AgentId,
    config: &TaskConfig,
) -> Option<PortConflict<'t>> {
    let is_held = |port: &u16| tables.load(agent).is_some_and(|it| it.has_port(*port));
    let port = config.runtime.fixed_ports().find(is_held)?;
    let mut tasks = tables.tasks_on_agent(agent);
    let holder =
        tasks.find(|it| it.status.is_assigned() && it.ports.values().any(|held| *held == port))?;
    Some(PortConflict { port, holder })
}
