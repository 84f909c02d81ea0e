//! Requests through reverse proxies.

use super::TrustedProxies;
use super::fixture::{TestRoutes, cluster, site, site_with, unpack};
use aurora_middleware::proxy::prefix_links;
use aurora_net::http1::{Method, Peer, Request, Version};
use aurora_net::network::IpNetwork;
use maud::html;

fn trusted() -> TrustedProxies {
    let networks = ["127.0.0.1", "10.0.0.0/8"].map(|it| IpNetwork::parse(it).unwrap());
    TrustedProxies(networks.into())
}

fn proxied_site() -> TestRoutes {
    site_with(cluster(), |state| state.trusted_proxies = trusted())
}

fn resolve(peer: Peer, headers: &[(&str, &str)]) -> Request {
    let mut request = Request {
        method: Method::Get,
        target: "/".to_owned(),
        version: Version::Http11,
        headers: headers.iter().copied().collect(),
        body: Vec::new(),
        upload: None,
        peer,
        disconnect: Default::default(),
    };
    trusted().resolve(&mut request);
    request
}

fn tcp(address: &str) -> Peer {
    Peer::from(address.parse::<std::net::SocketAddr>().unwrap())
}

#[test]
fn client_is_the_rightmost_untrusted_address() {
    for (peer, values, expected) in [
        ("127.0.0.1:9", &["192.0.2.1"][..], "192.0.2.1"),
        ("127.0.0.1:9", &["127.0.0.1, 192.0.2.1"], "192.0.2.1"),
        (
            "127.0.0.1:9",
            &["192.0.2.7, 192.0.2.1", "10.1.1.1"],
            "192.0.2.1",
        ),
        ("127.0.0.1:9", &["10.2.2.2, 10.1.1.1"], "10.2.2.2"),
        ("127.0.0.1:9", &["192.0.2.7, unknown, 10.1.1.1"], "10.1.1.1"),
        ("127.0.0.1:9", &["[2001:db8::1]:4711"], "2001:db8::1"),
        ("127.0.0.1:9", &["2001:db8::1"], "2001:db8::1"),
        ("127.0.0.1:9", &[""], "127.0.0.1:9"),
        ("[::ffff:127.0.0.1]:9", &["192.0.2.1"], "192.0.2.1"),
        ("192.0.2.9:9", &["192.0.2.1"], "192.0.2.9:9"),
    ] {
        let headers: Vec<_> = values.iter().map(|it| ("X-Forwarded-For", *it)).collect();
        let found = resolve(tcp(peer), &headers).peer.to_string();
        assert_eq!(found, expected, "{peer} {values:?}");
    }
}

#[test]
fn proxy_on_the_local_socket_is_anonymous() {
    let root = Peer {
        uid: Some(0),
        ..Peer::default()
    };
    assert_eq!(resolve(root, &[("Host", "a")]).peer, root);
    for name in ["X-Forwarded-For", "Forwarded", "X-Real-IP"] {
        assert_eq!(resolve(root, &[(name, "127.0.0.1")]).peer, Peer::default());
    }
}

#[test]
fn origin_check_uses_the_forwarded_scheme_and_host() {
    let status = |site: &TestRoutes, origin| {
        let headers = [
            ("Host", "here:8081"),
            ("X-Forwarded-Host", "ops.example"),
            ("X-Forwarded-Proto", "https"),
            ("Origin", origin),
        ];
        unpack(site.send(Method::Post, "/apibeta/x", &headers, b"{}")).0
    };
    let proxied = proxied_site();
    assert_ne!(status(&proxied, "https://ops.example"), 403);
    assert_eq!(status(&proxied, "http://ops.example"), 403);
    assert_eq!(status(&proxied, "https://here:8081"), 403);
    assert_eq!(status(&site(cluster()), "https://ops.example"), 403);
}

#[test]
fn only_trusted_valid_prefix_is_applied_to_redirects() {
    let redirect = |site: &TestRoutes, prefix| {
        let (_, headers, _) =
            unpack(site.send(Method::Get, "/", &[("X-Forwarded-Prefix", prefix)], b""));
        let location = headers.lines().find_map(|it| it.strip_prefix("location: "));
        location.unwrap().to_owned()
    };
    let proxied = proxied_site();
    assert_eq!(redirect(&proxied, "/ops/aurora/"), "/ops/aurora/scheduler");
    for invalid in ["/", "ops", "//other.example", "/\\other", "/a/..", "/a\"b"] {
        assert_eq!(redirect(&proxied, invalid), "/scheduler", "{invalid}");
    }
    assert_eq!(redirect(&site(cluster()), "/ops"), "/scheduler");
}

/// Also catches URLs in attributes that `prefix_links` does not handle.
#[test]
fn every_page_url_is_prefixed() {
    let site = proxied_site();
    for path in [
        "/scheduler",
        "/jobs",
        "/agents",
        "/logconfig",
        "/scheduler/www-data/prod/web?do=kill",
    ] {
        let (_, _, page) =
            unpack(site.send(Method::Get, path, &[("X-Forwarded-Prefix", "/ops")], b""));
        assert!(page.contains("=\"/ops/"), "{page}");
        assert_eq!(
            page.matches("=\"/").count(),
            page.matches("=\"/ops/").count(),
            "{page}"
        );
    }
}

#[test]
fn prefix_does_not_change_text_or_other_urls() {
    let page = |link| {
        let markup = html! {
            a href=(link) title="/t" { " href=\"/text" } a href="//host/" {} a href="?from=1" {}
            input value=" href=" name="/n";
        };
        markup.into_string()
    };
    assert_eq!(prefix_links(&page("/jobs"), "/ops"), page("/ops/jobs"));
}
