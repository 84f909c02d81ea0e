//! Source addresses of backend connections.
//!
//! Many services trust loopback clients, so the connections of a client from another machine use another address of
//! this host. Linux delivers them to a loopback destination too, so the backend may listen on loopback only.

use crate::control::Address;
use crate::timeouts;
use aurora_base::clock::Instant;
use nix::sys::socket::SockaddrStorage;
use std::net::{IpAddr, Ipv4Addr};

/// Where a client is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Local,
    /// On another machine, or unknown. It has connected to this address.
    Remote(IpAddr),
}

impl Origin {
    /// A client outside this host's network, whose connection has arrived from a local address.
    pub(crate) const ELSEWHERE: Self = Self::Remote(IpAddr::V4(Ipv4Addr::new(127, 255, 255, 1)));

    /// The tasks in private networks connect from the host's own addresses, which then prove nothing.
    pub(crate) fn of(peer: IpAddr, local: IpAddr, has_private_networks: bool) -> Self {
        let (peer, local) = (peer.to_canonical(), local.to_canonical());
        if peer.is_loopback() || peer == local && !has_private_networks {
            Self::Local
        } else {
            Self::Remote(local)
        }
    }
}

/// Whether a connection to `ip` has a loopback source address by default.
pub(crate) fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback() || ip.to_canonical().is_unspecified()
}

/// The addresses of this host.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    addresses: Vec<IpAddr>,
    expires: Instant,
    /// A backend that had no source address, until that is reported to the agent.
    pub(crate) unserved: Option<Address>,
    next_report: Instant,
}

impl Sources {
    /// Returns the source address for a loopback `backend`: `preferred` if it is suitable, or else any that is.
    pub(crate) fn pick(
        &mut self,
        preferred: IpAddr,
        backend: Address,
        now: Instant,
    ) -> Option<IpAddr> {
        // A link-local IPv6 address is valid only on its own interface.
        let is_suitable = |ip: &IpAddr| {
            let is_scoped = matches!(ip, IpAddr::V6(it) if it.is_unicast_link_local());
            ip.is_ipv4() == backend.0.is_ipv4() && !is_loopback(*ip) && !is_scoped
        };
        if is_suitable(&preferred) {
            return Some(preferred);
        }
        if now >= self.expires {
            self.addresses = host_addresses();
            self.expires = now + timeouts::RETRY_INTERVAL;
        }
        let found = self.addresses.iter().copied().find(is_suitable);
        if found.is_none() && now >= self.next_report {
            (self.unserved, self.next_report) =
                (Some(backend), now + timeouts::SOURCE_REPORT_INTERVAL);
        }
        found
    }
}

/// Returns the addresses of this host's interfaces.
pub fn host_addresses() -> Vec<IpAddr> {
    let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
    interfaces.filter_map(|it| ip_of(&it.address?)).collect()
}

fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|it| it.ip().into());
    v4.or(address.as_sockaddr_in6().map(|it| it.ip().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_with_an_address_of_this_host_are_local() {
        for (peer, local, remote) in [
            ("127.0.0.1", "127.0.1.1", None),
            ("::1", "::1", None),
            ("::ffff:127.0.0.1", "::ffff:127.0.0.2", None),
            ("192.0.2.1", "192.0.2.1", None),
            ("192.0.2.2", "192.0.2.1", Some("192.0.2.1")),
            ("::ffff:192.0.2.2", "::ffff:192.0.2.1", Some("192.0.2.1")),
            ("2001:db8::2", "2001:db8::1", Some("2001:db8::1")),
            // Another forwarder, or DNAT to a loopback port.
            ("192.0.2.1", "127.0.0.1", Some("127.0.0.1")),
        ] {
            let expected = remote.map_or(Origin::Local, |it| Origin::Remote(it.parse().unwrap()));
            let origin = Origin::of(peer.parse().unwrap(), local.parse().unwrap(), false);
            assert_eq!(origin, expected, "{peer} to {local}");
        }
        let own = "192.0.2.1".parse().unwrap();
        assert_eq!(Origin::of(own, own, true), Origin::Remote(own));
    }
}
