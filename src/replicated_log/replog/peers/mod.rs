//! Connections to the other replicas: one per peer, regardless of which side dialed.
//!
//! The inputs are the addresses to connect to, messages to send, and this replica's state. The outputs are connection
//! events and received messages. Every replica redials each address with jittered backoff unless that peer is already
//! connected. A connection starts with a [`Hello`](super::wire::Hello) in each direction, which `history` checks. A
//! peer from another ensemble, with a rolled-back disk, or running on a copy of a disk is rejected with a message for
//! the operator, and none of its messages reach the core. If both sides dial simultaneously, both keep the connection
//! dialed by the lower ID.
//!
//! **Bounds.** The send queue is bounded per peer (`queue`); overflow is dropped, which the protocol tolerates.
//! Messages with entries have lower priority, so that they never delay a heartbeat, and queued messages are batched
//! into one write. Received messages wait in two bounded channels, which apply backpressure to the socket. Idle peers
//! send keepalives, so a connection that receives nothing for a second is closed even if TCP considers it open.
//!
//! This module must not interpret messages, except to identify those that are large and those that repeat (`pace`).

mod dial;
mod foreign;
mod history;
mod link;
mod network;
mod pace;
mod queue;

pub(crate) use foreign::must_yield;
pub(crate) use network::{Network, NetworkOptions, PeerEvent, PeerInfo};
