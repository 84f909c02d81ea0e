//! A non-blocking HTTP client, driven by the event loop: health checks, lifecycle endpoints and the Mesos agent.

mod codec;
mod exchange;
mod redirect;

pub(crate) use codec::{NOT_HTTP, Response, encode_request};
pub(crate) use exchange::{Exchange, NO_RESPONSE, Progress};

use super::mask::Mask;
use aurora_base::clock::Instant;
use redirect::{HttpTarget, RedirectError};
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

/// The method of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    /// Without a body.
    Post,
    /// No request: the call succeeds once it is connected.
    Connect,
}

/// A request to a local port.
#[derive(Debug)]
pub(super) struct Call {
    method: Method,
    target: HttpTarget,
    exchange: Exchange,
    /// Addresses to try if the connection is refused.
    fallbacks: &'static [IpAddr],
    redirects: u32,
    uses_proxy_protocol: bool,
}

impl Call {
    /// Starts the request.
    pub(super) fn begin(
        method: Method,
        port: u16,
        path: &str,
        uses_proxy_protocol: bool,
        deadline: Instant,
    ) -> Result<Self, String> {
        let slash = if path.starts_with('/') { "" } else { "/" };
        let path = format!("{slash}{path}");
        let target = HttpTarget { port, path };
        Self::start(method, target, uses_proxy_protocol, deadline, 0)
    }

    fn start(
        method: Method,
        target: HttpTarget,
        uses_proxy_protocol: bool,
        deadline: Instant,
        redirects: u32,
    ) -> Result<Self, String> {
        if target.path.bytes().any(|b| b <= b' ' || b == 0x7f) {
            return Err("the path contains spaces or control characters".to_owned());
        }
        let mut fallbacks = LOOPBACK;
        let exchange = connect(
            method,
            &target,
            uses_proxy_protocol,
            deadline,
            &mut fallbacks,
            None,
        )?;
        Ok(Self {
            method,
            target,
            exchange,
            fallbacks,
            redirects,
            uses_proxy_protocol,
        })
    }

    /// The URL of the request; after a redirect, the new one, which the task has chosen.
    pub(super) fn url(&self, mask: &Mask) -> String {
        match self.redirects {
            0 => self.target.url(),
            _ => mask.text(&self.target.url()),
        }
    }

    /// Follows a redirect, within the same deadline. `None` if the response is not a redirect.
    pub(super) fn follow(
        &self,
        response: &Response,
        hostname: &str,
    ) -> Option<Result<Self, RedirectError>> {
        let method = match response.status {
            301..=303 => Method::Get,
            307 | 308 => self.method,
            _ => return None,
        };
        let location = response.location.as_deref()?;
        if self.redirects >= REDIRECTS_MAX {
            return Some(Err(RedirectError::TooMany));
        }
        Some(self.target.follow(location, hostname).and_then(|target| {
            // Another port need not expect the header.
            let has_header = self.uses_proxy_protocol && target.port == self.target.port;
            let next = Self::start(
                method,
                target,
                has_header,
                self.deadline(),
                self.redirects + 1,
            );
            next.map_err(|_| RedirectError::Malformed)
        }))
    }

    /// Whether 127.0.0.1 has refused the connection, so that the call uses ::1.
    pub(super) fn uses_ipv6(&self) -> bool {
        self.fallbacks.is_empty()
    }

    pub(super) fn deadline(&self) -> Instant {
        self.exchange.deadline
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.exchange.fd()
    }

    pub(super) fn wants_write(&self) -> bool {
        self.method == Method::Connect || self.exchange.wants_write()
    }

    /// Makes as much progress as the socket allows. Returns the result once the call is complete.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Result<Response, String>> {
        loop {
            let result = match self.method {
                Method::Connect => self
                    .exchange
                    .poll_connected(now)?
                    .map(|()| Response::default()),
                Method::Get | Method::Post => self.exchange.poll(now)?,
            };
            let rejected = match result {
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => Some(error),
                // A server that closes the connection before it has read the request resets it.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => {
                    return Some(Err(NO_RESPONSE.to_owned()));
                }
                result => return Some(result.map_err(|error| error.to_string())),
            };
            match connect(
                self.method,
                &self.target,
                self.uses_proxy_protocol,
                self.deadline(),
                &mut self.fallbacks,
                rejected,
            ) {
                Ok(next) => self.exchange = next,
                Err(message) => return Some(Err(message)),
            }
        }
    }
}

/// Consumes `addresses` until a connection starts. Reports the first error, because the host may lack IPv6.
fn connect(
    method: Method,
    target: &HttpTarget,
    uses_proxy_protocol: bool,
    deadline: Instant,
    addresses: &mut &[IpAddr],
    mut first_error: Option<io::Error>,
) -> Result<Exchange, String> {
    let host = format!("localhost:{}", target.port);
    let body = (method == Method::Post).then_some("");
    while let Some(address) = addresses.split_off_first() {
        let request = match method {
            Method::Connect => Vec::new(),
            Method::Get | Method::Post => encode_request(&host, &target.path, HEADERS, body),
        };
        let server = (*address, target.port).into();
        let started = Exchange::start(server, request, deadline).and_then(|mut exchange| {
            if uses_proxy_protocol {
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
    Err(format!("{error}, on 127.0.0.1 and on ::1"))
}
