//! Tracks connected replicas and the addresses to dial.

use super::dial;
use super::history::{self, PeerHistory};
use super::link::{self, Established};
use super::queue::Queue;
use crate::handle::Shared;
use crate::timeouts;
use crate::wire::{Claim, Hello, Keepalive, MEMBERS_MAX, Profile, Rejection, SchedulerSettings};
use async_channel::{Receiver, Sender};
use aurora_base::clock::{self, Instant};
use aurora_base::rng::Rng;
use aurora_base::sync::Mutex;
use aurora_net::Throttle;
use aurora_net::frames::Hangup;
use aurora_net::keyring::Keyring;
use aurora_net::keys::SecretKey;
use aurora_net::listener::Incoming;
use aurora_net::rt::{Fiber, Worker};
use aurora_paxos::{Message, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};

/// Capacity of the channel for short messages and events.
const EVENTS_MAX: usize = 1024;
/// Capacity of the channel for messages with entries.
const ENTRIES_MAX: usize = 32;

/// Options for a [`Network`].
#[derive(Debug)]
pub(crate) struct NetworkOptions {
    /// This replica's keys.
    pub keyring: Arc<Keyring>,
    /// This replica's initial `Hello`.
    pub hello: Hello,
    /// The state of this replica.
    pub shared: Arc<Shared>,
    /// Randomness for backoff jitter.
    pub rng: Rng,
    /// The thread on which the network's fibers run.
    pub worker: Worker,
}

/// An event from the peer network.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    /// A scheduler of another cluster has made contact.
    Foreign(Box<Claim>),
    /// The connection to a replica has closed.
    Gone(ReplicaId),
    /// A replica has connected or updated its `Hello`.
    Hello,
    /// A message without entries.
    Message(Message),
    /// The profile of a connected replica.
    Profile(Arc<Profile>),
    /// A peer has rejected this replica.
    Rejected {
        /// The address of that peer.
        address: Arc<str>,
        /// The reason.
        rejection: Rejection,
    },
    /// A send queue has capacity for catch-up entries again.
    CapacityAvailable,
}

/// The latest known state of another replica.
#[derive(Clone, Debug)]
pub(crate) struct PeerInfo {
    /// The peer's latest `Hello`.
    pub hello: Arc<Hello>,
    /// The peer's latest profile, once it has arrived.
    pub profile: Option<Arc<Profile>>,
    /// The peer's public host key, if it has one.
    pub host_key: Option<String>,
    /// The peer's address on the latest connection.
    pub ip: Option<IpAddr>,
    /// The settings of the peer's scheduler, if it reports them.
    pub settings: Option<Arc<SchedulerSettings>>,
    /// The peer's latest keepalive.
    pub pulse: Keepalive,
    /// Time of the last `Hello` or keepalive from the peer.
    pub last_contact: Instant,
    pub is_connected: bool,
}

/// The connections of one replica. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Network(pub(super) Arc<Inner>);

/// The state shared by all fibers of a network.
#[derive(Debug)]
pub(super) struct Inner {
    pub(super) keyring: Arc<Keyring>,
    pub(super) worker: Worker,
    shared: Arc<Shared>,
    started: Instant,
    pub(super) events: Sender<PeerEvent>,
    pub(super) entries: Sender<Message>,
    pub(super) wrong_key: Throttle,
    rejected: Throttle,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    me: Hello,
    profile: Profile,
    settings: Option<Arc<SchedulerSettings>>,
    is_joiner: bool,
    /// Incremented when the profile changes, or anything in `me` except the keepalive.
    version: u64,
    links: BTreeMap<ReplicaId, Link>,
    known: BTreeMap<ReplicaId, PeerInfo>,
    history: PeerHistory,
    /// When each process below the feature level floor was last reported, by its boot ID.
    outdated: BTreeMap<u64, Instant>,
    dialers: BTreeMap<Arc<str>, Fiber<()>>,
    acceptor: Option<Fiber<()>>,
    /// The number of the next connection.
    next: u64,
    rng: Rng,
    is_closed: bool,
}

#[derive(Debug)]
struct Link {
    number: u64,
    hello: Arc<Hello>,
    since: Instant,
    is_dialed_here: bool,
    queue: Arc<Queue>,
    hangup: Hangup,
    closed: Receiver<()>,
}

impl Network {
    /// Returns a network without connections, and the receivers for peer events and for messages with entries.
    pub(crate) fn new(options: NetworkOptions) -> (Self, Receiver<PeerEvent>, Receiver<Message>) {
        let (events, events_rx) = async_channel::bounded(EVENTS_MAX);
        let (entries, entries_rx) = async_channel::bounded(ENTRIES_MAX);
        let inner = Arc::new(Inner {
            keyring: Arc::clone(&options.keyring),
            worker: options.worker,
            shared: options.shared,
            started: clock::now(),
            events,
            entries,
            wrong_key: Throttle::new(timeouts::PEER_LOG_INTERVAL),
            rejected: Throttle::new(timeouts::PEER_LOG_INTERVAL),
            state: Mutex::new(State {
                me: options.hello,
                profile: Profile {
                    version: aurora_base::version::version().into(),
                    ..Profile::default()
                },
                settings: None,
                is_joiner: false,
                version: 0,
                links: BTreeMap::new(),
                known: BTreeMap::new(),
                history: PeerHistory::default(),
                outdated: BTreeMap::new(),
                dialers: BTreeMap::new(),
                acceptor: None,
                next: 0,
                rng: options.rng,
                is_closed: false,
            }),
        });
        (Self(inner), events_rx, entries_rx)
    }

    /// Starts accepting connections from peers.
    pub(crate) fn listen(&self, incoming: Receiver<Incoming>) {
        let acceptor = dial::accept_all(Arc::clone(&self.0), incoming);
        let acceptor = self.0.worker.spawn("replica acceptor", acceptor);
        self.0.lock().acceptor = Some(acceptor);
    }

    /// Maintains a connection to each of these addresses, and stops dialing all others.
    pub(crate) fn dial(&self, addresses: &BTreeSet<Arc<str>>) {
        let mut state = self.0.lock();
        let me = Arc::clone(&state.me.address);
        state
            .dialers
            .retain(|address, _| addresses.contains(address));
        for address in addresses {
            if *address == me || state.dialers.contains_key(address) || state.is_closed {
                continue;
            }
            let rng = Rng::from_seed(state.rng.next_u64());
            let fiber = dial::keep_connected(Arc::clone(&self.0), Arc::clone(address), rng);
            let fiber = self.0.worker.spawn("replica dialer", fiber);
            state.dialers.insert(Arc::clone(address), fiber);
        }
    }

    /// Queues a message for a peer. The message is dropped if there is no connection.
    pub(crate) fn send(&self, to: ReplicaId, message: Message) {
        let state = self.0.lock();
        if let Some(link) = state.links.get(&to) {
            let queue = Arc::clone(&link.queue);
            drop(state);
            queue.push(message);
        }
    }

    /// Whether catch-up entries may be sent to a peer. If not, a `CapacityAvailable` event follows when they may.
    pub(crate) fn has_capacity(&self, to: ReplicaId) -> bool {
        let queue = self.0.lock().links.get(&to).map(|l| Arc::clone(&l.queue));
        queue.is_none_or(|queue| queue.has_capacity())
    }

    /// Sets the state that this replica reports in keepalives.
    pub(crate) fn set_pulse(&self, pulse: Keepalive) {
        self.0.lock().me.pulse = pulse;
    }

    /// Updates this replica's `Hello`, and sends it to all peers if it has changed.
    pub(crate) fn set_hello(&self, hello: Hello) {
        let mut state = self.0.lock();
        if state.me == hello {
            return;
        }
        state.me = hello;
        announce(state);
    }

    /// Sends the scheduler's settings to all current and future peers.
    pub(crate) fn set_settings(&self, settings: SchedulerSettings) {
        let mut state = self.0.lock();
        state.settings = Some(Arc::new(settings));
        announce(state);
    }

    pub(crate) fn settings(&self) -> Option<Arc<SchedulerSettings>> {
        self.0.settings()
    }

    /// Updates the profile, and sends it to all peers if it has changed.
    pub(crate) fn update_profile(&self, update: impl FnOnce(&mut Profile)) {
        let mut state = self.0.lock();
        let before = state.profile.clone();
        update(&mut state.profile);
        if state.profile != before {
            announce(state);
        }
    }

    /// Sets [`Claim::is_joiner`].
    pub(crate) fn set_joiner(&self, is_joiner: bool) {
        self.0.lock().is_joiner = is_joiner;
    }

    /// Returns this replica's response to a scheduler of another cluster.
    pub(crate) fn claim(&self) -> Claim {
        self.0.claim()
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.0.keyring.is_revoked()
    }

    /// Returns the key shared by all replicas.
    pub(crate) fn key(&self) -> &SecretKey {
        &self.0.keyring.key
    }

    /// Returns the `Hello` of each connected replica.
    pub(crate) fn connected(&self) -> Vec<Arc<Hello>> {
        let state = self.0.lock();
        state.links.values().map(|l| Arc::clone(&l.hello)).collect()
    }

    /// Returns every replica that has connected since startup.
    pub(crate) fn known(&self) -> BTreeMap<ReplicaId, PeerInfo> {
        let state = self.0.lock();
        let mut known = state.known.clone();
        for (id, known) in &mut known {
            known.is_connected = state.links.contains_key(id);
        }
        known
    }

    /// Disconnects from all peers for good, while the replica keeps running.
    pub(crate) fn isolate(&self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        state.links.values().for_each(|link| link.hangup.hang_up());
        let dialers = std::mem::take(&mut state.dialers);
        drop(state);
        drop(dialers);
    }

    /// Closes all connections and stops dialing and accepting.
    pub(crate) fn close(&self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        let ended = (
            std::mem::take(&mut state.dialers),
            state.acceptor.take(),
            std::mem::take(&mut state.links),
        );
        drop(state);
        for link in ended.2.values() {
            link.hangup.hang_up();
        }
        self.0.events.close();
        self.0.entries.close();
    }
}

/// Makes every connection resend the `Hello` and the profile.
fn announce(mut state: MutexGuard<'_, State>) {
    state.version += 1;
    let queues: Vec<_> = state.links.values().map(|l| Arc::clone(&l.queue)).collect();
    drop(state);
    queues.iter().for_each(|queue| queue.wake());
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns this replica's current `Hello`.
    pub(super) fn hello(&self) -> Hello {
        let mut hello = self.lock().me.clone();
        let uptime = clock::now().since(self.started).as_millis();
        hello.uptime_ms = u64::try_from(uptime).unwrap_or(u64::MAX);
        hello
    }

    pub(super) fn settings(&self) -> Option<Arc<SchedulerSettings>> {
        self.lock().settings.clone()
    }

    pub(super) fn profile(&self) -> Profile {
        self.lock().profile.clone()
    }

    pub(super) fn claim(&self) -> Claim {
        let owner = self.shared.lock().owner.clone();
        let is_joiner = self.lock().is_joiner;
        Claim {
            hello: self.hello(),
            has_jobs: owner.and_then(|owner| owner.has_jobs()),
            is_joiner,
        }
    }

    /// Reports contact with a scheduler of another cluster.
    pub(super) async fn report_foreign(&self, claim: Claim) {
        if let Err(rejection) = PeerHistory::default().check(&self.hello(), &claim.hello) {
            self.log_rejection(&rejection);
        }
        let event = PeerEvent::Foreign(Box::new(claim));
        if self.events.send(event).await.is_err() {
            log::debug!("the log is closed");
        }
    }

    /// Returns the keepalive, and the version of the rest of the `Hello`.
    pub(super) fn pulse(&self) -> (Keepalive, u64) {
        let state = self.lock();
        (state.me.pulse, state.version)
    }

    /// Waits until the current connection to a replica closes.
    pub(super) async fn until_closed(&self, id: ReplicaId) {
        let closed = self.lock().links.get(&id).map(|link| link.closed.clone());
        if let Some(closed) = closed {
            while closed.recv().await.is_ok() {}
        }
    }

    /// Waits until no replica that listens at `address` is connected.
    pub(super) async fn until_missing(&self, address: &str) {
        loop {
            let closed = {
                let state = self.lock();
                let mut links = state.links.values();
                let link = links.find(|link| *link.hello.address == *address);
                match link {
                    Some(link) => link.closed.clone(),
                    None => return,
                }
            };
            // Nothing is ever sent: the connection's fiber drops the sender.
            closed.recv().await.unwrap_or_default();
        }
    }

    /// Admits a connection from the peer identified by `hello`.
    ///
    /// # Errors
    ///
    /// The rejection to send to the peer.
    pub(super) fn admit(
        &self,
        hello: Hello,
        is_dialed_here: bool,
        hangup: Hangup,
    ) -> Result<Established, Rejection> {
        let me = self.hello();
        let now = clock::now();
        let mut state = self.lock();
        if state.is_closed {
            return Err(Rejection::Duplicate);
        }
        state.history.check(&me, &hello)?;
        state.check_address(&me, &hello)?;
        if let Some(link) = state.links.get(&hello.member.id) {
            let ran_ms = u64::try_from(now.since(link.since).as_millis()).unwrap_or(u64::MAX);
            if link.hello.boot != hello.boot {
                let is_older = hello.uptime_ms <= link.hello.uptime_ms.saturating_add(ran_ms);
                if history::is_original(&me, &link.hello, &hello).unwrap_or(is_older) {
                    return Err(Rejection::Twice(history::duplicate_message(
                        &hello,
                        &link.hello.address,
                    )));
                }
            } else if link.is_dialed_here != is_dialed_here {
                let dialer = if is_dialed_here { &me } else { &hello };
                let other = if is_dialed_here { &hello } else { &me };
                if dialer.member.id > other.member.id {
                    return Err(Rejection::Duplicate);
                }
            }
            link.hangup.hang_up();
        }
        let hello = Arc::new(hello);
        let (ended, closed) = async_channel::bounded(1);
        let queue = Arc::new(Queue::new());
        let number = state.next;
        state.next += 1;
        let link = Link {
            number,
            hello: Arc::clone(&hello),
            since: now,
            is_dialed_here,
            queue: Arc::clone(&queue),
            hangup,
            closed,
        };
        state.links.insert(hello.member.id, link);
        state.remember(&hello, hello.pulse, now);
        drop(state);
        Ok(Established {
            number,
            hello,
            queue,
            _ended: ended,
        })
    }

    /// Records an updated `Hello` from a connected replica. Returns `false` if it is inconsistent.
    pub(super) fn renew(&self, established: &Established, hello: &Arc<Hello>) -> bool {
        let me = self.hello();
        let mut state = self.lock();
        let id = established.hello.member.id;
        if hello.member.id != id
            || hello.boot != established.hello.boot
            || state.history.check(&me, hello).is_err()
        {
            return false;
        }
        if let Some(link) = state.links.get_mut(&id)
            && link.number == established.number
        {
            link.hello = Arc::clone(hello);
        }
        state.remember(hello, hello.pulse, clock::now());
        true
    }

    /// Updates the record of a connected replica.
    pub(super) fn update_peer(
        &self,
        established: &Established,
        update: impl FnOnce(&mut PeerInfo),
    ) {
        if let Some(known) = self.lock().known.get_mut(&established.hello.member.id) {
            update(known);
        }
    }

    /// Records a keepalive.
    pub(super) fn note(&self, established: &Established, pulse: Keepalive) {
        let mut state = self.lock();
        let state = &mut *state;
        if let Some(link) = state.links.get(&established.hello.member.id)
            && link.number == established.number
        {
            let hello = Arc::clone(&link.hello);
            state.remember(&hello, pulse, clock::now());
        }
    }

    /// Removes a closed connection. Returns `false` if a newer one has already replaced it.
    pub(super) fn forget(&self, established: &Established) -> bool {
        let mut state = self.lock();
        let id = established.hello.member.id;
        let is_last = state
            .links
            .get(&id)
            .is_some_and(|link| link.number == established.number);
        if is_last {
            state.links.remove(&id);
        }
        is_last
    }

    /// Logs a rejection, at most once per interval.
    pub(super) fn log_rejection(&self, rejection: &Rejection) {
        let text = match rejection {
            Rejection::Duplicate | Rejection::Yourself => return,
            Rejection::Foreign(text) | Rejection::RolledBack(text) | Rejection::Twice(text) => text,
        };
        if let Some(muted) = self.rejected.admit(clock::now()) {
            log::error!("rejected a peer: {text} ({muted} similar messages suppressed)");
        }
    }

    /// Whether a report about this peer below the feature level floor is due. If so, starts its next interval.
    pub(super) fn should_report_outdated(&self, hello: &Hello) -> bool {
        let now = clock::now();
        let outdated = &mut self.lock().outdated;
        outdated.retain(|_, at| now.since(*at) < timeouts::PEER_LOG_INTERVAL);
        let is_due = outdated.len() < MEMBERS_MAX && !outdated.contains_key(&hello.boot);
        if is_due {
            outdated.insert(hello.boot, now);
        }
        is_due
    }

    /// Runs a connection until it closes.
    pub(super) async fn serve(
        self: &Arc<Self>,
        connection: aurora_net::frames::Connection,
        established: Established,
    ) {
        let hello = Arc::clone(&established.hello);
        let id = hello.member.id;
        log::info!("replica {id} at {} is connected", hello.address);
        if self.events.send(PeerEvent::Hello).await.is_err() {
            return;
        }
        let reason = link::run(self, connection, &established).await;
        if self.forget(&established) {
            log::info!("replica {id} at {} disconnected: {reason}", hello.address);
            if self.events.send(PeerEvent::Gone(id)).await.is_err() {
                log::debug!("the log is closed");
            }
        }
    }
}

impl State {
    /// Rejects a new replica that has the address of a connected member, since it would replace that member at the
    /// member's next restart.
    fn check_address(&self, me: &Hello, them: &Hello) -> Result<(), Rejection> {
        let is_member = |hello: &Hello| me.address_of(hello.member.id).is_some();
        if !is_member(me) || them.address.is_empty() {
            return Ok(());
        }
        let mut rivals = self.links.values().filter(|link| {
            link.hello.address == them.address && link.hello.member.id != them.member.id
        });
        if is_member(them) {
            let newcomers = rivals.filter(|link| !is_member(&link.hello));
            newcomers.for_each(|link| link.hangup.hang_up());
        } else if me.address == them.address || rivals.any(|link| is_member(&link.hello)) {
            return Err(Rejection::Twice(history::address_in_use(&them.address)));
        }
        Ok(())
    }

    fn remember(&mut self, hello: &Arc<Hello>, pulse: Keepalive, now: Instant) {
        self.history.note(hello, &pulse);
        let before = self.known.get(&hello.member.id);
        let before = before.filter(|it| it.hello.boot == hello.boot);
        let known = PeerInfo {
            hello: Arc::clone(hello),
            profile: before.and_then(|it| it.profile.clone()),
            host_key: before.and_then(|it| it.host_key.clone()),
            ip: before.and_then(|it| it.ip),
            settings: before.and_then(|it| it.settings.clone()),
            pulse,
            last_contact: now,
            is_connected: true,
        };
        let id = hello.member.id;
        if self.known.len() >= 2 * MEMBERS_MAX && !self.known.contains_key(&id) {
            let silent = self
                .known
                .iter()
                .min_by_key(|(_, known)| known.last_contact);
            if let Some(id) = silent.map(|(id, _)| *id) {
                self.known.remove(&id);
            }
        }
        self.known.insert(id, known);
    }
}
