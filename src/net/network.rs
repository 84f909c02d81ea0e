//! IP networks in CIDR notation.

use std::net::IpAddr;

/// An IP network, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpNetwork {
    address: IpAddr,
    prefix_bits: u32,
}

impl IpNetwork {
    /// Returns `None` if the prefix is longer than the address.
    pub fn new(address: IpAddr, prefix_bits: u32) -> Option<Self> {
        (prefix_bits <= width(address)).then_some(Self {
            address,
            prefix_bits,
        })
    }

    /// Parses `ADDRESS` or `ADDRESS/BITS`.
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once('/') {
            Some((address, bits)) => Self::new(address.parse().ok()?, bits.parse().ok()?),
            None => text.parse().ok().and_then(|it| Self::new(it, width(it))),
        }
    }

    /// Whether `address` is in the network. An address of the other family never is.
    pub fn contains(&self, address: IpAddr) -> bool {
        let differing = match (address, self.address) {
            (IpAddr::V4(a), IpAddr::V4(b)) => u128::from(a.to_bits() ^ b.to_bits()),
            (IpAddr::V6(a), IpAddr::V6(b)) => a.to_bits() ^ b.to_bits(),
            _ => return false,
        };
        let host_bits = width(address) - self.prefix_bits;
        differing.checked_shr(host_bits).unwrap_or(0) == 0
    }
}

fn width(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}

#[cfg(test)]
mod tests {
    use super::*;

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
