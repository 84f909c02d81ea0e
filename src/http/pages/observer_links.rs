//! Where the pages of each machine's agent are.

use aurora_engine::view::View;
use aurora_model::ObserverPort;
use std::collections::HashMap;

/// How to reach one machine's pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ObserverAddress {
    Away,
    At(u16),
    Off,
}

/// Machines by name.
#[derive(Debug)]
pub(super) struct ObserverLinks {
    machines: HashMap<String, ObserverAddress>,
    usual: u16,
}

impl ObserverLinks {
    pub(super) fn new(view: &View, usual: u16) -> Self {
        let mut machines = HashMap::new();
        for agent in view.agents.iter() {
            let pages = match agent.profile.observer {
                _ if !agent.connected => ObserverAddress::Away,
                ObserverPort::Default => ObserverAddress::At(usual),
                ObserverPort::At(port) => ObserverAddress::At(port),
                ObserverPort::Disabled => ObserverAddress::Off,
            };
            // A machine may have had several agents: the living one counts.
            if agent.connected || !machines.contains_key(&agent.host) {
                machines.insert(agent.host.clone(), pages);
            }
        }
        Self { machines, usual }
    }

    /// The port of a machine's pages. A machine that only another framework's master knows has the usual one.
    pub(super) fn port_of(&self, host: &str) -> Option<u16> {
        match self.machines.get(host) {
            Some(ObserverAddress::At(port)) => Some(*port),
            Some(ObserverAddress::Away | ObserverAddress::Off) => None,
            None => Some(self.usual),
        }
    }

    pub(super) fn is_away(&self, host: &str) -> bool {
        self.machines.get(host) == Some(&ObserverAddress::Away)
    }
}
