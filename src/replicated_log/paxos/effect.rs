//! The outputs of a replica, to be executed by its owner.

use super::ballot::{Ballot, Member, ReplicaId};
use super::change::ChangeError;
use super::entry::{Configuration, Configured, Position, Run};
use super::message::Message;
use super::status::Status;
use std::sync::Arc;

/// Sequence number of a persistence request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// A durable state change. A later record replaces an earlier one of the same kind, except for runs: every run is kept
/// until it is truncated, and at each position the highest ballot wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The current configuration and the position of its entry.
    Configuration(Configured),
    /// Entries below this position may be discarded.
    First(Position),
    /// The initial configuration of the ensemble that this replica is bootstrapping, not yet in the log.
    Forming(Arc<Configuration>),
    /// Entries up to this position are chosen and held.
    Learned(Position),
    /// The new identity of this replica. Clears [`Record::NeedsIncarnation`].
    Member(Member),
    /// The current incarnation may no longer vote; the replica must request a new one.
    NeedsIncarnation,
    /// No lower ballot is accepted.
    Promise(Ballot),
    /// Accepted entries.
    Run(Run),
    /// The voting status of the replica.
    Status(Status),
}

/// An action for the owner. Effects must be executed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a message to every connected replica, member or not.
    Broadcast { message: Message },
    /// A requested change was abandoned before anything was appended for it.
    ChangeFailed {
        /// The reason.
        error: ChangeError,
    },
    /// A new configuration has taken effect.
    Configured(Configured),
    /// This replica's term has ended. Its in-flight proposals may or may not be chosen.
    Discarded {
        /// The term.
        ballot: Ballot,
    },
    /// The known leader has changed to the owner of this ballot, or to none.
    Leader(Option<Ballot>),
    /// This replica is now the leader. All earlier entries have been emitted as `Learned`, and the feature level is at
    /// least the floor.
    Leading {
        /// The term.
        ballot: Ballot,
    },
    /// Entries are chosen. Each is emitted once, in order, with no gaps except after `Skipped`.
    Learned(Run),
    /// Persist `records` atomically, after those of lower tickets, then call `handle_persisted`. A failure is fatal:
    /// the owner must stop.
    Persist {
        /// Identifies the request.
        ticket: Ticket,
        /// The records to persist.
        records: Vec<Record>,
    },
    /// Read a batch of durable learned entries starting at `from`, then call `handle_read`.
    Read {
        /// The destination peer, to be passed back to `handle_read`.
        peer: ReplicaId,
        /// The first position to read.
        from: Position,
        /// The last position that may be returned.
        through: Position,
    },
    /// A read cannot be served: this replica is not the leader or may have been superseded.
    ReadFailed {
        /// Identifies the read.
        token: u64,
    },
    /// A read may be served from the entries learned up to `position`, which include every write acknowledged before
    /// the read was requested.
    ReadReady {
        /// Identifies the read.
        token: u64,
        /// The read index. This entry has already been emitted as `Learned`.
        position: Position,
    },
    /// Send a message. It may be lost, duplicated, delayed or reordered.
    Send {
        /// The receiver.
        to: ReplicaId,
        message: Message,
    },
    /// The current configuration is settled: a quorum of its members has durably learned it, so removed members are no
    /// longer needed. Emitted only on the leader.
    Settled {
        /// Position of the configuration entry.
        position: Position,
    },
    /// Entries below `first` have been truncated; the next `Learned` starts at `first`.
    Skipped {
        /// The first retained position.
        first: Position,
    },
    /// The displayed status has changed: see [`super::Replica::shown_status`].
    Status(Status),
}
