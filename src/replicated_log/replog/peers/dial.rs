//! Connection setup: dialing, accepting, and the `Hello` exchange.

use super::link;
use super::network::Inner;
use crate::timeouts;
use crate::wire::{FRAME_BYTES_MAX, Frame, Hello, Rejection, WireError};
use async_channel::Receiver;
use aurora_base::backoff::Backoff;
use aurora_base::clock;
use aurora_base::rng::Rng;
use aurora_base::version::{self, FEATURE_LEVEL_FLOOR, OLDEST_RELEASE};
use aurora_net::Protocol;
use aurora_net::frames::{self, Connection, ConnectionError};
use aurora_net::keyring::Renewal;
use aurora_net::listener::Incoming;
use aurora_net::noise::HandshakeError;
use aurora_net::rt;
use aurora_paxos::ReplicaId;
use smol::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// The reason why a connection attempt failed.
#[derive(Debug, Error)]
enum DialError {
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("the peer belongs to another cluster")]
    Foreign,
    #[error("unexpected frame instead of a hello")]
    UnexpectedFrame,
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("the peer's release is too old")]
    Outdated,
    #[error("the replica was rejected")]
    Rejected(Rejection),
    #[error("{0}")]
    TimedOut(#[from] rt::TimedOut),
    #[error("{0}")]
    Wire(#[from] WireError),
}

/// Redials `address` whenever no replica at that address is connected.
pub(super) async fn keep_connected(inner: Arc<Inner>, address: Arc<str>, mut rng: Rng) {
    let backoff = Backoff::new(timeouts::PEER_RETRY_MIN, timeouts::PEER_RETRY_MAX);
    let mut delay = Duration::ZERO;
    let mut logged_at = None;
    loop {
        inner.until_missing(&address).await;
        let used = inner.keyring.key.bytes();
        match dial(&inner, &address).await {
            Ok(id) => {
                // Wait by ID, since `address` may be an alias of the one that the peer advertises.
                inner.until_closed(id).await;
                delay = Duration::ZERO;
                logged_at = None;
            }
            Err(DialError::Rejected(Rejection::Yourself)) => {
                log::debug!("{address} is this replica's own address");
                return;
            }
            // It would log every attempt. After its upgrade, a member dials this replica itself.
            Err(DialError::Outdated) => rt::sleep(timeouts::OUTDATED_PEER_RETRY).await,
            Err(error) => {
                let renewal = match &error {
                    DialError::Connection(ConnectionError::Handshake(
                        HandshakeError::WrongKey(_),
                    )) => inner.keyring.renew(&address).await,
                    _ => Renewal::Unknown,
                };
                if inner.keyring.key.bytes() != used {
                    delay = Duration::ZERO;
                    continue;
                }
                let now = clock::now();
                if logged_at
                    .is_none_or(|logged_at| now.since(logged_at) > timeouts::PEER_LOG_INTERVAL)
                {
                    logged_at = Some(now);
                    match renewal {
                        Renewal::Removed => log::error!(
                            "this scheduler was removed from the cluster of {address}, which has revoked its keys; \
                             'aurora host join' adds it again"
                        ),
                        _ => log_failure(&inner, &address, &error),
                    }
                }
            }
        }
        delay = backoff.next(delay, &mut rng);
        rt::sleep(delay).await;
    }
}

fn log_failure(inner: &Inner, address: &str, error: &DialError) {
    match error {
        DialError::Connection(ConnectionError::Handshake(HandshakeError::WrongKey(_))) => {
            log::error!(
                "the replica at {address} has a different replica key; all replicas of a log must share one. Unless \
                 either host was removed, copy {key} to that host (mode 0640, same owner as the log), or copy its key \
                 to this host",
                key = inner.keyring.key_file.display()
            );
        }
        // The rejection is reported elsewhere.
        DialError::Foreign | DialError::Rejected(_) => log::debug!("{address}: {error}"),
        error => log::info!("cannot connect to the replica at {address}: {error}"),
    }
}

/// Connects and exchanges `Hello` frames. Returns the ID of the replica at `address`.
async fn dial(inner: &Arc<Inner>, address: &Arc<str>) -> Result<ReplicaId, DialError> {
    let stream = rt::timeout(timeouts::PEER_CONNECT, TcpStream::connect(&**address)).await??;
    let connection = frames::dial(
        stream,
        Protocol::Replica,
        &inner.keyring.key,
        FRAME_BYTES_MAX,
        timeouts::PEER_CONNECT,
    );
    let mut connection = connection.await?;
    send_hello(inner, &mut connection).await?;
    let hello = match receive_frame(&mut connection).await? {
        Frame::Hello(hello) => hello,
        Frame::Rejected(rejection) => {
            link::report_rejection(inner, address, rejection.clone()).await;
            return Err(DialError::Rejected(rejection));
        }
        Frame::Claim(claim) => {
            inner.report_foreign(claim).await;
            send(&mut connection, &Frame::Claim(inner.claim())).await?;
            return Err(DialError::Foreign);
        }
        Frame::HostKey(_)
        | Frame::Message(_)
        | Frame::Profile(_)
        | Frame::Pulse(_)
        | Frame::Settings(_) => {
            return Err(DialError::UnexpectedFrame);
        }
    };
    establish(inner, connection, hello, true).await
}

async fn send_hello(inner: &Arc<Inner>, connection: &mut Connection) -> Result<(), DialError> {
    send(connection, &Frame::Hello(inner.hello())).await
}

async fn send(connection: &mut Connection, frame: &Frame) -> Result<(), DialError> {
    rt::timeout(
        timeouts::PEER_CONNECT,
        connection.writer.send(&frame.encode()),
    )
    .await??;
    Ok(())
}

async fn receive_frame(connection: &mut Connection) -> Result<Frame, DialError> {
    let bytes = rt::timeout(timeouts::PEER_CONNECT, connection.reader.receive()).await??;
    Ok(Frame::decode(&bytes)?)
}

/// Admits a connection after the peer's `Hello`, replies if the peer dialed, and starts serving it.
async fn establish(
    inner: &Arc<Inner>,
    mut connection: Connection,
    hello: Hello,
    is_dialed_here: bool,
) -> Result<ReplicaId, DialError> {
    if hello.feature_level < FEATURE_LEVEL_FLOOR {
        reject_outdated(inner, &mut connection, &hello).await;
        return Err(DialError::Outdated);
    }
    let hangup = connection.hangup.clone();
    let established = match inner.admit(hello.clone(), is_dialed_here, hangup) {
        Ok(established) => established,
        Err(Rejection::Foreign(_)) => {
            reject_foreign(inner, &mut connection).await?;
            return Err(DialError::Foreign);
        }
        Err(rejection) => {
            inner.log_rejection(&rejection);
            send(&mut connection, &Frame::Rejected(rejection.clone())).await?;
            return Err(DialError::Rejected(rejection));
        }
    };
    if !is_dialed_here && let Err(error) = send_hello(inner, &mut connection).await {
        inner.forget(&established);
        return Err(error);
    }
    // Use a separate fiber, since a dialer is canceled when its address is no longer needed.
    let owner = Arc::clone(inner);
    let serving = async move { owner.serve(connection, established).await };
    inner.worker.spawn("replica link", serving).detach();
    Ok(hello.member.id)
}

/// Exchanges claims with a scheduler of another cluster, so that each can decide whether to exit.
async fn reject_foreign(inner: &Arc<Inner>, connection: &mut Connection) -> Result<(), DialError> {
    send(connection, &Frame::Claim(inner.claim())).await?;
    if let Frame::Claim(theirs) = receive_frame(connection).await? {
        inner.report_foreign(theirs).await;
    }
    Ok(())
}

/// Reports on both sides that a peer is below the feature level floor, at most once per interval.
async fn reject_outdated(inner: &Inner, connection: &mut Connection, hello: &Hello) {
    if !inner.should_report_outdated(hello) {
        return;
    }
    let own = version::version();
    let text = format!(
        "the scheduler at {} runs a release before {OLDEST_RELEASE} (feature level {}), which cannot run beside \
         {own}, so they ignore each other. Upgrade it to {own}",
        hello.address, hello.feature_level
    );
    log::error!("rejected a peer: {text}");
    // Every release decodes this variant and keeps serving with its quorum. The others with a text make it exit.
    if let Err(error) = send(connection, &Frame::Rejected(Rejection::Foreign(text))).await {
        log::debug!("{}: {error}", hello.address);
    }
}

/// Accepts connections until the listener closes.
pub(super) async fn accept_all(inner: Arc<Inner>, incoming: Receiver<Incoming>) {
    while let Ok(incoming) = incoming.recv().await {
        let accepting = accept(Arc::clone(&inner), incoming);
        let accepting = inner.worker.spawn("replica connection", accepting);
        accepting.detach();
    }
}

async fn accept(inner: Arc<Inner>, incoming: Incoming) {
    let peer = incoming.peer();
    let (mut connection, _slot) = match incoming
        .handshake(&inner.keyring.key, FRAME_BYTES_MAX)
        .await
    {
        Ok(accepted) => accepted,
        Err(ConnectionError::Handshake(HandshakeError::WrongKey(_))) => {
            if let Some(muted) = inner.wrong_key.admit(clock::now()) {
                log::error!(
                    "a replica at {peer} has a different replica key; all replicas of a log must share one. Unless \
                     either host was removed, copy {key} to that host (mode 0640, same owner as the log), or copy its \
                     key to this host ({muted} similar messages suppressed)",
                    key = inner.keyring.key_file.display()
                );
            }
            return;
        }
        Err(error) => return log::debug!("{peer}: {error}"),
    };
    let outcome = match receive_frame(&mut connection).await {
        Ok(Frame::Hello(hello)) => establish(&inner, connection, hello, false).await,
        Ok(
            Frame::Claim(_)
            | Frame::HostKey(_)
            | Frame::Message(_)
            | Frame::Profile(_)
            | Frame::Pulse(_)
            | Frame::Rejected(_)
            | Frame::Settings(_),
        ) => Err(DialError::UnexpectedFrame),
        Err(error) => Err(error),
    };
    match outcome {
        // Holds the listener's slot for as long as the replica is connected.
        Ok(id) => inner.until_closed(id).await,
        Err(error) => log::debug!("{peer}: {error}"),
    }
}
