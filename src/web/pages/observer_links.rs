//! The observer address of each host.

use aurora_engine::view::View;
use aurora_middleware::state::HttpState;
use aurora_model::{Capability, ObserverPort};
use std::collections::HashMap;

/// How to reach a host's observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ObserverAddress {
    Disconnected,
    At(u16),
    Off,
    /// Through the scheduler.
    Relayed,
}

/// Observer addresses by host name.
#[derive(Debug)]
pub(super) struct ObserverLinks {
    hosts: HashMap<String, ObserverAddress>,
    /// For hosts that the leader has not seen.
    unknown: ObserverAddress,
}

impl ObserverLinks {
    pub(super) fn new(view: &View, config: &HttpState) -> Self {
        let usual = config.observer_port;
        let mut hosts = HashMap::new();
        for agent in view.agents.iter() {
            let pages = match agent.profile.observer {
                _ if !agent.connected => ObserverAddress::Disconnected,
                _ if agent.profile.capabilities.has(Capability::ObserverRelay) => {
                    ObserverAddress::Relayed
                }
                ObserverPort::Default => ObserverAddress::At(usual),
                ObserverPort::At(port) => ObserverAddress::At(port),
                ObserverPort::Disabled => ObserverAddress::Off,
            };
            // A host may have had several agents; prefer the connected one.
            if agent.connected || !hosts.contains_key(&agent.host) {
                hosts.insert(agent.host.clone(), pages);
            }
        }
        let unknown = if config.uses_mesos {
            ObserverAddress::At(usual)
        } else {
            ObserverAddress::Relayed
        };
        Self { hosts, unknown }
    }

    fn address(&self, host: &str) -> ObserverAddress {
        self.hosts.get(host).copied().unwrap_or(self.unknown)
    }

    pub(super) fn is_relayed(&self, host: &str) -> bool {
        self.address(host) == ObserverAddress::Relayed
    }

    /// Returns the observer port of a host that cannot relay.
    pub(super) fn port_of(&self, host: &str) -> Option<u16> {
        match self.address(host) {
            ObserverAddress::At(port) => Some(port),
            ObserverAddress::Disconnected | ObserverAddress::Off | ObserverAddress::Relayed => None,
        }
    }

    pub(super) fn is_disconnected(&self, host: &str) -> bool {
        self.hosts.get(host) == Some(&ObserverAddress::Disconnected)
    }
}
