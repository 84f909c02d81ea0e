//! Hosts that an operator has removed. Their agents get no tasks until the host joins again.

use aurora_base::tagged_struct;
use aurora_model::AgentId;
use imbl::OrdMap;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

/// The record of a removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedHost {
    /// The host's name.
    pub host: String,
    /// The host's retired agents. A new agent may reuse the host name.
    pub agents: BTreeSet<AgentId>,
}

/// The table of removed hosts.
#[derive(Clone, Debug, Default)]
pub struct RemovedHosts {
    hosts: OrdMap<String, Arc<RemovedHost>>,
    by_agent: OrdMap<AgentId, String>,
}

impl RemovedHosts {
    /// Returns the removal record of a host.
    pub fn get(&self, host: &str) -> Option<&Arc<RemovedHost>> {
        self.hosts.get(host)
    }

    /// Returns all records.
    pub fn all(&self) -> impl Iterator<Item = &Arc<RemovedHost>> {
        self.hosts.values()
    }

    /// Whether the agent's host was removed.
    pub fn is_retired(&self, agent: &AgentId) -> bool {
        self.by_agent.contains_key(agent)
    }

    pub fn retired_agents(&self) -> impl Iterator<Item = &AgentId> {
        self.by_agent.keys()
    }

    pub(crate) fn after(
        &self,
        host: Option<String>,
    ) -> impl Iterator<Item = (&String, &Arc<RemovedHost>)> {
        let from = host.map_or(Bound::Unbounded, Bound::Excluded);
        self.hosts.range((from, Bound::Unbounded))
    }

    pub(crate) fn set(&mut self, record: &Arc<RemovedHost>) {
        self.remove(&record.host);
        for agent in &record.agents {
            self.by_agent.insert(agent.clone(), record.host.clone());
        }
        self.hosts.insert(record.host.clone(), Arc::clone(record));
    }

    pub(crate) fn remove(&mut self, host: &str) {
        for agent in self.hosts.remove(host).iter().flat_map(|it| &it.agents) {
            self.by_agent.remove(agent);
        }
    }
}

tagged_struct!(RemovedHost { 0 host, 1 agents });
