//! Delivery of the route table to agents.
//!
//! A connection does not queue tables. It has a flag, and its writer fetches the latest table before sending more
//! orders. A slow agent therefore skips tables, never misses the last one, and receives it before the kill orders that
//! result from it.

use aurora_model::AgentId;
use aurora_protocol::routes::RouteTable;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The latest table and the addresses of agents. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Routing {
    /// `None` until the leader has built its first table.
    pub(super) table: Option<Arc<RouteTable>>,
    /// Outlives terms and includes agents that wait at a follower, so that a new leader knows the addresses of hosts
    /// whose agent is stopped.
    addresses: Arc<BTreeMap<AgentId, IpAddr>>,
}

impl Routing {
    /// Records the address that an agent connects from. Returns whether that changes the table.
    pub(super) fn set_address(&mut self, agent: &AgentId, address: IpAddr) -> bool {
        let address = address.to_canonical();
        if self.addresses.get(agent) == Some(&address) {
            return false;
        }
        Arc::make_mut(&mut self.addresses).insert(agent.clone(), address);
        let mut routes = self.table.iter().flat_map(|table| &table.routes);
        let mut hosts = self.table.iter().flat_map(|table| &table.hosts);
        hosts.any(|it| it.agent == *agent)
            || routes.any(|route| {
                route.all_backends().any(|it| it.agent == *agent)
                    || route.peers.iter().any(|it| it.agent == *agent)
            })
    }

    /// Returns the table for an agent that reaches this host at `local`, which is also the address of this host's own
    /// agent.
    pub(super) fn table_for(&self, local: Option<IpAddr>) -> Option<RouteTable> {
        let mut table = RouteTable::clone(self.table.as_ref()?);
        let local = local.map(|address| address.to_canonical());
        let address_of = |agent: &AgentId| {
            let peer = self.addresses.get(agent).copied();
            let address = peer.and_then(|it| if it.is_loopback() { local } else { Some(it) });
            let address = address.filter(|address| !address.is_loopback());
            address.map(|address| address.to_string())
        };
        for route in &mut table.routes {
            for backend in route.backends.iter_mut().chain(&mut route.linked) {
                backend.address = address_of(&backend.agent);
            }
            for peer in &mut route.peers {
                peer.address = address_of(&peer.agent);
            }
        }
        for host in &mut table.hosts {
            host.address = address_of(&host.agent);
        }
        Some(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{ExposedPort, JobKey, TaskId};
    use aurora_protocol::routes::{Backend, Route};

    #[test]
    fn loopback_backend_address_is_replaced_by_leader_address() {
        let backend = |agent: &str| Backend {
            task: TaskId::new(agent),
            agent: AgentId::new(agent),
            host: agent.to_owned(),
            address: None,
            port: 31_000,
            is_fallback: false,
            uses_proxy_protocol: false,
            link_port: None,
            is_agent_unknown: false,
        };
        let routes = vec![Route {
            job: JobKey::new("role", "prod", "web").unwrap(),
            exposed: ExposedPort {
                name: "http".to_owned(),
                port: 8000,
                is_public: false,
                check: None,
                uses_proxy_protocol: false,
                users: Vec::new(),
                drain_secs: 0,
                target: None,
                is_http: false,
            },
            backends: ["local", "remote", "unknown"].map(backend).into(),
            linked: Vec::new(),
            peers: Vec::new(),
            is_host_local: false,
            is_http: false,
            is_watched: false,
            domains: Default::default(),
            is_restricted: false,
            task_ports: Vec::new(),
        }];
        let mut routing = Routing {
            table: Some(Arc::new(RouteTable {
                routes,
                ..RouteTable::default()
            })),
            ..Routing::default()
        };
        let mut set =
            |agent, ip: &str| routing.set_address(&AgentId::new(agent), ip.parse().unwrap());
        assert!(set("local", "::ffff:127.0.0.1") && set("remote", "192.0.2.2"));
        assert!(!set("remote", "192.0.2.2") && !set("idle", "192.0.2.3"));
        let addresses = |local: &str| {
            let mut table = routing.table_for(local.parse().ok()).unwrap();
            let backends = table.routes.remove(0).backends.into_iter();
            backends
                .map(|it| it.address.unwrap_or_default())
                .collect::<Vec<_>>()
        };
        assert_eq!(addresses("192.0.2.1"), ["192.0.2.1", "192.0.2.2", ""]);
        assert_eq!(addresses("127.0.0.1"), ["", "192.0.2.2", ""]);
    }
}
