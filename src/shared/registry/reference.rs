//! Image references: `registry:port/path:tag@digest`, where everything but the path is optional.

use aurora_base::address::HostPort;
use std::fmt;
use std::net::Ipv6Addr;
use thiserror::Error;

/// The default registry.
pub(crate) const DOCKER_HUB: &str = "docker.io";
/// The host that serves Docker Hub's API.
pub(crate) const DOCKER_HUB_API: &str = "registry-1.docker.io";
const LATEST: &str = "latest";
const NAME_BYTES_MAX: usize = 1_024;

/// A parsed image reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// Host and port of the registry.
    pub registry: String,
    /// Repository path within the registry.
    pub path: String,
    /// A tag, or a digest such as `sha256:…`.
    pub version: String,
}

/// Error returned when parsing an image reference fails.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "'{0}' is not a valid image reference: expected [registry/]name[:tag] or [registry/]name@sha256:..."
)]
pub struct ParseReferenceError(String);

impl Reference {
    /// Parses a reference with the same rules as `docker`.
    ///
    /// # Errors
    ///
    /// Fails if `text` is not a valid reference.
    pub fn parse(text: &str) -> Result<Self, ParseReferenceError> {
        let bad = || ParseReferenceError(text.chars().take(200).collect());
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) => (name, Some(digest)),
            None => (text, None),
        };
        // A colon before the last slash belongs to the registry's port.
        let (name, tag) = match name.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag)),
            _ => (name, None),
        };
        let is_registry = |first: &str| first.contains(['.', ':']) || first == "localhost";
        let (registry, path) = match name.split_once('/') {
            Some((first, rest)) if is_registry(first) => (canonical_registry(first), rest),
            _ => (DOCKER_HUB, name),
        };
        let path = if registry == DOCKER_HUB && !path.contains('/') {
            format!("library/{path}")
        } else {
            path.to_owned()
        };
        let is_letter = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
        let is_part = |part: &str| {
            part.starts_with(is_letter)
                && part.chars().all(|it| is_letter(it) || "._-".contains(it))
        };
        let is_version = |text: &str| {
            text.starts_with(|it: char| it.is_ascii_alphanumeric() || it == '_')
                && text
                    .chars()
                    .all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
        };
        let is_valid = text.len() <= NAME_BYTES_MAX
            && path.split('/').all(is_part)
            && is_authority(registry)
            && tag.is_none_or(is_version)
            && digest.is_none_or(is_digest);
        if !is_valid {
            return Err(bad());
        }
        Ok(Self {
            registry: registry.to_owned(),
            path,
            version: digest.or(tag).unwrap_or(LATEST).to_owned(),
        })
    }

    /// Returns whether the reference is a digest, and thus immutable.
    pub fn is_digest(&self) -> bool {
        self.version.contains(':')
    }

    /// Returns the registry and path, without tag or digest.
    pub fn repository(&self) -> String {
        format!("{}/{}", self.registry, self.path)
    }
}

/// Maps Docker Hub's other host names to `docker.io`.
pub(crate) fn canonical_registry(host: &str) -> &str {
    match host {
        "index.docker.io" | DOCKER_HUB_API => DOCKER_HUB,
        host => host,
    }
}

/// Returns whether `text` is a SHA-256 digest.
pub(crate) fn is_digest(text: &str) -> bool {
    let hex = text.strip_prefix("sha256:").unwrap_or_default();
    hex.len() == 64
        && hex
            .bytes()
            .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns whether `text` is a host name or an IP address, with an optional port.
pub(crate) fn is_authority(text: &str) -> bool {
    let Some(address @ HostPort { host, .. }) = HostPort::parse(text) else {
        return false;
    };
    // Docker's grammar is stricter than ours.
    let is_host = if text.starts_with('[') {
        host.parse::<Ipv6Addr>().is_ok()
    } else {
        host.starts_with(|it: char| it.is_ascii_alphanumeric()) && !host.contains([':', '_'])
    };
    is_host && address.has_valid_host() && !text.ends_with(':') && !text.contains('+')
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_digest() { '@' } else { ':' };
        write!(f, "{}{sign}{}", self.repository(), self.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_parse_like_docker() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for (text, full) in [
            ("nginx", "docker.io/library/nginx:latest".to_owned()),
            (
                "docker.io/nginx",
                "docker.io/library/nginx:latest".to_owned(),
            ),
            ("index.docker.io/a:1", "docker.io/library/a:1".to_owned()),
            ("bitnami/redis:7", "docker.io/bitnami/redis:7".to_owned()),
            ("localhost/a", "localhost/a:latest".to_owned()),
            ("127.0.0.1:5000/a/b:v1", "127.0.0.1:5000/a/b:v1".to_owned()),
            ("127.0.0.1:5000/a", "127.0.0.1:5000/a:latest".to_owned()),
            (
                &format!("a:1@{digest}"),
                format!("docker.io/library/a@{digest}"),
            ),
        ] {
            assert_eq!(Reference::parse(text).unwrap().to_string(), full, "{text}");
        }
    }

    #[test]
    fn malformed_references_are_rejected() {
        for text in [
            "",
            "A",
            "a b",
            "a:b:c",
            "../a",
            "a//b",
            "a?x",
            "a@sha256:1",
            "a:",
        ] {
            assert!(Reference::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn random_references_round_trip_and_stay_in_their_repository() {
        let digest = format!("@sha256:{}", "a".repeat(64));
        let usual = [
            "a",
            "b/",
            "/c",
            "r.example",
            "127.",
            "localhost",
            "[::1]",
            ":5000",
            &digest,
        ];
        let odd = [
            "/", ".", "..", ":", "@", "[", "]", "?", "#", "%2e", "\\", " ", "\n", "\0", "é", "A",
        ];
        let mut accepted = 0;
        for seed in 0..20_000 {
            let mut rng = aurora_base::rng::Rng::from_seed(seed);
            let mut text = String::new();
            for _ in 0..rng.below(8) {
                let pieces: &[&str] = if rng.one_in(4) { &odd } else { &usual };
                text.push_str(pieces[rng.index(pieces.len())]);
            }
            let Ok(image) = Reference::parse(&text) else {
                continue;
            };
            accepted += 1;
            let context = format!("seed {seed}: {text:?}");
            assert_eq!(
                Reference::parse(&image.to_string()),
                Ok(image.clone()),
                "{context}"
            );
            let path = format!("/v2/{}/manifests/{}", image.path, image.version);
            let url = format!("https://{}{path}", image.registry);
            let url: ureq::http::Uri = url.parse().expect(&context);
            let port = url.port().map(|port| format!(":{}", port.as_str()));
            let authority = format!("{}{}", url.host().unwrap(), port.unwrap_or_default());
            assert_eq!(
                (authority, url.path()),
                (image.registry, &*path),
                "{context}"
            );
            assert!(!path.contains("/.") && !path.contains("//"), "{context}");
        }
        assert!(accepted > 1_000, "{accepted}");
    }
}
