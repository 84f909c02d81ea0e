//! Mirrors, insecure registries and private CAs.

use crate::reference::{DOCKER_HUB, canonical_registry, is_authority};
use crate::{RegistryError, Remedy};
use aurora_base::address::{HostPort, UrlParts, is_loopback};
use aurora_base::advice::set_setting;
use aurora_net::network::IpNetwork;

#[derive(Debug, thiserror::Error)]
pub enum InvalidOption {
    #[error("a mirror's credentials belong in the Docker configuration file")]
    MirrorCredentials,
    #[error("'{0}': expected URL or REGISTRY=URL, such as https://mirror.example")]
    Mirror(String),
    #[error("'{0}': expected HOST, HOST:PORT or a network such as 10.0.0.0/8")]
    Insecure(String),
}

/// Connection options for registries.
#[derive(Clone, Debug, Default)]
pub struct RegistryOptions {
    /// Each registry with the URL of a mirror, in order of preference.
    mirrors: Vec<(String, String)>,
    /// Hosts and networks.
    insecure: Vec<String>,
    /// DER certificates that are trusted in addition to the system's.
    pub authorities: Vec<Vec<u8>>,
    /// Whether a user is waiting, which shortens timeouts and retries.
    pub is_interactive: bool,
}

impl RegistryOptions {
    /// Adds a mirror: `URL` for Docker Hub, or `REGISTRY=URL`.
    ///
    /// # Errors
    ///
    /// Fails if `text` is malformed.
    pub fn add_mirror(&mut self, text: &str) -> Result<(), InvalidOption> {
        let (registry, url) = text.split_once('=').unwrap_or((DOCKER_HUB, text));
        let parts = UrlParts::split(url);
        if parts.authority.contains('@') {
            return Err(InvalidOption::MirrorCredentials);
        }
        let is_valid = matches!(parts.scheme, Some("http" | "https"))
            && is_authority(registry)
            && is_authority(parts.authority)
            && !parts.rest.contains(['?', '#', ' ']);
        if !is_valid {
            return Err(InvalidOption::Mirror(text.to_owned()));
        }
        let registry = canonical_registry(registry).to_owned();
        self.mirrors.push((registry, url.to_owned()));
        Ok(())
    }

    /// Allows plain HTTP and unverified certificates for `HOST`, `HOST:PORT` or a network in CIDR notation.
    ///
    /// # Errors
    ///
    /// Fails if `text` is malformed.
    pub fn add_insecure(&mut self, text: &str) -> Result<(), InvalidOption> {
        if IpNetwork::parse(text).is_none() && !is_authority(text) {
            return Err(InvalidOption::Insecure(text.to_owned()));
        }
        self.insecure.push(text.to_owned());
        Ok(())
    }

    /// Formats an error with the command that may resolve it.
    pub fn explain(&self, error: &RegistryError) -> String {
        match error.remedy() {
            Some(Remedy::Credentials) => {
                format!(
                    "{error}; for a private image, run '{}'",
                    set_setting("docker_config", "FILE")
                )
            }
            Some(Remedy::Insecure(server)) => {
                let all = self.insecure.iter().map(String::as_str).chain([server]);
                format!(
                    "{error}; run '{}' or, to skip verification, '{}'",
                    set_setting("registry_ca_file", "FILE"),
                    set_setting("insecure_registries", Vec::from_iter(all).join(","))
                )
            }
            None => error.to_string(),
        }
    }

    pub(crate) fn mirrors_of(&self, registry: &str) -> impl Iterator<Item = &str> {
        let mirrors = self.mirrors.iter();
        let mirrors = mirrors.filter(move |(of, _)| of.eq_ignore_ascii_case(registry));
        mirrors.map(|(_, url)| url.as_str())
    }

    /// Returns whether a server is exempt from verified TLS. As in Docker, loopback addresses always are.
    pub(crate) fn is_insecure(&self, authority: &str) -> bool {
        let Some(server) = HostPort::parse(authority) else {
            return false;
        };
        let is_listed = |entry: HostPort<'_>| {
            entry.host.eq_ignore_ascii_case(server.host)
                && entry.port.is_none_or(|it| it == server.port.unwrap_or(443))
        };
        let is_match = |entry: &String| match IpNetwork::parse(entry) {
            // Names are not resolved, because forged DNS responses could otherwise disable TLS.
            Some(network) => server.host.parse().is_ok_and(|it| network.contains(it)),
            None => HostPort::parse(entry).is_some_and(is_listed),
        };
        is_loopback(server.host) || self.insecure.iter().any(is_match)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_listed_registries_are_insecure() {
        let mut options = RegistryOptions::default();
        for entry in ["any.example", "one.example:5000", "10.1.0.0/16"] {
            options.add_insecure(entry).unwrap();
        }
        for (registry, expected) in [
            ("127.9.9.9:5000", true),
            ("localhost", true),
            ("[::1]:5000", true),
            ("localhost.example", false),
            ("127.0.0.1.example.com", false),
            ("[::2]:5000", false),
            ("any.example:1", true),
            ("one.example:5000", true),
            ("one.example", false),
            ("10.1.2.3:5000", true),
            ("10.2.2.3:5000", false),
        ] {
            assert_eq!(options.is_insecure(registry), expected, "{registry}");
        }
        assert!(options.add_insecure("http://r.example").is_err());
    }

    #[test]
    fn mirror_defaults_to_docker_hub() {
        let mut options = RegistryOptions::default();
        for entry in [
            "https://a",
            "r.example=http://b:1",
            "index.docker.io=http://c",
        ] {
            options.add_mirror(entry).unwrap();
        }
        let mirrors = |registry| options.mirrors_of(registry).collect::<Vec<_>>();
        assert_eq!(mirrors("docker.io"), ["https://a", "http://c"]);
        assert_eq!(mirrors("r.example"), ["http://b:1"]);
        for entry in ["a.example", "=https://a", "https://me:secret@a", "ftp://a"] {
            assert!(
                !options
                    .add_mirror(entry)
                    .unwrap_err()
                    .to_string()
                    .contains("secret")
            );
        }
    }
}
