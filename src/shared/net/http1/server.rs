//! The accept loop.

use super::budget::Budget;
use super::connection::Connection;
use super::date::DateCache;
use super::limits::Limits;
use super::listen::{Listener, Listeners, Opened, TlsContext};
use super::message::Handler;
use super::peer::Peer;
use super::slots::Slots;
use super::socket::Socket;
use crate::rt::{self, Shutdown};
use crate::timeouts;
use async_channel::Sender;
use futures_lite::future::yield_now;
use futures_lite::{AsyncRead, AsyncWrite, FutureExt};
use std::io;
use std::sync::Arc;

/// State shared by all connections of a server.
pub(super) struct Shared<H> {
    pub(super) handler: Arc<H>,
    pub(super) limits: Limits,
    pub(super) date: DateCache,
    pub(super) budget: Budget,
}

impl<H: Handler> Shared<H> {
    pub(super) fn new(handler: Arc<H>, limits: Limits) -> Self {
        Self {
            budget: handler.budget().unwrap_or_else(|| Budget::new(&limits)),
            handler,
            limits,
            date: DateCache::default(),
        }
    }
}

/// The result of a server shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drained {
    /// Number of connections aborted because their requests did not finish within the drain timeout.
    pub cut: usize,
}

/// Serves `listeners` until `shutdown` fires, then drains: stops accepting, closes idle connections, gives requests in
/// flight `limits.drain_timeout` to finish, and aborts the rest.
///
/// # Errors
///
/// If a listener cannot be registered with the reactor. Failed accepts are logged and retried.
///
/// # Cancellation
///
/// Dropping the future stops accepting and aborts every connection.
pub async fn serve<H: Handler>(
    listeners: impl Into<Listeners>,
    handler: Arc<H>,
    limits: Limits,
    shutdown: Shutdown,
) -> io::Result<Drained> {
    let listeners = listeners.into();
    let tls = listeners.tls.clone();
    let listeners = listeners.open()?;
    let drain_timeout = limits.drain_timeout;
    let renewing = tls.clone().map(|it| rt::spawn("certificate", it.follow()));
    let (cutter, cut) = Shutdown::new();
    let (alive, ended) = async_channel::bounded::<()>(1);
    let server = Arc::new(Server {
        secure: tls.map(|tls| TlsContext::new(tls, Arc::clone(&handler), &limits)),
        slots: Slots::new(&limits),
        shared: Shared::new(handler, limits),
        shutdown: shutdown.clone(),
        cut,
    });
    let accepting = listeners.into_iter().map(|listener| {
        let accepting = accept(listener, Arc::clone(&server), alive.clone());
        rt::spawn("http listener", accepting)
    });
    let accepting: Vec<_> = accepting.collect();
    shutdown.wait().await;
    for fiber in accepting {
        fiber.cancel().await;
    }
    drop((alive, renewing));
    let left = match rt::timeout(drain_timeout, ended.recv()).await {
        Ok(_) => 0,
        Err(_) => server.slots.open(),
    };
    cutter.fire();
    Ok(Drained { cut: left })
}

/// Serves one established connection until either side closes it.
///
/// # Errors
///
/// If the stream fails.
pub async fn serve_stream<H: Handler>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    peer: Peer,
    handler: Arc<H>,
    limits: Limits,
) -> io::Result<()> {
    let (shared, (_trigger, shutdown)) = (Shared::new(handler, limits), Shutdown::new());
    Connection::new(stream, peer, &shared, &shutdown)
        .run()
        .await
}

/// Accepts connections and spawns a fiber for each. Never returns. Each fiber holds a clone of `alive`.
async fn accept<H: Handler>(listener: Listener, server: Arc<Server<H>>, alive: Sender<()>) {
    loop {
        let Some((stream, peer)) = next(&listener).await else {
            continue;
        };
        let (server, alive) = (Arc::clone(&server), alive.clone());
        let slot = server.slots.take(peer);
        let is_probe_only = slot.is_probe_only();
        rt::spawn("http connection", async move {
            let serving = server.serve_connection(stream, peer, is_probe_only);
            serving.or(slot.evicted()).or(server.cut.wait()).await;
            drop((slot, alive));
        })
        .detach();
        if is_probe_only {
            // Let the new connection read its request, and an evicted one close its socket, before accepting the rest
            // of a burst.
            yield_now().await;
        }
    }
}

/// Accepts a connection. Returns `None` if that fails.
async fn next(listener: &Listener) -> Option<(Socket, Peer)> {
    match listener.accept().await {
        Ok(accepted) => Some(accepted),
        // A peer that has already disconnected is not a server error.
        Err(error) if is_peer_error(&error) => {
            log::debug!("HTTP connection closed before it was accepted: {error}");
            None
        }
        Err(error) => {
            log::warn!("failed to accept an HTTP connection: {error}");
            rt::sleep(timeouts::ACCEPT_BACKOFF).await;
            None
        }
    }
}

fn is_peer_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::InvalidInput
            | io::ErrorKind::NotConnected
    )
}

/// The server state that connection fibers need.
struct Server<H> {
    shared: Shared<H>,
    secure: Option<TlsContext<H>>,
    shutdown: Shutdown,
    /// Fires when the drain timeout expires.
    cut: Shutdown,
    slots: Arc<Slots>,
}

impl<H: Handler> Server<H> {
    /// Returns the TLS context, if a connection from `peer` requires TLS.
    fn secure_for(&self, peer: Peer) -> Option<&TlsContext<H>> {
        self.secure.as_ref().filter(|_| peer.address.is_some())
    }

    async fn serve_connection(&self, stream: Socket, peer: Peer, is_probe_only: bool) {
        let ended = match self.secure_for(peer) {
            None => {
                let connection = Connection::new(stream, peer, &self.shared, &self.shutdown);
                connection.probe_only(is_probe_only).run().await
            }
            // Boxed, so that the fibers of plain connections stay small.
            Some(secure) => {
                Box::pin(self.serve_tls_connection(secure, stream, peer, is_probe_only)).await
            }
        };
        if let Err(error) = ended {
            log::debug!("{peer}: connection failed: {error}");
        }
    }

    async fn serve_tls_connection(
        &self,
        secure: &TlsContext<H>,
        stream: Socket,
        peer: Peer,
        is_probe_only: bool,
    ) -> io::Result<()> {
        let shutdown = &self.shutdown;
        let stopped = async {
            shutdown.wait().await;
            rt::sleep(self.shared.limits.first_request_grace).await;
            Err(io::ErrorKind::ConnectionAborted.into())
        };
        let opening = secure.open(stream, self.shared.limits.head_timeout);
        match opening.or(stopped).await? {
            Opened::Plain(stream) => {
                let connection = Connection::new(stream, peer, &secure.plain, shutdown);
                connection.probe_only(is_probe_only).run().await
            }
            Opened::Secure(stream) => {
                let peer = Peer { tls: true, ..peer };
                let connection = Connection::new(stream, peer, &self.shared, shutdown);
                connection.probe_only(is_probe_only).run().await
            }
        }
    }
}
