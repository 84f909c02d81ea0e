//! The replicas that are registered in ZooKeeper.

use aurora_net::keys::SecretKey;
use aurora_zookeeper::member::Endpoint;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The znode of a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    service_endpoint: Endpoint,
    /// Fingerprint of the replica key, until the peers are known.
    pub(super) fingerprint: Option<String>,
    /// Present if the replica takes part in the key exchange.
    pub(super) public_key: Option<String>,
    /// The replica's keys, encrypted for each of these public keys.
    #[serde(default)]
    pub(super) sealed_keys: BTreeMap<String, String>,
}

impl Entry {
    pub(super) fn new(endpoint: Endpoint, key: &SecretKey) -> Self {
        Self {
            service_endpoint: endpoint,
            fingerprint: Some(key.fingerprint()),
            public_key: None,
            sealed_keys: BTreeMap::new(),
        }
    }

    pub(super) fn address(&self) -> String {
        format!(
            "{}:{}",
            self.service_endpoint.host, self.service_endpoint.port
        )
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all map keys are strings")
    }
}

/// The entries by address.
#[derive(Clone, Debug, Default)]
pub(super) struct Roster(pub(super) BTreeMap<String, Entry>);

impl Roster {
    /// Decodes nodes, oldest first: the node of a restarted replica supersedes its previous one.
    pub(super) fn decode(nodes: &[Vec<u8>]) -> Self {
        let entries = nodes
            .iter()
            .filter_map(|node| serde_json::from_slice::<Entry>(node).ok());
        Self(entries.map(|entry| (entry.address(), entry)).collect())
    }

    /// Returns the list for `-native_log_peers`, or the reason why the ensemble is not complete.
    pub(super) fn peers(&self, own: &Entry, size: usize) -> Result<String, String> {
        let addresses: Vec<&str> = self.0.keys().map(String::as_str).collect();
        let (count, list) = (addresses.len(), addresses.join(", "));
        // With more members than the quorum size implies, two quorums need not overlap.
        if count > size {
            return Err(format!(
                "{count} replicas are registered ({list}), but -native_log_quorum_size implies {size}; \
                 correct it, or give each cluster its own -native_log_zk_group_path"
            ));
        }
        if count < size || !self.0.contains_key(&own.address()) {
            return Err(format!(
                "{count} of {size} replicas are registered ({list}); the first start needs all of them"
            ));
        }
        let differs = |it: &&Entry| it.fingerprint.is_some() && it.fingerprint != own.fingerprint;
        let others: Vec<String> = self
            .0
            .values()
            .filter(differs)
            .map(Entry::address)
            .collect();
        if !others.is_empty() {
            return Err(format!(
                "the replica key differs on {}; if this persists, copy replica.key and agent.key from one \
                 scheduler to the others and restart them",
                others.join(", ")
            ));
        }
        Ok(addresses.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_net::keys::KeyKind;
    use aurora_zookeeper::Member;

    fn entry(host: &str, key: u8) -> Entry {
        let endpoint = Endpoint {
            host: host.to_owned(),
            port: 1,
        };
        Entry::new(
            endpoint,
            &SecretKey::from_bytes(KeyKind::Replica, [key; 32]),
        )
    }

    fn peers(entries: &[(&str, u8)]) -> Result<String, String> {
        let nodes: Vec<_> = entries
            .iter()
            .map(|(host, key)| entry(host, *key).encode())
            .collect();
        Roster::decode(&nodes).peers(&entry("a", 1), 3)
    }

    #[test]
    fn complete_ensemble_needs_all_replicas_and_one_key() {
        assert_eq!(
            peers(&[("b", 2), ("c", 1), ("a", 1), ("b", 1)]).unwrap(),
            "a:1,b:1,c:1"
        );
        for (entries, part) in [
            (&[("a", 1), ("b", 1)][..], "2 of 3"),
            (&[("a", 1), ("b", 1), ("c", 1), ("d", 1)], "implies 3"),
            (&[("a", 1), ("b", 1), ("c", 2)], "differs on c:1"),
        ] {
            assert!(peers(entries).unwrap_err().contains(part), "{part}");
        }
    }

    #[test]
    fn nodes_are_compatible_with_older_releases() {
        let own = entry("a", 1);
        let old = Member::decode(&own.encode()).unwrap().encode();
        assert_eq!(Roster::decode(&[old]).peers(&own, 1).unwrap(), "a:1");
    }
}
