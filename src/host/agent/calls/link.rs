//! The connection over which the scheduler forwards task calls.

use super::CallHandler;
use crate::host::TaskHost;
use crate::session::{AgentKey, SessionStatus, Timing};
use crate::timeouts;
use async_channel::{Receiver, Sender};
use aurora_base::backoff::Backoff;
use aurora_base::rng::Rng;
use aurora_base::sync::Mutex;
use aurora_net::Protocol;
use aurora_net::frames::{self, Connection, ConnectionError, FrameReader, FrameWriter};
use aurora_net::keys::SecretKey;
use aurora_net::rt::{self, Notified, Notify, Shutdown};
use aurora_protocol::task_calls::{
    CallMessage, DecodeError, HEARTBEAT_INTERVAL, IDLE_TIMEOUT, MESSAGE_BYTES_MAX,
};
use futures_lite::FutureExt;
use smol::lock::Semaphore;
use smol::net::TcpStream;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// Maximum number of calls in flight. Most are long polls.
const CALLS_MAX: usize = 512;

#[derive(Debug, Error)]
enum LinkError {
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("{0}")]
    Timeout(#[from] rt::TimedOut),
    #[error("{0}")]
    Decode(#[from] DecodeError),
    #[error("unexpected message")]
    Unexpected,
}

/// Serves task calls from the agent's current scheduler until `shutdown`.
pub(crate) async fn run(
    host: TaskHost,
    key: AgentKey,
    timing: Timing,
    status: SessionStatus,
    shutdown: Shutdown,
) {
    let handler = CallHandler::new(host);
    let mut rng = Rng::from_os();
    let backoff = Backoff::new(timing.backoff_delay, timeouts::CALL_LINK_BACKOFF_MAX);
    let serving = async {
        let mut delay = Duration::ZERO;
        loop {
            // ORDER: subscribe before reading the status, so that no change is missed.
            let change = status.change();
            let Some((scheduler, key)) = status.scheduler().zip(key.accepted()) else {
                change.await;
                delay = Duration::ZERO;
                continue;
            };
            let serving = async {
                let ended = serve(&handler, &scheduler, &key, timing.connect, &mut delay).await;
                handler.commands.note_disconnect();
                if let Err(error) = ended {
                    log::debug!("task call connection to scheduler {scheduler} failed: {error}");
                }
                delay = backoff.next(delay, &mut rng);
                rt::sleep(delay).await;
            };
            let changed = async {
                change.await;
                handler.commands.note_disconnect();
            };
            serving.or(changed).await;
        }
    };
    serving.or(shutdown.wait()).await;
}

/// Serves one connection until it closes. Resets the backoff once the scheduler has accepted it.
async fn serve(
    handler: &CallHandler,
    scheduler: &str,
    key: &SecretKey,
    limit: Duration,
    delay: &mut Duration,
) -> Result<(), LinkError> {
    let stream = rt::timeout(limit, TcpStream::connect(scheduler)).await??;
    let dialed = frames::dial(stream, Protocol::Calls, key, MESSAGE_BYTES_MAX, limit);
    let Connection {
        reader, mut writer, ..
    } = dialed.await?;
    let hello = CallMessage::Hello(handler.host.agent_id().as_str().to_owned());
    rt::timeout(limit, writer.send(&hello.encode())).await??;
    *delay = Duration::ZERO;
    let (outbox, responses) = async_channel::bounded(1);
    receive_calls(handler, reader, outbox)
        .or(send_responses(writer, responses))
        .await
}

/// Calls in flight. Dropping a call's `Notify` cancels the call.
#[derive(Default)]
struct PendingCalls(Mutex<BTreeMap<u64, Notify>>);

impl PendingCalls {
    fn begin(&self, id: u64) -> Notified {
        let cancel = Notify::default();
        let canceled = cancel.listen();
        self.0.lock().insert(id, cancel);
        canceled
    }
}

type NumberedResponse = (u64, super::CallResponse);

async fn receive_calls(
    handler: &CallHandler,
    mut reader: FrameReader,
    outbox: Sender<NumberedResponse>,
) -> Result<(), LinkError> {
    let calls = Arc::new(Semaphore::new(CALLS_MAX));
    let waiting = Arc::new(PendingCalls::default());
    loop {
        let bytes = rt::timeout(IDLE_TIMEOUT, reader.receive()).await??;
        match CallMessage::decode(&bytes)? {
            CallMessage::Heartbeat => {}
            CallMessage::Call(id, call) => {
                let permit = calls.acquire_arc().await;
                let (handler, outbox) = (handler.clone(), outbox.clone());
                let (waiting, canceled) = (Arc::clone(&waiting), waiting.begin(id));
                rt::spawn("task call", async move {
                    let responding = async {
                        let response = handler.handle(&call).await;
                        // If the connection has closed, the response is no longer needed.
                        drop(outbox.send((id, response)).await);
                    };
                    responding.or(canceled).await;
                    waiting.0.lock().remove(&id);
                    drop(permit);
                })
                .detach();
            }
            CallMessage::Cancel(id) => drop(waiting.0.lock().remove(&id)),
            CallMessage::Response(..) | CallMessage::Hello(_) => return Err(LinkError::Unexpected),
        }
    }
}

async fn send_responses(
    mut writer: FrameWriter,
    responses: Receiver<NumberedResponse>,
) -> Result<(), LinkError> {
    loop {
        let next = rt::timeout(HEARTBEAT_INTERVAL, responses.recv());
        let (message, _response) = match next.await {
            Ok(Ok((id, mut response))) => {
                let bytes = std::mem::take(&mut response.bytes);
                (CallMessage::Response(id, bytes), Some(response))
            }
            Ok(Err(_)) | Err(_) => (CallMessage::Heartbeat, None),
        };
        rt::timeout(IDLE_TIMEOUT, writer.send(&message.encode())).await??;
    }
}
