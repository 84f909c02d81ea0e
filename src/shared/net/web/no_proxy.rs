//! `no_proxy`: servers that are contacted without a proxy.

use crate::network::IpNetwork;
use aurora_base::address::{HostPort, strip_brackets};
use std::net::IpAddr;

/// The entries of the list. As in curl, `example.org` and `.example.org` match the domain and its subdomains, addresses
/// may be CIDR networks, and entries are separated by commas or whitespace. Unlike in curl, an entry may include a
/// port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct NoProxy(Vec<String>);

impl NoProxy {
    pub(super) fn new(list: &str) -> Self {
        let parts = list.split(|it: char| it == ',' || it.is_whitespace());
        let entries = parts.filter(|it| !it.is_empty());
        Self(entries.map(str::to_ascii_lowercase).collect())
    }

    /// Returns whether a host, as written in a URL, is on the list.
    pub(super) fn has(&self, host: &str, port: Option<u16>) -> bool {
        let host = strip_brackets(host).to_ascii_lowercase();
        let mut entries = self.0.iter().filter_map(|entry| HostPort::parse(entry));
        entries.any(|entry| {
            let is_port = entry.port.is_none() || entry.port == port;
            is_port && (entry.host == "*" || is_covered(&host, entry.host))
        })
    }
}

fn is_covered(host: &str, entry: &str) -> bool {
    if let Ok(address) = host.parse::<IpAddr>() {
        let (network, bits) = match entry.split_once('/') {
            Some((network, bits)) => (network, Some(bits)),
            None => (entry, None),
        };
        let Ok(network) = strip_brackets(network).parse::<IpAddr>() else {
            return false;
        };
        return match bits.map(str::parse) {
            // In curl, `/0` matches only the address itself.
            None | Some(Ok(0)) => network == address,
            Some(Ok(bits)) => IpNetwork::new(network, bits).is_some_and(|it| it.contains(address)),
            Some(Err(_)) => false,
        };
    }
    let host = host.strip_suffix('.').unwrap_or(host);
    let entry = entry.strip_prefix('*').unwrap_or(entry);
    let entry = entry.strip_suffix('.').unwrap_or(entry);
    let entry = entry.strip_prefix('.').unwrap_or(entry);
    match host.strip_suffix(entry) {
        Some(rest) => !entry.is_empty() && (rest.is_empty() || rest.ends_with('.')),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_matches_like_curl() {
        for (list, host, is_bypassed) in [
            ("example.org", "example.org", true),
            ("example.org", "www.example.org", true),
            (".example.org", "example.org", true),
            ("*.example.org", "www.example.org", true),
            ("EXAMPLE.org.", "www.Example.Org.", true),
            ("ample.org", "example.org", false),
            ("www.example.org", "example.org", false),
            ("other, example.org", "example.org", true),
            ("other example.org", "example.org", true),
            ("*", "example.org", true),
            ("", "example.org", false),
            (" , .", "example.org", false),
            ("example.org:80", "example.org", true),
            ("example.org:81", "example.org", false),
            ("10.1.2.3", "10.1.2.3", true),
            ("10.0.0.0/8", "10.1.2.3", true),
            ("10.0.0.0/16", "10.1.2.3", false),
            ("10.1.2.3/32", "10.1.2.3", true),
            ("10.1.2.3/33", "10.1.2.3", false),
            ("0.0.0.0/0", "10.1.2.3", false),
            ("2.3", "10.1.2.3", false),
            ("10.0.0.0/8", "10.example.org", false),
            ("10.1.2.3:80", "10.1.2.3", true),
            ("::1", "[::1]", true),
            ("[::1]:80", "[::1]", true),
            ("[::1]:81", "[::1]", false),
            ("fd00::/8", "[fd12::1]", true),
            ("fd00::/8", "[fe80::1]", false),
            ("::/0", "[fe80::1]", false),
        ] {
            let spared = NoProxy::new(list);
            assert_eq!(spared.has(host, Some(80)), is_bypassed, "{list}: {host}");
        }
    }
}
