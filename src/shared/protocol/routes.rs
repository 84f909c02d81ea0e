//! The routing table for exposed ports. The leader sends it to every agent, which passes it to its forwarder.

use aurora_base::tagged_struct;
use aurora_model::{AgentId, ExposedPort, JobKey, StopMode, TaskId};
use std::collections::{BTreeMap, BTreeSet};

/// The kind of note for a drained host that gets no route tables.
pub const OUTDATED_ROUTES_NOTE: &str = "routes_not_updated";

/// Returns the name of the abstract socket with which an agent marks a port that it exposes.
pub fn port_marker(port: u16) -> String {
    format!("aurora-port-{port}")
}

/// All exposed ports of the cluster. Each table replaces the previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteTable {
    /// Ordered by port. A route exists while its job has an active task, ready or not.
    pub routes: Vec<Route>,
    /// Whether hosts close task ports to other machines, and [restricted](Route::is_restricted) ports to other users.
    pub closes_task_ports: bool,
    /// The fingerprint of the agent key. It requests a [`ContactReport`].
    pub agent_key: Option<String>,
    /// The hosts that may open links, and to which closed task ports stay open.
    pub hosts: Vec<Peer>,
    /// The ports of jobs without tasks, which no other program may take.
    pub kept_ports: BTreeMap<u16, KeptPort>,
    /// The stopping tasks whose connections need special handling after the usual drain.
    pub stops: BTreeMap<TaskId, StopMode>,
}

/// An exposed port whose job has no tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptPort {
    pub role: String,
    pub is_public: bool,
}

/// One exposed port and its backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The job that exposes it.
    pub job: JobKey,
    /// The port and its settings.
    pub exposed: ExposedPort,
    /// The targets for new connections. Connections to any other task are drained.
    pub backends: Vec<Backend>,
    /// Further targets that only their own host can connect to: tasks with a private network and, as fallbacks,
    /// running tasks that were not ready at their last report.
    pub linked: Vec<Backend>,
    /// The hosts that connect to the job's task ports directly, even if these are closed.
    pub peers: Vec<Peer>,
    /// Whether each host serves only its own instance, and leaves the port closed without one.
    pub is_host_local: bool,
    /// Whether the forwarders follow HTTP requests although the port has no `check`.
    pub is_http: bool,
    /// Whether an update needs the counts of its requests.
    pub is_watched: bool,
    /// The names under which the edge serves the port. While a job changes its port, both routes have them.
    pub domains: BTreeSet<String>,
    /// See [`ExposedPort::is_restricted`], which needs fields that `exposed` omits.
    pub is_restricted: bool,
    /// For a restricted port: the task ports behind it that other hosts may be able to reach, from the time at which
    /// they are assigned. Only the client's host knows the client's user.
    pub task_ports: Vec<(AgentId, u16)>,
}

impl Route {
    /// All targets.
    pub fn all_backends(&self) -> impl Iterator<Item = &Backend> {
        self.backends.iter().chain(&self.linked)
    }
}

/// A host of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    pub agent: AgentId,
    /// The host name.
    pub host: String,
    /// Like [`Backend::address`].
    pub address: Option<String>,
    /// Its public host key. Set only in [`RouteTable::hosts`].
    pub key: Option<String>,
}

/// How far an agent has followed changes of keys and addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContactReport {
    /// The [`RouteTable::agent_key`] that its forwarders enforce. They reject every host that was removed before.
    pub agent_key: Option<String>,
    /// The peer addresses of the schedulers that it cannot connect to.
    pub unreachable: Vec<String>,
}

/// A task that accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backend {
    pub task: TaskId,
    /// Its agent, whose own forwarder connects through loopback.
    pub agent: AgentId,
    /// The host name.
    pub host: String,
    /// The host's IP address as the leader sees it, for when the name does not resolve. Never loopback.
    pub address: Option<String>,
    /// The port assigned to the task.
    pub port: u16,
    /// Whether it is used only when no other backend accepts: it is a standby, or its agent is unreachable.
    pub is_fallback: bool,
    /// Whether its connections begin with a PROXY protocol header. Backends may differ during an update.
    pub uses_proxy_protocol: bool,
    /// The port of its host for links. Without one, other hosts connect to the task's port.
    pub link_port: Option<u16>,
    /// Whether the leader has never heard from its agent, so that the last known `link_port` applies.
    pub is_agent_unknown: bool,
}

/// An exposed port that a host cannot serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedPort {
    /// The exposed port.
    pub port: u16,
    /// The error, such as that another program listens there.
    pub reason: String,
    /// Whether the port is served, but the task port behind it cannot be closed. Set only for a table that closes them.
    pub is_open: bool,
}

tagged_struct! {
    BlockedPort { 0 port, 1 reason, 2 is_open }
    Route {
        0 job, 1 exposed, 2 backends, 3 linked, 4 peers, 5 is_host_local, 6 is_http, 7 is_watched, 8 domains,
        9 task_ports, 10 is_restricted,
    }
    RouteTable { 0 routes, 1 closes_task_ports, 2 hosts, 3 agent_key, 4 kept_ports, 5 stops }
    KeptPort { 0 role, 1 is_public }
    Peer { 0 agent, 1 host, 2 address, 3 key }
    ContactReport { 0 agent_key, 1 unreachable }
    Backend {
        0 task, 1 agent, 2 host, 3 address, 4 port, 5 is_fallback, 6 uses_proxy_protocol, 7 link_port,
        8 is_agent_unknown,
    }
}
