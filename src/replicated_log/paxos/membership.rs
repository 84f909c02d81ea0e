//! Membership: bootstrapping the ensemble, changing it, and rejoining it.
//!
//! **One change at a time.** A change is appended only when nothing else is in flight, and nothing is appended after it
//! until it is learned. It is chosen when quorums of both the old and the new configuration have accepted it, and each
//! of those members holds all earlier entries. A candidate under either configuration therefore finds the change and
//! restarts its campaign under the newer one ([`super::coordinator`]). This holds regardless of how many members the
//! entry changes.
//!
//! **Incarnations.** Acknowledgements that a member sent before losing its state must not count after it rejoins, since
//! it no longer holds those entries. The entry that records the new incarnation is chosen by a quorum of the other
//! members. Once it is proposed, no quorum depends on the older incarnation. The member votes only after learning that
//! entry, so it has also learned everything that its older acknowledgements helped to choose. Its earlier promises are
//! harmless for the same reason. A candidate that relies on such a promise must also contact a member of the quorum
//! that chose the entry: either before the entry was chosen, and it is rejected, or afterwards, and it learns that the
//! promise no longer counts.

use super::ballot::{Ballot, Incarnation, Member, ReplicaId};
use super::change::{Change, ChangeError};
use super::coordinator::{Leader, Role};
use super::effect::{Effect, Record};
use super::entry::{Configuration, Configured, Position, Value};
use super::message::{Body, Join};
use super::peer::Peer;
use super::quorum;
use super::read::Requester;
use super::replica::Replica;
use super::status::Status;
use aurora_base::clock::Instant;
use aurora_base::injected_bug;
use aurora_base::rng::Rng;
use std::sync::Arc;

/// A change waiting to be appended.
#[derive(Clone, Debug)]
pub(super) struct Pending {
    pub(super) change: Change,
    /// Whether the change was initiated automatically rather than by an operator.
    pub(super) is_own: bool,
    /// Deadline for the joining replica to catch up.
    until: Instant,
    /// The heartbeat round that the new quorum must acknowledge first.
    round: u64,
    /// Whether other proposals are blocked until the change is appended.
    pub(super) drains: bool,
}

impl Replica {
    /// Maximum number of non-members that a leader replicates to.
    const LEARNERS_MAX: usize = 8;
    /// Maximum lag, in entries, of a replica when it becomes a member.
    const LAG_MAX: u64 = 1024;
    /// Number of election timeouts without contact after which a member is replaced by a new replica at the same
    /// address. Halved if the member has not responded in this term.
    const ABSENCE_TIMEOUTS: u32 = 8;
    /// Number of election timeouts that a change waits for the joining replica.
    const CATCH_UP_TIMEOUTS: u32 = 240;

    /// Bootstraps an ensemble from replicas that have none yet, including this one.
    ///
    /// The owner calls this on the replica with the lowest ID once every listed peer is connected, is initialized,
    /// belongs to no ensemble, and lists the same peers. Does nothing if this replica is already bound to an ensemble,
    /// or if quorums of the given size need not intersect.
    pub fn form(&mut self, now: Instant, configuration: Configuration, rng: &mut Rng) {
        let is_first = configuration.members.keys().next() == Some(&self.me.id);
        if is_first && self.bind(Arc::new(configuration)) {
            self.invite(None);
            // The peers must bind to the configuration before they can vote.
            self.deadline = now + self.options.timing.heartbeat;
        }
        self.settle(now, rng);
    }

    /// Permanently binds this replica to an initial configuration. If it could bind to two, both ensembles might count
    /// its vote.
    fn bind(&mut self, configuration: Arc<Configuration>) -> bool {
        let is_fit = self.acceptor.status == Status::Starting
            && configuration.is_valid()
            && configuration.members.len() > 1
            && configuration.counts(self.me);
        if !is_fit || self.is_bound() {
            return false;
        }
        self.configured = Configured {
            position: Position::ZERO,
            configuration: Arc::clone(&configuration),
        };
        if !injected_bug::is_on("form-without-storing") {
            self.persist(vec![Record::Forming(configuration)]);
        }
        self.become_status(Status::Voting);
        true
    }

    /// Sends the initial configuration to one member, or to all.
    fn invite(&mut self, only: Option<ReplicaId>) {
        let configuration = Arc::clone(&self.configured.configuration);
        for id in configuration.members.keys().copied() {
            if id == self.me.id || only.is_some_and(|only| only != id) {
                continue;
            }
            let body = Body::Form {
                configuration: Arc::clone(&configuration),
            };
            // DURABILITY: no peer may bind to a configuration that this replica could lose in a crash.
            self.persist_then(Vec::new(), id, self.acceptor.promised, body);
        }
    }

    pub(super) fn on_form(
        &mut self,
        now: Instant,
        from: Member,
        configuration: Arc<Configuration>,
        rng: &mut Rng,
    ) {
        let is_first = configuration.members.keys().next() == Some(&from.id);
        if is_first && configuration.counts(from) && self.bind(configuration) {
            self.reset_election_timer(now, rng);
        }
    }

    /// Whether this replica is configured with peers but not yet bound to an ensemble.
    pub(super) fn must_form_first(&self) -> bool {
        self.options.has_peers && !self.is_bound()
    }

    /// Whether this replica is not a voting member and must send join requests.
    pub(super) fn is_non_member(&self) -> bool {
        match self.acceptor.status {
            Status::Recovering | Status::Starting => true,
            Status::Voting => self.is_formed() && !self.configuration().counts(self.me),
            Status::Empty => false,
        }
    }

    /// Broadcasts a join request, which also requests a new incarnation if necessary.
    pub(super) fn request_join(&mut self) {
        let join = Join {
            address: Arc::clone(&self.options.address),
            feature_level: self.options.feature_level,
            learned: self.held(),
            needs_incarnation: self.needs_incarnation,
            nonce: self.nonce,
            status: self.acceptor.status,
        };
        let message = self.message(self.acceptor.promised, Body::Join(join));
        self.effects.push_back(Effect::Broadcast { message });
    }

    /// Requests a membership change. It is appended once any joining replica has nearly caught up and all in-flight
    /// entries are learned. [`Effect::Configured`] reports that it is in effect, [`Effect::Settled`] that removed
    /// members may be shut down, and [`Effect::ChangeFailed`] that it was abandoned. If the term ends first, the
    /// outcome is unknown.
    ///
    /// # Errors
    ///
    /// The request was rejected and has no effect: see [`ChangeError`].
    pub fn change(
        &mut self,
        now: Instant,
        ballot: Ballot,
        change: Change,
        rng: &mut Rng,
    ) -> Result<(), ChangeError> {
        if self.leading() != Some(ballot) {
            return Err(ChangeError::NotLeader);
        }
        let result = self.request_change(now, change, false);
        self.settle(now, rng);
        result
    }

    /// Whether this leader has a requested change that is not yet in effect.
    pub fn is_changing(&self) -> bool {
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        leader.change.as_ref().is_some_and(|it| !it.is_own) || !leader.unlearned.is_empty()
    }

    fn request_change(
        &mut self,
        now: Instant,
        change: Change,
        is_own: bool,
    ) -> Result<(), ChangeError> {
        let next = change.apply(&self.configured.configuration)?;
        if !next.counts(self.me) && next.members.contains_key(&self.me.id) {
            // This replica is the leader, so it has not lost its state.
            return Err(ChangeError::AlreadyMember(self.me.id));
        }
        let until = now + self.options.timing.election * Self::CATCH_UP_TIMEOUTS;
        let Role::Leader(leader) = &mut self.role else {
            return Err(ChangeError::NotLeader);
        };
        let is_free = leader
            .change
            .as_ref()
            .is_none_or(|c| c.is_own && !c.drains && !is_own);
        if !is_free || leader.is_closed() {
            return Err(ChangeError::Busy);
        }
        check_feature_level(leader, self.me.id, self.options.feature_level, &next)?;
        if !change.waits_for_newcomer() {
            self.check_ready(now, &change, &next)?;
        }
        // A member that has just failed still counts as up, and these changes may leave no quorum without it. They
        // therefore wait for a new heartbeat round.
        let is_risky = matches!(change, Change::Remove { .. } | Change::Quorum { .. });
        let round = if is_risky { self.begin_round() } else { 0 };
        if let Role::Leader(leader) = &mut self.role {
            leader.change = Some(Pending {
                change,
                is_own,
                until,
                round,
                drains: false,
            });
        }
        Ok(())
    }

    /// Checks that a change could be chosen now. Without a quorum it would block the log indefinitely.
    fn check_ready(
        &self,
        now: Instant,
        change: &Change,
        next: &Configuration,
    ) -> Result<(), ChangeError> {
        let Role::Leader(leader) = &self.role else {
            return Err(ChangeError::NotLeader);
        };
        let timeout = self.options.timing.election * 2;
        let is_up = |peer: &Peer| now.since(peer.last_contact) < timeout && peer.learned.is_some();
        for newcomer in change.newcomers() {
            let peer = leader.peers.get(&newcomer.id);
            // A rejoining member starts voting after it is readmitted, whereas a new member votes before.
            let may_wait = matches!(change, Change::Rejoin { .. });
            let is_ready = peer.is_some_and(|peer| {
                is_up(peer)
                    && (peer.is_voting || may_wait)
                    && peer.incarnation == newcomer.incarnation
                    && peer.lag(self.acceptor.learned) <= Self::LAG_MAX
            });
            if !is_ready {
                return Err(ChangeError::NotReady(newcomer.id));
            }
            // The new member's level may have been unknown when the change was requested.
            check_feature_level(leader, self.me.id, self.options.feature_level, next)?;
        }
        for configuration in [&self.configured.configuration, next] {
            let votes = |(id, slot): &(&ReplicaId, &super::entry::MemberSlot)| {
                let peer = leader.peers.get(id);
                **id == self.me.id
                    || peer.is_some_and(|peer| {
                        is_up(peer)
                            && peer.is_voting
                            && peer.incarnation == slot.incarnation
                            && peer.lag(self.acceptor.learned) <= Self::LAG_MAX
                    })
            };
            let up = configuration.members.iter().filter(votes).count();
            if up < configuration.quorum as usize {
                let needed = configuration.quorum;
                return Err(ChangeError::NoQuorum { up, needed });
            }
        }
        Ok(())
    }

    /// Raises the feature level to the floor. Unlike a raise above it, this needs only a quorum and has no delay: the
    /// owner cannot lead before, and no peer below the floor is admitted.
    pub(super) fn poll_floor(&mut self, now: Instant) {
        let level = self.options.feature_level_floor;
        let has_recovered = matches!(&self.role, Role::Leader(leader) if leader.has_recovered);
        if has_recovered && self.configuration().feature_level < level {
            // If the raise is in progress or lacks a quorum, the next input retries.
            self.request_change(now, Change::FeatureLevel { level }, true)
                .ok();
        }
    }

    /// Advances the pending change, if any.
    pub(super) fn poll_change(&mut self, now: Instant) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let Some(Pending {
            change,
            is_own,
            until,
            round,
            drains,
        }) = leader.change.clone()
        else {
            return;
        };
        let is_drained = leader.is_drained(self.acceptor.learned);
        let next = match change.apply(&self.configured.configuration) {
            Ok(next) => next,
            Err(error) => return self.abort_change(is_own, error),
        };
        if !leader.has_recovered || (drains && !is_drained) {
            return;
        }
        match self.check_ready(now, &change, &next) {
            Ok(()) => {}
            Err(ChangeError::NotReady(_))
                if change.waits_for_newcomer() && !drains && now < until =>
            {
                return;
            }
            Err(error) => return self.abort_change(is_own, error),
        }
        let (position, me) = (self.configured.position, self.me.id);
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if round > 0 && !leader.has_quorum(&next, |id, peer| id == me || peer.round >= round) {
            return;
        }
        // At most two configurations may be active at any time.
        if leader.settled < position && !injected_bug::is_on("change-before-settled") {
            return;
        }
        if !is_drained {
            if let Some(pending) = &mut leader.change {
                pending.drains = true;
            }
            return;
        }
        leader.change = None;
        let configuration = Arc::new(next);
        leader.write_to_members_of(now, leader.next, &configuration);
        self.write(vec![Value::Configure(configuration)]);
    }

    fn abort_change(&mut self, is_own: bool, error: ChangeError) {
        if let Role::Leader(leader) = &mut self.role {
            leader.change = None;
        }
        if !is_own {
            self.effects.push_back(Effect::ChangeFailed { error });
        }
    }

    /// Applies a learned configuration.
    pub(super) fn configure(&mut self, now: Instant, ballot: Ballot, configured: Configured) {
        if let Role::Leader(leader) = &mut self.role {
            leader
                .unlearned
                .retain(|c| c.position > configured.position);
        }
        // This replica has already skipped to a newer configuration.
        if configured.position < self.configured.position {
            return;
        }
        // Promises made under an identical configuration remain valid.
        self.restarts |= *self.configured.configuration != *configured.configuration;
        self.configured = configured.clone();
        self.deferred
            .push(Record::Configuration(configured.clone()));
        if let Role::Leader(leader) = &mut self.role {
            leader.track_members(now, &configured.configuration);
        }
        self.effects.push_back(Effect::Configured(configured));
        self.update_voting_status(ballot);
    }

    /// Persists a newly learned configuration as the current one.
    ///
    /// DURABILITY: normally a new leader recovers chosen entries even if no replica recorded that they were chosen. A
    /// configuration entry, however, retires the old members. If every replica lost the fact that it is chosen,
    /// recovery would need the old members, which may be gone permanently. A replica must therefore persist a
    /// configuration before reporting it as learned ([`Replica::poll_settled`]).
    ///
    /// Must be called after the entries themselves have been submitted for persistence. Notifies the leader on
    /// completion, unless this replica is the leader.
    pub(super) fn persist_configuration(&mut self, ballot: Ballot) {
        let is_new = |record: &Record| matches!(record, Record::Configuration(_));
        if !self.deferred.iter().any(is_new) || injected_bug::is_on("defer-configurations") {
            return;
        }
        self.persist(Vec::new());
        if ballot.replica != self.me.id {
            let body = Body::Progress {
                feature_level: self.options.feature_level,
                learned: self.acceptor.learned,
                round: 0,
                status: self.acceptor.status,
            };
            self.persist_then(Vec::new(), ballot.replica, ballot, body);
        }
    }

    /// Whether a quorum of the current members is known to have durably learned their configuration. Removed members
    /// are then no longer needed.
    fn can_settle(&self) -> bool {
        let Configured {
            position,
            configuration,
        } = &self.configured;
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        quorum::is_reached(configuration, |id, incarnation| {
            if id == self.me.id {
                return self.held() >= *position;
            }
            let peer = leader.peers.get(&id);
            peer.is_some_and(|peer| {
                peer.incarnation == incarnation && peer.learned >= Some(*position)
            })
        })
    }

    /// Emits [`Effect::Settled`] once for the current configuration.
    pub(super) fn poll_settled(&mut self) {
        let position = self.configured.position;
        let is_due = |leader: &Leader| leader.has_recovered && leader.settled < position;
        if !matches!(&self.role, Role::Leader(leader) if is_due(leader)) || !self.can_settle() {
            return;
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.settled = position;
            self.effects.push_back(Effect::Settled { position });
        }
    }

    /// Starts voting if the learned configuration allows it. `ballot` is the ballot under which its entry was chosen.
    pub(super) fn update_voting_status(&mut self, ballot: Ballot) {
        let configured = self.configured.clone();
        self.check_superseded(&configured);
        if self.acceptor.learned < configured.position {
            return;
        }
        let is_counted =
            configured.configuration.counts(self.me) || injected_bug::is_on("vote-before-the-seat");
        // A first incarnation has no earlier votes to honor, so it votes even before it is a member. Otherwise an
        // ensemble that has just added it would lack a vote until it learned that entry.
        let is_fresh = self.me.incarnation == Incarnation::default() && self.is_formed();
        match self.acceptor.status {
            Status::Recovering | Status::Starting
                if (is_fresh || is_counted) && !self.needs_incarnation =>
            {
                // Promises of earlier incarnations are lost. Those that still matter were honored by the quorum that
                // chose this entry under this ballot. An unowned ballot, which only sets the initial round of this
                // replica's own log, is not binding and would depose the leader.
                if self.acceptor.promised.is_unowned() {
                    self.acceptor.promised = Ballot::ZERO;
                }
                if ballot > self.acceptor.promised {
                    self.acceptor.promised = ballot;
                    self.seen = self.seen.max(ballot);
                    self.deferred.push(Record::Promise(ballot));
                }
                self.become_status(Status::Voting);
                self.deferred.push(Record::Status(Status::Voting));
            }
            Status::Empty | Status::Recovering | Status::Starting | Status::Voting => {}
        }
    }

    fn become_status(&mut self, status: Status) {
        // The owner is notified at the end of the call.
        self.acceptor.status = status;
    }

    /// Checks whether the configuration lists a newer incarnation of this replica. If so, its state is stale and it
    /// must stop voting.
    pub(super) fn check_superseded(&mut self, configured: &Configured) {
        let slot = configured.configuration.members.get(&self.me.id);
        let is_newer = slot.is_some_and(|slot| slot.incarnation > self.me.incarnation);
        if is_newer && !self.needs_incarnation && self.acceptor.status != Status::Empty {
            self.needs_incarnation = true;
            self.end_term();
            self.become_status(Status::Recovering);
            self.persist(vec![
                Record::NeedsIncarnation,
                Record::Status(Status::Recovering),
            ]);
        }
    }

    pub(super) fn on_ignored(&mut self, now: Instant, from: Member, status: Status) {
        if status == Status::Starting && !self.is_formed() && self.is_bound() {
            self.invite(Some(from.id));
        }
        // The peer may start voting later; until then, timers drive the retries.
        if let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peers.get_mut(&from.id)
            && peer.record_contact(now, from.incarnation)
        {
            peer.is_voting = status == Status::Voting;
        }
    }

    /// Notifies a replica that a newer incarnation has superseded it.
    pub(super) fn notify_superseded(&mut self, to: Member) {
        let body = Body::Learn {
            first_kept: Position::ZERO,
            configured: self.is_formed().then(|| self.configured.clone()),
            runs: Vec::new(),
        };
        self.send(to.id, self.acceptor.promised, body);
    }

    pub(super) fn on_join(&mut self, now: Instant, from: Member, join: Join) {
        if self.leading().is_none() {
            // There may be no leader because the sender lacks the entry that makes it a member.
            if self.leader.is_none() && !join.needs_incarnation && join.learned < self.readable {
                self.on_catch_up(from, join.learned.next());
            }
            return;
        }
        if join.needs_incarnation {
            let Join { nonce, .. } = join;
            // A deposed leader must not assign an incarnation, since it may be unaware of a later assignment.
            return self.confirm_leadership(Requester::Joiner {
                member: from,
                nonce,
            });
        }
        let (learned, level) = (self.acceptor.learned, join.feature_level);
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let configuration = &self.configured.configuration;
        let learners = leader.peers.keys();
        let learners = learners.filter(|id| !configuration.members.contains_key(id));
        let is_known = leader.peers.contains_key(&from.id);
        if !is_known && learners.count() >= Self::LEARNERS_MAX {
            return;
        }
        let newcomer = || Peer::new(now, from.incarnation, Position::ZERO, learned);
        let peer = leader.peers.entry(from.id).or_insert_with(newcomer);
        if !peer.record_contact(now, from.incarnation) {
            return self.notify_superseded(from);
        }
        peer.feature_level = Some(level);
        peer.joins = Some(Arc::clone(&join.address));
        peer.record_status(join.status, join.learned, learned);
        peer.progressed(join.learned, learned);
        self.try_admit(now, from, &join.address);
        // A leader without peers ticks rarely or never.
        self.deadline = self.deadline.min(self.next_tick(now));
        self.stream(from.id);
    }

    /// Readmits a joining replica, or lets it replace a failed member at the same address.
    fn try_admit(&mut self, now: Instant, from: Member, address: &Arc<str>) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let members = &self.configured.configuration.members;
        let absence = self.options.timing.election * Self::ABSENCE_TIMEOUTS;
        let change = match members.get(&from.id) {
            Some(slot) if slot.incarnation < from.incarnation => Change::Rejoin {
                id: from.id,
                incarnation: from.incarnation,
            },
            Some(_) => return,
            None => {
                let holder = members.iter().find(|(id, slot)| {
                    **id != self.me.id && !address.is_empty() && slot.address == *address
                });
                let Some((old, _)) = holder else {
                    // An operator must add this replica explicitly.
                    return;
                };
                // A live member responds to the first message of a term, so a member that has not responded in this
                // term gets a shorter timeout.
                let is_near = leader.peers.get(old).is_some_and(|peer| {
                    let has_responded = peer.learned.is_some();
                    let timeout = if has_responded { absence } else { absence / 2 };
                    now.since(peer.last_contact) < timeout
                });
                if is_near {
                    return;
                }
                Change::Replace {
                    old: *old,
                    member: from,
                    address: Arc::clone(address),
                }
            }
        };
        // If another change is in progress, the replica retries its join request.
        self.request_change(now, change, true).ok();
    }

    /// Assigns a new incarnation. A quorum has confirmed the leadership, so this replica knows all earlier
    /// incarnations.
    pub(super) fn assign_incarnation(&mut self, member: Member, nonce: u64) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let newest = leader.unlearned.last().unwrap_or(&self.configured);
        let Some(slot) = newest.configuration.members.get(&member.id) else {
            // The replica was removed and must be added as a new member.
            return;
        };
        // Higher than both the configured incarnation and any that was assigned but never admitted.
        let highest = slot.incarnation.max(member.incarnation);
        let incarnation = Incarnation(highest.0.saturating_add(1));
        let ballot = leader.ballot;
        self.send(member.id, ballot, Body::Welcome { incarnation, nonce });
    }

    pub(super) fn on_welcome(&mut self, now: Instant, incarnation: Incarnation, nonce: u64) {
        let is_response = nonce == self.nonce && self.needs_incarnation;
        if !is_response || incarnation <= self.me.incarnation {
            return;
        }
        self.me.incarnation = incarnation;
        self.needs_incarnation = false;
        // DURABILITY: this record is lost only together with the disk, and the replica then requests another
        // incarnation.
        self.persist(vec![Record::Member(self.me)]);
        // Request readmission soon.
        self.deadline = self.deadline.min(now + self.options.timing.heartbeat);
    }

    /// Runs on every tick: drops non-members that need no more entries, and raises the feature level when every member
    /// supports a higher one.
    pub(super) fn maintain_ensemble(&mut self, now: Instant) {
        let configuration = Arc::clone(&self.configured.configuration);
        let position = self.configured.position;
        let absence = self.options.timing.election * Self::ABSENCE_TIMEOUTS;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let pending = leader
            .unlearned
            .last()
            .map(|c| Arc::clone(&c.configuration));
        leader.peers.retain(|id, peer| {
            let members = &configuration.members;
            let is_coming = pending.as_ref().is_some_and(|c| c.members.contains_key(id));
            let is_gone = now.since(peer.last_contact) > absence
                || (peer.joins.is_none() && peer.learned >= Some(position));
            members.contains_key(id) || is_coming || !is_gone
        });
        let levels = configuration.members.keys().map(|id| {
            if *id == self.me.id {
                return self.options.feature_level;
            }
            let peer = leader.peers.get(id);
            peer.and_then(|peer| peer.feature_level).unwrap_or(0)
        });
        let level = levels.min().unwrap_or(0);
        let has_waited = now.since(leader.started) >= self.options.feature_level_delay;
        if level > configuration.feature_level && has_waited && self.leading().is_some() {
            // If another change is in progress, the next tick retries.
            let change = Change::FeatureLevel { level };
            self.request_change(now, change, true).ok();
        }
    }
}

/// Checks that every member supports the configuration's feature level.
fn check_feature_level(
    leader: &Leader,
    me: ReplicaId,
    own: u32,
    next: &Configuration,
) -> Result<(), ChangeError> {
    for id in next.members.keys() {
        let peer = leader.peers.get(id).and_then(|peer| peer.feature_level);
        let reads = if *id == me { Some(own) } else { peer };
        if let Some(reads) = reads
            && reads < next.feature_level
        {
            return Err(ChangeError::FeatureLevel {
                level: next.feature_level,
                id: *id,
                reads,
            });
        }
    }
    Ok(())
}

impl Leader {
    /// Ensures that every member has a peer entry, and clears their join requests.
    fn track_members(&mut self, now: Instant, configuration: &Configuration) {
        for (id, slot) in &configuration.members {
            let sent = self.next.before();
            let peer = self
                .peers
                .entry(*id)
                .or_insert_with(|| Peer::new(now, slot.incarnation, Position::ZERO, sent));
            peer.joins = None;
        }
    }
}
