//! Derives the keys for links. The forwarder never holds the agent key or the host key itself.

use super::resolver::Resolver;
use super::routes;
use crate::session::AgentKey;
use aurora_forwarder::control::{Address, Host};
use aurora_model::{AgentId, SecretValue};
use aurora_protocol::routes::RouteTable;
use std::collections::BTreeMap;

const KEY_LABEL: &str = "aurora forwarder link";
const ID_LABEL: &str = "aurora forwarder link ID";

/// The hosts of a route table, as the forwarder needs them.
pub(super) type Hosts = BTreeMap<AgentId, Host>;

pub(super) struct LinkKeys {
    key: AgentKey,
    /// Cached by the other host's public key.
    pairs: BTreeMap<String, (u64, SecretValue)>,
}

impl LinkKeys {
    pub(super) fn new(key: AgentKey) -> Self {
        Self {
            key,
            pairs: BTreeMap::new(),
        }
    }

    /// Returns the keys that all hosts share, the preferred one first.
    pub(super) fn shared(&self) -> Vec<SecretValue> {
        // The last candidate is the key that a scheduler has accepted, so other hosts most likely have it too.
        let keys = self.key.candidates().0.into_iter().rev();
        keys.map(|it| SecretValue(it.derive(KEY_LABEL).to_vec()))
            .collect()
    }

    /// Whether the agent has no other key than the one with this fingerprint.
    pub(super) fn has_only(&self, fingerprint: &str) -> bool {
        self.key
            .candidates()
            .0
            .iter()
            .all(|it| it.fingerprint() == fingerprint)
    }

    pub(super) fn hosts(&mut self, table: &RouteTable, resolver: &Resolver) -> Hosts {
        let (mut cached, mut hosts) = (std::mem::take(&mut self.pairs), Hosts::new());
        for peer in &table.hosts {
            let key = peer
                .key
                .as_ref()
                .and_then(|it| cached.remove(it).or_else(|| self.pair(it)));
            self.pairs.extend(peer.key.clone().zip(key.clone()));
            let addresses = routes::addresses(peer, resolver)
                .map(|ip| Address((ip, 0).into()))
                .collect();
            hosts.insert(peer.agent.clone(), Host { key, addresses });
        }
        hosts
    }

    /// Returns the ID and the key of the links between this host and the one with this public key.
    fn pair(&self, public: &str) -> Option<(u64, SecretValue)> {
        let secret = self.key.host()?.agree(public)?;
        let id = u64::from_be_bytes(*secret.derive(ID_LABEL).first_chunk()?);
        Some((id, SecretValue(secret.derive(KEY_LABEL).to_vec())))
    }
}
