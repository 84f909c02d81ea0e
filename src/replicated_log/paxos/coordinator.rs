//! The state of a proposer: a candidate's promises, a leader's progress.

use super::ballot::{Ballot, Incarnation, Member, ReplicaId};
use super::entry::{Configuration, Configured, Entry, Position, Run, Value};
use super::membership::Pending;
use super::peer::Peer;
use super::quorum;
use super::read::Reads;
use aurora_base::clock::Instant;
use aurora_base::injected_bug;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The role of a replica, in addition to being an acceptor.
#[derive(Clone, Debug)]
pub(super) enum Role {
    Candidate(Candidate),
    Follower,
    /// Boxed because it is much larger than the other variants.
    Leader(Box<Leader>),
    PreCandidate(PreCandidate),
}

/// A replica in the pre-vote phase, which checks that it could win before disrupting the others.
#[derive(Clone, Debug)]
pub(super) struct PreCandidate {
    pub(super) ballot: Ballot,
    pub(super) grants: BTreeMap<ReplicaId, Incarnation>,
}

impl PreCandidate {
    /// Whether a quorum would promise.
    pub(super) fn has_quorum(&self, configuration: &Configuration) -> bool {
        quorum::is_reached(configuration, |id, incarnation| {
            self.grants.get(&id) == Some(&incarnation)
        })
    }
}

/// A replica that collects promises for one ballot.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) ballot: Ballot,
    promises: BTreeMap<ReplicaId, Promised>,
    /// The replicas that were sent a prepare request.
    pub(super) requested: BTreeSet<ReplicaId>,
}

#[derive(Clone, Debug)]
struct Promised {
    incarnation: Incarnation,
    learned: Position,
    accepted: Vec<Run>,
}

/// The next action of a candidate.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Members of a configuration that may have been chosen must promise too.
    Prepare(Vec<ReplicaId>),
    /// This acceptor has learned more: catch up from it first.
    CatchUp(ReplicaId),
    /// Propose these values after the watermark and become leader.
    Lead(Vec<Value>),
    /// Wait for promises.
    Wait,
}

impl Candidate {
    pub(super) fn new(ballot: Ballot) -> Self {
        Self {
            ballot,
            promises: BTreeMap::new(),
            requested: BTreeSet::new(),
        }
    }

    pub(super) fn add(&mut self, from: Member, learned: Position, accepted: Vec<Run>) {
        let promised = Promised {
            incarnation: from.incarnation,
            learned,
            accepted,
        };
        self.promises.insert(from.id, promised);
    }

    fn has_quorum(&self, configuration: &Configuration) -> bool {
        quorum::is_reached(configuration, |id, incarnation| {
            let promised = self.promises.get(&id);
            let counts = |life| life == incarnation || injected_bug::is_on("count-any-incarnation");
            promised.is_some_and(|promised| counts(promised.incarnation))
        })
    }

    /// Initializes a new leader's peer progress from the promises.
    pub(super) fn init_progress(&self, leader: &mut Leader) {
        // Nothing has been proposed yet.
        let own = leader.next.before();
        for (id, promised) in &self.promises {
            if let Some(peer) = leader.peers.get_mut(id)
                && peer.incarnation == promised.incarnation
            {
                peer.progressed(promised.learned, own);
            }
        }
    }

    /// Determines the next action from the promises received so far. `learned` is the candidate's own watermark, and
    /// `configuration` the one in effect after it.
    ///
    /// At each position above the watermark, the accepted value with the highest ballot may have been chosen. If no
    /// promise reports a value, none can have been chosen.
    ///
    /// A configuration among those values may have been chosen, and later entries may have been chosen by its quorum
    /// alone, which need not intersect the previous quorum. Its members must therefore promise too. By induction over
    /// the configurations above the watermark, the promises include a quorum of the configuration under which each
    /// position was chosen, and so reveal every chosen value.
    ///
    /// The candidate's own promise is required, so that it holds no entry that the promises omit.
    pub(super) fn next(&self, configuration: &Configuration, learned: Position) -> Next {
        let is_enough =
            self.has_quorum(configuration) || injected_bug::is_on("lead-without-quorum");
        if !is_enough || !self.promises.contains_key(&self.ballot.replica) {
            return Next::Wait;
        }
        // A promise omits the entries that its sender has learned, so they would look like gaps.
        let furthest = self.promises.iter().max_by_key(|(_, p)| p.learned);
        if let Some((id, promised)) = furthest
            && promised.learned > learned
            && !injected_bug::is_on("lead-without-catching-up")
        {
            return Next::CatchUp(*id);
        }
        let mut best: BTreeMap<Position, (Ballot, Value)> = BTreeMap::new();
        let runs = self.promises.values().flat_map(|p| &p.accepted);
        for Entry {
            position,
            ballot,
            value,
        } in runs.flat_map(Run::entries)
        {
            let held = best.get(&position);
            let is_higher = |held: Ballot| held < ballot && !injected_bug::is_on("keep-any-ballot");
            if position > learned && held.is_none_or(|(held, _)| is_higher(*held)) {
                best.insert(position, (ballot, value));
            }
        }
        let mut is_joint = true;
        let mut missing = BTreeSet::new();
        for (_, value) in best.values() {
            if let Value::Configure(later) = value
                && !self.has_quorum(later)
            {
                is_joint = false;
                missing.extend(
                    later
                        .members
                        .keys()
                        .filter(|id| !self.requested.contains(id)),
                );
            }
        }
        if !missing.is_empty() {
            return Next::Prepare(missing.into_iter().collect());
        }
        if !is_joint {
            return Next::Wait;
        }
        if injected_bug::is_on("settle-nothing") {
            best.clear();
        }
        let end = best.last_key_value().map_or(learned, |(at, _)| *at);
        // Nothing was chosen in a gap, but the watermark cannot pass it until it has a value.
        let values = (learned.0 + 1..=end.0)
            .map(|at| best.remove(&Position(at)).map_or(Value::Nop, |(_, v)| v))
            .collect();
        Next::Lead(values)
    }
}

/// The state of an elected leader.
#[derive(Clone, Debug)]
pub(super) struct Leader {
    pub(super) ballot: Ballot,
    /// Start time of the term.
    pub(super) started: Instant,
    /// Position of the entry that completes the recovery of earlier terms.
    pub(super) barrier: Position,
    /// Whether the barrier is learned.
    pub(super) has_recovered: bool,
    /// Whether the owner has been notified of the leadership.
    pub(super) is_announced: bool,
    /// Position of the next proposal.
    pub(super) next: Position,
    /// All replication targets, including this replica.
    pub(super) peers: BTreeMap<ReplicaId, Peer>,
    /// Configurations that are proposed but not yet learned, in order.
    pub(super) unlearned: Vec<Configured>,
    /// Position of the latest configuration that a quorum of its members has durably learned.
    pub(super) settled: Position,
    /// A change waiting to be appended.
    pub(super) change: Option<Pending>,
    /// Reads waiting for a quorum to confirm the leadership.
    pub(super) reads: Reads,
    /// The leadership transfer in progress, if any.
    pub(super) hand_over: Option<HandOver>,
    /// Time of the last tick.
    pub(super) ticked: Instant,
}

/// A leadership transfer to another replica.
#[derive(Clone, Debug)]
pub(super) struct HandOver {
    /// Deadline after which the transfer is aborted and this replica remains leader.
    pub(super) until: Instant,
    /// The replicas that were sent `TimeoutNow`.
    pub(super) notified: BTreeSet<ReplicaId>,
    /// Time at which to try the next replica, since earlier ones may not be ready to lead.
    pub(super) next: Instant,
}

impl Leader {
    pub(super) fn new(
        now: Instant,
        ballot: Ballot,
        configuration: &Configuration,
        learned: Position,
    ) -> Self {
        let mut leader = Self {
            ballot,
            started: now,
            barrier: learned,
            has_recovered: false,
            is_announced: false,
            next: learned.next(),
            peers: BTreeMap::new(),
            unlearned: Vec::new(),
            settled: Position::ZERO,
            change: None,
            reads: Reads::default(),
            hand_over: None,
            ticked: now,
        };
        for (id, slot) in &configuration.members {
            // Learned entries need no acknowledgement.
            let peer = Peer::new(now, slot.incarnation, learned, learned);
            leader.peers.insert(*id, peer);
        }
        leader
    }

    /// Starts replicating to the members of a configuration that is proposed but not yet learned.
    pub(super) fn write_to_members_of(
        &mut self,
        now: Instant,
        position: Position,
        configuration: &Arc<Configuration>,
    ) {
        for (id, slot) in &configuration.members {
            self.peers.entry(*id).or_insert_with(|| {
                Peer::new(now, slot.incarnation, Position::ZERO, position.before())
            });
        }
        self.unlearned.push(Configured {
            position,
            configuration: Arc::clone(configuration),
        });
    }

    /// Returns the last position accepted by a quorum. During a membership change, this requires quorums of both the
    /// old and the new members, and is capped at the change's position.
    pub(super) fn reached(&self, me: ReplicaId, configuration: &Configuration) -> Position {
        let Some(change) = self.unlearned.first() else {
            return quorum::watermark(configuration, |id, incarnation| {
                self.matched(id, incarnation)
            });
        };
        // A vote for a configuration counts only if the voter has learned all earlier entries. A quorum of the new
        // members thus holds everything chosen under the old configuration, even if they did not vote on it.
        let counted = |id: ReplicaId, incarnation| {
            let matched = self.matched(id, incarnation)?;
            let peer = self.peers.get(&id)?;
            let before = change.position.before();
            if matched > before && id != me && peer.learned < Some(before) {
                return Some(before);
            }
            Some(matched)
        };
        if injected_bug::is_on("count-new-members-only") {
            return quorum::watermark(&change.configuration, |id, incarnation| {
                self.matched(id, incarnation)
            });
        }
        let old = quorum::watermark(configuration, counted);
        if injected_bug::is_on("count-old-members-only") {
            return old;
        }
        let new = quorum::watermark(&change.configuration, counted);
        old.min(new).min(change.position)
    }

    /// Returns a member's match position, provided that its incarnation matches.
    fn matched(&self, id: ReplicaId, incarnation: Incarnation) -> Option<Position> {
        let peer = self.peers.get(&id)?;
        let counts =
            peer.incarnation == incarnation || injected_bug::is_on("count-any-incarnation");
        counts.then_some(peer.matched)
    }

    /// Whether the members that satisfy `holds` form a quorum of the current configuration and of each pending one.
    pub(super) fn has_quorum(
        &self,
        configuration: &Configuration,
        holds: impl Fn(ReplicaId, &Peer) -> bool,
    ) -> bool {
        let pending = self.unlearned.iter().map(|c| c.configuration.as_ref());
        pending.chain([configuration]).all(|configuration| {
            quorum::is_reached(configuration, |id, incarnation| {
                let peer = self.peers.get(&id);
                peer.is_some_and(|peer| peer.incarnation == incarnation && holds(id, peer))
            })
        })
    }

    /// Whether proposals are blocked by a membership change or a leadership transfer.
    pub(super) fn is_closed(&self) -> bool {
        if injected_bug::is_on("propose-during-a-change") {
            return false;
        }
        let drains = self.change.as_ref().is_some_and(|change| change.drains);
        !self.unlearned.is_empty() || drains || self.hand_over.is_some()
    }

    /// Whether no proposals are in flight.
    pub(super) fn is_drained(&self, learned: Position) -> bool {
        self.next == learned.next()
    }
}
