//! The replicated log's consensus protocol: sans-I/O Multi-Paxos.
//!
//! A [`Replica`] is acceptor, learner and coordinator in one. Its inputs are events ([`Replica::handle_message`],
//! [`Replica::handle_timeout`], [`Replica::handle_persisted`], [`Replica::handle_read`],
//! [`Replica::handle_disconnected`]) and requests from its owner ([`Replica::propose`], [`Replica::read`],
//! [`Replica::change`], [`Replica::hand_over`], [`Replica::form`]). Its outputs are an ordered queue of effects
//! ([`Replica::poll_effect`]) and the time of its next timeout ([`Replica::deadline`]).
//!
//! **Durability.** [`Effect::Persist`] requests that records be made durable, atomically and in ticket order. Anything
//! that depends on them (a promise, an acknowledgement, an entry counted as learned) is withheld until
//! `handle_persisted` reports that ticket or a later one. The owner may therefore send every message immediately.
//!
//! **The protocol.** A [`Ballot`] belongs to one replica, so two coordinators never share one. A candidate requests
//! promises for every position above what it has learned. A quorum of promises reveals every value that may have been
//! chosen; the candidate proposes those again under its own ballot, with a no-op in each gap, followed by an entry of
//! its own. It becomes leader only when that entry is learned, and the feature level has reached
//! [`Options::feature_level_floor`]. Entries are then replicated as *runs*: consecutive positions with one ballot.
//! *Learned* is a watermark: a follower adopts the coordinator's watermark as far as it holds entries of the same
//! ballot, and requests the rest. A coordinator that sees a higher ballot steps down immediately.
//!
//! **Elections** start with a pre-vote, which a replica denies while it is in contact with a leader. A leader that
//! loses contact with a quorum steps down. A voter that missed the election promises the winner's ballot at its first
//! heartbeat or write. A read is served once a quorum has confirmed the leadership after the read was requested.
//!
//! **The ensemble** configuration is a log entry. Each membership change is appended on its own and needs quorums of
//! both the old and the new members. A member that has lost its state rejoins as a new incarnation. The rules and their
//! rationale are in `membership` and `coordinator`.
//!
//! Differences from the Mesos log: accepting a write raises the promise; a non-voting replica replies with its status;
//! a rejected candidate retries above the ballot in the rejection; a demoted coordinator can never write again;
//! truncating beyond the end is rejected.
//!
//! This crate must not interpret entries, perform I/O or read the clock.
#![forbid(unsafe_code)]

mod acceptor;
mod ballot;
mod change;
mod coordinator;
mod effect;
mod elect;
mod entry;
mod hand_over;
mod heartbeat;
mod lead;
mod membership;
mod message;
mod peer;
mod quorum;
mod read;
mod receive;
mod replica;
mod status;

pub use ballot::{Ballot, Incarnation, Member, ReplicaId};
pub use change::{Change, ChangeError};
pub use effect::{Effect, Record, Ticket};
pub use entry::{Configuration, Configured, Entry, MemberSlot, Position, Run, Value};
pub use message::{Body, Join, Message};
pub use replica::{Options, ProposeError, Recovered, Replica, Timing};
pub use status::{PeerStatus, Status};

#[cfg(test)]
mod tests;
