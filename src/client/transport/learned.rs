//! The current schedulers of this host's cluster, which its agent learns from the leader.

use aurora_base::address::{UrlParts, is_loopback};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The file `schedulers` in the agent's work directory. Members are identified by their peer addresses.
#[derive(Deserialize)]
pub(crate) struct Learned {
    members: BTreeSet<String>,
    /// The agent's configured addresses, each with the member that responded there.
    configured: BTreeMap<String, Option<String>>,
    urls: BTreeMap<String, String>,
}

impl Learned {
    pub(crate) fn read(work_dir: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(work_dir.join("schedulers")).ok()?).ok()
    }

    /// Whether the scheduler on this host is one of several members.
    pub(crate) fn includes_local_scheduler(&self) -> bool {
        let local = self.configured.iter().filter(|it| is_loopback(host(it.0)));
        let mut local = local.filter_map(|it| it.1.as_ref());
        self.members.len() > 1 && local.any(|it| self.members.contains(it))
    }

    /// A host that cannot resolve a member's name reaches it under another address.
    fn is_address_of(&self, member: &String, url: &str) -> bool {
        let aliases = self
            .configured
            .iter()
            .filter(|it| it.1.as_ref() == Some(member));
        let mut addresses = aliases.map(|it| it.0).chain([member]);
        addresses.any(|it| host(it) == host(url))
    }

    /// Adds new schedulers to a list of URLs, and drops removed ones. Returns `None` if none remains.
    pub(crate) fn update(&self, uri: &str, keeps_first: bool) -> Option<String> {
        let is_complete = self.members.iter().all(|it| self.urls.contains_key(it));
        let is_downgrade = |url: &str| uri.contains("https://") && !url.starts_with("https://");
        let is_current = |url: &&str| {
            let same_host = self
                .urls
                .iter()
                .filter(|it| host(it.1) == host(url) || self.is_address_of(it.0, url));
            let mut current = same_host.map(|it| it.1).peekable();
            match current.peek() {
                // The scheduler may have enabled TLS or changed its port.
                Some(_) => current.any(|it| is_downgrade(it) || service(it) == service(url)),
                None => !is_complete,
            }
        };
        let mut configured = uri.split(',').map(str::trim);
        let mut urls = Vec::from_iter(configured.by_ref().take(keeps_first.into()));
        urls.extend(configured.filter(is_current));
        for url in self.urls.values() {
            // Another host's loopback address would lead to this host.
            if !is_downgrade(url) && !is_loopback(host(url)) && !urls.contains(&url.as_str()) {
                urls.push(url);
            }
        }
        (!urls.is_empty()).then(|| urls.join(","))
    }
}

fn service(url: &str) -> (Option<&str>, Option<u16>) {
    let parts = UrlParts::split(url);
    (parts.scheme, parts.host_port().and_then(|it| it.port))
}

fn host(address: &str) -> &str {
    UrlParts::split(address)
        .host_port()
        .map_or("", |it| it.host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_follows_a_new_scheme_or_port() {
        let text = r#"{"members": ["a:3", "10.0.0.2:3"], "configured": {},
            "urls": {"a:3": "https://a:1", "10.0.0.2:3": "http://b:2"}}"#;
        let learned: Learned = serde_json::from_str(text).unwrap();
        let updated = learned.update("http://a:1,http://b:1", false).unwrap();
        assert_eq!(updated, "http://b:2,https://a:1");
    }

    #[test]
    fn list_follows_the_members_without_a_downgrade() {
        let text = r#"{"members": ["b:3", "c:3"], "configured": {"127.0.0.1:3": null},
                       "urls": {"b:3": "http://b:1", "c:3": "http://c:1"}}"#;
        let mut learned: Learned = serde_json::from_str(text).unwrap();
        assert!(!learned.includes_local_scheduler());
        for (uri, keeps_first, expected) in [
            ("http://a:1,http://c:1", false, "http://c:1,http://b:1"),
            (
                "http://own:1,http://a:1",
                true,
                "http://own:1,http://b:1,http://c:1",
            ),
            ("https://a:1,https://b:1", false, "https://b:1"),
        ] {
            assert_eq!(learned.update(uri, keeps_first).unwrap(), expected);
        }
        // The member without a URL may be the configured one.
        learned.urls.remove("b:3");
        assert_eq!(
            learned.update("http://a:1", false).unwrap(),
            "http://a:1,http://c:1"
        );
    }
}
