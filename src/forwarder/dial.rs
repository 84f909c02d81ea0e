//! Opens connections to backends: selects the network, the source address and the keys.

use crate::control::Backend;
use crate::dummy;
use crate::networks::Networks;
use crate::socket::{Socket, tcp_socket};
use crate::source::{self, Origin, Sources};
use aurora_base::clock::Instant;
use aurora_model::{SecretValue, TaskId};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

/// How long a key stays valid after the agent has replaced it, because hosts do not all get a new key at once. A
/// removed host has it too.
const KEY_OVERLAP: Duration = Duration::from_secs(30);

/// What the forwarder needs to reach its backends.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    pub(crate) sources: Sources,
    pub(crate) networks: Networks,
    /// The ready tasks of this host, by task and exposed port.
    pub(crate) targets: BTreeMap<(TaskId, u16), Backend>,
    /// The keys for links, with their expiry.
    keys: Vec<(SecretValue, Instant)>,
}

impl Dialer {
    pub(crate) fn set_keys(&mut self, keys: Vec<SecretValue>, now: Instant) {
        // An agent that cannot read its key does not interrupt traffic.
        if !keys.is_empty() {
            let previous = std::mem::take(&mut self.keys).into_iter();
            let previous = previous.filter(|(key, expiry)| now < *expiry && !keys.contains(key));
            let previous: Vec<_> = previous
                .map(|(key, it)| (key, it.min(now + KEY_OVERLAP)))
                .collect();
            self.keys = keys
                .into_iter()
                .map(|it| (it, Instant::NEVER))
                .chain(previous)
                .collect();
        }
    }

    pub(crate) fn keys(&self, now: Instant) -> Vec<SecretValue> {
        let valid = self.keys.iter().filter(|(_, expiry)| now < *expiry);
        valid.map(|(key, _)| key.clone()).collect()
    }

    /// Returns the source address for a client: `None` if there is none, and `Some(None)` for the kernel's choice.
    pub(crate) fn source(
        &mut self,
        backend: &Backend,
        origin: Origin,
        now: Instant,
    ) -> Option<Option<IpAddr>> {
        let ip = backend.address.0.ip();
        match origin {
            _ if backend.is_private => Some(Some(dummy::like(ip))),
            Origin::Remote(local) if source::is_loopback(ip) && backend.link_port.is_none() => {
                self.sources.pick(local, backend.address, now).map(Some)
            }
            Origin::Local | Origin::Remote(_) => Some(None),
        }
    }

    /// Starts connecting to the backend, or to the link port of its host.
    pub(crate) fn connect(
        &mut self,
        backend: &Backend,
        origin: Origin,
        now: Instant,
    ) -> io::Result<Socket> {
        let source = self
            .source(backend, origin, now)
            .ok_or(io::ErrorKind::AddrNotAvailable)?;
        let mut address = backend.address.0;
        address.set_port(backend.link_port.unwrap_or(address.port()));
        let socket = match backend.task.as_ref().filter(|_| backend.is_private) {
            Some(task) => self.networks.socket(task, address.is_ipv6())?,
            None => tcp_socket(address.is_ipv6())?,
        };
        let socket = Socket::connect(socket, address, source)?;
        if origin != Origin::Local && backend.link_port.is_none() {
            socket.reject_loopback_source()?;
        }
        Ok(socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::key;

    #[test]
    fn replaced_key_expires() {
        let (mut dialer, start) = (Dialer::default(), Instant::ZERO);
        for (keys, at) in [
            (vec![key(1)], start),
            (vec![key(2)], start),
            (vec![], start),
        ] {
            dialer.set_keys(keys, at);
        }
        dialer.set_keys(vec![key(2)], start + KEY_OVERLAP / 2);
        assert_eq!(dialer.keys(start + KEY_OVERLAP / 2), [key(2), key(1)]);
        assert_eq!(dialer.keys(start + KEY_OVERLAP), [key(2)]);
    }
}
