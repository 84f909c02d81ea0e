//! The cluster membership that is reported to agents.

use aurora_model::{AgentId, SecretValue};
use aurora_net::rt::Notified;
use aurora_protocol::agent::{Hello, Membership};
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// The driver's source of membership. Its methods must not block.
pub trait ClusterSource: fmt::Debug + Send + Sync + 'static {
    /// Returns the current membership, without the agent-specific fields.
    fn membership(&self) -> Membership;

    /// Returns a future that completes when the membership or the retired agents may be about to change. With `None`,
    /// they are polled.
    fn on_change(&self) -> Option<Notified> {
        None
    }

    /// Returns the agents of removed hosts.
    fn retired_agents(&self) -> BTreeSet<AgentId>;

    /// Whether the log has a record of this agent.
    fn knows(&self, agent: &AgentId, host: &str) -> bool;

    /// Whether a peer that has proven this public key may act as `agent`.
    fn permits(&self, _agent: &AgentId, _proven: Option<&str>) -> bool {
        true
    }

    /// Whether this cluster is a rehearsal, and the agent belongs to the original.
    fn is_foreign(&self, _agent: &AgentId) -> bool {
        false
    }

    /// Whether this is the cluster's only scheduler, and was copied to the machine with this ID.
    fn is_sole_clone_on(&self, _machine_id: &str) -> bool {
        false
    }

    /// Returns the [ticket](Membership::ticket) for a public key.
    fn ticket(&self, _public: &str) -> Option<SecretValue> {
        None
    }

    /// Reports the addresses of an agent's host. Returns whether that changes the membership.
    fn set_addresses(&self, _agent: &AgentId, _addresses: Vec<IpAddr>) -> bool {
        false
    }

    /// Reports the key of an agent that has registered, and has therefore stored its ticket.
    fn present(&self, _agent: &AgentId, _host: &str, _proven: Option<&str>) {}
}

/// A snapshot of the membership.
pub(super) struct ClusterState {
    source: Arc<dyn ClusterSource>,
    pub(super) membership: Membership,
    pub(super) retired: BTreeSet<AgentId>,
}

impl fmt::Debug for ClusterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.membership.fmt(f)
    }
}

impl ClusterState {
    pub(super) fn read(source: Arc<dyn ClusterSource>) -> Self {
        Self {
            membership: source.membership(),
            retired: source.retired_agents(),
            source,
        }
    }

    pub(super) fn reread(&self) -> Self {
        Self::read(Arc::clone(&self.source))
    }

    /// Returns the message for an agent.
    pub(super) fn for_agent(&self, hello: &Hello) -> Membership {
        Membership {
            knows_agent: self.source.knows(&hello.agent, &hello.host),
            is_agent_removed: self.retired.contains(&hello.agent),
            ..self.membership.clone()
        }
    }
}
