//! The care of the ensemble: forming it, inviting and changing members, and ending when refused.

use super::change::{core_change, describe, is_done, is_seated, member_named};
use super::{ExitReason, Runner};
use crate::handle::{Command, LogEvent};
use crate::peers::{PeerEvent, PeerInfo};
use crate::wire::{Change, Hello, Keepalive, MemberSlot, NO_CHANGE, Refusal, Response};
use async_channel::{Sender, TrySendError};
use aurora_base::clock::Instant;
use aurora_base::rng::Rng;
use aurora_logstore::disk::Disk;
use aurora_paxos::{Ballot, ChangeError, Configuration, Configured, Position, ReplicaId, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the ensemble is looked at.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// ... while nobody is connected and nothing is under way: news is told at once then.
const REST_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the core is asked again for a change that is not made yet.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a change may wait for a newcomer to come up and catch up.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time that another process may be taken for this one: old connections of this one may linger.
const TWICE_TIMEOUT: Duration = Duration::from_secs(4);
/// The limit for a hand-over.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Most replicas remembered as new.
const NEWCOMERS_MAX: usize = 64;
/// The interval at which the log says what forming waits for.
const SAY_INTERVAL: Duration = Duration::from_secs(10);

/// The ensemble as this replica was told of it, and the changes that it is about to make.
pub(crate) struct Members {
    /// The address of this replica, as its peers name it.
    address: Arc<str>,
    /// All replicas that the flags name, this one among them.
    peers: BTreeSet<Arc<str>>,
    /// The quorum size that the flag sets.
    quorum: u32,
    /// Drawn when the process started.
    boot: u64,
    feature_level: u32,
    /// The addresses that may become members.
    invited: BTreeSet<Arc<str>>,
    /// Replicas that were of no ensemble when they were first seen.
    newcomers: BTreeSet<ReplicaId>,
    /// Replicas that have been members. A removed one comes back by command only.
    seated: BTreeSet<ReplicaId>,
    pending: Option<Pending>,
    /// The time since when other replicas say that this one runs elsewhere, and their words.
    twice: Option<(Instant, String)>,
    /// Peers that belong to another ensemble, with their words.
    foreign: BTreeMap<Arc<str>, String>,
    /// The reason why this replica has to end.
    refused: Option<String>,
    due: Instant,
    said: Option<(Instant, String)>,
    /// A configuration that came into force at this time, and has not been logged.
    unsaid: Option<(Instant, Configured)>,
    now: Instant,
}

/// A change under way.
struct Pending {
    change: Change,
    answers: Vec<Sender<Response>>,
    deadline: Instant,
    /// The time at which the core was last asked, if it was.
    asked: Option<Instant>,
    /// The reason why it is not done yet.
    waits_for: String,
}

/// A hand-over under way.
pub(super) struct PendingHandOver {
    done: Sender<bool>,
    deadline: Instant,
}

/// The ballot of a command that is proposed.
pub(super) fn ballot_of(command: &Command) -> Option<Ballot> {
    match command {
        Command::Append { ballot, .. } | Command::Truncate { ballot, .. } => Some(*ballot),
        Command::Change { .. }
        | Command::Close { .. }
        | Command::HandOver { .. }
        | Command::Read { .. } => None,
    }
}

/// Refuses a command that cannot be done before this replica takes part.
pub(super) fn refuse(command: Command) {
    match command {
        Command::Change { answer, .. } => tell(
            &answer,
            Response::Later {
                text: "this replica is starting".to_owned(),
            },
        ),
        Command::HandOver { done } => tell(&done, false),
        // No term of this replica has begun, so no ballot that it names can be right.
        Command::Append { .. }
        | Command::Close { .. }
        | Command::Read { .. }
        | Command::Truncate { .. } => {}
    }
}

/// Sends an answer to somebody who may have gone away.
pub(super) fn tell<T>(to: &Sender<T>, answer: T) {
    match to.try_send(answer) {
        Ok(()) | Err(TrySendError::Full(_)) => {}
        Err(TrySendError::Closed(_)) => log::debug!("nobody waits for an answer any more"),
    }
}

impl Members {
    /// Takes what the flags say. `boot` tells this process from every other one.
    pub(crate) fn new(
        address: Arc<str>,
        peers: BTreeSet<Arc<str>>,
        quorum: u32,
        feature_level: u32,
        rng: &mut Rng,
    ) -> Self {
        Self {
            address,
            peers,
            quorum,
            boot: rng.next_u64(),
            feature_level,
            invited: BTreeSet::new(),
            newcomers: BTreeSet::new(),
            seated: BTreeSet::new(),
            pending: None,
            twice: None,
            foreign: BTreeMap::new(),
            refused: None,
            due: Instant::NEVER,
            said: None,
            unsaid: None,
            now: Instant::ZERO,
        }
    }

    /// The time of the next look at the ensemble.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    pub(super) fn note_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// The address of this replica.
    pub(crate) fn address(&self) -> &Arc<str> {
        &self.address
    }

    /// The addresses that the flags name.
    pub(crate) fn peers(&self) -> &BTreeSet<Arc<str>> {
        &self.peers
    }

    /// The first greeting of a replica that has just been opened.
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

    /// The greeting of a replica with this configuration.
    pub(crate) fn hello(
        &self,
        member: aurora_paxos::Member,
        configuration: &Configuration,
        is_formed: bool,
        pulse: Keepalive,
    ) -> Hello {
        let mut seats = Vec::new();
        if is_formed {
            seats.extend(configuration.members.iter().map(|(id, seat)| MemberSlot {
                member: aurora_paxos::Member {
                    id: *id,
                    incarnation: seat.incarnation,
                },
                address: Arc::clone(&seat.address),
            }));
            seats.extend(self.invited.iter().map(|address| MemberSlot {
                member: aurora_paxos::Member::default(),
                address: Arc::clone(address),
            }));
        }
        Hello {
            cluster: configuration.cluster,
            is_formed,
            member,
            address: Arc::clone(&self.address),
            boot: self.boot,
            uptime_ms: 0,
            peers: self.peers.clone(),
            quorum: self.quorum,
            feature_level: self.feature_level,
            seats,
            pulse,
        }
    }

    /// Notes that a peer refuses to talk with this replica.
    pub(super) fn refused_by(&mut self, now: Instant, by: &Arc<str>, refusal: Refusal) {
        match refusal {
            Refusal::Duplicate | Refusal::Yourself => {}
            Refusal::Foreign(why) => {
                self.foreign.insert(Arc::clone(by), why);
            }
            Refusal::RolledBack(why) => self.refused = Some(why),
            Refusal::Twice(why) => {
                self.twice.get_or_insert((now, why));
            }
        }
    }

    /// Whether nothing is under way.
    fn rest(&self) -> bool {
        self.pending.is_none() && self.unsaid.is_none() && self.twice.is_none()
    }

    /// Returns the reason why this replica must not go on, if there is one.
    fn verdict(&self, now: Instant, shares_cluster: bool) -> Option<String> {
        if let Some((since, why)) = &self.twice
            && now.since(*since) > TWICE_TIMEOUT
        {
            return Some(why.clone());
        }
        let others = self.peers.len().saturating_sub(1);
        if !shares_cluster && others > 0 && self.foreign.len() * 2 >= others {
            return self.foreign.values().next().cloned();
        }
        self.refused.clone()
    }

    /// Logs what is waited for, once an interval.
    fn say(&mut self, now: Instant, text: String) {
        let is_new = self
            .said
            .as_ref()
            .is_none_or(|(at, said)| *said != text || now.since(*at) > SAY_INTERVAL);
        if is_new {
            log::info!("{text}");
            self.said = Some((now, text));
        }
    }
}

impl Runner {
    /// Begins to talk with the other replicas.
    pub(super) fn join_network(&mut self) {
        self.renew_hello();
        if let Some(transport) = &self.transport {
            transport.network.listen(transport.incoming.clone());
            self.members.due = Instant::ZERO;
        }
        let configuration = Arc::new(self.core.configuration().clone());
        self.members.note_seats(&configuration);
        let mut shown = self.shared.lock();
        shown.ensemble.configuration = Some(configuration);
        shown.ensemble.is_formed = self.core.is_formed();
        shown.ensemble.address = Arc::clone(&self.members.address);
    }

    /// Tells the peers what has changed in the greeting of this replica, and dials those it should.
    fn renew_hello(&mut self) {
        let Some(transport) = &self.transport else {
            return;
        };
        let configuration = self.core.configuration();
        let is_formed = self.core.is_bound();
        let pulse = self.pulse();
        let hello = self
            .members
            .hello(self.core.me(), configuration, is_formed, pulse);
        transport.network.set_hello(hello);
        let mut addresses = self.members.peers.clone();
        if is_formed {
            let seats = configuration.members.values();
            addresses.extend(seats.map(|seat| Arc::clone(&seat.address)));
            addresses.extend(self.members.invited.iter().cloned());
        }
        addresses.retain(|address| !address.is_empty());
        transport.network.dial(&addresses);
    }

    /// Handles news of a peer.
    pub(super) fn hear(&mut self, news: PeerEvent) {
        let now = aurora_base::clock::now();
        match news {
            PeerEvent::Message(message) => {
                self.core.handle_message(now, message, &mut self.rng);
            }
            PeerEvent::Gone(id) => {
                self.core.handle_disconnected(now, id, &mut self.rng);
                self.members.due = now;
            }
            PeerEvent::Hello(hello) => {
                self.members.foreign.remove(&hello.address);
                self.members.twice = None;
                self.members.due = now;
            }
            PeerEvent::Refused { address, refusal } => {
                self.members.refused_by(now, &address, refusal);
                self.members.due = now;
            }
            PeerEvent::Room => self.read_wanted(),
        }
    }

    /// Does what is due from time to time.
    pub(super) fn look_after_members(&mut self, now: Instant) -> Option<ExitReason> {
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
        let rests = known.is_empty() && self.handing_over.is_none() && self.members.rest();
        self.members.due = now + if rests { REST_INTERVAL } else { LOOK_INTERVAL };
        let cluster = self.core.configuration().cluster;
        let shares_cluster = known
            .values()
            .any(|known| known.hello.is_formed && known.hello.cluster == cluster);
        if let Some(why) = self.members.verdict(now, shares_cluster) {
            log::error!("{why}");
            return Some(ExitReason::Refused(why));
        }
        if self
            .handing_over
            .as_ref()
            .is_some_and(|h| now >= h.deadline)
        {
            self.handed_over(false);
        }
        if !self.core.is_bound() {
            self.try_to_form(now, &known);
        }
        self.members.note_newcomers(&known);
        self.say_configured(now);
        if self.core.leading().is_some() {
            self.members
                .look_for_newcomers(self.core.configuration(), &known, now);
            self.go_on_with_change(now, &known);
            self.readdress(now, &known);
        } else {
            self.give_up_change("this replica does not lead any more");
        }
        self.renew_hello();
        None
    }

    /// Forms the ensemble if everybody is there and agrees, and this replica has the lowest id.
    fn try_to_form(&mut self, now: Instant, known: &BTreeMap<ReplicaId, PeerInfo>) {
        let me = self.core.me();
        let peers = self.members.peers.clone();
        if peers.len() < 2 || self.core.status() != Status::Starting {
            return;
        }
        let mut members = vec![(me, Arc::clone(&self.members.address))];
        let mut missing = Vec::new();
        for address in &peers {
            if *address == self.members.address {
                continue;
            }
            let at = known.values().find(|known| known.hello.address == *address);
            let Some(known) = at else {
                missing.push(format!("the replica at {address}"));
                continue;
            };
            let hello = &known.hello;
            if hello.is_formed {
                // This may be the ensemble that this replica is to join.
                return;
            }
            let why = if known.pulse.status == Status::Empty {
                "to be initialised: run aurora-log initialize there, and start it again"
            } else if hello.peers != peers {
                "to have the same -native_log_peers as this one"
            } else if hello.quorum != self.members.quorum {
                "to have the same -native_log_quorum_size as this one"
            } else {
                members.push((hello.member, Arc::clone(address)));
                continue;
            };
            missing.push(format!("the replica at {address} {why}"));
        }
        if !missing.is_empty() {
            let missing = missing.join("; for ");
            let text = format!("forming the ensemble waits for {missing}");
            return self.members.say(now, text);
        }
        if members.iter().any(|(member, _)| member.id < me.id) {
            return;
        }
        let cluster = self.core.configuration().cluster;
        log::info!(
            "forming the ensemble {cluster:032x} of {} replicas",
            members.len()
        );
        // A new ensemble has nothing to roll back to, so it starts at the highest common level.
        let levels = members.iter().filter_map(|(it, _)| known.get(&it.id));
        let levels = levels.map(|known| known.hello.feature_level);
        let feature_level = levels.fold(self.members.feature_level, u32::min);
        let seats = members.into_iter().map(|(member, address)| {
            let seat = aurora_paxos::MemberSlot {
                incarnation: member.incarnation,
                address,
            };
            (member.id, seat)
        });
        let configuration = Configuration {
            quorum: self.members.quorum,
            feature_level,
            ..Configuration::majority(cluster, seats)
        };
        self.core.form(now, configuration, &mut self.rng);
    }

    /// Notes that another configuration is in force.
    pub(super) fn configured(&mut self, configured: &Configured) {
        let configuration = &configured.configuration;
        self.members.unsaid = Some((aurora_base::clock::now(), configured.clone()));
        if self.core.leading().is_some() {
            self.say_configured(Instant::NEVER);
        }
        let mut shown = self.shared.lock();
        shown.ensemble.configuration = Some(Arc::clone(configuration));
        shown.ensemble.is_formed = self.core.is_formed();
        drop(shown);
        self.members
            .invited
            .retain(|address| !is_seated(configuration, address));
        self.members.note_seats(configuration);
        self.members.due = Instant::ZERO;
        self.renew_hello();
    }

    /// Logs the configuration in force, if it is new. A replica that catches up passes many old
    /// ones: it logs only the one that it stays with.
    fn say_configured(&mut self, now: Instant) {
        let is_due = |(since, _): &mut (Instant, Configured)| now.since(*since) >= LOOK_INTERVAL;
        let Some((_, configured)) = self.members.unsaid.take_if(is_due) else {
            return;
        };
        let configuration = &configured.configuration;
        log::info!(
            "ensemble {:032x}, by entry {}: {}",
            configuration.cluster,
            configured.position,
            describe(configuration)
        );
        let me = self.core.me().id;
        if configured.position == Position::ZERO || configuration.members.contains_key(&me) {
            return;
        }
        if self.members.seated.contains(&me) {
            log::warn!(
                "this replica is no member of the ensemble any more: it follows, but does not vote"
            );
        } else {
            log::info!(
                "this replica is no member of the ensemble yet: it follows, but does not vote"
            );
        }
    }

    /// Notes that the configuration in force is settled: removed members may be switched off.
    pub(super) fn settled(&mut self) {
        self.members.due = Instant::ZERO;
        self.answer_change_if_done();
    }

    fn answer_change_if_done(&mut self) {
        let configuration = self.core.configuration();
        if let Some(pending) = &self.members.pending
            && self.core.is_settled()
            && is_done(configuration, &pending.change)
        {
            let text = describe(configuration);
            self.answer_change(&Response::Done { text });
        }
    }

    fn answer_change(&mut self, answer: &Response) {
        if let Some(pending) = self.members.pending.take() {
            for asked in pending.answers {
                tell(&asked, answer.clone());
            }
        }
        self.members.invited.clear();
        self.renew_hello();
    }

    fn give_up_change(&mut self, why: &str) {
        if self.members.pending.is_some() {
            // Asking again shows whether it was done.
            let text = why.to_owned();
            self.answer_change(&Response::Later { text });
        }
    }

    /// Notes that the core has given up a change.
    pub(super) fn change_failed(&mut self, error: &ChangeError) {
        let now = self.members.now;
        let Some(pending) = &mut self.members.pending else {
            return;
        };
        pending.waits_for = error.to_string();
        let may_pass = matches!(error, ChangeError::NotReady(_) | ChangeError::Busy);
        if may_pass && now < pending.deadline {
            pending.asked = None;
        } else {
            let text = error.to_string();
            self.answer_change(&Response::Failed { text });
        }
    }

    /// Handles an operator's request to change the ensemble.
    pub(super) fn asked_to_change(&mut self, change: Change, answer: Sender<Response>) {
        let configuration = self.core.configuration();
        if self.core.leading().is_none() {
            return tell(&answer, self.redirection());
        }
        let has_happened = is_done(configuration, &change);
        if has_happened && self.core.is_settled() {
            let text = format!("{NO_CHANGE}{}", describe(configuration));
            return tell(&answer, Response::Done { text });
        }
        if let Change::Remove { member } | Change::Replace { member, .. } = &change
            && member_named(configuration, member).is_none()
            && !has_happened
        {
            let text = format!("{member} is no member: {}", describe(configuration));
            return tell(&answer, Response::Failed { text });
        }
        match &mut self.members.pending {
            Some(pending) if pending.change == change => pending.answers.push(answer),
            Some(_) => tell(
                &answer,
                Response::Later {
                    text: "another change of the ensemble is under way".to_owned(),
                },
            ),
            None => {
                self.members
                    .begin(change, vec![answer], aurora_base::clock::now());
                self.members.due = Instant::ZERO;
            }
        }
    }

    /// Answers with the replica that leads, since only a leader can do it.
    fn redirection(&self) -> Response {
        let leader = self.core.leader().map(|ballot| ballot.replica);
        let seat = leader.and_then(|id| self.core.configuration().members.get(&id));
        match seat.filter(|seat| !seat.address.is_empty()) {
            Some(seat) if leader != Some(self.core.me().id) => Response::Redirect {
                address: seat.address.to_string(),
            },
            Some(_) | None => Response::Later {
                text: "no replica is known to lead at this time".to_owned(),
            },
        }
    }

    /// Corrects the address of a seat whose replica listens elsewhere by now. The seat of a lone
    /// node has no address at first.
    fn readdress(&mut self, now: Instant, known: &BTreeMap<ReplicaId, PeerInfo>) {
        let Some(ballot) = self.core.leading() else {
            return;
        };
        if self.members.pending.is_some() {
            return;
        }
        let me = self.core.me().id;
        let own = (me, &self.members.address);
        let others = known.iter().map(|(id, known)| (*id, &known.hello.address));
        let moved = std::iter::once(own).chain(others).find(|(id, address)| {
            let seat = self.core.configuration().members.get(id);
            !address.is_empty() && seat.is_some_and(|seat| seat.address != **address)
        });
        if let Some((id, address)) = moved {
            let address = Arc::clone(address);
            let change = aurora_paxos::Change::Move { id, address };
            if let Err(error) = self.core.change(now, ballot, change, &mut self.rng) {
                log::debug!("the address of {id} is not changed now: {error}");
            }
        }
    }

    /// Asks the core for the pending change as soon as that is possible.
    fn go_on_with_change(&mut self, now: Instant, known: &BTreeMap<ReplicaId, PeerInfo>) {
        self.answer_change_if_done();
        let configuration = self.core.configuration();
        let Some(pending) = &mut self.members.pending else {
            return;
        };
        if now >= pending.deadline {
            let text = format!("given up after {CHANGE_TIMEOUT:?}: {}", pending.waits_for);
            return self.answer_change(&Response::Failed { text });
        }
        if is_done(configuration, &pending.change) {
            pending.waits_for = "a quorum of the new members has not confirmed it".to_owned();
            return;
        }
        // The core may have dropped it for a change of its own. Asking again while it is under way
        // is harmless.
        if pending.asked.is_some_and(|at| now.since(at) < ASK_INTERVAL) {
            return;
        }
        let Some(ballot) = self.core.leading() else {
            return;
        };
        let asked = match core_change(configuration, &pending.change, self.core.me().id, known) {
            Ok(change) => {
                pending.asked = Some(now);
                self.core.change(now, ballot, change, &mut self.rng)
            }
            // It cannot be undone, so it must not happen later than the operator expects.
            Err(text) if matches!(pending.change, Change::FeatureLevel { .. }) => {
                return self.answer_change(&Response::Failed { text });
            }
            Err(waits_for) => {
                pending.waits_for = waits_for;
                return;
            }
        };
        if let Err(error) = asked {
            self.change_failed(&error);
        }
    }

    /// Asks for a read, after the entries that are learned.
    pub(super) fn asked_to_read(&mut self, ballot: Ballot, token: u64) {
        if self.core.leading() == Some(ballot) {
            self.core
                .read(aurora_base::clock::now(), token, &mut self.rng);
        } else {
            self.outbox.push_back(LogEvent::ReadFailed { token });
        }
    }

    /// Lets another replica lead.
    pub(super) fn asked_to_hand_over(&mut self, done: Sender<bool>) {
        let now = aurora_base::clock::now();
        if self.core.leading().is_none() || self.core.is_alone() {
            return tell(&done, false);
        }
        if !self.core.hand_over(now, &mut self.rng) {
            return tell(&done, false);
        }
        self.handing_over = Some(PendingHandOver {
            done,
            deadline: now + HAND_OVER_TIMEOUT,
        });
    }

    fn handed_over(&mut self, is_done: bool) {
        if let Some(handing_over) = self.handing_over.take() {
            tell(&handing_over.done, is_done);
        }
    }

    /// Notes that another replica leads, or nobody.
    pub(super) fn leader_changed(&mut self, leader: Option<Ballot>) {
        let me = self.core.me().id;
        self.members.due = Instant::ZERO;
        match leader {
            Some(ballot) if ballot.replica == me => {
                log::info!("this replica leads the log, by ballot {ballot}");
            }
            Some(ballot) => {
                let seat = self.core.configuration().members.get(&ballot.replica);
                let address = seat.map_or("an unknown address", |seat| &*seat.address);
                log::info!("the replica at {address} leads the log, by ballot {ballot}");
            }
            None if self.handing_over.is_some() => {
                log::info!(
                    "this replica leads no more: another one, which it asked to, stands for election"
                );
            }
            None => {
                let configuration = self.core.configuration();
                let (quorum, members) = (configuration.quorum, configuration.members.len());
                log::info!(
                    "no replica is known to lead the log: one will once {quorum} of {members} reach each other"
                );
            }
        }
        if leader.is_none_or(|ballot| ballot.replica != me) {
            self.handed_over(true);
        }
    }
}

impl Members {
    fn begin(&mut self, change: Change, answers: Vec<Sender<Response>>, now: Instant) {
        if let Change::Add { address } | Change::Replace { address, .. } = &change {
            self.invited.insert(address.as_str().into());
        }
        self.pending = Some(Pending {
            change,
            answers,
            deadline: now + CHANGE_TIMEOUT,
            asked: None,
            waits_for: "it has just begun".to_owned(),
        });
    }

    /// Remembers which replicas are new. One that waits for its turn is fed meanwhile, and from
    /// then on calls itself formed, as a removed member does.
    fn note_newcomers(&mut self, connected: &BTreeMap<ReplicaId, PeerInfo>) {
        for (id, known) in connected {
            if !known.hello.is_formed && self.newcomers.len() < NEWCOMERS_MAX {
                self.newcomers.insert(*id);
            }
        }
    }

    fn note_seats(&mut self, configuration: &Configuration) {
        for id in configuration.members.keys() {
            self.newcomers.remove(id);
            self.seated.insert(*id);
        }
    }

    /// Begins to add one more member, if the operator has prepared for it by the flags.
    ///
    /// A seat whose member is gone is given to the replica at its address by the core.
    fn look_for_newcomers(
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
                && !is_seated(configuration, address);
            let is_fresh = self.newcomers.contains(id) && !self.seated.contains(id);
            if is_new && is_fresh && self.is_prepared_for(configuration, &newcomer.hello) {
                log::info!("the replica {id} at {address} has come up and becomes a member");
                let address = address.to_string();
                return self.begin(Change::Add { address }, Vec::new(), now);
            }
        }
    }

    /// Whether the operator has prepared for this newcomer, as the procedure for changing the
    /// quorum size says: the same higher quorum size on both sides.
    fn is_prepared_for(&self, configuration: &Configuration, newcomer: &Hello) -> bool {
        let members = configuration.members.len();
        let prepared_for = (2 * self.quorum as usize).saturating_sub(1);
        let is_free = !newcomer.is_formed || newcomer.cluster == configuration.cluster;
        members < prepared_for && newcomer.quorum == self.quorum && is_free
    }
}
