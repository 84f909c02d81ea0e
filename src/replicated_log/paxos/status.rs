//! The status of a replica, and a leader's view of its peers.

use super::ballot::{Incarnation, ReplicaId};
use super::entry::Position;
use aurora_base::clock::Instant;

/// The voting status of a replica. Stored with the same numbers as in the Mesos log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Not initialized; has no state and does not participate.
    Empty,
    /// Initialized and waiting for the ensemble to form; not yet voting.
    Starting,
    /// Catching up on missed entries; not voting.
    Recovering,
    /// A full participant.
    Voting,
}

impl Status {
    /// Returns the name used by the Mesos log, which operators are familiar with.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "EMPTY",
            Self::Starting => "STARTING",
            Self::Recovering => "RECOVERING",
            Self::Voting => "VOTING",
        }
    }
}

/// A leader's view of another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub id: ReplicaId,
    /// The latest known incarnation.
    pub incarnation: Incarnation,
    /// Whether the replica is a member of the current configuration.
    pub is_member: bool,
    /// Whether the replica reports that it is voting.
    pub is_voting: bool,
    /// Highest position sent to the replica.
    pub sent: Position,
    /// Highest position up to which all entries are durable on the replica.
    pub matched: Position,
    /// The replica's watermark.
    pub learned: Position,
    /// Time of the last message from the replica; [`Instant::ZERO`] if there was none in this term.
    pub last_contact: Instant,
}
