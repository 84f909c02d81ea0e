//! Linearizable reads, confirmed by heartbeat rounds that waiting reads share.
//!
//! A read must see every write acknowledged before it was requested. If another replica had become leader before the
//! round started, a quorum would have promised it a higher ballot. That quorum intersects the one that acknowledges the
//! round, and the common member would reject the heartbeat. So no other leader has acknowledged anything, and this
//! leader's watermark at the time of the request covers all writes.

use super::ballot::Member;
use super::coordinator::Role;
use super::effect::Effect;
use super::entry::Position;
use super::message::Body;
use super::replica::Replica;
use aurora_base::clock::Instant;
use aurora_base::injected_bug;
use aurora_base::rng::Rng;
use std::collections::VecDeque;

/// The pending reads of one term.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    /// The latest round started, and the latest round confirmed by a quorum.
    pub(super) started: u64,
    pub(super) confirmed: u64,
    /// Sorted by round.
    pub(super) waiting: VecDeque<PendingRead>,
}

/// A read waiting for confirmation.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingRead {
    round: u64,
    position: Position,
    requester: Requester,
}

/// The originator of a read.
#[derive(Clone, Copy, Debug)]
pub(super) enum Requester {
    /// A replica that needs a new incarnation.
    Joiner {
        member: Member,
        nonce: u64,
    },
    Owner {
        token: u64,
    },
}

impl Replica {
    /// Maximum number of pending reads; further reads fail.
    pub(crate) const READS_MAX: usize = 64 * 1024;

    /// Requests a read that sees every write acknowledged before this call. [`Effect::ReadReady`] follows once all of
    /// those are learned here, or [`Effect::ReadFailed`] if this replica is not the leader or the term ends first.
    ///
    /// Costs one heartbeat round; reads requested during a round share the next one.
    pub fn read(&mut self, now: Instant, token: u64, rng: &mut Rng) {
        let is_full = match &self.role {
            Role::Leader(leader) => leader.reads.waiting.len() >= Self::READS_MAX,
            Role::Candidate(_) | Role::Follower | Role::PreCandidate(_) => true,
        };
        if is_full || self.leading().is_none() {
            self.effects.push_back(Effect::ReadFailed { token });
        } else {
            self.confirm_leadership(Requester::Owner { token });
        }
        self.settle(now, rng);
    }

    pub(super) fn confirm_leadership(&mut self, requester: Requester) {
        let position = self.acceptor.learned;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let reads = &mut leader.reads;
        // The current round may have been acknowledged before this read was requested.
        let joins = injected_bug::is_on("join-a-round-under-way");
        let round = if joins {
            reads.started
        } else {
            reads.started + 1
        };
        let is_idle = reads.started == reads.confirmed;
        reads.waiting.push_back(PendingRead {
            round,
            position,
            requester,
        });
        if is_idle {
            self.begin_round();
        }
    }

    /// Starts a heartbeat round, and returns its number.
    pub(super) fn begin_round(&mut self) -> u64 {
        let Role::Leader(leader) = &mut self.role else {
            return 0;
        };
        leader.reads.started += 1;
        let round = leader.reads.started;
        self.send_heartbeats();
        self.complete_reads();
        round
    }

    /// Completes the reads whose round a quorum has confirmed, and starts the next round if needed.
    pub(super) fn complete_reads(&mut self) {
        let me = self.me.id;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let started = leader.reads.started;
        let configuration = &self.configured.configuration;
        if leader.reads.confirmed == started
            || !leader.has_quorum(configuration, |id, peer| {
                id == me || peer.round >= started || injected_bug::is_on("read-without-quorum")
            })
        {
            return;
        }
        leader.reads.confirmed = started;
        let waiting = &mut leader.reads.waiting;
        let count = waiting.partition_point(|read| read.round <= started);
        let done: Vec<PendingRead> = waiting.drain(..count).collect();
        let is_more = !waiting.is_empty();
        for read in done {
            match read.requester {
                Requester::Owner { token } => self.effects.push_back(Effect::ReadReady {
                    token,
                    position: read.position,
                }),
                Requester::Joiner { member, nonce } => self.assign_incarnation(member, nonce),
            }
        }
        if is_more {
            self.begin_round();
        }
    }

    /// Fails the pending reads at the end of a term, since the next leader may have newer entries.
    pub(super) fn fail_reads(&mut self, waiting: VecDeque<PendingRead>) {
        for read in waiting {
            match read.requester {
                Requester::Owner { token } => self.effects.push_back(Effect::ReadFailed { token }),
                // The joining replica retries.
                Requester::Joiner { .. } => {}
            }
        }
    }

    /// Sends a heartbeat with the watermark and the current read round to every peer.
    pub(super) fn send_heartbeats(&mut self) {
        let learned = self.acceptor.learned;
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let (ballot, round) = (leader.ballot, leader.reads.started);
        for id in self.others() {
            self.send(id, ballot, Body::Heartbeat { learned, round });
        }
    }
}
