//! IP networks in CIDR notation, and the distinction between public and private addresses.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// An IP network, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpNetwork {
    address: IpAddr,
    prefix_bits: u32,
}

impl IpNetwork {
    /// Returns `None` if the prefix is longer than the address.
    pub fn new(address: IpAddr, prefix_bits: u32) -> Option<Self> {
        (prefix_bits <= address_bits(address)).then_some(Self {
            address,
            prefix_bits,
        })
    }

    /// Parses `ADDRESS` or `ADDRESS/BITS`.
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once('/') {
            Some((address, bits)) => Self::new(address.parse().ok()?, bits.parse().ok()?),
            None => text.parse::<IpAddr>().ok().map(Self::from),
        }
    }

    /// Whether `address` is in the network. An address of the other family never is.
    pub fn contains(&self, address: IpAddr) -> bool {
        let differing = match (address, self.address) {
            (IpAddr::V4(a), IpAddr::V4(b)) => u128::from(a.to_bits() ^ b.to_bits()),
            (IpAddr::V6(a), IpAddr::V6(b)) => a.to_bits() ^ b.to_bits(),
            _ => return false,
        };
        let host_bits = address_bits(address) - self.prefix_bits;
        differing.checked_shr(host_bits).unwrap_or(0) == 0
    }
}

impl From<IpAddr> for IpNetwork {
    fn from(address: IpAddr) -> Self {
        Self {
            address,
            prefix_bits: address_bits(address),
        }
    }
}

impl fmt::Display for IpNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_bits)
    }
}

/// Whether an address is outside the loopback, private, shared (100.64.0.0/10), unique local and link-local ranges.
pub fn is_public(address: IpAddr) -> bool {
    // A dual-stack listener reports IPv4 peers as IPv6 addresses.
    let is_local = match address.to_canonical() {
        IpAddr::V4(ip) => {
            let is_shared = matches!(ip.octets(), [100, 64..128, ..]);
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    };
    !is_local
}

/// Returns the addresses from which this host connects to the internet. No packet is sent. Unlike a list of the
/// interfaces, this needs no netlink socket, which the scheduler's systemd unit forbids.
pub fn default_source_addresses() -> Vec<IpAddr> {
    let source = |any: IpAddr, destination: IpAddr| {
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect((destination, 9)).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    // These addresses are reserved for documentation, so only the default route covers them.
    let v4 = Ipv4Addr::new(198, 51, 100, 1);
    let v6 = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);
    let mut addresses = Vec::new();
    addresses.extend(source(Ipv4Addr::UNSPECIFIED.into(), v4.into()));
    addresses.extend(source(Ipv6Addr::UNSPECIFIED.into(), v6.into()));
    addresses
}

/// The public networks whose anonymous callers are served (`-allow_public_networks`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PublicNetworks {
    #[default]
    All,
    Only(Vec<IpNetwork>),
}

impl PublicNetworks {
    /// Whether `address` is private, or in one of these networks.
    pub fn admits(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        match self {
            Self::All => true,
            Self::Only(networks) => {
                !is_public(address) || networks.iter().any(|it| it.contains(address))
            }
        }
    }

    /// Returns the form that agents receive and store. `None` means all networks.
    pub fn to_list(&self) -> Option<Vec<String>> {
        match self {
            Self::All => None,
            Self::Only(networks) => Some(networks.iter().map(ToString::to_string).collect()),
        }
    }

    /// The inverse of [`PublicNetworks::to_list`].
    pub fn from_list(list: Option<&[String]>) -> Self {
        match list {
            None => Self::All,
            Some(list) => Self::Only(list.iter().filter_map(|it| IpNetwork::parse(it)).collect()),
        }
    }
}

fn address_bits(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_addresses_are_admitted_only_if_listed() {
        let list = ["198.51.100.0/24", "2001:db8:1::7"].map(str::to_owned);
        let networks = PublicNetworks::from_list(Some(&list));
        assert_eq!(
            PublicNetworks::from_list(networks.to_list().as_deref()),
            networks
        );
        let admitted = "127.0.0.2 ::1 10.1.2.3 172.31.0.1 192.168.1.1 100.64.0.0 100.127.255.255 169.254.1.1 fd00::1 \
                        fe80::1 ::ffff:10.0.0.1 198.51.100.9 ::ffff:198.51.100.9 2001:db8:1::7";
        for address in admitted.split(' ') {
            assert!(networks.admits(address.parse().unwrap()), "{address}");
        }
        let rejected = "172.32.0.1 100.63.255.255 100.128.0.0 203.0.113.1 ::ffff:203.0.113.1 2001:db8:1::8 \
                        64:ff9b::a00:1";
        for address in rejected.split(' ') {
            assert!(!networks.admits(address.parse().unwrap()), "{address}");
            assert!(PublicNetworks::All.admits(address.parse().unwrap()));
        }
    }

    #[test]
    fn networks_contain_their_addresses() {
        for (network, address, expected) in [
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            ("10.0.0.0/9", "10.127.0.1", true),
            ("10.0.0.0/9", "10.128.0.1", false),
            ("::/0", "fd00::1", true),
            ("::/0", "10.0.0.1", false),
        ] {
            let parsed = IpNetwork::parse(network).unwrap();
            let found = parsed.contains(address.parse().unwrap());
            assert_eq!(found, expected, "{address} in {network}");
        }
        for invalid in ["", "localhost", "10.0.0.0/33", "::1/129", "10.0.0.0/"] {
            assert_eq!(IpNetwork::parse(invalid), None, "{invalid}");
        }
    }
}
