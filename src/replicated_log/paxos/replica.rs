//! A replica: acceptor, learner and coordinator with a single effect queue.

use super::acceptor::Acceptor;
use super::ballot::{Ballot, Member, ReplicaId};
use super::coordinator::Role;
use super::effect::{Effect, Record, Ticket};
use super::entry::{Configuration, Configured, Position, Run, Value};
use super::heartbeat::HeartbeatIntervals;
use super::message::{Body, Message};
use super::status::{PeerStatus, Status};
use aurora_base::clock::Instant;
use aurora_base::injected_bug;
use aurora_base::rng::Rng;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// The timeouts of a replica.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Minimum election timeout. A follower starts a pre-vote after one to two times this long without contact from the
    /// leader. The timeout grows if heartbeats have been late.
    pub election: Duration,
    /// Interval between a leader's heartbeats and retransmission checks.
    pub heartbeat: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            election: Duration::from_millis(250),
            heartbeat: Duration::from_millis(50),
        }
    }
}

/// The settings of a replica.
#[derive(Clone, Debug)]
pub struct Options {
    /// The timeouts.
    pub timing: Timing,
    /// The peer address as `host:port`. Empty if there is none.
    pub address: Arc<str>,
    /// The highest feature level that this binary supports.
    pub feature_level: u32,
    /// The lowest feature level at which the owner may lead. A new leader first raises a lower level to it.
    pub feature_level_floor: u32,
    /// Delay from the start of a term until the feature level is raised, during which older binaries can still rejoin.
    pub feature_level_delay: Duration,
    /// Whether the replica is configured with peers, in which case it never forms a single-member ensemble.
    pub has_peers: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            timing: Timing::default(),
            address: Arc::default(),
            feature_level: 1,
            feature_level_floor: 1,
            feature_level_delay: Duration::ZERO,
            has_peers: false,
        }
    }
}

/// The state of a replica, as recovered from its durable records.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The replica's identity.
    pub me: Member,
    /// The voting status.
    pub status: Status,
    /// Whether the replica may have lost state and must obtain a new incarnation before voting.
    pub needs_incarnation: bool,
    pub promised: Ballot,
    /// The first retained position.
    pub first: Position,
    /// The learned watermark.
    pub learned: Position,
    /// The ensemble that the replica belongs to, or may form.
    pub configuration: Configuration,
    /// Position of the configuration's entry; zero if the ensemble has not been formed.
    pub configured: Position,
    /// Every run with a position above the watermark.
    pub accepted: Vec<Run>,
}

/// The reason why a proposal was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// Entries beyond the end cannot be truncated.
    #[error("truncation to {to} is beyond the end of the log at {end}")]
    BeyondEnd {
        /// The requested position.
        to: Position,
        /// The position that the truncation entry would have had.
        end: Position,
    },
    /// Too many entries are in flight, or a membership change or leadership transfer is in progress.
    #[error("too many entries in flight")]
    Full,
    /// This replica is not the active leader of the given term.
    #[error("not the coordinator of this ballot")]
    NotCoordinator,
}

/// A replica of the log. See the crate documentation for how to drive it.
///
/// `Clone` exists for state-space searches. Two clones that both communicate with peers are equivalent to a copied
/// disk.
#[derive(Clone, Debug)]
pub struct Replica {
    pub(super) me: Member,
    pub(super) options: Options,
    /// The latest configuration known to be chosen, or the initial one during bootstrap.
    pub(super) configured: Configured,
    /// Whether this incarnation may no longer vote and a new one must be requested.
    pub(super) needs_incarnation: bool,
    /// Chosen randomly at each process start.
    pub(super) nonce: u64,
    pub(super) acceptor: Acceptor,
    /// Whether the owner is ready to lead: see [`Replica::set_warm`].
    pub(super) is_warm: bool,
    pub(super) role: Role,
    /// The highest ballot seen. The next campaign uses a higher one.
    pub(super) seen: Ballot,
    /// Whether a rejected campaign has been retried immediately since the last timeout.
    pub(super) has_retried_election: bool,
    /// Number of failed campaigns since the last contact from a leader.
    pub(super) failed_elections: u32,
    /// Whether the campaign must restart under a newer configuration.
    pub(super) restarts: bool,
    /// The status last reported to the owner.
    reported_status: Status,
    /// The ballot of the presumed leader.
    pub(super) leader: Option<Ballot>,
    /// The leader's heartbeat intervals.
    pub(super) heartbeats: HeartbeatIntervals,
    pub(super) effects: VecDeque<Effect>,
    /// The last ticket issued.
    last_ticket: Ticket,
    /// The last ticket known to be durable.
    persisted: Ticket,
    /// Responses that depend on records that are not yet durable, in ticket order.
    withheld: VecDeque<(Ticket, ReplicaId, Message)>,
    /// Non-urgent records, persisted with the next request.
    pub(super) deferred: Vec<Record>,
    /// Messages to this replica itself, handled before the current call returns.
    inbox: VecDeque<Message>,
    /// The last watermark submitted for persistence, and the pending requests that carry one.
    submitted_learned: Position,
    pending_learned: VecDeque<(Ticket, Position)>,
    /// Entries up to this position are durable and known to be chosen, and can be read back.
    pub(super) readable: Position,
    /// The watermark at the time of each pending request, and of the last completed one. A request makes all entries up
    /// to its watermark durable, at least as accepted entries.
    pending_held: VecDeque<(Ticket, Position)>,
    held: Position,
    /// Peers waiting for learned entries to become readable, with the requested positions.
    pub(super) catching_up: BTreeMap<ReplicaId, Position>,
    pub(super) deadline: Instant,
}

impl Replica {
    /// Maximum number of in-flight entries.
    pub(crate) const IN_FLIGHT_MAX: u64 = 16 * 1024;
    /// Maximum in-flight bytes; may be exceeded by one proposal.
    pub(crate) const IN_FLIGHT_BYTES: usize = 32 << 20;

    /// Creates a replica from its recovered state. It is inactive until [`Replica::start`].
    pub fn new(recovered: Recovered, options: Options) -> Self {
        // The initial round of this replica's own log is dropped on joining an ensemble, whose rounds may be lower.
        let is_bound = recovered.configured == Position::ZERO || !recovered.promised.is_unowned();
        let promised = if is_bound {
            recovered.promised
        } else {
            Ballot::ZERO
        };
        let acceptor = Acceptor::new(
            recovered.status,
            promised,
            recovered.first,
            recovered.learned,
            &recovered.accepted,
        );
        let mut replica = Self {
            me: recovered.me,
            options,
            configured: Configured {
                position: recovered.configured,
                configuration: Arc::new(recovered.configuration),
            },
            needs_incarnation: recovered.needs_incarnation,
            nonce: 0,
            seen: recovered.promised,
            acceptor,
            is_warm: true,
            role: Role::Follower,
            has_retried_election: false,
            failed_elections: 0,
            restarts: false,
            reported_status: Status::Empty,
            leader: None,
            heartbeats: HeartbeatIntervals::default(),
            effects: VecDeque::new(),
            last_ticket: Ticket(0),
            persisted: Ticket(0),
            withheld: VecDeque::new(),
            deferred: Vec::new(),
            inbox: VecDeque::new(),
            submitted_learned: recovered.learned,
            pending_learned: VecDeque::new(),
            readable: recovered.learned,
            pending_held: VecDeque::new(),
            held: recovered.learned,
            catching_up: BTreeMap::new(),
            deadline: Instant::NEVER,
        };
        let skips_check = injected_bug::is_on("vote-unformed");
        if !skips_check && replica.must_form_first() && replica.acceptor.status == Status::Voting {
            replica.acceptor.status = Status::Starting;
        }
        if replica.needs_incarnation && replica.acceptor.status == Status::Voting {
            // The store could not verify that its state is complete.
            replica.acceptor.status = Status::Recovering;
        }
        replica.reported_status = replica.shown_status();
        replica
    }

    /// Starts the replica. A replica without peers campaigns immediately.
    pub fn start(&mut self, now: Instant, rng: &mut Rng) {
        self.nonce = rng.next_u64();
        self.reset_election_timer(now, rng);
        if self.is_non_member() {
            self.request_join();
        } else if self.is_alone() && self.may_campaign() {
            self.campaign(now, rng);
        }
        self.settle(now, rng);
    }

    /// Sets whether the owner has applied all delivered entries and is ready to lead. Until then, the replica votes and
    /// accepts but does not campaign: another replica may be ready, and otherwise the first to become ready campaigns.
    ///
    /// The owner is considered ready by default.
    pub fn set_warm(&mut self, now: Instant, is_warm: bool, rng: &mut Rng) {
        let becomes_warm = is_warm && !self.is_warm;
        self.is_warm = is_warm;
        if !becomes_warm {
            return;
        }
        if self.leader.is_none() && matches!(self.role, Role::Follower) && self.may_campaign() {
            if self.is_alone() {
                self.campaign(now, rng);
            } else {
                self.schedule_campaign(now, None, rng);
            }
        }
        self.settle(now, rng);
    }

    /// Returns the next effect. Effects must be executed in order.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the time at which [`Replica::handle_timeout`] is due.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns the identity of this replica.
    pub fn me(&self) -> Member {
        self.me
    }

    /// Returns the voting status.
    pub fn status(&self) -> Status {
        self.acceptor.status
    }

    /// Returns the status to display. A non-member may respond like a voter, but its votes do not count, so it is shown
    /// as recovering.
    pub fn shown_status(&self) -> Status {
        match self.acceptor.status {
            Status::Voting if self.is_non_member() => Status::Recovering,
            status => status,
        }
    }

    /// Returns the current configuration.
    pub fn configuration(&self) -> &Configuration {
        &self.configured.configuration
    }

    /// Returns the position of the configuration's entry, or zero if the ensemble has not been formed.
    pub fn configured(&self) -> Position {
        self.configured.position
    }

    /// Whether the ensemble has been formed: its configuration is an entry of the log.
    pub fn is_formed(&self) -> bool {
        self.configured.position > Position::ZERO
    }

    /// Whether this replica is the leader and has emitted [`Effect::Settled`] for the current configuration.
    pub fn is_settled(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.settled >= self.configured.position)
    }

    /// Whether this replica is permanently bound to an ensemble, either formed or being formed. Peers bound to another
    /// cluster must then be rejected.
    pub fn is_bound(&self) -> bool {
        self.is_formed() || self.configuration().members.len() > 1
    }

    /// Whether this replica may have lost state and is waiting for a new incarnation.
    pub fn needs_incarnation(&self) -> bool {
        self.needs_incarnation
    }

    /// Whether no other replica is a member, or is about to become one.
    pub fn is_alone(&self) -> bool {
        let newest = match &self.role {
            Role::Leader(leader) => leader.unlearned.last(),
            Role::Candidate(_) | Role::Follower | Role::PreCandidate(_) => None,
        };
        let others = |c: &Configuration| c.members.keys().any(|id| *id != self.me.id);
        !others(self.configuration()) && !newest.is_some_and(|c| others(&c.configuration))
    }

    /// Returns the configurations that are accepted but not learned. They may have been chosen, so an election needs a
    /// quorum of each.
    pub fn unlearned_configurations(&self) -> Vec<Arc<Configuration>> {
        let runs = self.acceptor.accepted_from(self.acceptor.learned.next());
        let mut found = Vec::new();
        for run in runs {
            found.extend(run.values.iter().filter_map(Value::configuration).cloned());
        }
        found
    }

    pub fn promised(&self) -> Ballot {
        self.acceptor.promised
    }

    /// Returns the first retained position.
    pub fn first(&self) -> Position {
        self.acceptor.first
    }

    /// Returns the watermark: all entries up to it are chosen and held.
    pub fn learned(&self) -> Position {
        self.acceptor.learned
    }

    /// Returns the last position that can be read back from disk.
    pub fn readable(&self) -> Position {
        self.readable
    }

    /// Returns the highest accepted or learned position.
    pub fn end(&self) -> Position {
        self.acceptor.end()
    }

    /// Returns this replica's ballot if it is the leader and may propose.
    pub fn leading(&self) -> Option<Ballot> {
        match &self.role {
            Role::Leader(leader) if leader.is_announced => Some(leader.ballot),
            Role::Leader(_) | Role::Candidate(_) | Role::Follower | Role::PreCandidate(_) => None,
        }
    }

    /// Returns the ballot of the presumed leader, which may be this replica.
    pub fn leader(&self) -> Option<Ballot> {
        self.leader
    }

    /// Returns the status of the other replicas. Empty unless this replica is the leader.
    pub fn peers(&self) -> Vec<PeerStatus> {
        let Role::Leader(leader) = &self.role else {
            return Vec::new();
        };
        let peers = leader.peers.iter().filter(|(id, _)| **id != self.me.id);
        let status = peers.map(|(id, peer)| PeerStatus {
            id: *id,
            incarnation: peer.incarnation,
            is_member: self.configuration().members.contains_key(id),
            is_voting: peer.is_voting,
            sent: peer.sent,
            matched: peer.matched,
            learned: peer.learned.unwrap_or_default(),
            last_contact: peer.last_contact,
        });
        status.collect()
    }

    /// Proposes `values` at consecutive positions and returns the first position.
    ///
    /// The values are later emitted in order as [`Effect::Learned`], unless the term ends with [`Effect::Discarded`],
    /// in which case their outcome is unknown.
    ///
    /// # Errors
    ///
    /// No value was proposed: see [`ProposeError`].
    ///
    /// # Panics
    ///
    /// If a value is a configuration. Use [`Replica::change`] for those.
    pub fn propose(
        &mut self,
        now: Instant,
        ballot: Ballot,
        values: Vec<Value>,
        rng: &mut Rng,
    ) -> Result<Position, ProposeError> {
        let first = match &self.role {
            Role::Leader(leader)
                if leader.is_announced
                    && (leader.ballot == ballot || injected_bug::is_on("reuse-a-stale-handle")) =>
            {
                leader.next
            }
            Role::Leader(_) | Role::Candidate(_) | Role::Follower | Role::PreCandidate(_) => {
                return Err(ProposeError::NotCoordinator);
            }
        };
        let is_last = first.0.checked_add(values.len() as u64 + 1).is_none();
        if !self.has_capacity() || is_last {
            return Err(ProposeError::Full);
        }
        let is_change = |value: &Value| matches!(value, Value::Configure(_));
        assert!(
            !values.iter().any(is_change),
            "configurations must be proposed through Replica::change"
        );
        for (value, end) in values.iter().zip(first.0..) {
            if let Value::Truncate { to } = value
                && to.0 > end
            {
                let end = Position(end);
                return Err(ProposeError::BeyondEnd { to: *to, end });
            }
        }
        self.write(values);
        self.settle(now, rng);
        Ok(first)
    }

    /// Whether more proposals can be accepted.
    pub fn has_capacity(&self) -> bool {
        if let Role::Leader(leader) = &self.role
            && leader.is_closed()
        {
            return false;
        }
        self.end().0 - self.learned().0 < Self::IN_FLIGHT_MAX
            && self.acceptor.accepted_bytes() < Self::IN_FLIGHT_BYTES
    }

    /// Persists the watermark, so that the next start has less to recover.
    pub fn flush(&mut self) {
        if self.acceptor.learned > self.submitted_learned || !self.deferred.is_empty() {
            self.persist(Vec::new());
        }
    }

    /// Records that all requests up to `ticket` are durable.
    pub fn handle_persisted(&mut self, now: Instant, ticket: Ticket, rng: &mut Rng) {
        self.persisted = self.persisted.max(ticket);
        while let Some((waits_for, learned)) = self.pending_learned.front().copied()
            && waits_for <= ticket
        {
            self.pending_learned.pop_front();
            self.readable = learned;
        }
        while let Some((waits_for, held)) = self.pending_held.front().copied()
            && waits_for <= ticket
        {
            self.pending_held.pop_front();
            self.held = held;
        }
        // Send the promises and acknowledgements that were withheld until a crash could no longer undo them.
        while let Some((waits_for, ..)) = self.withheld.front()
            && (*waits_for <= ticket || injected_bug::is_on("release-later-tickets"))
        {
            if let Some((_, to, message)) = self.withheld.pop_front() {
                self.send_message(to, message);
            }
        }
        self.serve_catching_up();
        self.feed_waiting();
        self.settle(now, rng);
    }

    /// Returns the highest learned position that would survive a crash, at least as an accepted entry.
    pub(super) fn held(&self) -> Position {
        if self.last_ticket == self.persisted {
            return self.acceptor.learned;
        }
        self.held
    }

    /// Panics if an invariant is violated.
    pub(crate) fn check_invariants(&self) {
        self.acceptor.check_invariants();
        self.check_watermarks();
    }

    /// The invariants that cost nothing, and so are checked in production too. A replica that crashes recovers from
    /// its disk, while one that continues with a wrong ballot or watermark could overwrite a chosen entry.
    fn check_watermarks(&self) {
        let acceptor = &self.acceptor;
        assert!(self.seen >= acceptor.promised, "promised an unseen ballot");
        assert!(self.held() <= acceptor.learned, "holds unlearned entries");
        assert!(
            acceptor.first <= acceptor.learned.next(),
            "truncated beyond the watermark"
        );
        if let Role::Leader(leader) = &self.role {
            assert_eq!(
                leader.ballot, self.acceptor.promised,
                "leader's ballot differs from its promise"
            );
            assert!(leader.barrier < leader.next, "the barrier was not proposed");
        }
    }

    /// Submits `records` for persistence, together with the watermark and the deferred records.
    pub(super) fn persist(&mut self, mut records: Vec<Record>) {
        records.append(&mut self.deferred);
        if self.acceptor.learned > self.submitted_learned {
            self.submitted_learned = self.acceptor.learned;
            records.push(Record::Learned(self.acceptor.learned));
        }
        self.last_ticket = Ticket(self.last_ticket.0 + 1);
        if self.submitted_learned > self.readable {
            let mark = (self.last_ticket, self.submitted_learned);
            self.pending_learned.push_back(mark);
        }
        let held = (self.last_ticket, self.acceptor.learned);
        self.pending_held.push_back(held);
        self.effects.push_back(Effect::Persist {
            ticket: self.last_ticket,
            records,
        });
    }

    /// Sends `body` once `records` and all earlier requests are durable.
    pub(super) fn persist_then(
        &mut self,
        records: Vec<Record>,
        to: ReplicaId,
        ballot: Ballot,
        body: Body,
    ) {
        // These state changes must be durable before the replica acts on them.
        let binds = |record: &Record| match record {
            Record::Forming(_)
            | Record::Member(_)
            | Record::NeedsIncarnation
            | Record::Promise(_)
            | Record::Status(_) => true,
            // A configuration must be durable before it is reported as learned: see `persist_configuration`.
            Record::Configuration(_) => !injected_bug::is_on("defer-configurations"),
            Record::First(_) | Record::Learned(_) | Record::Run(_) => false,
        };
        if !records.is_empty() || self.deferred.iter().any(binds) {
            self.persist(records);
        }
        let is_own = to == self.me.id && injected_bug::is_on("count-own-vote-before-sync");
        let skips_check = is_own || injected_bug::is_on("answer-before-sync");
        if self.last_ticket > self.persisted && !skips_check {
            let message = self.message(ballot, body);
            self.withheld.push_back((self.last_ticket, to, message));
        } else {
            self.send(to, ballot, body);
        }
    }

    pub(super) fn message(&self, ballot: Ballot, body: Body) -> Message {
        Message {
            from: self.me,
            ballot,
            body,
        }
    }

    /// Sends immediately. `body` must not depend on records that are not yet durable.
    pub(super) fn send(&mut self, to: ReplicaId, ballot: Ballot, body: Body) {
        let message = self.message(ballot, body);
        self.send_message(to, message);
    }

    fn send_message(&mut self, to: ReplicaId, message: Message) {
        if to == self.me.id {
            self.inbox.push_back(message);
        } else {
            self.effects.push_back(Effect::Send { to, message });
        }
    }

    /// Processes this replica's messages to itself until none remain.
    pub(super) fn settle(&mut self, now: Instant, rng: &mut Rng) {
        loop {
            while let Some(message) = self.inbox.pop_front() {
                self.dispatch(now, message, rng);
            }
            if !std::mem::take(&mut self.restarts) {
                break;
            }
            // The campaign has found a newer configuration.
            self.restart_campaign(now, rng);
        }
        self.poll_settled();
        self.poll_floor(now);
        self.poll_change(now);
        self.poll_hand_over(now, rng);
        let status = self.shown_status();
        if self.reported_status != status {
            self.reported_status = status;
            self.effects.push_back(Effect::Status(status));
        }
        if cfg!(debug_assertions) {
            self.check_invariants();
        } else {
            self.check_watermarks();
        }
    }
}
