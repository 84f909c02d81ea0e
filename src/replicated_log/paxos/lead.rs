//! The leader: proposing, replicating to peers, catching up lagging peers, and learning.

use super::ballot::{Ballot, Member, ReplicaId};
use super::coordinator::Role;
use super::effect::{Effect, Record};
use super::entry::{Position, Run, Value};
use super::message::Body;
use super::replica::Replica;
use super::status::Status;
use aurora_base::clock::Instant;
use aurora_base::rng::Rng;
use std::sync::Arc;

/// A peer's response to a leader.
#[derive(Clone, Copy, Debug)]
pub(super) enum PeerResponse {
    /// The peer has durably accepted a run.
    Accepted { first: Position, last: Position },
    /// The peer reports its progress.
    Progress {
        feature_level: u32,
        round: u64,
        status: Status,
    },
}

impl Replica {
    /// Returns the time of the next tick. A leader without peers sends no heartbeats, so it ticks only to raise the
    /// feature level.
    pub(super) fn next_tick(&self, now: Instant) -> Instant {
        let soon = now + self.options.timing.heartbeat;
        match &self.role {
            Role::Leader(leader) if leader.peers.keys().all(|id| *id == self.me.id) => {
                if self.configuration().feature_level >= self.options.feature_level {
                    return Instant::NEVER;
                }
                soon.max(leader.started + self.options.feature_level_delay)
            }
            Role::Candidate(_) | Role::Follower | Role::Leader(_) | Role::PreCandidate(_) => soon,
        }
    }

    /// Proposes values under this replica's ballot, to itself and to every peer that has all earlier entries.
    pub(super) fn write(&mut self, values: Vec<Value>) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let first = leader.next;
        leader.next = first.plus(values.len() as u64);
        let ballot = leader.ballot;
        for run in Run::cut(ballot, first, values) {
            let accepted = self.acceptor.write(&run);
            let accepted = accepted.expect("a leader is voting and has promised its own ballot");
            let body = Body::Accepted {
                first: run.first,
                last: run.last(),
                learned: self.acceptor.learned,
            };
            let records: Vec<Record> = accepted.runs.into_iter().map(Record::Run).collect();
            self.persist_then(records, self.me.id, ballot, body);
        }
        for id in self.others() {
            self.stream(id);
        }
    }

    /// Returns the IDs of all other replicas that this leader replicates to.
    pub(super) fn others(&self) -> Vec<ReplicaId> {
        match &self.role {
            Role::Leader(leader) => {
                let ids = leader.peers.keys().copied();
                ids.filter(|id| *id != self.me.id).collect()
            }
            Role::Candidate(_) | Role::Follower | Role::PreCandidate(_) => Vec::new(),
        }
    }

    /// Sends a peer the entries that it has not been sent yet: learned entries from disk, and in-flight entries.
    pub(super) fn stream(&mut self, id: ReplicaId) {
        if id == self.me.id {
            return;
        }
        self.feed(id);
        let learned = self.acceptor.learned;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let (ballot, end) = (leader.ballot, leader.next.before());
        let Some(peer) = leader.peers.get_mut(&id) else {
            return;
        };
        if peer.sent < learned {
            // The peer lacks entries that precede the in-flight ones; those are read from disk.
            peer.sent = learned;
            peer.feed_to = learned;
        }
        // A peer that lags too far behind cannot accept the in-flight entries.
        let is_near = peer
            .learned
            .is_none_or(|at| end.0 - at.0.min(end.0) <= Self::AHEAD_MAX);
        if peer.sent >= end || !peer.is_voting || !is_near {
            return;
        }
        let from = peer.sent.next();
        peer.sent = end;
        let runs: Vec<Run> = self.acceptor.accepted_from(from).collect();
        for run in runs {
            self.send(id, ballot, Body::Write { run, learned });
        }
    }

    /// Maximum number of entries sent beyond a peer's watermark. Smaller than the acceptor's window.
    const AHEAD_MAX: u64 = 2 * Self::IN_FLIGHT_MAX;

    /// Reads the next catch-up batch for a peer from disk, unless one is already in flight.
    fn feed(&mut self, id: ReplicaId) {
        let learned = self.acceptor.learned;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(peer) = leader.peers.get_mut(&id) else {
            return;
        };
        let Some(has) = peer.learned else {
            return;
        };
        let to = if peer.is_voting {
            peer.feed_to.min(learned)
        } else {
            learned
        };
        if peer.feeding.is_some() || has >= to {
            return;
        }
        let from = has.next();
        if from.max(self.acceptor.first) > self.readable {
            // DURABILITY: the disk may still hold an older ballot's values at these positions.
            return self.flush();
        }
        peer.feeding = Some(from);
        self.effects.push_back(Effect::Read {
            peer: id,
            from: from.max(self.acceptor.first),
            through: self.readable,
        });
    }

    /// Resumes catch-up for peers that are waiting for entries to become readable.
    pub(super) fn feed_waiting(&mut self) {
        if let Role::Leader(leader) = &self.role
            && leader.peers.len() > 1
        {
            for id in self.others() {
                self.feed(id);
            }
        }
    }

    /// Handles the result of [`Effect::Read`]: consecutive learned entries starting at `from`.
    pub fn handle_read(&mut self, peer: ReplicaId, runs: Vec<Run>) {
        if runs.is_empty() {
            // Truncated in the meantime; the next tick retries.
            return;
        }
        let body = Body::Learn {
            first_kept: self.acceptor.first,
            configured: self.is_formed().then(|| self.configured.clone()),
            runs,
        };
        self.send(peer, self.acceptor.promised, body);
    }

    /// Handles a peer's response to this leader, including responses to its earlier terms.
    pub(super) fn on_response(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        learned: Position,
        response: PeerResponse,
    ) {
        let own = self.acceptor.learned;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let next = leader.next;
        let Some(peer) = leader.peers.get_mut(&from.id) else {
            return;
        };
        if !peer.record_contact(now, from.incarnation) {
            return self.notify_superseded(from);
        }
        match response {
            PeerResponse::Accepted { first, last } => {
                if leader.ballot != ballot {
                    return;
                }
                peer.record_status(Status::Voting, learned, own);
                peer.accepted(first, last, next);
            }
            PeerResponse::Progress {
                feature_level,
                round,
                status,
            } => {
                peer.feature_level = Some(feature_level);
                peer.record_status(status, learned, own);
                // Only a voter's response proves that there is no newer leader, since it would otherwise have rejected
                // the heartbeat.
                if leader.ballot == ballot && status == Status::Voting {
                    peer.round = peer.round.max(round);
                }
            }
        }
        peer.progressed(learned, own);
        self.learn_as_leader(now);
        self.complete_reads();
        self.stream(from.id);
    }

    /// Learns the entries that a quorum has accepted under this ballot.
    pub(super) fn learn_as_leader(&mut self, now: Instant) {
        // A configuration takes effect when it is learned, and applies to subsequent entries.
        loop {
            let Role::Leader(leader) = &self.role else {
                return;
            };
            let ballot = leader.ballot;
            let reached = leader.reached(self.me.id, &self.configured.configuration);
            let runs = self.acceptor.learn_accepted(ballot, reached);
            if runs.is_empty() {
                return;
            }
            self.deliver(now, runs);
            self.persist_configuration(ballot);
            self.announce();
            if self.acceptor.learned == self.acceptor.end() {
                // No in-flight write will carry the new watermark.
                self.send_heartbeats();
            }
        }
    }

    /// Notifies the owner of the term once earlier terms are recovered and the feature level has reached the floor.
    fn announce(&mut self) {
        let is_at_floor = self.configuration().feature_level >= self.options.feature_level_floor;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        leader.has_recovered = self.acceptor.learned >= leader.barrier;
        if leader.has_recovered && is_at_floor && !leader.is_announced {
            leader.is_announced = true;
            let ballot = leader.ballot;
            self.set_leader(Some(ballot));
            self.effects.push_back(Effect::Leading { ballot });
        }
    }

    /// Sends heartbeats, retransmits lost entries, and steps down if no quorum responds.
    pub(super) fn tick(&mut self, now: Instant, rng: &mut Rng) {
        self.deadline = self.next_tick(now);
        let (me, learned) = (self.me.id, self.acceptor.learned);
        let timeout = self.options.timing.election * 2;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        // This process may have been suspended, in which case the responses are still unread.
        let has_slept = now.since(leader.ticked) > timeout / 2;
        leader.ticked = now;
        // A leader without a voting quorum would block elections on the replicas that can still reach it.
        let configuration = Arc::clone(&self.configured.configuration);
        let has_contact = has_slept
            || leader.has_quorum(&configuration, |id, peer| {
                id == me || (peer.is_voting && now.since(peer.last_contact) < timeout)
            });
        if !has_contact {
            return self.follow(now, rng);
        }
        let next = leader.next;
        for peer in leader.peers.values_mut() {
            peer.rewind_if_stuck(learned, next);
        }
        self.send_heartbeats();
        for id in self.others() {
            self.stream(id);
        }
        self.maintain_ensemble(now);
    }
}
