//! Host capacity and task resource usage, computed from the tables.

use crate::options::EngineOptions;
use aurora_model::{Resources, TaskConfig};
use aurora_policy::placement::AgentHost;
pub(crate) use aurora_policy::placement::needs;
use aurora_storage::Tables;

/// Returns the host's resources that are not assigned to any task.
pub(crate) fn free(tables: &Tables, host: &AgentHost, overhead: Resources) -> Resources {
    let used = tables
        .load(&host.agent)
        .map(|load| load.used().plus(load.overhead(overhead)));
    host.total.minus(used.unwrap_or_default())
}

/// Whether a task runs on revocable resources.
pub(crate) fn is_revocable(config: &TaskConfig, options: &EngineOptions) -> bool {
    options.tiers.of(config.tier.as_deref()).revocable
}
