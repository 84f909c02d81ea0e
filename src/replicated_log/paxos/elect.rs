//! Leader election: pre-vote, collecting promises, and recovering values that earlier terms may have chosen.
//!
//! After an election timeout without contact from the leader, a follower first sends [`Body::PreVote`]. Replicas in
//! contact with the leader deny it, so that one replica with a broken link cannot depose the leader. A replica raises
//! its ballot only after a quorum has granted the pre-vote.

use super::acceptor::Rejection;
use super::ballot::{Ballot, Member, ReplicaId};
use super::coordinator::{Candidate, Leader, Next, PreCandidate, Role};
use super::effect::{Effect, Record};
use super::entry::{Position, Run, Value};
use super::message::Body;
use super::replica::Replica;
use super::status::Status;
use aurora_base::clock::Instant;
use aurora_base::injected_bug;
use aurora_base::rng::Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

impl Replica {
    /// Handles expiry of the deadline. Does nothing if called early.
    pub fn handle_timeout(&mut self, now: Instant, rng: &mut Rng) {
        if now < self.deadline {
            return;
        }
        match &mut self.role {
            Role::Leader(_) => self.tick(now, rng),
            Role::Candidate(_) | Role::Follower | Role::PreCandidate(_) => {
                if !self.is_non_member() || !self.heartbeats.is_alive(now, self.election_timeout())
                {
                    self.set_leader(None);
                }
                self.has_retried_election = false;
                if matches!(self.role, Role::Candidate(_)) {
                    self.failed_elections = self.failed_elections.saturating_add(1);
                }
                self.role = Role::Follower;
                self.reset_election_timer(now, rng);
                if self.is_non_member() {
                    self.request_join();
                } else if self.may_campaign() {
                    self.start_pre_vote(now, rng);
                }
            }
        }
        self.settle(now, rng);
    }

    /// Handles a broken connection to a peer, which most likely means that its process has exited. If the peer was the
    /// leader, an election starts without waiting for the timeout.
    pub fn handle_disconnected(&mut self, now: Instant, peer: ReplicaId, rng: &mut Rng) {
        let led = self.leader.is_some_and(|ballot| ballot.replica == peer);
        if led && peer != self.me.id && matches!(self.role, Role::Follower) {
            self.set_leader(None);
            self.schedule_campaign(now, Some(peer), rng);
        }
        self.settle(now, rng);
    }

    /// Schedules a campaign after losing the leader `gone`. The remaining members campaign one heartbeat interval apart
    /// until one of them makes contact. Simultaneous campaigns could split the vote and cost an election timeout.
    pub(super) fn schedule_campaign(
        &mut self,
        now: Instant,
        gone: Option<ReplicaId>,
        rng: &mut Rng,
    ) {
        let heartbeat = self.options.timing.heartbeat;
        let ids = self.configuration().members.keys();
        let before = ids.filter(|id| **id < self.me.id && Some(**id) != gone);
        let turn = u32::try_from(before.take(Self::TURNS).count()).unwrap_or(0);
        let wait = heartbeat * turn + rng.duration(heartbeat / 10, heartbeat / 5);
        self.deadline = self.deadline.min(now + wait);
    }

    /// Number of staggered turns. In a large ensemble, the remaining members share the last one.
    const TURNS: usize = 3;

    /// Returns the maximum time without contact from the leader.
    pub(super) fn election_timeout(&self) -> Duration {
        self.heartbeats.timeout(self.options.timing.election)
    }

    /// Maximum duration of a campaign, in election timeouts.
    const TIMEOUTS_MAX: u32 = 4;

    pub(super) fn reset_election_timer(&mut self, now: Instant, rng: &mut Rng) {
        let timeout = match self.leader {
            Some(_) => self.election_timeout(),
            // Without a leader, past heartbeat delays are irrelevant. Back off instead, since failed campaigns may have
            // needed more time.
            None => {
                self.options.timing.election
                    * self
                        .failed_elections
                        .saturating_add(1)
                        .min(Self::TIMEOUTS_MAX)
            }
        };
        self.deadline = now + rng.duration(timeout, timeout * 2);
    }

    /// Records the current leader. `None` also clears the time of the last heartbeat.
    pub(super) fn set_leader(&mut self, leader: Option<Ballot>) {
        if leader.is_none() {
            self.heartbeats.stop();
        }
        if self.leader != leader {
            self.leader = leader;
            self.effects.push_back(Effect::Leader(leader));
        }
    }

    /// Whether this replica may campaign. It must be voting, be a member of its latest configuration, and have learned
    /// that configuration's entry (and thus all earlier ones). Its owner must be ready.
    ///
    /// A binary that does not support the ensemble's feature level accepts entries but never leads.
    pub(super) fn may_campaign(&self) -> bool {
        self.acceptor.status == Status::Voting
            && self.is_warm
            && (self.configuration().counts(self.me) || injected_bug::is_on("stand-without-a-seat"))
            && self.acceptor.learned >= self.configured.position
            && self.configuration().feature_level <= self.options.feature_level
    }

    fn next_ballot(&self) -> Ballot {
        if injected_bug::is_on("reuse-a-ballot") {
            return Ballot::ZERO.above(self.me.id);
        }
        self.seen.max(self.acceptor.promised).above(self.me.id)
    }

    /// Starts the pre-vote phase.
    pub(super) fn start_pre_vote(&mut self, now: Instant, rng: &mut Rng) {
        if self.is_alone() {
            return self.campaign(now, rng);
        }
        let ballot = self.next_ballot();
        let grants = BTreeMap::from([(self.me.id, self.me.incarnation)]);
        self.role = Role::PreCandidate(PreCandidate { ballot, grants });
        self.reset_election_timer(now, rng);
        for id in self.members() {
            if id != self.me.id {
                self.send(id, ballot, Body::PreVote);
            }
        }
    }

    fn members(&self) -> Vec<ReplicaId> {
        self.configuration().members.keys().copied().collect()
    }

    pub(super) fn on_pre_vote(&mut self, now: Instant, from: Member, ballot: Ballot) {
        if self.acceptor.status != Status::Voting {
            return self.reject(from, ballot, Rejection::Ignored(self.acceptor.status));
        }
        let promised = self.acceptor.promised;
        let follows_another = self.leader.is_some_and(|led| led.replica != from.id)
            && (matches!(self.role, Role::Leader(_))
                || self.heartbeats.is_alive(now, self.options.timing.election));
        let leads = matches!(self.role, Role::Leader(_));
        let is_granted = !follows_another && !leads && ballot.round > promised.round;
        let body = Body::PreVoteReply {
            is_granted,
            promised,
        };
        self.send(from.id, ballot, body);
    }

    pub(super) fn on_pre_vote_reply(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        (is_granted, promised): (bool, Ballot),
        rng: &mut Rng,
    ) {
        self.seen = self.seen.max(promised);
        // Since the pre-vote began, this replica may have learned of its removal, or its owner may have withdrawn.
        if matches!(self.role, Role::PreCandidate(_)) && !self.may_campaign() {
            return self.follow(now, rng);
        }
        let Role::PreCandidate(pre_candidate) = &mut self.role else {
            return;
        };
        if pre_candidate.ballot != ballot {
            return;
        }
        if is_granted {
            pre_candidate.grants.insert(from.id, from.incarnation);
            if pre_candidate.has_quorum(&self.configured.configuration) {
                self.campaign(now, rng);
            }
        } else if promised.round >= ballot.round && !self.has_retried_election {
            // The denial reveals the round to exceed. Retry only once: dueling candidates need randomized timeouts.
            self.has_retried_election = true;
            self.start_pre_vote(now, rng);
        }
    }

    /// Starts an election.
    pub(super) fn campaign(&mut self, now: Instant, rng: &mut Rng) {
        let ballot = self.next_ballot();
        self.seen = ballot;
        self.set_leader(None);
        self.role = Role::Candidate(Candidate::new(ballot));
        self.reset_election_timer(now, rng);
        self.prepare(self.members());
    }

    /// Sends prepare requests.
    fn prepare(&mut self, ids: Vec<ReplicaId>) {
        let Role::Candidate(candidate) = &mut self.role else {
            return;
        };
        let ballot = candidate.ballot;
        candidate.requested.extend(&ids);
        for id in ids {
            self.send(id, ballot, Body::Prepare);
        }
    }

    /// Restarts the campaign after learning a newer configuration, since the promises so far came from members of an
    /// older one.
    pub(super) fn restart_campaign(&mut self, now: Instant, rng: &mut Rng) {
        if !matches!(self.role, Role::Candidate(_)) {
            return;
        }
        if self.may_campaign() {
            self.campaign(now, rng);
        } else {
            self.follow(now, rng);
        }
    }

    pub(super) fn on_prepare(&mut self, now: Instant, from: Member, ballot: Ballot, rng: &mut Rng) {
        let is_new = match self.acceptor.promise(ballot) {
            Ok(is_new) => is_new,
            Err(rejection) => return self.reject(from, ballot, rejection),
        };
        if from.id != self.me.id {
            self.follow(now, rng);
            self.set_leader(None);
            if !self.is_non_member() {
                self.reset_election_timer(now, rng);
            }
        }
        let body = Body::Promise {
            learned: self.acceptor.learned,
            accepted: if injected_bug::is_on("promise-without-entries") {
                Vec::new()
            } else {
                self.acceptor.accepted_from(Position::ZERO).collect()
            },
        };
        // DURABILITY: a promise is binding only once it is durable. A repeated promise depends on an earlier ticket,
        // which may still be pending.
        let records = if is_new && !injected_bug::is_on("promise-without-storing") {
            vec![Record::Promise(ballot)]
        } else {
            Vec::new()
        };
        self.persist_then(records, from.id, ballot, body);
    }

    pub(super) fn on_promise(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        (learned, accepted): (Position, Vec<Run>),
    ) {
        if let Role::Candidate(candidate) = &mut self.role
            && candidate.ballot == ballot
        {
            // Whether this promise counts depends on the configurations found during recovery.
            candidate.add(from, learned, accepted);
            self.try_to_lead(now);
        }
    }

    pub(super) fn try_to_lead(&mut self, now: Instant) {
        let Role::Candidate(candidate) = &self.role else {
            return;
        };
        if self.restarts {
            return;
        }
        let ballot = candidate.ballot;
        let learned = self.acceptor.learned;
        match candidate.next(&self.configured.configuration, learned) {
            Next::Wait => {}
            Next::Prepare(ids) => self.prepare(ids),
            Next::CatchUp(id) => {
                let from = learned.next();
                self.send(id, ballot, Body::CatchUp { from });
            }
            Next::Lead(values) => self.lead(now, ballot, values),
        }
    }

    /// Starts a term: proposes the values that earlier terms may have chosen, then a barrier entry.
    fn lead(&mut self, now: Instant, ballot: Ballot, mut values: Vec<Value>) {
        let learned = self.acceptor.learned;
        let is_forming = |value: &Value| matches!(value, Value::Configure(_));
        values.push(if self.is_formed() || values.iter().any(is_forming) {
            Value::Nop
        } else {
            Value::Configure(Arc::clone(&self.configured.configuration))
        });
        let configuration = &self.configured.configuration;
        let mut leader = Leader::new(now, ballot, configuration, learned);
        leader.barrier = learned.plus(values.len() as u64);
        if let Role::Candidate(candidate) = &self.role {
            candidate.init_progress(&mut leader);
        }
        for (value, at) in values.iter().zip(leader.next.0..) {
            if let Value::Configure(configuration) = value {
                leader.write_to_members_of(now, Position(at), configuration);
            }
        }
        self.failed_elections = 0;
        self.role = Role::Leader(Box::new(leader));
        self.deadline = self.next_tick(now);
        self.write(values);
    }

    pub(super) fn on_reject(
        &mut self,
        now: Instant,
        ballot: Ballot,
        promised: Ballot,
        rng: &mut Rng,
    ) {
        self.seen = self.seen.max(promised);
        if promised.round < ballot.round
            || promised == ballot
            || injected_bug::is_on("ignore-refusals")
        {
            return;
        }
        match &self.role {
            Role::Leader(leader) if leader.ballot == ballot => self.follow(now, rng),
            Role::Candidate(candidate) if candidate.ballot == ballot => {
                self.follow(now, rng);
                // Retry immediately, but only once: dueling candidates need randomized timeouts.
                if !self.has_retried_election && self.may_campaign() {
                    self.has_retried_election = true;
                    self.campaign(now, rng);
                }
            }
            // A stale response from an earlier term.
            Role::Leader(_) | Role::Candidate(_) | Role::Follower | Role::PreCandidate(_) => {}
        }
    }

    /// Steps down if necessary and waits for a leader.
    ///
    /// A non-member keeps its timer regardless of the leader, since the timer drives its join requests.
    pub(super) fn follow(&mut self, now: Instant, rng: &mut Rng) {
        self.end_term();
        if !self.is_non_member() {
            self.reset_election_timer(now, rng);
        }
    }

    /// Ends this replica's term, if any.
    pub(super) fn end_term(&mut self) {
        if let Role::Leader(leader) = &mut self.role {
            let ballot = leader.ballot;
            let waiting = std::mem::take(&mut leader.reads.waiting);
            self.effects.push_back(Effect::Discarded { ballot });
            self.fail_reads(waiting);
            self.set_leader(None);
        }
        self.role = Role::Follower;
    }
}
