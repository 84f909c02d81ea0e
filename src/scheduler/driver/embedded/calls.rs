//! Relays task calls to agents. They use separate connections, so that large or slow reads delay neither orders nor
//! reports.
//!
//! An agent opens this connection after a scheduler has welcomed it, and sends its ID.

use super::pending_calls::{CallError, PendingCalls};
use async_channel::{Receiver, Sender};
use aurora_base::clock;
use aurora_base::sync::Mutex;
use aurora_model::AgentId;
use aurora_net::Throttle;
use aurora_net::frames::{Connection, ConnectionError, FrameReader, FrameWriter, Hangup};
use aurora_net::keys::SecretKey;
use aurora_net::listener::Incoming;
use aurora_net::rt::{self, Shutdown};
use aurora_protocol::task_calls::{
    CallMessage, DecodeError, HEARTBEAT_INTERVAL, IDLE_TIMEOUT, MESSAGE_BYTES_MAX,
};
use futures_lite::FutureExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

use crate::timeouts;

/// Maximum number of calls queued for one agent.
const OUTBOX: usize = 16;

/// Relays calls to connected agents. Clones share the same state.
#[derive(Clone, Debug)]
pub struct TaskCalls(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    key: SecretKey,
    cluster: std::sync::OnceLock<Arc<dyn super::ClusterSource>>,
    agents: Mutex<Agents>,
    handshake_errors: Throttle,
}

#[derive(Debug, Default)]
struct Agents {
    /// Total number of connections accepted.
    connections: u64,
    links: BTreeMap<AgentId, Link>,
}

#[derive(Clone, Debug)]
struct Link {
    number: u64,
    outbox: Sender<CallMessage>,
    pending: PendingCalls,
    hangup: Hangup,
}

#[derive(Debug, Error)]
enum LinkError {
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("{0}")]
    Slow(#[from] rt::TimedOut),
    #[error("{0}")]
    Unknown(#[from] DecodeError),
    #[error("unexpected message")]
    Unexpected,
    #[error("it lacks the host key of agent {0}")]
    Impostor(AgentId),
}

impl TaskCalls {
    /// Serves the connections of `incoming` until `shutdown`.
    pub fn start(key: SecretKey, incoming: Receiver<Incoming>, shutdown: Shutdown) -> Self {
        let calls = Self(Arc::new(Shared {
            key,
            cluster: std::sync::OnceLock::new(),
            agents: Mutex::default(),
            handshake_errors: Throttle::new(timeouts::AGENT_ERROR_LOG_INTERVAL),
        }));
        let own = calls.clone();
        let accepting = async move {
            while let Ok(unauthenticated) = incoming.recv().await {
                let (own, shutdown) = (own.clone(), shutdown.clone());
                rt::spawn("task calls of an agent", async move {
                    own.serve(unauthenticated).or(shutdown.wait()).await;
                })
                .detach();
            }
        };
        rt::spawn("task calls", accepting).detach();
        calls
    }

    /// Makes agents prove the keys that `source` has recorded.
    pub fn follow_cluster(&self, source: Arc<dyn super::ClusterSource>) {
        self.0.cluster.get_or_init(|| source);
    }

    /// Relays a call and waits up to `limit` for the response.
    ///
    /// # Errors
    ///
    /// If there is no response. The agent may still have received the call.
    pub async fn call(
        &self,
        agent: &AgentId,
        call: Vec<u8>,
        limit: Duration,
    ) -> Result<Vec<u8>, CallError> {
        if call.len() + 64 > MESSAGE_BYTES_MAX {
            return Err(CallError::TooLarge);
        }
        let link = self.0.agents.lock().links.get(agent).cloned();
        let link = link.ok_or(CallError::NotConnected)?;
        let (id, waiting) = link.pending.begin()?;
        let mut cancel_guard = CancelGuard {
            id,
            outbox: &link.outbox,
            is_over: false,
        };
        let exchange = async {
            let message = CallMessage::Call(id, call);
            let sent = link.outbox.send(message).await;
            sent.map_err(|_| CallError::NotConnected)?;
            waiting.response().await
        };
        let response = rt::timeout(limit, exchange).await;
        cancel_guard.is_over = true;
        match response {
            Ok(response) => response,
            Err(_) => {
                // An agent always responds within the limit, so this connection is dead. The agent will reconnect.
                link.hangup.hang_up();
                Err(CallError::TimedOut)
            }
        }
    }

    async fn serve(&self, unauthenticated: Incoming) {
        let peer = unauthenticated.peer();
        let handshake = unauthenticated.handshake(&self.0.key, MESSAGE_BYTES_MAX);
        let (connection, _slot) = match handshake.await {
            Ok(established) => established,
            Err(error) => {
                if let Some(muted) = self.0.handshake_errors.admit(clock::now()) {
                    log::warn!(
                        "task call connection from {peer}: {error} ({muted} similar messages suppressed)"
                    );
                }
                return;
            }
        };
        if let Err(error) = self.run(connection).await {
            log::debug!("task call connection from {peer}: {error}");
        }
    }

    async fn run(&self, connection: Connection) -> Result<(), LinkError> {
        let proven = connection.host();
        let Connection {
            mut reader,
            writer,
            hangup,
        } = connection;
        let CallMessage::Hello(agent) = receive(&mut reader, timeouts::AGENT_HELLO).await? else {
            return Err(LinkError::Unexpected);
        };
        let agent = AgentId::new(&agent);
        if self
            .0
            .cluster
            .get()
            .is_some_and(|it| !it.permits(&agent, proven.as_deref()))
        {
            return Err(LinkError::Impostor(agent));
        }
        let (outbox, calls) = async_channel::bounded(OUTBOX);
        let pending = PendingCalls::default();
        let _closing = pending.closing();
        let number = self.register(&agent, outbox, &pending, hangup.clone());
        let ended = read_loop(reader, &pending)
            .or(write_loop(writer, calls))
            .await;
        hangup.hang_up();
        let mut agents = self.0.agents.lock();
        if agents
            .links
            .get(&agent)
            .is_some_and(|it| it.number == number)
        {
            agents.links.remove(&agent);
        }
        ended
    }

    /// Registers an agent's connection, replacing any previous one.
    fn register(
        &self,
        agent: &AgentId,
        outbox: Sender<CallMessage>,
        pending: &PendingCalls,
        hangup: Hangup,
    ) -> u64 {
        let mut agents = self.0.agents.lock();
        agents.connections += 1;
        let number = agents.connections;
        let link = Link {
            number,
            outbox,
            pending: pending.clone(),
            hangup,
        };
        if let Some(old) = agents.links.insert(agent.clone(), link) {
            old.hangup.hang_up();
        }
        number
    }
}

/// Cancels a call on the agent when its caller stops waiting.
struct CancelGuard<'a> {
    id: u64,
    outbox: &'a Sender<CallMessage>,
    is_over: bool,
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if !self.is_over {
            // If the cancellation is lost, the agent merely sends an unneeded response.
            self.outbox
                .try_send(CallMessage::Cancel(self.id))
                .unwrap_or_default();
        }
    }
}

async fn receive(reader: &mut FrameReader, limit: Duration) -> Result<CallMessage, LinkError> {
    let bytes = rt::timeout(limit, reader.receive()).await??;
    Ok(CallMessage::decode(&bytes)?)
}

async fn read_loop(mut reader: FrameReader, pending: &PendingCalls) -> Result<(), LinkError> {
    loop {
        match receive(&mut reader, IDLE_TIMEOUT).await? {
            CallMessage::Response(id, response) => pending.handle_response(id, response),
            CallMessage::Heartbeat => {}
            CallMessage::Call(..) | CallMessage::Cancel(_) | CallMessage::Hello(_) => {
                return Err(LinkError::Unexpected);
            }
        }
    }
}

async fn write_loop(
    mut writer: FrameWriter,
    calls: Receiver<CallMessage>,
) -> Result<(), LinkError> {
    loop {
        let quiet = async {
            rt::sleep(HEARTBEAT_INTERVAL).await;
            Ok(CallMessage::Heartbeat)
        };
        let Ok(message) = calls.recv().or(quiet).await else {
            return Ok(());
        };
        rt::timeout(IDLE_TIMEOUT, writer.send(&message.encode())).await??;
    }
}
