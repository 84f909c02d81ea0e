//! HTTP and HTTPS connections to Mesos masters and agents, configured by the `LIBPROCESS_SSL_*` variables.
//!
//! With TLS enabled, no connection ever falls back to plain text.

use aurora_base::address::HostPort;
use aurora_net::http1::Socket;
use aurora_net::http1::client::{self, Client, ClientError, ClientLimits};
use aurora_net::rt;
use aurora_net::tls::{ClientTls, TlsFailure, TlsFiles, Verification};
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

/// An unusable `LIBPROCESS_SSL_*` variable.
#[derive(Debug, thiserror::Error)]
pub enum InvalidVariable {
    #[error("LIBPROCESS_SSL_{0}={1}: expected true, false, 1 or 0")]
    NotBoolean(String, String),
    #[error("LIBPROCESS_SSL_CERT_FILE and LIBPROCESS_SSL_KEY_FILE must be set together")]
    IncompleteIdentity,
    #[error("LIBPROCESS_SSL_ENABLED: {0}")]
    Files(#[from] aurora_net::tls::TlsError),
}

/// The variable prefixes, in order of precedence. libprocess still accepts the second one, which predates Mesos 1.0.
const PREFIXES: [&str; 2] = ["LIBPROCESS_SSL_", "SSL_"];

/// Variables that tune OpenSSL and have no counterpart here.
const IGNORED: [&str; 7] = [
    "CIPHERS",
    "ECDH_CURVE",
    "ECDH_CURVES",
    "ENABLE_SSL_V3",
    "ENABLE_TLS_V1_0",
    "ENABLE_TLS_V1_1",
    "VERIFY_DEPTH",
];

/// The address of a master or an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// A host name or an IP address.
    pub host: String,
    /// The IP address, if Mesos reported one. `host` is then only used to verify the certificate.
    pub ip: Option<IpAddr>,
    pub port: u16,
}

impl Endpoint {
    /// Parses `HOST:PORT`.
    pub fn parse(text: &str) -> Option<Self> {
        let address = HostPort::parse_with_port(text).filter(HostPort::has_valid_host)?;
        Some(Self {
            host: address.host.to_owned(),
            ip: address.host.parse().ok(),
            port: address.port?,
        })
    }

    /// Returns one endpoint for each IP address of the host.
    ///
    /// # Errors
    ///
    /// If name resolution fails.
    pub async fn resolve(&self) -> io::Result<Vec<Self>> {
        if self.ip.is_some() {
            return Ok(vec![self.clone()]);
        }
        let name = (self.host.clone(), self.port);
        let addresses = rt::unblock(move || name.to_socket_addrs()).await?;
        let endpoint = |address: SocketAddr| Self {
            ip: Some(address.ip()),
            ..self.clone()
        };
        Ok(addresses.map(endpoint).collect())
    }

    /// Returns the value of the `Host` header.
    pub fn authority(&self) -> String {
        HostPort::new(&self.host, self.port).to_string()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ip {
            Some(ip) => SocketAddr::new(ip, self.port).fmt(f),
            None => f.write_str(&self.authority()),
        }
    }
}

/// Opens connections to masters and agents. The default uses plain HTTP. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Transport {
    tls: Option<ClientTls>,
}

impl Transport {
    /// Reads the `LIBPROCESS_SSL_*` variables and the files that they name. Also returns warnings.
    ///
    /// # Errors
    ///
    /// If a value or a file is invalid.
    pub fn from_variables(
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(Self, Vec<String>), InvalidVariable> {
        let variables = Variables(lookup);
        if !variables.is_on("ENABLED")? {
            return Ok((Self::default(), Vec::new()));
        }
        let verification = variables.verification()?;
        let tls = ClientTls::load(&verification, variables.identity()?.as_ref());
        let tls = tls?;
        let mut warnings = Vec::new();
        if verification == Verification::Disabled {
            warnings.push(
                "the certificates of Mesos masters and agents are not verified: set \
                 LIBPROCESS_SSL_VERIFY_SERVER_CERT=true and LIBPROCESS_SSL_CA_FILE"
                    .to_owned(),
            );
        }
        if variables.is_on("SUPPORT_DOWNGRADE")? {
            warnings.push(
                "LIBPROCESS_SSL_SUPPORT_DOWNGRADE has no effect: connections to Mesos never fall back to plain text"
                    .to_owned(),
            );
        }
        let ignored = IGNORED.iter().filter(|name| variables.text(name).is_some());
        warnings.extend(ignored.map(|name| {
            format!("LIBPROCESS_SSL_{name} has no effect: the scheduler uses TLS 1.3, or TLS 1.2 with ECDHE and AEAD ciphers")
        }));
        Ok((Self { tls: Some(tls) }, warnings))
    }

    /// Returns `http` or `https`.
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Connects to the first address of `endpoint` that accepts the connection.
    ///
    /// # Errors
    ///
    /// The error of the last address; see [`Transport::explain`].
    pub async fn connect(
        &self,
        endpoint: &Endpoint,
        limits: &ClientLimits,
    ) -> Result<Client<Socket>, ClientError> {
        let mut result =
            Err(io::Error::other("the host name did not resolve to any address").into());
        for ip in endpoint.resolve().await?.into_iter().filter_map(|it| it.ip) {
            let (address, limits) = (SocketAddr::new(ip, endpoint.port), limits.clone());
            result = match &self.tls {
                Some(tls) => client::connect_tls(address, &endpoint.host, tls, limits).await,
                None => client::connect(address, limits).await,
            };
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Describes an error with its cause and, for a likely TLS misconfiguration, the remedy.
    pub fn explain(&self, error: &ClientError) -> String {
        const NEEDS_TLS: &str =
            "if Mesos requires TLS, set LIBPROCESS_SSL_ENABLED=true for the scheduler";
        let is_plain = self.tls.is_none();
        match error {
            ClientError::Tls(cause)
                if TlsFailure::of(cause).is_some_and(TlsFailure::is_certificate) =>
            {
                format!(
                    "{error}: {cause}; check LIBPROCESS_SSL_CA_FILE and the names in the certificate"
                )
            }
            ClientError::Tls(cause) => format!(
                "{error}: {cause}; Mesos needs TLS enabled, and an ECDHE cipher such as \
                 ECDHE-RSA-AES128-GCM-SHA256 in its LIBPROCESS_SSL_CIPHERS. If it requires a client \
                 certificate, check LIBPROCESS_SSL_CERT_FILE"
            ),
            ClientError::Io(cause) if is_plain && cause.kind() == ErrorKind::ConnectionReset => {
                format!("{cause}; {NEEDS_TLS}")
            }
            ClientError::Io(cause) => cause.to_string(),
            ClientError::Malformed(_) | ClientError::Truncated if is_plain => {
                format!("{error}; {NEEDS_TLS}")
            }
            _ => error.to_string(),
        }
    }
}

/// The TLS variables of libprocess, by their names without a prefix.
struct Variables<'a>(&'a dyn Fn(&str) -> Option<String>);

impl Variables<'_> {
    fn text(&self, name: &str) -> Option<String> {
        let value = |prefix| self.0(&format!("{prefix}{name}")).filter(|it| !it.is_empty());
        PREFIXES.into_iter().find_map(value)
    }

    fn is_on(&self, name: &str) -> Result<bool, InvalidVariable> {
        match self.text(name).as_deref() {
            Some("1" | "true") => Ok(true),
            Some("0" | "false") | None => Ok(false),
            Some(other) => Err(InvalidVariable::NotBoolean(
                name.to_owned(),
                other.to_owned(),
            )),
        }
    }

    fn verification(&self) -> Result<Verification, InvalidVariable> {
        // The last two are legacy names that imply the first.
        for name in ["VERIFY_SERVER_CERT", "VERIFY_CERT", "REQUIRE_CERT"] {
            if self.is_on(name)? {
                let paths = ["CA_FILE", "CA_DIR"].map(|name| self.text(name));
                let paths = paths.into_iter().flatten().map(PathBuf::from);
                return Ok(Verification::Authorities(paths.collect()));
            }
        }
        Ok(Verification::Disabled)
    }

    fn identity(&self) -> Result<Option<TlsFiles>, InvalidVariable> {
        // SSL_CERT_FILE alone is OpenSSL's variable for trusted CAs.
        let has_certificate = self.0("LIBPROCESS_SSL_CERT_FILE").is_some_and(|it| !it.is_empty());
        match (self.text("CERT_FILE"), self.text("KEY_FILE")) {
            (Some(certificate), Some(key)) => Ok(Some(TlsFiles {
                certificate: certificate.into(),
                key: key.into(),
            })),
            (_, None) if !has_certificate => Ok(None),
            _ => Err(InvalidVariable::IncompleteIdentity),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transport(variables: &str) -> Result<(Transport, Vec<String>), InvalidVariable> {
        Transport::from_variables(&|name| {
            let mut pairs = variables.split(' ').filter_map(|it| it.split_once('='));
            Some(pairs.find(|(key, _)| *key == name)?.1.to_owned())
        })
    }

    #[test]
    fn tls_is_enabled_by_either_prefix() {
        for (variables, scheme) in [
            ("", "http"),
            ("LIBPROCESS_SSL_ENABLED=0 SSL_ENABLED=1", "http"),
            ("LIBPROCESS_SSL_ENABLED=1", "https"),
            ("SSL_ENABLED=true SSL_CERT_FILE=/authorities", "https"),
        ] {
            assert_eq!(transport(variables).unwrap().0.scheme(), scheme);
        }
    }

    #[test]
    fn invalid_settings_fail_and_weak_settings_warn() {
        for (variables, part) in [
            ("LIBPROCESS_SSL_ENABLED=yes", "expected true"),
            ("SSL_ENABLED=1 LIBPROCESS_SSL_CERT_FILE=/a", "together"),
            ("SSL_ENABLED=1 LIBPROCESS_SSL_KEY_FILE=/a", "together"),
            (
                "SSL_ENABLED=1 SSL_VERIFY_CERT=1 SSL_CA_FILE=/missing",
                "/missing",
            ),
        ] {
            let error = transport(variables).unwrap_err().to_string();
            assert!(error.contains(part), "{variables}: {error}");
        }
        let (_, warnings) = transport("SSL_ENABLED=1 SSL_SUPPORT_DOWNGRADE=1").unwrap();
        assert!(warnings[0].contains("not verified"), "{warnings:?}");
        assert!(warnings[1].contains("never fall back"), "{warnings:?}");
    }
}
