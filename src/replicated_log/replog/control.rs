//! The control protocol on the peer port, used by `aurora-log` and by the leader's probes.

use super::handle::{Command, Shared};
use super::peers::Network;
use super::report::report;
use super::wire::{CONTROL_BYTES_MAX, Request, Response};
use crate::timeouts;
use async_channel::{Receiver, WeakSender};
use aurora_base::clock;
use aurora_net::Protocol;
use aurora_net::frames::{self, Connection};
use aurora_net::keys::SecretKey;
use aurora_net::listener::Incoming;
use aurora_net::rt;
use aurora_paxos::ReplicaId;
use smol::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Maximum number of concurrent control connections.
const OPERATORS_MAX: usize = 16;

/// The state needed to serve control requests.
pub(super) struct Control {
    /// The key shared by all replicas, which control clients also need.
    pub(super) key: SecretKey,
    /// The queue for membership changes. Weak, so that it does not keep the log open.
    pub(super) commands: WeakSender<Command>,
    /// The state of this replica.
    pub(super) shared: Arc<Shared>,
    /// The peer connections.
    pub(super) network: Network,
}

/// Serves connections until the listener closes.
pub(super) async fn serve(control: Control, incoming: Receiver<Incoming>) {
    let control = Arc::new(control);
    let connected = Arc::new(AtomicUsize::new(0));
    while let Ok(incoming) = incoming.recv().await {
        if connected.load(Ordering::Relaxed) >= OPERATORS_MAX {
            log::warn!("{}: too many control connections", incoming.peer());
            continue;
        }
        connected.fetch_add(1, Ordering::Relaxed);
        let (control, connected) = (Arc::clone(&control), Arc::clone(&connected));
        let serving = async move {
            let peer = incoming.peer();
            match incoming.handshake(&control.key, CONTROL_BYTES_MAX).await {
                Ok((connection, _slot)) => control.serve_connection(connection).await,
                Err(error) => log::warn!("rejected control connection from {peer}: {error}"),
            }
            connected.fetch_sub(1, Ordering::Relaxed);
        };
        rt::spawn("operator", serving).detach();
    }
}

impl Control {
    async fn serve_connection(&self, mut connection: Connection) {
        loop {
            let received = rt::timeout(timeouts::CONTROL_IDLE, connection.reader.receive()).await;
            let Ok(Ok(bytes)) = received else {
                return;
            };
            let reply = match Request::decode(&bytes) {
                Ok(request) => self.reply(request).await,
                Err(error) => Response::Failed {
                    text: error.to_string(),
                },
            };
            let sent = rt::timeout(
                timeouts::CONTROL_IDLE,
                connection.writer.send(&reply.encode()),
            )
            .await;
            if !matches!(sent, Ok(Ok(()))) {
                return;
            }
        }
    }

    async fn reply(&self, request: Request) -> Response {
        let change = match request {
            Request::Status => {
                let shown = self.shared.lock().clone();
                let report = report(&shown, &self.network.known(), clock::now());
                return Response::Status(Box::new(report));
            }
            Request::Reach { id, address } => return reach(id, &address, &self.key).await,
            Request::Change(change) => change,
        };
        let closed = || Response::Failed {
            text: "the log of this replica is closed".to_owned(),
        };
        let (reply, reply_rx) = async_channel::bounded(1);
        let Some(commands) = self.commands.upgrade() else {
            return closed();
        };
        let command = Command::Change { change, reply };
        if commands.send(command).await.is_err() {
            return closed();
        }
        drop(commands);
        reply_rx.recv().await.unwrap_or_else(|_| closed())
    }
}

/// Sends one request to the replica at `address`.
pub(super) async fn send_request(
    address: &str,
    key: &SecretKey,
    request: &Request,
) -> Result<Response, RequestError> {
    let timeout = timeouts::CONTROL_CONNECT;
    let stream = rt::timeout(timeout, TcpStream::connect(address)).await??;
    let mut connection =
        frames::dial(stream, Protocol::Control, key, CONTROL_BYTES_MAX, timeout).await?;
    connection.writer.send(&request.encode()).await?;
    Ok(Response::decode(&connection.reader.receive().await?)?)
}

/// Why a control request has no response.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) enum RequestError {
    Connection(#[from] frames::ConnectionError),
    Io(#[from] std::io::Error),
    TimedOut(#[from] rt::TimedOut),
    Wire(#[from] crate::wire::WireError),
}

/// Performs a [`Request::Reach`].
pub(super) async fn reach(id: ReplicaId, address: &str, key: &SecretKey) -> Response {
    let response = rt::timeout(
        timeouts::REACH,
        send_request(address, key, &Request::Status),
    )
    .await;
    let text = match response {
        Ok(Ok(Response::Status(report))) if report.reporter.id == id => {
            return Response::Done {
                text: String::new(),
            };
        }
        Ok(Ok(_)) => "another scheduler is responding there".to_owned(),
        Ok(Err(error)) => error.to_string(),
        Err(late) => late.to_string(),
    };
    Response::Later { text }
}
