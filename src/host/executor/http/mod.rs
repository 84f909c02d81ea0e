//! A non-blocking HTTP client, driven by the event loop: health checks, lifecycle endpoints and the Mesos agent.

mod codec;
mod exchange;
mod redirect;

pub(crate) use codec::{Response, encode_request};
pub(crate) use exchange::{Exchange, Progress};
pub(crate) use redirect::RedirectError;

use aurora_base::clock::Instant;
use aurora_model::mask::Mask;
use redirect::HttpTarget;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::BorrowedFd;

/// Maximum number of redirects to follow, as in upstream's client.
const REDIRECTS_MAX: u32 = 10;
/// A server on `localhost` may listen on either address.
const LOOPBACK: &[IpAddr] = &[
    IpAddr::V4(Ipv4Addr::LOCALHOST),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
];
const HEADERS: &str = "User-Agent: aurora-executor\r\nAccept: */*\r\nAccept-Encoding: identity\r\nConnection: close\r\n";

/// The headers that the edge proxy adds to a visitor's request, apart from the host name.
const EDGE_HEADERS: &str = "X-Forwarded-For: 127.0.0.1\r\nX-Real-IP: 127.0.0.1\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Port: 443\r\n";

/// The suffix of the error message if neither loopback address accepts a connection.
pub(crate) const UNREACHABLE: &str = "on 127.0.0.1 and on ::1";

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HttpError {
    #[error("the path contains spaces or control characters")]
    InvalidPath,
    #[error("{0}, {UNREACHABLE}")]
    Unreachable(io::Error),
    #[error("timed out {0}")]
    TimedOut(&'static str),
    #[error("connection closed without a response")]
    NoResponse,
    #[error("the response is not HTTP")]
    NotHttp,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The method of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    /// Without a body.
    Post,
    /// No request: the call succeeds once it is connected.
    Connect,
}

#[derive(Debug)]
struct Request {
    method: Method,
    target: HttpTarget,
    /// What the earlier redirects have set. Without them, a site that starts a session would seem to loop.
    cookies: BTreeMap<String, String>,
    uses_proxy_protocol: bool,
    /// Addresses to try if the connection is refused.
    fallbacks: &'static [IpAddr],
}

/// A request to a local port.
#[derive(Debug)]
pub(super) struct Call {
    request: Request,
    exchange: Exchange,
    redirects: u32,
}

impl Call {
    /// Starts the request.
    pub(super) fn begin(
        method: Method,
        port: u16,
        path: &str,
        uses_proxy_protocol: bool,
        deadline: Instant,
    ) -> Result<Self, HttpError> {
        Self::begin_for(None, method, port, path, uses_proxy_protocol, deadline)
    }

    /// Like [`Self::begin`], but with a `domain`, the request looks like a request that the edge proxy has forwarded.
    pub(super) fn begin_for(
        domain: Option<&str>,
        method: Method,
        port: u16,
        path: &str,
        uses_proxy_protocol: bool,
        deadline: Instant,
    ) -> Result<Self, HttpError> {
        let slash = if path.starts_with('/') { "" } else { "/" };
        let path = format!("{slash}{path}");
        let domain = domain.map(str::to_owned);
        let target = HttpTarget { port, path, domain };
        Self::start(
            method,
            target,
            BTreeMap::new(),
            uses_proxy_protocol,
            deadline,
            0,
        )
    }

    fn start(
        method: Method,
        target: HttpTarget,
        cookies: BTreeMap<String, String>,
        uses_proxy_protocol: bool,
        deadline: Instant,
        redirects: u32,
    ) -> Result<Self, HttpError> {
        if target.path.bytes().any(|b| b <= b' ' || b == 0x7f) {
            return Err(HttpError::InvalidPath);
        }
        let mut request = Request {
            method,
            target,
            cookies,
            uses_proxy_protocol,
            fallbacks: LOOPBACK,
        };
        Ok(Self {
            exchange: request.connect(deadline, None)?,
            request,
            redirects,
        })
    }

    /// The URL of the request; after a redirect, the new one, which the task has chosen.
    pub(super) fn url(&self, mask: &Mask) -> String {
        match self.redirects {
            0 => self.request.target.url(),
            _ => mask.text(&self.request.target.url()),
        }
    }

    /// Follows a redirect, within the same deadline. `None` if the response is not a redirect.
    pub(super) fn follow(
        &self,
        response: &Response,
        hostname: &str,
    ) -> Option<Result<Self, RedirectError>> {
        self.follow_with(response, &[], |target, location| {
            target.follow(location, hostname)
        })
    }

    /// Like [`Self::follow`], but follows only redirects to one of these `domains`, or to the same port if there are
    /// none.
    pub(super) fn follow_in_site(
        &self,
        response: &Response,
        domains: &[String],
    ) -> Option<Result<Self, RedirectError>> {
        self.follow_with(response, &response.cookies, |target, location| {
            target.follow_in_site(location, domains)
        })
    }

    pub(super) fn was_redirected(&self) -> bool {
        self.redirects > 0
    }

    fn follow_with(
        &self,
        response: &Response,
        new_cookies: &[(String, String)],
        resolve: impl FnOnce(&HttpTarget, &str) -> Result<HttpTarget, RedirectError>,
    ) -> Option<Result<Self, RedirectError>> {
        let method = match response.status {
            301..=303 => Method::Get,
            307 | 308 => self.request.method,
            _ => return None,
        };
        let location = response.location.as_deref()?;
        if self.redirects >= REDIRECTS_MAX {
            return Some(Err(RedirectError::TooMany));
        }
        let target = resolve(&self.request.target, location);
        Some(target.and_then(|target| {
            // Another port need not expect the header.
            let has_header =
                self.request.uses_proxy_protocol && target.port == self.request.target.port;
            let mut cookies = self.request.cookies.clone();
            cookies.extend(new_cookies.iter().cloned());
            cookies.retain(|_, value| !value.is_empty());
            let next = Self::start(
                method,
                target,
                cookies,
                has_header,
                self.deadline(),
                self.redirects + 1,
            );
            next.map_err(|_| RedirectError::Malformed)
        }))
    }

    /// Whether 127.0.0.1 has refused the connection, so that the call uses ::1.
    pub(super) fn uses_ipv6(&self) -> bool {
        self.request.fallbacks.is_empty()
    }

    pub(super) fn deadline(&self) -> Instant {
        self.exchange.deadline
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.exchange.fd()
    }

    pub(super) fn wants_write(&self) -> bool {
        self.request.method == Method::Connect || self.exchange.wants_write()
    }

    /// Makes as much progress as the socket allows. Returns the result once the call is complete.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Result<Response, HttpError>> {
        loop {
            let result = match self.request.method {
                Method::Connect => self
                    .exchange
                    .poll_connected(now)?
                    .map(|()| Response::default())
                    .map_err(HttpError::Io),
                Method::Get | Method::Post => self.exchange.poll(now)?,
            };
            let rejected = match result {
                Err(HttpError::Io(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                    Some(error)
                }
                // A server that closes the connection before it has read the request resets it.
                Err(HttpError::Io(error)) if error.kind() == ErrorKind::ConnectionReset => {
                    return Some(Err(HttpError::NoResponse));
                }
                result => return Some(result),
            };
            match self.request.connect(self.exchange.deadline, rejected) {
                Ok(next) => self.exchange = next,
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

impl Request {
    /// Consumes `fallbacks` until a connection starts. Reports the first error, because the host may lack IPv6.
    fn connect(
        &mut self,
        deadline: Instant,
        mut first_error: Option<io::Error>,
    ) -> Result<Exchange, HttpError> {
        let (method, target) = (self.method, &self.target);
        let (host, mut headers) = match &target.domain {
            Some(domain) => (
                domain.clone(),
                format!("{HEADERS}{EDGE_HEADERS}X-Forwarded-Host: {domain}\r\n"),
            ),
            None => (format!("localhost:{}", target.port), HEADERS.to_owned()),
        };
        if !self.cookies.is_empty() {
            let pairs = self
                .cookies
                .iter()
                .map(|(name, value)| format!("{name}={value}"));
            headers += &format!("Cookie: {}\r\n", Vec::from_iter(pairs).join("; "));
        }
        let body = (method == Method::Post).then_some("");
        while let Some(address) = self.fallbacks.split_off_first() {
            let request = match method {
                Method::Connect => Vec::new(),
                Method::Get | Method::Post => encode_request(&host, &target.path, &headers, body),
            };
            let server = (*address, target.port).into();
            let started = Exchange::start(server, request, deadline).and_then(|mut exchange| {
                if self.uses_proxy_protocol {
                    exchange.prepend_proxy_header(server)?;
                }
                Ok(exchange)
            });
            match started {
                Ok(exchange) => return Ok(exchange),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        let error = first_error.unwrap_or_else(|| ErrorKind::ConnectionRefused.into());
        Err(HttpError::Unreachable(error))
    }
}
