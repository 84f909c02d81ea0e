//! Decides which keys open a link, and which open links may continue.
//!
//! Each pair of hosts has a key of its own, which no rotation changes. The key that all hosts share is the fallback for
//! a host without a host key, and for one that has joined since the other side's last route table. It identifies
//! nobody, so once it is replaced, it works only with the addresses of the remaining hosts.

use crate::control::Host;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::SecretValue;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The key of one link.
#[derive(Clone, Debug)]
pub(crate) struct LinkKey {
    /// The ID of the pair of hosts; `None` for a shared key.
    pub(crate) pair: Option<u64>,
    pub(crate) secret: SecretValue,
}

/// The keys that open links at one moment.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    pub(crate) pairs: Arc<BTreeMap<u64, SecretValue>>,
    pub(crate) shared: Vec<SecretValue>,
}

impl Keys {
    /// Returns the keys to try for a host, the preferred one first.
    pub(crate) fn candidates(&self, pair: Option<u64>) -> impl Iterator<Item = LinkKey> {
        let own = pair.and_then(|it| self.pairs.get(&it)).map(|it| (pair, it));
        let shared = self.shared.iter().map(|it| (None, it));
        own.into_iter().chain(shared).map(|(pair, secret)| LinkKey {
            pair,
            secret: secret.clone(),
        })
    }
}

/// What the agent has reported about the cluster.
#[derive(Debug, Default)]
pub(crate) struct Trust {
    pairs: Arc<BTreeMap<u64, SecretValue>>,
    /// `None` if the leader lists no hosts. No link is closed then.
    addresses: Option<BTreeSet<IpAddr>>,
    shared: Vec<SecretValue>,
    /// The previous shared keys, with their expiry.
    replaced: Vec<(SecretValue, Instant)>,
}

impl Trust {
    pub(crate) fn set_shared(&mut self, keys: Vec<SecretValue>, now: Instant) {
        // An agent that cannot read its key sends none. Keep the current keys, so that links keep working.
        if keys.is_empty() {
            return;
        }
        let previous = std::mem::replace(&mut self.shared, keys).into_iter();
        self.replaced
            .extend(previous.map(|it| (it, now + timeouts::KEY_OVERLAP)));
        self.replaced
            .retain(|(key, expiry)| now < *expiry && !self.shared.contains(key));
    }

    pub(crate) fn set_hosts(&mut self, hosts: Vec<Host>) {
        let addresses = hosts
            .iter()
            .flat_map(|it| &it.addresses)
            .map(|it| it.0.ip());
        self.addresses = (!hosts.is_empty()).then(|| addresses.collect());
        self.pairs = Arc::new(hosts.into_iter().filter_map(|it| it.key).collect());
    }

    pub(crate) fn keys(&self, now: Instant) -> Keys {
        let replaced = self.replaced.iter().filter(|(_, expiry)| now < *expiry);
        let shared = self.shared.iter().chain(replaced.map(|(key, _)| key));
        Keys {
            pairs: Arc::clone(&self.pairs),
            shared: shared.cloned().collect(),
        }
    }

    /// Whether a link with this key and peer belongs to a removed host.
    pub(crate) fn is_revoked(&self, key: &LinkKey, peer: impl FnOnce() -> Option<IpAddr>) -> bool {
        let Some(addresses) = &self.addresses else {
            return false;
        };
        match key.pair {
            Some(pair) => !self.pairs.contains_key(&pair),
            None if self.shared.contains(&key.secret) => false,
            None => peer().is_some_and(|it| !addresses.contains(&it.to_canonical())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::key;

    #[test]
    fn replaced_key_expires() {
        let (mut trust, start) = (Trust::default(), Instant::ZERO);
        for keys in [vec![key(1)], vec![key(2)], vec![]] {
            trust.set_shared(keys, start);
        }
        trust.set_shared(vec![key(2)], start + timeouts::KEY_OVERLAP / 2);
        assert_eq!(
            trust.keys(start + timeouts::KEY_OVERLAP / 2).shared,
            [key(2), key(1)]
        );
        assert_eq!(trust.keys(start + timeouts::KEY_OVERLAP).shared, [key(2)]);
    }
}
