//! The server's listening sockets, and the TLS handshake.

use super::limits::Limits;
use super::message::{Handler, HandlerOutcome, Method, Request, Response};
use super::peer::Peer;
use super::server::Shared;
use super::socket::Socket;
use crate::rt;
use crate::tls::ServerTls;
use futures_rustls::server::TlsStream;
use smol::Async;
use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

/// The first byte of every TLS connection. No plain HTTP request starts with it.
const HANDSHAKE: u8 = 0x16;

/// The sockets on which a server listens: a TCP port with optional TLS, a Unix socket, or both.
#[derive(Debug, Default)]
pub struct Listeners {
    tcp: Option<TcpListener>,
    unix: Option<UnixListener>,
    pub(super) tls: Option<ServerTls>,
}

impl Listeners {
    /// Creates a TCP listener that serves HTTPS if there is a certificate, and plain HTTP otherwise.
    pub fn tcp(listener: TcpListener, tls: Option<ServerTls>) -> Self {
        Self {
            tcp: Some(listener),
            unix: None,
            tls,
        }
    }

    /// Adds a Unix socket. It serves plain HTTP, because its traffic cannot be intercepted.
    #[must_use]
    pub fn and_unix(self, listener: Option<UnixListener>) -> Self {
        Self {
            unix: listener,
            ..self
        }
    }

    /// Registers the listeners with the reactor.
    pub(super) fn open(self) -> io::Result<Vec<Listener>> {
        let tcp = self.tcp.map(|it| Async::new(it).map(Listener::Tcp));
        let unix = self.unix.map(|it| Async::new(it).map(Listener::Unix));
        tcp.into_iter().chain(unix).collect()
    }
}

impl From<TcpListener> for Listeners {
    fn from(listener: TcpListener) -> Self {
        Self::tcp(listener, None)
    }
}

impl From<UnixListener> for Listeners {
    fn from(listener: UnixListener) -> Self {
        Self::default().and_unix(Some(listener))
    }
}

#[derive(Debug)]
pub(super) enum Listener {
    Tcp(Async<TcpListener>),
    Unix(Async<UnixListener>),
}

impl Listener {
    /// Waits for a connection.
    pub(super) async fn accept(&self) -> io::Result<(Socket, Peer)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                Ok((Socket::tcp(stream)?, address.into()))
            }
            Self::Unix(listener) => {
                let (stream, _) = listener.accept().await?;
                let peer = Peer {
                    uid: crate::os::peer_user(stream.get_ref())?,
                    ..Peer::default()
                };
                Ok((Socket::unix(stream), peer))
            }
        }
    }
}

/// A connection whose protocol has been detected.
pub(super) enum Opened {
    Plain(Socket),
    Secure(Box<TlsStream<Socket>>),
}

/// The TLS state shared by a server's connections.
pub(super) struct TlsContext<H> {
    tls: ServerTls,
    /// Serves plain HTTP clients.
    pub(super) plain: Shared<PlainHttpHandler<H>>,
}

impl<H: Handler> TlsContext<H> {
    pub(super) fn new(tls: ServerTls, handler: Arc<H>, limits: &Limits) -> Self {
        let limits = Limits {
            bodies_bytes_max: limits.body_bytes_max,
            buffers_bytes_max: limits.buffers_bytes_max / 4,
            ..limits.clone()
        };
        Self {
            tls,
            plain: Shared::new(Arc::new(PlainHttpHandler(handler)), limits),
        }
    }

    /// Performs the TLS handshake within `limit`, if the peer starts one.
    pub(super) async fn open(&self, stream: Socket, limit: Duration) -> io::Result<Opened> {
        let opening = async {
            let mut first = [HANDSHAKE];
            stream.peek(&mut first).await?;
            if first != [HANDSHAKE] {
                return Ok(Opened::Plain(stream));
            }
            let stream = self.tls.accept(stream).await?;
            Ok(Opened::Secure(Box::new(stream)))
        };
        match rt::timeout(limit, opening).await {
            Ok(opened) => opened,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// Handles plain HTTP requests on a TLS port. Most are rejected, because their content was exposed to the network.
pub(super) struct PlainHttpHandler<H>(Arc<H>);

impl<H: Handler> Handler for PlainHttpHandler<H> {
    async fn handle(&self, request: Request) -> HandlerOutcome {
        if self.0.is_public(&request) {
            return self.0.handle(request).await;
        }
        let reads = matches!(request.method, Method::Get | Method::Head);
        let mut response = match request.headers.first("host") {
            // Probably a browser user who omitted https://.
            Some(host) if reads => {
                let location = format!("https://{host}{}", request.target);
                Response::empty(307).with("location", location)
            }
            _ => Response::text(
                400,
                "plain HTTP request sent to an HTTPS port: use https:// in the URL\n",
            ),
        };
        response.close = true;
        response.into()
    }

    fn normalize(&self, target: String) -> String {
        self.0.normalize(target)
    }

    fn is_probe(&self, path: &str) -> bool {
        self.0.is_probe(path)
    }

    fn is_upload(&self, path: &str) -> bool {
        self.0.is_upload(path)
    }

    fn record_response(&self, status: u16, took: Duration) {
        self.0.record_response(status, took);
    }
}
