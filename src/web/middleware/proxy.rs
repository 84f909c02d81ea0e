//! Reverse proxy support: the client's address, scheme and host from `X-Forwarded-*`, and a sub-path.
//!
//! The scheduler that receives a request resolves these headers once. Routes and pages then use root-relative paths,
//! and [`apply_prefix`] adds the sub-path to the response.

use aurora_base::address::HostPort;
use aurora_net::http1::{Body, Headers, Request, Response};
use aurora_net::network::IpNetwork;
use std::net::{IpAddr, SocketAddr};

const FOR: &str = "x-forwarded-for";
const PROTO: &str = "x-forwarded-proto";
const HOST: &str = "x-forwarded-host";
const PREFIX: &str = "x-forwarded-prefix";

/// Headers that show that a request passed through a proxy.
const PROXY_HEADERS: [&str; 6] = [FOR, PROTO, HOST, PREFIX, "forwarded", "x-real-ip"];

/// The attributes in which pages put URLs.
const LINK_ATTRIBUTES: [&str; 4] = [" href", " src", " action", " data-source"];

/// The peers whose `X-Forwarded-*` headers are trusted (`-trusted_proxies`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustedProxies(pub Vec<IpNetwork>);

impl TrustedProxies {
    /// Rewrites `request` as if the proxy's client had sent it: its peer and its `Host`. Of the proxy headers, only a
    /// trusted and valid `X-Forwarded-Prefix` remains.
    pub fn resolve(&self, request: &mut Request) {
        let is_proxy_header =
            |name: &str| PROXY_HEADERS.iter().any(|it| it.eq_ignore_ascii_case(name));
        let (headers, peer) = (&request.headers, &mut request.peer);
        if !headers.iter().any(|(name, _)| is_proxy_header(name)) {
            return;
        }
        // Clients of a proxy in front of the local socket must not inherit the proxy's Unix user.
        peer.uid = None;
        let (mut host, mut prefix) = (None, None);
        if let Some(proxy) = peer.address.filter(|it| self.contains(it.ip())) {
            peer.address = Some(
                self.client(headers)
                    .map_or(proxy, |it| SocketAddr::new(it, 0)),
            );
            if let Some(scheme) = last_value(headers, PROTO) {
                peer.tls = scheme.eq_ignore_ascii_case("https");
            }
            host = last_value(headers, HOST)
                .filter(|it| HostPort::parse(it).is_some_and(|it| it.has_valid_host()));
            prefix = last_value(headers, PREFIX).and_then(valid_prefix);
        }
        let is_replaced = |name: &str| host.is_some() && name.eq_ignore_ascii_case("host");
        request.headers = (headers.iter())
            .filter(|(name, _)| !is_proxy_header(name) && !is_replaced(name))
            .chain(host.map(|it| ("host", it)))
            .chain(prefix.map(|it| (PREFIX, it)))
            .collect();
    }

    fn contains(&self, address: IpAddr) -> bool {
        // A dual-stack listener reports IPv4 peers as IPv6 addresses.
        self.0.iter().any(|it| it.contains(address.to_canonical()))
    }

    /// Returns the rightmost address that is not a trusted proxy. The client controls everything to its left.
    fn client(&self, headers: &Headers) -> Option<IpAddr> {
        let entries: Vec<&str> = headers.all(FOR).flat_map(|it| it.split(',')).collect();
        let parse = |entry: &str| HostPort::parse(entry.trim())?.host.parse::<IpAddr>().ok();
        let mut client = None;
        for address in entries.into_iter().rev().map_while(parse) {
            client = Some(address.to_canonical());
            if !self.contains(address) {
                break;
            }
        }
        client
    }
}

/// Returns the value that the nearest proxy set or appended.
fn last_value<'a>(headers: &'a Headers, name: &'a str) -> Option<&'a str> {
    headers.all(name).last()?.rsplit(',').next().map(str::trim)
}

/// Returns the path without its trailing slash, if it needs no escaping and cannot be interpreted as another host.
fn valid_prefix(value: &str) -> Option<&str> {
    let prefix = value.trim_end_matches('/');
    let is_unreserved = |c: char| c.is_ascii_alphanumeric() || "-._~".contains(c);
    let is_valid =
        |segment: &str| !matches!(segment, "" | "." | "..") && segment.chars().all(is_unreserved);
    prefix
        .strip_prefix('/')?
        .split('/')
        .all(is_valid)
        .then_some(prefix)
}

/// Adds the sub-path of a resolved `request` to the redirect or links of an uncompressed `response`.
pub fn apply_prefix(request: &Request, response: &mut Response) {
    let Some(prefix) = request.headers.first(PREFIX).and_then(valid_prefix) else {
        return;
    };
    let mut is_html = false;
    for (name, value) in &mut response.headers {
        if name == "location" && is_root_relative(value) {
            *value = format!("{prefix}{value}").into();
        }
        is_html |= name == "content-type" && value.starts_with("text/html");
    }
    if is_html && let Body::Bytes(bytes) = &mut response.body {
        *bytes = prefix_links(&String::from_utf8_lossy(bytes), prefix).into_bytes();
    }
}

/// Prepends `prefix` to every root-relative URL in markup from maud.
///
/// maud escapes quotes in text and in attribute values, so `="` only occurs at the start of an attribute's value.
pub fn prefix_links(html: &str, prefix: &str) -> String {
    let mut prefixed = String::with_capacity(html.len() + html.len() / 8);
    let mut is_link = false;
    for part in html.split_inclusive("=\"") {
        if is_link && is_root_relative(part) {
            prefixed.push_str(prefix);
        }
        prefixed.push_str(part);
        let before = part.strip_suffix("=\"").unwrap_or_default();
        is_link = LINK_ATTRIBUTES.iter().any(|it| before.ends_with(it));
    }
    prefixed
}

fn is_root_relative(url: &str) -> bool {
    url.starts_with('/') && !url.starts_with("//")
}
