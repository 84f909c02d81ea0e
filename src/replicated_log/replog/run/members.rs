//! Ensemble maintenance: `Hello` updates, membership changes, and exiting when rejected by a peer.

use super::change::{core_change, describe, has_member_at, is_done, member_named, removal};
use super::{ExitReason, Runner};
use crate::handle::Command;
use crate::open::LogOptions;
use crate::peers::{PeerEvent, PeerInfo};
use crate::removals::Removals;
use crate::timeouts;
use crate::wire::{Change, Hello, Keepalive, MemberSlot, Rejection, Response};
use async_channel::{Sender, TrySendError};
use aurora_base::clock::Instant;
use aurora_base::rng::Rng;
use aurora_base::version;
use aurora_logstore::disk::Disk;
use aurora_paxos::{Ballot, ChangeError, Configuration, Configured, Position, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// Maximum number of replicas tracked as new.
const NEWCOMERS_MAX: usize = 64;
/// Maximum number of learners listed in a `Hello`.
const LEARNERS_ADVERTISED_MAX: usize = 16;

/// The membership as configured by the flags, and the pending changes.
pub(crate) struct Members {
    /// The log directory.
    pub(super) path: PathBuf,
    /// The peer address of this replica.
    address: Arc<str>,
    /// All replicas listed in the flags, including this one.
    peers: BTreeSet<Arc<str>>,
    /// `-native_log_join`, plus the members of that cluster if it rejects this replica.
    pub(super) join: BTreeSet<Arc<str>>,
    /// The quorum size given by the flag.
    pub(super) quorum: u32,
    /// A random ID chosen at process start.
    boot: u64,
    pub(super) feature_level: u32,
    /// The cluster that this replica is joining, until it has learned a configuration.
    pub(super) home: Option<u128>,
    pub(super) removals: Removals,
    /// The removals that are in effect.
    pub(super) removed: BTreeSet<ReplicaId>,
    /// The members of the last configuration that was learned.
    voters: BTreeSet<ReplicaId>,
    /// The addresses that may become members.
    invited: BTreeSet<Arc<str>>,
    /// Replicas that belonged to no ensemble when first seen.
    newcomers: BTreeSet<ReplicaId>,
    /// Current and former members. A removed member is readmitted only by an operator.
    past_members: BTreeSet<ReplicaId>,
    pending: Option<Pending>,
    /// Time and message of the first report that this replica is already running elsewhere.
    duplicate: Option<(Instant, String)>,
    /// The reason why this replica must exit.
    pub(super) rejected: Option<String>,
    pub(super) due: Instant,
    last_logged: Option<(Instant, String)>,
    /// A configuration that has not been logged yet, and the time it took effect.
    unlogged: Option<(Instant, Configured)>,
    now: Instant,
}

/// A change in progress.
struct Pending {
    change: Change,
    replies: Vec<Sender<Response>>,
    deadline: Instant,
    /// Time at which the change was last submitted to the core, if ever.
    requested: Option<Instant>,
    /// The reason why the change is not complete yet.
    waits_for: String,
}

/// Returns the ballot of a command that results in a proposal.
pub(super) fn ballot_of(command: &Command) -> Option<Ballot> {
    match command {
        Command::Append { ballot, .. } | Command::Truncate { ballot, .. } => Some(*ballot),
        Command::Change { .. }
        | Command::Close { .. }
        | Command::HandOver { .. }
        | Command::Read { .. } => None,
    }
}

/// Rejects a command that arrives before this replica is running.
pub(super) fn reject(command: Command) {
    match command {
        Command::Change { reply, .. } => respond(
            &reply,
            Response::Later {
                text: "this replica is starting".to_owned(),
            },
        ),
        Command::HandOver { done } => respond(&done, false),
        // This replica has never been the leader, so the command's ballot cannot be valid.
        Command::Append { .. }
        | Command::Close { .. }
        | Command::Read { .. }
        | Command::Truncate { .. } => {}
    }
}

/// Sends a response, ignoring a requester that is no longer waiting.
pub(super) fn respond<T>(to: &Sender<T>, reply: T) {
    match to.try_send(reply) {
        Ok(()) | Err(TrySendError::Full(_)) => {}
        Err(TrySendError::Closed(_)) => {
            log::debug!("dropping a response: the requester is no longer waiting")
        }
    }
}

impl Members {
    /// Creates the state from the flags and the stored removals.
    pub(crate) fn new(options: &LogOptions, removals: Removals, rng: &mut Rng) -> Self {
        let addresses = |list: &[String]| list.iter().map(|it| it.as_str().into()).collect();
        Self {
            path: options.path.clone(),
            address: options.address.as_str().into(),
            peers: addresses(&options.peers),
            join: addresses(&options.join),
            quorum: options.quorum_size,
            boot: rng.next_u64(),
            feature_level: version::feature_level(),
            home: None,
            removals,
            removed: BTreeSet::new(),
            voters: BTreeSet::new(),
            invited: BTreeSet::new(),
            newcomers: BTreeSet::new(),
            past_members: BTreeSet::new(),
            pending: None,
            duplicate: None,
            rejected: None,
            due: Instant::NEVER,
            last_logged: None,
            unlogged: None,
            now: Instant::ZERO,
        }
    }

    /// Returns the time of the next maintenance check.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    pub(super) fn note_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// Returns the address of this replica.
    pub(crate) fn address(&self) -> &Arc<str> {
        &self.address
    }

    /// Returns the addresses listed in the flags.
    pub(crate) fn peers(&self) -> &BTreeSet<Arc<str>> {
        &self.peers
    }

    pub(super) fn is_removed(&self, id: ReplicaId) -> bool {
        self.removed.contains(&id)
    }

    pub(super) fn has_pending_change(&self) -> bool {
        self.pending.is_some()
    }

    pub(super) fn is_removing(&self) -> bool {
        let change = self.pending.as_ref().map(|it| &it.change);
        matches!(change, Some(Change::Remove { .. }))
    }

    /// Chooses the cluster to join among those of the connected peers, preferring one with a member slot at this
    /// address. The choice is kept while a peer of that cluster is connected.
    pub(super) fn choose_home(&mut self, peers: &[Arc<Hello>]) -> Option<u128> {
        let formed = peers.iter().filter(|it| it.is_formed);
        let best = formed.max_by_key(|it| {
            let has_slot = it.slots.iter().any(|slot| slot.address == self.address);
            let age = std::cmp::Reverse(it.pulse.promised);
            (Some(it.cluster) == self.home, has_slot, it.slots.len(), age)
        });
        self.home = best.map(|it| it.cluster).or(self.home);
        self.home
    }

    /// Returns the initial `Hello` of a replica that has just been opened.
    pub(crate) fn first_hello(&self, disk: &Disk, recovered: &aurora_paxos::Recovered) -> Hello {
        let pulse = Keepalive {
            sequence: disk.sequence(),
            promised: disk.promised(),
            status: recovered.status,
            is_leading: false,
            first: recovered.first,
            learned: recovered.learned,
            end: recovered.learned,
        };
        let is_bound =
            recovered.configured > Position::ZERO || recovered.configuration.members.len() > 1;
        self.hello(recovered.me, &recovered.configuration, is_bound, pulse)
    }

    /// Builds the `Hello` of a replica with this configuration.
    pub(crate) fn hello(
        &self,
        member: aurora_paxos::Member,
        configuration: &Configuration,
        is_formed: bool,
        pulse: Keepalive,
    ) -> Hello {
        let mut slots = Vec::new();
        if is_formed {
            slots.extend(configuration.members.iter().map(|(id, slot)| MemberSlot {
                member: aurora_paxos::Member {
                    id: *id,
                    incarnation: slot.incarnation,
                },
                address: Arc::clone(&slot.address),
            }));
            slots.extend(self.invited.iter().map(|address| MemberSlot {
                member: aurora_paxos::Member::default(),
                address: Arc::clone(address),
            }));
        }
        // With `-native_log_peers` alone, an operator adds the replica.
        let is_manual = self.join.is_empty() && !self.peers.is_empty();
        let is_voter = is_formed && configuration.members.contains_key(&member.id);
        let wants_to_join = !(is_manual || is_voter || self.is_removed(member.id));
        Hello {
            cluster: configuration.cluster,
            is_formed,
            member,
            address: Arc::clone(&self.address),
            boot: self.boot,
            uptime_ms: 0,
            peers: self.peers.clone(),
            quorum: if wants_to_join {
                Hello::JOINING_QUORUM
            } else {
                self.quorum
            },
            feature_level: self.feature_level,
            slots,
            pulse,
        }
    }

    /// Records that a peer has rejected this replica.
    pub(super) fn rejected_by(&mut self, now: Instant, by: &Arc<str>, rejection: Rejection) {
        match rejection {
            Rejection::Duplicate | Rejection::Yourself => {}
            // The peer cannot run beside this release. This replica may still have a quorum without it.
            Rejection::Foreign(reason) => {
                self.log_throttled(now, format!("rejected by {by}: {reason}"))
            }
            Rejection::RolledBack(reason) => self.rejected = Some(reason),
            Rejection::Twice(reason) => {
                self.duplicate.get_or_insert((now, reason));
            }
        }
    }

    /// Whether no work is pending.
    fn is_idle(&self) -> bool {
        self.pending.is_none() && self.unlogged.is_none() && self.duplicate.is_none()
    }

    /// Returns the reason why this replica must exit, if any.
    fn exit_reason(&self, now: Instant) -> Option<String> {
        if let Some((since, reason)) = &self.duplicate
            && now.since(*since) > timeouts::DUPLICATE_GRACE
        {
            return Some(reason.clone());
        }
        self.rejected.clone()
    }

    /// Logs a message, repeating an unchanged one at most once per interval.
    pub(super) fn log_throttled(&mut self, now: Instant, text: String) {
        let is_new = self.last_logged.as_ref().is_none_or(|(at, last_logged)| {
            *last_logged != text || now.since(*at) > timeouts::WAITING_LOG_INTERVAL
        });
        if is_new {
            log::info!("{text}");
            self.last_logged = Some((now, text));
        }
    }
}

impl Runner {
    /// Starts communicating with the other replicas.
    pub(super) fn join_network(&mut self) {
        self.publish_removals();
        self.renew_hello();
        if let Some(transport) = &self.transport {
            transport.network.listen(transport.incoming.clone());
            self.members.due = Instant::ZERO;
        }
        let configuration = Arc::new(self.core.configuration().clone());
        self.members.note_members(&configuration);
        if self.core.is_formed() {
            self.members.voters = configuration.members.keys().copied().collect();
        }
        let mut shown = self.shared.lock();
        shown.ensemble.configuration = Some(configuration);
        shown.ensemble.is_formed = self.core.is_formed();
        shown.ensemble.obstacles.clear();
    }

    /// Updates this replica's `Hello` and the set of addresses to dial.
    fn renew_hello(&mut self) {
        let Some(transport) = &self.transport else {
            return;
        };
        let configuration = self.core.configuration();
        let is_formed = self.core.is_bound();
        let pulse = self.pulse();
        let mut hello = self
            .members
            .hello(self.core.me(), configuration, is_formed, pulse);
        let learners = self.admission.addresses().take(LEARNERS_ADVERTISED_MAX);
        hello.slots.extend(learners.map(|address| MemberSlot {
            member: aurora_paxos::Member::default(),
            address: Arc::clone(address),
        }));
        let mut addresses = self.members.peers.clone();
        let is_learner = hello.wants_to_join();
        if is_learner || self.is_joiner() {
            addresses.extend(self.members.join.iter().cloned());
        }
        if is_learner {
            // The leader and the other learners, which its own configuration may not list.
            let peers = transport.network.connected();
            let slots = peers.iter().flat_map(|peer| &peer.slots);
            addresses.extend(slots.map(|slot| Arc::clone(&slot.address)));
        }
        transport.network.set_hello(hello);
        if is_formed {
            let slots = configuration.members.values();
            addresses.extend(slots.map(|slot| Arc::clone(&slot.address)));
            addresses.extend(self.members.invited.iter().cloned());
        }
        addresses.retain(|address| !address.is_empty());
        transport.network.dial(&addresses);
    }

    /// Handles an event from the peer network.
    pub(super) fn handle_peer_event(&mut self, event: PeerEvent) {
        let now = aurora_base::clock::now();
        match event {
            PeerEvent::Message(message) => {
                self.core.handle_message(now, message, &mut self.rng);
            }
            PeerEvent::Gone(id) => {
                self.core.handle_disconnected(now, id, &mut self.rng);
                self.members.due = now;
            }
            PeerEvent::Foreign(claim) => {
                self.handle_foreign(&claim);
                self.members.due = now;
            }
            PeerEvent::Profile(profile) => self.merge_profile(&profile),
            PeerEvent::Hello => {
                self.members.duplicate = None;
                self.members.due = now;
            }
            PeerEvent::Rejected { address, rejection } => {
                self.members.rejected_by(now, &address, rejection);
                self.members.due = now;
            }
            PeerEvent::CapacityAvailable => self.start_queued_reads(),
        }
    }

    /// Runs the periodic maintenance if it is due.
    pub(super) fn maintain_members(&mut self, now: Instant) -> Option<ExitReason> {
        if now < self.members.due {
            return None;
        }
        let Some(transport) = &self.transport else {
            self.members.due = Instant::NEVER;
            return None;
        };
        let network = transport.network.clone();
        let mut known = network.known();
        known.retain(|_, known| known.is_connected);
        let is_idle = known.is_empty() && self.handing_over.is_none() && self.members.is_idle();
        let is_settled = self.core.leading().is_some() && self.core.is_settled();
        self.members.due = match (is_idle, is_settled) {
            (true, true) => aurora_net::rt::next_tick(timeouts::IDLE_MAINTENANCE_INTERVAL),
            (true, false) => now + timeouts::CHANGE_RETRY_INTERVAL,
            (false, _) => now + timeouts::MAINTENANCE_INTERVAL,
        };
        if let Some(reason) = self.members.exit_reason(now) {
            log::error!("{reason}");
            return Some(ExitReason::Rejected(reason));
        }
        self.expire_hand_over(now);
        if !self.core.is_bound() {
            self.try_to_form(now, &known);
        }
        self.members.note_newcomers(&known);
        self.log_configuration(now);
        if self.core.leading().is_some() {
            self.members
                .detect_newcomers(self.core.configuration(), &known, now);
            self.follow_moves(now, &network, &known);
            self.admit_learners(now, &network, &known);
            self.advance_change(now, &known);
        } else {
            self.forget_learners();
            self.forget_moves();
            self.abort_change("this replica is no longer the leader");
        }
        self.renew_hello();
        None
    }

    /// Handles a new configuration.
    pub(super) fn configured(&mut self, configured: &Configured) {
        let configuration = &configured.configuration;
        self.members.unlogged = Some((aurora_base::clock::now(), configured.clone()));
        if self.core.leading().is_some() {
            self.log_configuration(Instant::NEVER);
        }
        let mut shown = self.shared.lock();
        shown.ensemble.configuration = Some(Arc::clone(configuration));
        shown.ensemble.is_formed = self.core.is_formed();
        drop(shown);
        self.members
            .invited
            .retain(|address| !has_member_at(configuration, address));
        self.members.note_members(configuration);
        let voters: BTreeSet<ReplicaId> = configuration.members.keys().copied().collect();
        let before = std::mem::replace(&mut self.members.voters, voters.clone());
        let removed = before.difference(&voters);
        self.record_removals(removed.map(|id| (*id, configured.position)));
        self.members.due = Instant::ZERO;
        self.renew_hello();
    }

    /// Logs the current configuration if it is new. A replica that is catching up passes through many old
    /// configurations and logs only the final one.
    fn log_configuration(&mut self, now: Instant) {
        let is_due = |(since, _): &mut (Instant, Configured)| {
            now.since(*since) >= timeouts::MAINTENANCE_INTERVAL
        };
        let Some((_, configured)) = self.members.unlogged.take_if(is_due) else {
            return;
        };
        let configuration = &configured.configuration;
        log::info!(
            "ensemble {:032x}, as of entry {}: {}",
            configuration.cluster,
            configured.position,
            describe(configuration)
        );
        let me = self.core.me().id;
        let is_voter = configuration.members.contains_key(&me);
        if configured.position > Position::ZERO && !is_voter && !self.members.is_removed(me) {
            log::info!("this replica is a learner: it follows the log, but does not vote yet");
        }
    }

    /// Handles a settled configuration, after which removed members may be shut down.
    pub(super) fn settled(&mut self, position: Position) {
        self.members.due = Instant::ZERO;
        // Not `is_settled`: a leader that has removed itself has stepped down by now.
        if position == self.core.configured() {
            self.finish_change_if_done();
        }
    }

    /// Responds to the pending change if it is in effect. The configuration must be settled.
    fn finish_change_if_done(&mut self) {
        let configuration = self.core.configuration();
        if let Some(pending) = &self.members.pending
            && is_done(configuration, &pending.change)
        {
            let text = describe(configuration);
            self.finish_change(&Response::Done { text });
        }
    }

    fn finish_change(&mut self, reply: &Response) {
        if let Some(pending) = self.members.pending.take() {
            for requested in pending.replies {
                respond(&requested, reply.clone());
            }
        }
        self.members.invited.clear();
        self.renew_hello();
    }

    fn abort_change(&mut self, reason: &str) {
        if self.members.pending.is_some() {
            // A retry shows whether the change took effect.
            let text = reason.to_owned();
            self.finish_change(&Response::Later { text });
        }
    }

    /// Handles a change that the core has abandoned.
    pub(super) fn change_failed(&mut self, error: &ChangeError) {
        let now = self.members.now;
        let Some(pending) = &mut self.members.pending else {
            return;
        };
        pending.waits_for = error.to_string();
        let may_pass = matches!(error, ChangeError::NotReady(_) | ChangeError::Busy);
        if may_pass && now < pending.deadline {
            pending.requested = None;
        } else {
            let text = error.to_string();
            self.finish_change(&Response::Failed { text });
        }
    }

    /// Handles an operator's request to change the ensemble.
    pub(super) fn handle_change_request(&mut self, change: Change, reply: Sender<Response>) {
        if self.core.leading().is_none() {
            return respond(&reply, self.redirection());
        }
        // A promotion may be in progress.
        if self.members.pending.is_none() && self.core.is_changing() {
            let text = ChangeError::Busy.to_string();
            return respond(&reply, Response::Later { text });
        }
        let was_learner = match &change {
            Change::Remove { member } => self.remove_learners(member),
            Change::Add { .. }
            | Change::FeatureLevel { .. }
            | Change::Quorum { .. }
            | Change::Replace { .. } => false,
        };
        let configuration = self.core.configuration();
        let has_happened = is_done(configuration, &change);
        if has_happened && self.core.is_settled() {
            let text = describe(configuration);
            let response = if was_learner {
                Response::Done { text }
            } else {
                Response::Unchanged { text }
            };
            return respond(&reply, response);
        }
        if let Change::Remove { member } | Change::Replace { member, .. } = &change
            && member_named(configuration, member).is_none()
            && !has_happened
        {
            let text = format!("{member} is not a member: {}", describe(configuration));
            return respond(&reply, Response::Failed { text });
        }
        match &mut self.members.pending {
            Some(pending) if pending.change == change => pending.replies.push(reply),
            Some(_) => respond(
                &reply,
                Response::Later {
                    text: "another ensemble change is in progress".to_owned(),
                },
            ),
            None => {
                self.members
                    .begin(change, vec![reply], aurora_base::clock::now());
                self.members.due = Instant::ZERO;
            }
        }
    }

    /// Returns a redirect to the leader, which alone can change the ensemble.
    fn redirection(&self) -> Response {
        let leader = self.core.leader().map(|ballot| ballot.replica);
        let slot = leader.and_then(|id| self.core.configuration().members.get(&id));
        match slot.filter(|slot| !slot.address.is_empty()) {
            Some(slot) if leader != Some(self.core.me().id) => Response::Redirect {
                address: slot.address.to_string(),
            },
            Some(_) | None => Response::Later {
                text: "there is currently no known leader".to_owned(),
            },
        }
    }

    /// Submits the pending change to the core as soon as possible.
    fn advance_change(&mut self, now: Instant, known: &BTreeMap<ReplicaId, PeerInfo>) {
        if self.core.is_settled() {
            self.finish_change_if_done();
        }
        let configuration = self.core.configuration();
        let Some(pending) = &mut self.members.pending else {
            return;
        };
        if now >= pending.deadline {
            let text = format!(
                "timed out after {:?}: {}",
                timeouts::CHANGE,
                pending.waits_for
            );
            return self.finish_change(&Response::Failed { text });
        }
        if is_done(configuration, &pending.change) {
            pending.waits_for =
                "a quorum of the new members has not confirmed the change".to_owned();
            return;
        }
        // The core may have dropped it in favor of an automatic change. Resubmitting a change in progress is harmless.
        if pending
            .requested
            .is_some_and(|at| now.since(at) < timeouts::CHANGE_RETRY_INTERVAL)
        {
            return;
        }
        let Some(ballot) = self.core.leading() else {
            return;
        };
        let me = self.core.me().id;
        let requested = match core_change(configuration, &pending.change, me, known) {
            Ok(aurora_paxos::Change::Remove { id }) => {
                let substitute = self.admission.one_ready(now);
                let may_wait = now + timeouts::CHANGE < pending.deadline + timeouts::SUBSTITUTE;
                if substitute.is_none() && may_wait && !self.admission.is_empty() {
                    return;
                }
                pending.requested = Some(now);
                let is_up = |id: &ReplicaId| *id == me || known.contains_key(id);
                removal(configuration, id, substitute, is_up)
                    .and_then(|change| self.core.change(now, ballot, change, &mut self.rng))
            }
            Ok(change) => {
                pending.requested = Some(now);
                self.core.change(now, ballot, change, &mut self.rng)
            }
            // Raising the level is irreversible, so fail now rather than apply it later than the operator expects.
            Err(text) if matches!(pending.change, Change::FeatureLevel { .. }) => {
                return self.finish_change(&Response::Failed { text });
            }
            Err(waits_for) => {
                pending.waits_for = waits_for;
                return;
            }
        };
        if let Err(error) = requested {
            self.change_failed(&error);
        }
    }
}

impl Members {
    fn begin(&mut self, change: Change, replies: Vec<Sender<Response>>, now: Instant) {
        if let Change::Add { address } | Change::Replace { address, .. } = &change {
            self.invited.insert(address.as_str().into());
        }
        self.pending = Some(Pending {
            change,
            replies,
            deadline: now + timeouts::CHANGE,
            requested: None,
            waits_for: "the change has just started".to_owned(),
        });
    }

    /// Records which replicas are new. A replica that is waiting for its turn receives the log in the meantime, and
    /// from then on reports itself as formed, like a removed member.
    fn note_newcomers(&mut self, connected: &BTreeMap<ReplicaId, PeerInfo>) {
        for (id, known) in connected {
            if !known.hello.is_formed && self.newcomers.len() < NEWCOMERS_MAX {
                self.newcomers.insert(*id);
            }
        }
    }

    fn note_members(&mut self, configuration: &Configuration) {
        for id in configuration.members.keys() {
            self.newcomers.remove(id);
            self.past_members.insert(*id);
        }
    }

    /// Starts adding a member if the operator has prepared for it through the flags.
    ///
    /// The core itself replaces a failed member with the replica at its address.
    fn detect_newcomers(
        &mut self,
        configuration: &Configuration,
        connected: &BTreeMap<ReplicaId, PeerInfo>,
        now: Instant,
    ) {
        if self.pending.is_some() {
            return;
        }
        for (id, newcomer) in connected {
            let address = &newcomer.hello.address;
            let is_new = !configuration.members.contains_key(id)
                && !address.is_empty()
                && !has_member_at(configuration, address);
            let is_fresh = self.newcomers.contains(id)
                && !self.past_members.contains(id)
                && !self.is_removed(*id);
            if is_new && is_fresh && self.is_prepared_for(configuration, &newcomer.hello) {
                log::info!("adding the new replica {id} at {address} as a member");
                let address = address.to_string();
                return self.begin(Change::Add { address }, Vec::new(), now);
            }
        }
    }

    /// Whether the operator has prepared for this replica by following the procedure for changing the quorum size: both
    /// sides have the same, higher quorum size.
    fn is_prepared_for(&self, configuration: &Configuration, newcomer: &Hello) -> bool {
        let members = configuration.members.len();
        let prepared_for = (2 * self.quorum as usize).saturating_sub(1);
        let is_free = !newcomer.is_formed || newcomer.cluster == configuration.cluster;
        members < prepared_for && newcomer.quorum == self.quorum && is_free
    }
}
