//! HTTP requests to servers outside the cluster. Like curl, they use the proxies from the environment and the system's
//! trusted CAs. Shared by the client and the agent's fetcher.
//!
//! On its own, `ureq` tunnels every proxied request, supports only one proxy, and has a fixed list of CAs. This module
//! therefore opens the connections ([`connect`]) and leaves only HTTP to `ureq`.

mod connect;
mod forward;
mod guard;
mod no_proxy;
mod proxies;
mod retry_after;
mod socket;
#[cfg(test)]
mod tests;
mod tls;
pub(crate) mod trust;
mod user_info;

pub use guard::{Forbidden, Guard};
pub use retry_after::retry_after;
pub use socket::Dialer;

use crate::tls::TlsFailure;
use connect::{Connect, ProxyAwareResolver};
use proxies::Proxies;
use std::path::Path;
use std::sync::Arc;
use trust::{Trust, UnusableCertificates};
use ureq::config::{ConfigBuilder, RedirectAuthHeaders};
use ureq::typestate::AgentScope;

/// The proxy settings and trusted CAs for requests.
#[derive(Debug)]
pub struct Web {
    proxies: Proxies,
    trust: Trust,
    added_roots: Vec<Vec<u8>>,
    skips_verification: bool,
    /// Replaces the network for all requests.
    socket: Option<Arc<dyn Dialer>>,
    filter: Option<Guard>,
}

impl Web {
    /// Reads the settings from the process environment.
    pub fn from_env() -> Self {
        Self::new(|name| std::env::var(name).ok())
    }

    /// For untrusted URLs. Connections use exactly the addresses that passed `filter`, so a changing DNS record
    /// cannot evade it. Proxies are not used, because they would resolve the name again.
    pub fn filtered(filter: Guard) -> Self {
        Self {
            filter: Some(filter),
            proxies: Proxies::new(&|_| None),
            ..Self::from_env()
        }
    }

    fn new(variable: impl Fn(&str) -> Option<String>) -> Self {
        // As in curl, an empty variable counts as unset.
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        Self {
            proxies: Proxies::new(&variable),
            trust: Trust::new(&variable),
            added_roots: Vec::new(),
            skips_verification: false,
            socket: None,
            filter: None,
        }
    }

    /// Sends every request to the Unix socket at `path` in plain HTTP, regardless of its URL.
    pub fn over(path: &Path) -> Self {
        Self::through(Arc::new(path.to_owned()))
    }

    /// Like [`Self::over`], with the streams of `dialer`.
    pub fn through(dialer: Arc<dyn Dialer>) -> Self {
        let nothing = |_: &str| None;
        Self {
            socket: Some(dialer),
            ..Self::new(nothing)
        }
    }

    /// Trusts only the CAs in this file or directory.
    ///
    /// # Errors
    ///
    /// If it is unreadable or contains no certificates.
    pub fn trust_only(&mut self, bundle: &Path) -> Result<(), UnusableCertificates> {
        self.trust = Trust::Only(bundle.to_owned());
        self.trust.read().map(drop)
    }

    /// Trusts these DER certificates in addition to the others.
    pub fn trust_also(&mut self, roots: &[Vec<u8>]) {
        self.added_roots.extend_from_slice(roots);
    }

    /// Accepts any certificate: connections are encrypted, but servers are not authenticated.
    pub fn skip_verification(&mut self) {
        self.skips_verification = true;
    }

    /// Bypasses the proxy for loopback addresses, regardless of the environment.
    pub fn bypass_proxy_for_loopback(&mut self) {
        self.proxies.bypass_proxy_for_loopback();
    }

    /// Creates an agent that uses a new connection for each request.
    pub fn agent(self, config: ConfigBuilder<AgentScope>) -> ureq::Agent {
        self.pooled_agent(config.max_idle_connections(0))
    }

    /// Creates an agent that reuses connections. The server may close one just as a request is sent, in which case it
    /// is unknown whether the request was received.
    pub fn pooled_agent(self, config: ConfigBuilder<AgentScope>) -> ureq::Agent {
        let config = config
            .proxy(None)
            .middleware(user_info::move_to_header)
            .redirect_auth_headers(RedirectAuthHeaders::SameHost)
            .build();
        let web = Arc::new(self);
        ureq::Agent::with_parts(
            config,
            Connect::new(web.clone()),
            ProxyAwareResolver::new(web),
        )
    }
}

/// Whether the server's certificate was rejected, or the trusted certificates could not be loaded.
pub fn is_certificate_error(error: &ureq::Error) -> bool {
    matches!(error, ureq::Error::Other(other) if other.is::<UnusableCertificates>())
        || tls_failure(error).is_some_and(TlsFailure::is_certificate)
}

/// Returns the TLS failure that caused `error`.
pub fn tls_failure(error: &ureq::Error) -> Option<&TlsFailure> {
    match error {
        ureq::Error::Other(other) => TlsFailure::of(other.downcast_ref()?),
        ureq::Error::Io(io) => TlsFailure::of(io),
        _ => None,
    }
}

/// Formats an error for users. `only` is the CA file, if trust was restricted to one.
pub fn explain(error: &ureq::Error, only: Option<&Path>) -> String {
    let text = match error {
        // Only this module creates this variant.
        ureq::Error::Other(ours) => ours.to_string(),
        ureq::Error::Io(error) => error.to_string(),
        other => other.to_string(),
    };
    let is_untrusted = tls_failure(error).is_some_and(TlsFailure::is_untrusted);
    match only {
        _ if !is_untrusted => text,
        Some(only) => format!(
            "{text}; only the CAs in {} are trusted, and the issuer is not among them",
            only.display()
        ),
        None => format!(
            "{text}; add it or its issuer to the system trust store, or set SSL_CERT_FILE to its path"
        ),
    }
}
