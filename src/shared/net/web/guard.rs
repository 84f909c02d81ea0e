//! Restricts the destinations of a job's URLs: those of its notifications and of its SLA coordinator.
//!
//! The request comes from the leader, so it could reach targets that only that host can: services that trust loopback,
//! ports behind its firewall, and the cloud metadata service with the host's credentials.

use aurora_base::advice::set_setting;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Metadata services outside the link-local ranges: Alibaba, Azure and Oracle.
const METADATA_V4: [Ipv4Addr; 3] = [
    Ipv4Addr::new(100, 100, 100, 200),
    Ipv4Addr::new(168, 63, 129, 16),
    Ipv4Addr::new(192, 0, 0, 192),
];
/// The first 32 bits of the IPv6 metadata services of AWS and Google.
const METADATA_V6: [[u16; 2]; 2] = [[0xfd00, 0xec2], [0xfd20, 0xce]];

/// The error for a forbidden address. It names only the address class, because the address may be secret.
#[derive(Debug)]
pub struct Forbidden {
    class: &'static str,
    allowed: Vec<SocketAddr>,
}

impl std::fmt::Display for Forbidden {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let others = String::from_iter(
            self.allowed
                .iter()
                .flat_map(|it| [",".to_owned(), it.to_string()]),
        );
        let command = set_setting("notify_allowed_addresses", format!("IP:PORT{others}"));
        write!(
            f,
            "the URL resolves to {}; to permit it, run: {command}",
            self.class
        )
    }
}

impl std::error::Error for Forbidden {}

/// An address filter that permits other hosts and the listed exceptions.
#[derive(Debug)]
pub struct Guard {
    /// The setting `notify_allowed_addresses`.
    allowed: Vec<SocketAddr>,
    permits_own_host: bool,
}

impl Guard {
    /// Creates a guard that rejects every restricted address except the `allowed` ones.
    pub fn new(allowed: Vec<SocketAddr>) -> Self {
        Self {
            allowed,
            permits_own_host: false,
        }
    }

    /// Also permits this host, except at a link-local or metadata address.
    pub fn permit_own_host(self) -> Self {
        Self {
            permits_own_host: true,
            ..self
        }
    }

    fn verdict(
        &self,
        address: SocketAddr,
        is_own: impl Fn(IpAddr) -> bool,
    ) -> Result<(), Forbidden> {
        let ip = address.ip().to_canonical();
        let is_same = |it: &SocketAddr| it.ip().to_canonical() == ip && it.port() == address.port();
        if self.allowed.iter().any(is_same) {
            return Ok(());
        }
        // Servers print `http://0.0.0.0:PORT` as their URL, which Linux connects to loopback.
        if self.permits_own_host && (ip.is_loopback() || ip.is_unspecified()) {
            return Ok(());
        }
        let ip = embedded_ipv4(ip).map_or(ip, IpAddr::V4);
        let forbidden = |class| Forbidden {
            class,
            allowed: self.allowed.clone(),
        };
        match restricted_class(ip) {
            Some(class) => Err(forbidden(class)),
            None if !self.permits_own_host && is_own(ip) => {
                Err(forbidden("an address of the scheduler's host"))
            }
            None => Ok(()),
        }
    }

    /// Checks one result of name resolution.
    pub(super) fn check(&self, address: SocketAddr) -> Result<(), ureq::Error> {
        let verdict = self.verdict(address, is_own);
        verdict.map_err(|error| ureq::Error::Other(error.into()))
    }
}

/// Detects local addresses by binding to them. Listing interfaces needs netlink, which the systemd unit forbids.
fn is_own(ip: IpAddr) -> bool {
    let is_foreign = |error: std::io::Error| {
        error.kind() == ErrorKind::AddrNotAvailable
            || error.raw_os_error() == Some(nix::errno::Errno::EAFNOSUPPORT as i32)
    };
    !UdpSocket::bind((ip, 0)).is_err_and(is_foreign)
}

/// Returns the IPv4 destination of a NAT64 or 6to4 address.
fn embedded_ipv4(ip: IpAddr) -> Option<Ipv4Addr> {
    let IpAddr::V6(ip) = ip else {
        return None;
    };
    match ip.segments() {
        [0x64, 0xff9b, .., high, low] | [0x2002, high, low, ..] => {
            Some(Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low)))
        }
        _ => None,
    }
}

fn restricted_class(ip: IpAddr) -> Option<&'static str> {
    let is_metadata_v6 = |ip: Ipv6Addr| METADATA_V6.iter().any(|it| ip.segments().starts_with(it));
    let (is_link_local, is_metadata, is_reserved) = match ip {
        IpAddr::V4(ip) => (
            ip.is_link_local(),
            METADATA_V4.contains(&ip),
            matches!(ip.octets()[0], 0 | 240..),
        ),
        IpAddr::V6(ip) => (
            ip.is_unicast_link_local(),
            is_metadata_v6(ip),
            ip.segments()[0] == 0,
        ),
    };
    let classes = [
        (ip.is_loopback(), "a loopback address"),
        (is_link_local, "a link-local address"),
        (is_metadata, "a cloud metadata service"),
        (is_reserved || ip.is_multicast(), "a reserved address"),
    ];
    classes
        .into_iter()
        .find_map(|(is_match, class)| is_match.then_some(class))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Classifies an address without opening a socket.
    fn verdict(address: &str) -> &'static str {
        let guard = Guard::new(vec!["127.0.0.1:8065".parse().unwrap()]);
        let is_own = |ip: IpAddr| ip == IpAddr::from([10, 0, 0, 1]);
        let verdict = guard.verdict(address.parse().unwrap(), is_own);
        verdict.map_or_else(|it| it.class, |()| "allowed")
    }

    #[test]
    fn permitting_the_own_host_keeps_the_other_restrictions() {
        let guard = Guard::new(vec!["169.254.1.1:81".parse().unwrap()]).permit_own_host();
        // With `ip_nonlocal_bind`, every address appears to be local.
        let permits = |address: &str| guard.verdict(address.parse().unwrap(), |_| true).is_ok();
        for address in "127.0.0.1:80 [::1]:80 0.0.0.0:80 10.0.0.1:80 169.254.1.1:81".split(' ') {
            assert!(permits(address), "{address}");
        }
        for address in
            "169.254.1.1:80 [fd00:ec2::254]:80 224.0.0.1:80 [64:ff9b::7f00:1]:80".split(' ')
        {
            assert!(!permits(address), "{address}");
        }
    }

    #[test]
    fn addresses_are_classified_in_every_notation() {
        for (expected, addresses) in [
            (
                "loopback",
                "127.0.0.1:80 127.9.9.9:8065 [::1]:8065 [::ffff:127.0.0.1]:80",
            ),
            ("loopback", "[64:ff9b::7f00:1]:80 [2002:7f00:1::]:80"),
            (
                "link-local",
                "169.254.1.1:80 [fe80::1]:80 [::ffff:169.254.1.1]:80",
            ),
            (
                "metadata",
                "100.100.100.200:80 168.63.129.16:80 [fd00:ec2::254]:80",
            ),
            (
                "reserved",
                "0.0.0.0:80 0.1.2.3:80 [::]:80 [::127.0.0.1]:80 255.255.255.255:80",
            ),
            ("reserved", "224.0.0.1:80 [ff02::1]:80 [::ffff:0.0.0.0]:80"),
            (
                "scheduler's host",
                "10.0.0.1:80 [::ffff:10.0.0.1]:80 [64:ff9b::a00:1]:80",
            ),
            (
                "allowed",
                "10.0.0.2:80 192.0.2.1:443 [2001:db8::1]:443 [fd12::1]:80",
            ),
            (
                "allowed",
                "127.0.0.1:8065 [::ffff:127.0.0.1]:8065 [64:ff9b::c000:201]:443",
            ),
        ] {
            for address in addresses.split(' ') {
                assert!(
                    verdict(address).contains(expected),
                    "{address}: {}",
                    verdict(address)
                );
            }
        }
    }
}
