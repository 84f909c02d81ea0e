//! Connections to servers: direct, tunneled through a proxy, or to a forwarding proxy.

use super::Web;
use super::forward::{Forward, ProxyFields};
use super::socket::Socket;
use super::tls::TlsTransport;
use crate::tls;
use aurora_base::base64;
use futures_rustls::rustls::ClientConfig;
use std::sync::{Arc, OnceLock};
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{
    ConnectProxyConnector, ConnectionDetails, Connector, NextTimeout, SocksConnector, TcpConnector,
    Transport,
};
use ureq::{Agent, Error, Proxy, ProxyProtocol};

type Connection = Box<dyn Transport>;

/// Resolves server names unless a proxy does so, since they often cannot be resolved from behind one.
#[derive(Debug)]
pub(super) struct ProxyAwareResolver {
    web: Arc<Web>,
    system: DefaultResolver,
}

impl ProxyAwareResolver {
    pub(super) fn new(web: Arc<Web>) -> Self {
        let system = DefaultResolver::default();
        Self { web, system }
    }
}

impl Resolver for ProxyAwareResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, Error> {
        if self.web.socket.is_some() {
            return Ok(self.empty());
        }
        if let Some(filter) = &self.web.filter {
            let (mut allowed, mut rejection) = (self.empty(), None);
            for address in self.system.resolve(uri, config, timeout)?.iter() {
                match filter.check(*address) {
                    Ok(()) => allowed.push(*address),
                    Err(error) => rejection = Some(error),
                }
            }
            return rejection
                .filter(|_| allowed.is_empty())
                .map_or(Ok(allowed), Err);
        }
        match self.web.proxies.find(uri)? {
            Some(proxy) if !proxy.resolve_target() => Ok(self.empty()),
            _ => self.system.resolve(uri, config, timeout),
        }
    }
}

/// Opens connections.
#[derive(Debug)]
pub(super) struct Connect {
    web: Arc<Web>,
    direct: Arc<DirectConnector>,
}

impl Connect {
    pub(super) fn new(web: Arc<Web>) -> Self {
        let direct = Arc::new(DirectConnector {
            web: web.clone(),
            config: OnceLock::new(),
        });
        Self { web, direct }
    }
}

impl Connector for Connect {
    type Out = Connection;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Connection>, Error> {
        if let Some(socket) = &self.web.socket {
            return Ok(Some(Box::new(Socket::open(&**socket, details)?)));
        }
        let connection = match self.web.proxies.find(details.uri)? {
            None => self.direct.open(details),
            Some(proxy) if is_forwarded(details, proxy) => self.direct.open_forward(details, proxy),
            Some(proxy) => self.direct.open_tunnel(details, proxy),
        };
        connection.map(Some)
    }
}

/// Returns whether the proxy forwards the request. That is not possible if the request needs TLS.
fn is_forwarded(details: &ConnectionDetails<'_>, proxy: &Proxy) -> bool {
    let kind = proxy.protocol();
    matches!(kind, ProxyProtocol::Http | ProxyProtocol::Https) && !details.needs_tls()
}

/// Opens direct connections, and adds TLS to any connection.
struct DirectConnector {
    web: Arc<Web>,
    /// The TLS configuration with the trusted CAs, created for the first connection that needs it.
    config: OnceLock<Arc<ClientConfig>>,
}

impl std::fmt::Debug for DirectConnector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DirectConnector")
    }
}

/// Copies the details for another connection.
fn details_of<'a>(
    details: &ConnectionDetails<'a>,
    uri: &'a Uri,
    addrs: ResolvedSocketAddrs,
    config: &'a Config,
) -> ConnectionDetails<'a> {
    ConnectionDetails {
        uri,
        addrs,
        config,
        request_level: details.request_level,
        resolver: details.resolver,
        now: details.now,
        timeout: details.timeout,
        current_time: details.current_time.clone(),
        run_connector: details.run_connector.clone(),
        register_shutdown: details.register_shutdown.clone(),
    }
}

impl DirectConnector {
    fn open(&self, details: &ConnectionDetails<'_>) -> Result<Connection, Error> {
        let connection = TcpConnector::default().connect(details, None::<()>)?;
        let connection = connection.ok_or(Error::ConnectionFailed)?;
        self.secure(details, Box::new(connection))
    }

    /// Adds TLS if the URL requires it.
    fn secure(
        &self,
        details: &ConnectionDetails<'_>,
        connection: Connection,
    ) -> Result<Connection, Error> {
        if !details.needs_tls() {
            return Ok(connection);
        }
        let config = match self.config.get() {
            Some(config) => config,
            None if self.web.skips_verification => {
                let made = tls::ClientTls::unverified_config()?;
                self.config.get_or_init(|| Arc::new(made))
            }
            None => {
                let roots = self.web.trust.read();
                let roots = roots.map_err(|reason| Error::Other(reason.into()))?;
                let made =
                    tls::client::config(roots, &self.web.added_roots, self.web.trust.keychain())?;
                self.config.get_or_init(|| Arc::new(made))
            }
        };
        Ok(Box::new(TlsTransport::connect(
            Arc::clone(config),
            details,
            connection,
        )?))
    }

    /// Opens a connection to a forwarding proxy, which receives the absolute URL.
    fn open_forward(
        &self,
        details: &ConnectionDetails<'_>,
        proxy: &Proxy,
    ) -> Result<Connection, Error> {
        let system = DefaultResolver::default();
        let addrs = system.resolve(proxy.uri(), details.config, details.timeout)?;
        let to_proxy = details_of(details, proxy.uri(), addrs, details.config);
        let host = details.uri.host().unwrap_or_default();
        let port = details.uri.port_u16().map(|port| format!(":{port}"));
        let addition = ProxyFields {
            server: format!("http://{host}{}", port.unwrap_or_default()),
            authorization: proxy_authorization(proxy),
        };
        Ok(Box::new(Forward::new(self.open(&to_proxy)?, addition)))
    }

    /// Opens a tunnel to the server through the proxy.
    fn open_tunnel(
        self: &Arc<Self>,
        details: &ConnectionDetails<'_>,
        proxy: &Proxy,
    ) -> Result<Connection, Error> {
        let system = DefaultResolver::default();
        let config = Agent::config_builder()
            .proxy(Some(proxy.clone()))
            .user_agent(details.config.user_agent().clone())
            .build();
        let mut through = details_of(details, details.uri, details.addrs.clone(), &config);
        through.resolver = &system;
        let direct = self.clone();
        through.run_connector = Arc::new(move |to_proxy| direct.open(to_proxy));
        let connection: Connection =
            match SocksConnector::default().connect(&through, None::<()>)? {
                Some(connection) => Box::new(connection),
                None => {
                    let tunnel = ConnectProxyConnector::default().connect(&through, None::<()>)?;
                    Box::new(tunnel.ok_or(Error::ConnectionFailed)?)
                }
            };
        self.secure(details, connection)
    }
}

/// Returns the `Proxy-Authorization` header line, if the proxy's URL has credentials.
fn proxy_authorization(proxy: &Proxy) -> String {
    if proxy.username().is_none() && proxy.password().is_none() {
        return String::new();
    }
    let [user, password] = [proxy.username(), proxy.password()].map(Option::unwrap_or_default);
    format!(
        "Proxy-Authorization: {}\r\n",
        base64::basic_auth(user, password)
    )
}
