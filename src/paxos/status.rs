//! The status of a replica, and what a leader knows of its peers.

use super::ballot::{Incarnation, ReplicaId};
use super::entry::Position;
use aurora_base::clock::Instant;

/// The part that a replica takes. Stored as the numbers of the Mesos log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Not initialised: knows nothing, does nothing.
    Empty,
    /// Initialised, and waits for the ensemble to be formed: does not vote yet.
    Starting,
    /// Learns what it has missed, and does not vote.
    Recovering,
    /// Votes.
    Voting,
}

impl Status {
    /// Its name in the Mesos log, which operators know.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "EMPTY",
            Self::Starting => "STARTING",
            Self::Recovering => "RECOVERING",
            Self::Voting => "VOTING",
        }
    }
}

/// A leader's knowledge of another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// Its id.
    pub id: ReplicaId,
    /// The incarnation that it was last heard in.
    pub incarnation: Incarnation,
    /// Whether its votes count in the configuration that is in force.
    pub is_member: bool,
    /// Whether it says that it votes.
    pub is_voting: bool,
    /// Everything up to here has been sent.
    pub sent: Position,
    /// Everything up to here is durable there.
    pub matched: Position,
    /// Its watermark.
    pub learned: Position,
    /// When it was last heard; [`Instant::ZERO`] if never in this term.
    pub heard: Instant,
}
