//! Builders for agents. Tests set further fields with struct update syntax.

use aurora_model::{
    AgentId, AgentProfile, AgentSession, Container, ExecutorSetup, HostAttributes, JobKey,
    LaunchOrder, MaintenanceMode, NamedPorts, Ports, Resources, TaskId,
};
use aurora_protocol::driver::AgentOffer;

/// An offer without resources or attributes, in the agent's first session.
pub fn offer(agent: AgentId, host: &str) -> AgentOffer {
    AgentOffer {
        agent,
        session: AgentSession(1),
        host: host.to_owned(),
        total: Resources::default(),
        ports: Ports::default(),
        profile: AgentProfile::default(),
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

/// An order to launch a task without executor data or resources, at the current feature level.
pub fn launch_order() -> LaunchOrder {
    LaunchOrder {
        task: TaskId::new("t"),
        job: JobKey::new("r", "e", "j").unwrap(),
        instance: 0,
        executor: "AuroraExecutor".to_owned(),
        data: String::new(),
        resources: Resources::default(),
        ports: NamedPorts::new(),
        metadata: Vec::new(),
        container: Container::default(),
        setup: ExecutorSetup::default(),
        uris: Vec::new(),
        is_revocable: false,
        feature_level: aurora_base::version::feature_level(),
        existing_data: Default::default(),
        seed_task: None,
        round: None,
        data_claims: Default::default(),
        is_secondary: false,
        runtime: Default::default(),
        secret_values: Default::default(),
        named_secret_values: Default::default(),
        is_on_trial: false,
        is_outage: false,
        restarts_without_leader: false,
    }
}
