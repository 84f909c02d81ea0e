//! Messages between replicas. The wire format is defined elsewhere.

use super::ballot::{Ballot, Incarnation, Member};
use super::entry::{Configuration, Configured, Position, Run};
use super::status::Status;
use std::sync::Arc;

/// A message between replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sender, in its current incarnation.
    pub from: Member,
    /// The coordinator's ballot, in both requests and responses.
    pub ballot: Ballot,
    /// The content.
    pub body: Body,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// The sender has durably accepted these positions under the message's ballot.
    Accepted {
        /// The first position of the run.
        first: Position,
        /// The last position of the run.
        last: Position,
        /// The sender's durable watermark.
        learned: Position,
    },
    /// Requests the learned entries starting at a position.
    CatchUp {
        /// The first requested position.
        from: Position,
    },
    /// Invites replicas that have no ensemble yet to form this one.
    Form {
        /// The initial members, cluster ID and quorum.
        configuration: Arc<Configuration>,
    },
    /// Asserts leadership, and raises a voter's promise. Entries of the coordinator's ballot up to `learned` are
    /// chosen.
    Heartbeat {
        /// The coordinator's watermark.
        learned: Position,
        /// The latest read round. A reply that echoes it confirms the leadership as of the round's start.
        round: u64,
    },
    /// The sender is not voting.
    Ignored {
        /// The sender's status.
        status: Status,
    },
    /// Requests replication: the sender is not a member in its current incarnation.
    Join(Join),
    /// Carries chosen values, which override whatever the receiver has accepted.
    Learn {
        /// The first position that the sender retains.
        first_kept: Position,
        /// The sender's latest learned configuration, for a receiver that skips the entry containing it.
        configured: Option<Configured>,
        /// Chosen entries, in order.
        runs: Vec<Run>,
    },
    /// Requests a promise for all positions.
    Prepare,
    /// Checks whether a campaign with the message's ballot could succeed. Not binding.
    PreVote,
    /// The response to `PreVote`.
    PreVoteReply {
        /// Whether the sender has no leader either, and would promise.
        is_granted: bool,
        /// The sender's promise, which the candidate must exceed.
        promised: Ballot,
    },
    /// Reports the sender's progress, in response to `Heartbeat` or `Learn`.
    Progress {
        /// The highest feature level that the sender supports.
        feature_level: u32,
        /// The sender's durable watermark.
        learned: Position,
        /// The read round of the heartbeat being acknowledged, or zero.
        round: u64,
        /// The sender's status.
        status: Status,
    },
    /// Promises not to accept a lower ballot, and reports the entries that may have been chosen.
    Promise {
        /// The sender's watermark: everything up to it is chosen.
        learned: Position,
        /// The accepted runs above the watermark.
        accepted: Vec<Run>,
    },
    /// The message's ballot is too low.
    Reject {
        /// The conflicting promise.
        promised: Ballot,
    },
    /// Leadership transfer: the receiver starts an election immediately.
    TimeoutNow,
    /// The response to a `Join` that requested a new incarnation.
    Welcome {
        /// The assigned incarnation, which has never been used.
        incarnation: Incarnation,
        /// The nonce of the `Join`.
        nonce: u64,
    },
    /// Requests acceptance of a run under the message's ballot.
    Write {
        /// The values and their positions.
        run: Run,
        /// The coordinator's watermark.
        learned: Position,
    },
}

/// A request to join the ensemble and receive its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The sender's peer address as `host:port`.
    pub address: Arc<str>,
    /// The highest feature level that the sender supports.
    pub feature_level: u32,
    /// The sender's durable watermark.
    pub learned: Position,
    /// Whether the sender may have lost state and needs a new incarnation.
    pub needs_incarnation: bool,
    /// A random value echoed by `Welcome`, so that a response to an earlier process is not mistaken for a response to
    /// this request.
    pub nonce: u64,
    /// The sender's status.
    pub status: Status,
}
