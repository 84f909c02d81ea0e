//! Hosts, ports and URL fragments as they appear in flags, configuration files and headers.
//!
//! The URL of an outgoing request is parsed by `http::Uri`, like the request itself. The types here also accept
//! what it rejects: a missing scheme, a bare IPv6 address, a wildcard.

use std::fmt;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};

/// A host name or IP address with an optional port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostPort<'a> {
    /// The host; an IPv6 address has no brackets.
    pub host: &'a str,
    /// The port, if there is one.
    pub port: Option<u16>,
}

impl<'a> HostPort<'a> {
    /// Combines a host, with or without brackets, and a port.
    pub fn new(host: &'a str, port: u16) -> Self {
        let (host, port) = (strip_brackets(host), Some(port));
        Self { host, port }
    }

    /// Parses `host`, `host:port`, `[IPv6]`, `[IPv6]:port` or a bare IPv6 address. Returns `None` for an invalid
    /// port. The host is not checked: see [`Self::has_valid_host`].
    pub fn parse(text: &'a str) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port),
            _ => (text, ""),
        };
        if port.is_empty() {
            let host = strip_brackets(host);
            return Some(Self { host, port: None });
        }
        Some(Self::new(host, port.parse().ok()?))
    }

    /// Parses text in which the port is mandatory, so the last colon starts it even after a bare IPv6 address.
    pub fn parse_with_port(text: &'a str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        Some(Self::new(host, port.parse().ok()?))
    }

    /// Whether the host is not empty and has only the characters of host names and IP addresses.
    pub fn has_valid_host(&self) -> bool {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || ".-_:".contains(c);
        !self.host.is_empty() && self.host.chars().all(is_valid)
    }

    /// Resolves the host; empty if that fails. May block on DNS.
    pub fn resolve(&self) -> impl Iterator<Item = SocketAddr> + use<> {
        let found = (self.host, self.port.unwrap_or(0)).to_socket_addrs();
        found.unwrap_or_default()
    }
}

impl fmt::Display for HostPort<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]", self.host)?;
        } else {
            f.write_str(self.host)?;
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

/// The parts of `scheme://authority/rest`, `//authority/rest` or `authority/rest`, not validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UrlParts<'a> {
    /// The scheme, if there is one.
    pub scheme: Option<&'a str>,
    /// User info, host and port.
    pub authority: &'a str,
    /// Path, query and fragment.
    pub rest: &'a str,
}

impl<'a> UrlParts<'a> {
    pub fn split(url: &'a str) -> Self {
        const DELIMITERS: [char; 3] = ['/', '?', '#'];
        let (scheme, after) = match url.split_once("://") {
            Some((scheme, after)) if !scheme.contains(DELIMITERS) => (Some(scheme), after),
            _ => (None, url.strip_prefix("//").unwrap_or(url)),
        };
        let (authority, rest) = after.split_at(after.find(DELIMITERS).unwrap_or(after.len()));
        Self {
            scheme,
            authority,
            rest,
        }
    }

    /// Returns the authority without user info; `None` if its port is invalid.
    pub fn host_port(&self) -> Option<HostPort<'a>> {
        HostPort::parse(self.authority.rsplit('@').next()?)
    }
}

/// Removes the brackets around an IPv6 address.
pub fn strip_brackets(host: &str) -> &str {
    let inner = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    inner.unwrap_or(host)
}

/// Whether `host` is `localhost` or a loopback address. Never uses DNS, so security decisions may rely on it.
pub fn is_loopback(host: &str) -> bool {
    let address = strip_brackets(host).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
}

/// Whether `host` resolves to the address of a local interface. May block on DNS.
pub fn resolves_to_local_host(host: &str) -> bool {
    // Only local addresses can be bound.
    let is_local = |it: SocketAddr| !it.ip().is_unspecified() && UdpSocket::bind(it).is_ok();
    HostPort::new(host, 0).resolve().any(is_local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_are_parsed_and_formatted() {
        for (text, host, port, formatted) in [
            ("a_b.example", "a_b.example", None, "a_b.example"),
            ("a:80", "a", Some(80), "a:80"),
            ("a:", "a", None, "a"),
            ("[::1]", "::1", None, "[::1]"),
            ("[::1]:80", "::1", Some(80), "[::1]:80"),
            ("fd00::1:80", "fd00::1:80", None, "[fd00::1:80]"),
        ] {
            let parsed = HostPort::parse(text).unwrap();
            assert_eq!(parsed, HostPort { host, port });
            assert_eq!(parsed.to_string(), formatted);
            assert!(parsed.has_valid_host(), "{text}");
        }
        for text in ["a:b", "a:65536", "[::1]:-1"] {
            assert_eq!(HostPort::parse(text), None, "{text}");
        }
        for text in ["", ":80", "a b", "[::1", "$(x)"] {
            assert!(!HostPort::parse(text).unwrap().has_valid_host(), "{text}");
        }
        assert_eq!(
            HostPort::parse_with_port("::1:80"),
            Some(HostPort::new("[::1]", 80))
        );
        assert_eq!(HostPort::parse_with_port("[::1]"), None);
    }

    #[test]
    fn urls_are_split_with_or_without_a_scheme() {
        for (url, scheme, authority, rest) in [
            ("http://u:p@a:1/x?y", Some("http"), "u:p@a:1", "/x?y"),
            ("//[::1]?x", None, "[::1]", "?x"),
            ("a:1/to/http://b", None, "a:1", "/to/http://b"),
            ("/x", None, "", "/x"),
        ] {
            assert_eq!(
                UrlParts::split(url),
                UrlParts {
                    scheme,
                    authority,
                    rest
                }
            );
        }
        let url = UrlParts::split("http://localhost:1@a:2#@localhost");
        assert_eq!(url.host_port(), Some(HostPort::new("a", 2)));
    }

    #[test]
    fn names_that_look_like_loopback_addresses_are_not_loopback() {
        for host in ["localhost", "LocalHost", "127.9.9.9", "::1", "[::1]"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in [
            "127.example.com",
            "127.0.0.1.example.com",
            "localhost.example",
            "0.0.0.0",
            "",
        ] {
            assert!(!is_loopback(host), "{host}");
        }
    }
}
