//! Finds services that depend on one host although a restart would spread them.

use super::forecast::Forecast;
use crate::jobs::builds::Builds;
use crate::placement::fixed_ports;
use aurora_model::{AgentState, Container, MaintenanceMode, ScheduledTask, TaskConfig};
use aurora_policy::placement::{Demand, evaluate};

/// Maximum number of hosts to examine. Bounds the work for a job whose constraints bind it to one host of a large
/// cluster.
const HOSTS_MAX: usize = 100;

impl Forecast {
    /// Whether placement would move the task to another host if it were restarted beside other instances of its job.
    pub fn can_spread(&self, task: &ScheduledTask) -> bool {
        let config = &*task.config;
        if !self.options.offer_order.is_empty() || uses_files_of_its_host(config) {
            return false;
        }
        let demand = Demand::new(config, self.options.executor_overhead);
        let limits = self.lasting_limits(config);
        let builds = Builds::of(&self.tables, config);
        for host in self.hosts.values().take(HOSTS_MAX) {
            let is_open = host.connected
                && host.mode == MaintenanceMode::None
                && host.profile.state == AgentState::Ready;
            if !is_open || task.agent.as_ref() == Some(&host.agent) {
                continue;
            }
            if config.runtime.has_build() && !builds.is_preferred(&host.agent) {
                continue;
            }
            if fixed_ports::conflict(&self.tables, &host.agent, config).is_some() {
                continue;
            }
            let free = || self.eventual_capacity(host, config, false);
            if evaluate(&demand, &host.candidate(), limits.as_ref(), free).is_none() {
                return true;
            }
        }
        false
    }
}

/// Whether an instance might lack its files on another host, or write to a second copy there.
fn uses_files_of_its_host(config: &TaskConfig) -> bool {
    let has_volumes = match &config.container {
        Container::Mesos { volumes, .. } => !volumes.is_empty(),
        Container::Docker { .. } => config.container.has_parameter(&["mount", "v", "volume"]),
    };
    has_volumes || !config.runtime.data.is_empty() || !config.runtime.host_paths().is_empty()
}
