//! Distributes one set of keys to a new ensemble. Upstream's setup initializes every scheduler separately and copies
//! nothing.
//!
//! The replica with the lowest address encrypts its keys for the public keys that the others have registered. Readers
//! of ZooKeeper learn nothing, but its writers are trusted, as they are upstream. To limit that trust, the exchange
//! requires that no replica has a history and that no two share a key, which would indicate that the operator
//! distributes them.

use super::roster::{Entry, Roster};
use crate::daemon::exit::Failure;
use aurora_base::base64;
use aurora_net::host_key::{self, HostKey};
use aurora_net::keys::{self, KeyKind, SecretKey};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The key files next to the log.
#[derive(Clone, Debug)]
pub(crate) struct KeyFiles {
    pub(crate) replica: PathBuf,
    /// `None` if a flag specifies another file.
    pub(crate) agent: Option<PathBuf>,
}

pub(super) struct KeyExchange {
    files: KeyFiles,
    keypair: HostKey,
    /// The replica key, followed by the agent key if there is one.
    own_keys: Vec<u8>,
    /// The addresses of the ensemble, once the conditions for an exchange were met.
    members: BTreeSet<String>,
}

impl KeyExchange {
    pub(super) fn new(files: KeyFiles, replica_key: &SecretKey) -> Self {
        let mut own_keys = replica_key.bytes().to_vec();
        if let Some(Ok(key)) = files
            .agent
            .as_ref()
            .map(|file| keys::load(file, KeyKind::Agent))
        {
            own_keys.extend(key.bytes());
        }
        Self {
            files,
            keypair: SecretKey::random(KeyKind::Host).into(),
            own_keys,
            members: BTreeSet::new(),
        }
    }

    pub(super) fn public_key(&self) -> String {
        base64::encode(&hex::decode(self.keypair.public()).unwrap_or_default())
    }

    /// Sends or adopts keys. Returns the entry that replaces `own`, if it changes.
    pub(super) fn advance(
        &mut self,
        own: &Entry,
        roster: &Roster,
        size: usize,
    ) -> Result<Option<Entry>, Failure> {
        let Some((first, sender)) = roster.0.first_key_value() else {
            return Ok(None);
        };
        if *first == own.address() {
            return Ok(self.send(own, roster, size));
        }
        let holders = roster
            .0
            .values()
            .filter(|it| it.fingerprint == own.fingerprint);
        if roster.0.len() != size || holders.count() != 1 {
            return Ok(None);
        }
        let sealed = own
            .public_key
            .as_ref()
            .and_then(|key| sender.sealed_keys.get(key));
        let Some((replica, agent)) = sealed.and_then(|sealed| self.open(sealed)) else {
            return Ok(None);
        };
        // ORDER: the replica key last, because its fingerprint marks the exchange as complete.
        if let (Some(file), Some(key)) = (&self.files.agent, agent) {
            replace(file, &key)?;
        }
        replace(&self.files.replica, &replica)?;
        log::info!(
            "adopted the keys of {first} for the new ensemble; restart any agent on this host"
        );
        let mut entry = own.clone();
        (entry.fingerprint, entry.public_key) = (Some(replica.fingerprint()), None);
        Ok(Some(entry))
    }

    fn send(&mut self, own: &Entry, roster: &Roster, size: usize) -> Option<Entry> {
        let entries = || roster.0.values();
        let fingerprints: BTreeSet<_> = entries().map(|it| &it.fingerprint).collect();
        if self.members.is_empty()
            && roster.0.len() == size
            && fingerprints.len() == size
            && entries().all(|it| it.public_key.is_some())
        {
            self.members = roster.0.keys().cloned().collect();
        }
        // A recipient that restarts registers another public key.
        let recipients = entries()
            .skip(1)
            .filter(|it| self.members.contains(&it.address()));
        let sealed: BTreeMap<String, String> = recipients
            .filter_map(|it| it.public_key.clone())
            .filter(|key| !own.sealed_keys.contains_key(key))
            .filter_map(|key| self.seal(&key).map(|sealed| (key, sealed)))
            .collect();
        if sealed.is_empty() {
            return None;
        }
        log::info!(
            "sending this scheduler's keys to the new ensemble: {:?}",
            self.members
        );
        let mut entry = own.clone();
        entry.sealed_keys.extend(sealed);
        Some(entry)
    }

    fn seal(&self, public_key: &str) -> Option<String> {
        let public_key = hex::encode(base64::decode(public_key)?);
        host_key::seal(&public_key, &self.own_keys).map(|it| base64::encode(&it))
    }

    /// Returns the replica key and the agent key.
    fn open(&self, sealed: &str) -> Option<(SecretKey, Option<SecretKey>)> {
        let plain = self.keypair.unseal(&base64::decode(sealed)?)?;
        let (replica, agent) = plain.split_first_chunk()?;
        let agent = agent
            .try_into()
            .ok()
            .map(|bytes| SecretKey::from_bytes(KeyKind::Agent, bytes));
        Some((SecretKey::from_bytes(KeyKind::Replica, *replica), agent))
    }
}

/// Replaces a key file atomically, keeping the original as `NAME.replaced`.
fn replace(file: &Path, key: &SecretKey) -> Result<(), Failure> {
    // The key file may be a symlink to the package's key, which the local agent reads.
    let file = &file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let failed =
        |error: String| Failure::new(format!("cannot replace {}: {error}", file.display()));
    let backup = file.with_extension("key.replaced");
    if file.exists() && !backup.exists() {
        fs::hard_link(file, &backup).map_err(|error| failed(error.to_string()))?;
    }
    keys::replace(file, key).map_err(|error| failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;
    use aurora_zookeeper::member::Endpoint;

    /// Runs an exchange among replicas with these keys, of which the first `eligible` have no history. Returns the
    /// first byte of each replica's keys afterwards.
    fn exchange(seeds: [u8; 3], eligible: usize) -> Vec<[u8; 2]> {
        let temp = temp_dir("key-exchange");
        let file = |port, kind: &str| temp.path().join(format!("{port}-{kind}.key"));
        let mut roster = Roster::default();
        let mut exchanges = Vec::new();
        for (port, seed) in (1..).zip(seeds) {
            let (replica, agent) = (file(port, "replica"), file(port, "agent"));
            let key = SecretKey::from_bytes(KeyKind::Replica, [seed; 32]);
            keys::save(&replica, &key, None).unwrap();
            keys::save(
                &agent,
                &SecretKey::from_bytes(KeyKind::Agent, [seed + 10; 32]),
                None,
            )
            .unwrap();
            let mut entry = Entry::new(
                Endpoint {
                    host: "h".to_owned(),
                    port,
                },
                &key,
            );
            if usize::from(port) <= eligible {
                let files = KeyFiles {
                    replica,
                    agent: Some(agent),
                };
                let exchange = KeyExchange::new(files, &key);
                entry.public_key = Some(exchange.public_key());
                exchanges.push((entry.address(), exchange));
            }
            roster.0.insert(entry.address(), entry);
        }
        for (address, exchange) in &mut exchanges {
            if let Some(entry) = exchange.advance(&roster.0[&*address], &roster, 3).unwrap() {
                roster.0.insert(address.clone(), entry);
            }
        }
        let byte = |port, name, kind| keys::load(&file(port, name), kind).unwrap().bytes()[0];
        let both = |port| {
            [
                byte(port, "replica", KeyKind::Replica),
                byte(port, "agent", KeyKind::Agent),
            ]
        };
        (1..=3).map(both).collect()
    }

    #[test]
    fn new_ensemble_adopts_keys_of_first_replica() {
        assert_eq!(exchange([1, 2, 3], 3), [[1, 11]; 3]);
    }

    #[test]
    fn no_exchange_with_copied_key_or_history() {
        assert_eq!(exchange([1, 1, 3], 3), [[1, 11], [1, 11], [3, 13]]);
        assert_eq!(exchange([1, 2, 2], 3), [[1, 11], [2, 12], [2, 12]]);
        assert_eq!(exchange([1, 2, 3], 2), [[1, 11], [2, 12], [3, 13]]);
    }
}
