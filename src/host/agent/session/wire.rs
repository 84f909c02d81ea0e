//! Sends and receives messages with timeouts, and defines the errors that close a connection.

use crate::host::HostError;
use aurora_base::version::OLDEST_RELEASE;
use aurora_net::frames::{ConnectionError, FrameReader, FrameWriter};
use aurora_net::keys::KeyError;
use aurora_net::rt;
use aurora_protocol::agent::{ProtoError, SchedulerMessage};
use std::time::Duration;
use thiserror::Error;

/// The reason a connection closed.
#[derive(Debug, Error)]
pub(super) enum LinkError {
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("its term {term} is stale; this agent has already accepted term {highest}")]
    Deposed { term: u64, highest: u64 },
    #[error("cannot store its term: {0}")]
    Fence(#[from] HostError),
    #[error("{0}; if that scheduler is older than {OLDEST_RELEASE}, upgrade it")]
    HandshakeClosed(ConnectionError),
    #[error("{0}; -agent_key_file must be a copy of the scheduler's agent.key")]
    Key(#[from] KeyError),
    #[error("it rejected this agent: {0}")]
    Dismissed(String),
    #[error("no response for {0:?}")]
    ReadTimeout(Duration),
    #[error("no reply to the hello: {0}")]
    NoReply(ConnectionError),
    #[error("{0}")]
    Proto(#[from] ProtoError),
    #[error("{0}")]
    Rejected(String),
    #[error("this host was removed from the cluster; 'aurora host join' adds it again")]
    Removed,
    #[error("unexpected {0}")]
    Unexpected(&'static str),
    #[error("timed out sending")]
    WriteTimeout,
}

/// Receives the next message from a scheduler.
pub(super) async fn receive(
    reader: &mut FrameReader,
    timeout: Duration,
) -> Result<SchedulerMessage, LinkError> {
    let bytes = rt::timeout(timeout, reader.receive())
        .await
        .map_err(|_| LinkError::ReadTimeout(timeout))??;
    Ok(SchedulerMessage::decode(&bytes)?)
}

/// Sends the buffered frames.
pub(super) async fn flush_with_timeout(
    writer: &mut FrameWriter,
    timeout: Duration,
) -> Result<(), LinkError> {
    rt::timeout(timeout, writer.flush())
        .await
        .map_err(|_| LinkError::WriteTimeout)??;
    Ok(())
}
