//! Builders for agents. Tests set further fields with struct update syntax.

use aurora_model::{AgentId, AgentSession, HostAttributes, MaintenanceMode, Ports, Resources};
use aurora_protocol::driver::AgentOffer;

/// An offer without resources or attributes, in the agent's first session.
pub fn offer(agent: AgentId, host: &str) -> AgentOffer {
    AgentOffer {
        agent,
        session: AgentSession(1),
        host: host.to_owned(),
        total: Resources::default(),
        ports: Ports::default(),
        attributes: Vec::new(),
    }
}

/// A host without attributes that is not in maintenance.
pub fn host(agent: AgentId, host: &str) -> HostAttributes {
    HostAttributes {
        host: host.to_owned(),
        agent,
        attributes: Vec::new(),
        mode: MaintenanceMode::default(),
    }
}
