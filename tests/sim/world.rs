//! The simulated world: hosts, links, clients and faults, driven by a sequential event queue.

use crate::checker::Ledger;
use crate::clock::{Clock, Nanos};
use crate::disk::FileKind;
use crate::faults::Undo;
use crate::host::{Commit, Host, OpenError, Process, ReplicaEvent};
use crate::invariants::Observations;
use crate::network::Network;
use crate::plan::Plan;
use aurora_base::clock::Instant;
use aurora_base::rng::Rng;
use aurora_logstore::cursor::Cursor;
use aurora_logstore::disk::DiskError;
use aurora_logstore::evidence::EvidenceFile;
use aurora_logstore::store::Store;
use aurora_paxos::{
    Ballot, Effect, Entry, Incarnation, Member, Message, Options, Position, Replica, ReplicaId,
    Run, Status,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// An event.
pub enum Event {
    /// A message reaches a host, or only its process `boot` if that is set.
    Deliver {
        to: usize,
        boot: Option<u64>,
        message: Box<Message>,
    },
    /// A disk call completes.
    Synced { host: usize, boot: u64 },
    /// The connection to a replica has broken.
    Gone {
        host: usize,
        boot: u64,
        peer: ReplicaId,
    },
    /// The owners try to form an ensemble.
    Form,
    /// A deadline may have passed.
    Timer { host: usize, boot: u64 },
    /// The owner of a replica is ready to lead.
    Warm { host: usize, boot: u64 },
    /// The owner of a replica acts on its refusal to lead.
    Decline { host: usize, boot: u64 },
    /// A process starts, unless one is running.
    Start { host: usize },
    /// A client acts.
    Load,
    /// A fault is injected.
    Fault,
    /// A fault heals.
    Lift { era: u64, undo: Undo },
    /// A fault is injected during a membership change.
    Strike { era: u64, leader: usize },
    /// An operator requests another change right after the previous one.
    ChangeAgain { era: u64 },
}

struct Scheduled {
    at: Nanos,
    /// Orders events with the same time.
    number: u64,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}
impl Eq for Scheduled {}
impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// The complete state of a simulation.
pub struct World {
    pub plan: Plan,
    pub rng: Rng,
    pub now: Nanos,
    events: BinaryHeap<Reverse<Scheduled>>,
    scheduled: u64,
    pub hosts: Vec<Host>,
    pub network: Network,
    pub ledger: Ledger,
    /// Whether faults are enabled.
    pub has_faults: bool,
    /// The number of the fault phase. Faults of earlier phases have already been healed.
    pub era: u64,
    pub handled: u64,
    /// The term in which a membership change was requested, while its outcome is unknown.
    pub changing: Option<Ballot>,
    /// Position of the latest settled configuration.
    pub settled: Position,
    pub observations: Observations,
    /// Position of the last membership change during which a fault was injected.
    pub struck: Position,
    next_id: u64,
    pub next_token: u64,
    pub is_traced: bool,
    /// Whether replicas have owners that consume their events.
    pub has_owners: bool,
}

/// More pending events than this indicate a message storm.
const EVENTS_MAX: usize = 200_000;

pub fn address(index: usize) -> Arc<str> {
    format!("m{index}:8083").into()
}

pub fn nanos(duration: Duration) -> Nanos {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

macro_rules! trace {
    ($world:expr, $($argument:tt)*) => {
        if $world.is_traced {
            eprintln!("{:12.6} {}", $world.now as f64 / 1e9, format!($($argument)*));
        }
    };
}
pub(crate) use trace;

impl World {
    pub fn new(plan: Plan) -> Self {
        let mut rng = Rng::from_seed(plan.seed);
        let spread = 1.0 + plan.clock_spread;
        let spares = if plan.size > 1 { plan.spares } else { 0 };
        let hosts: Vec<Host> = (1..=(plan.size + spares) as u64)
            .map(|id| {
                let shown = rng.below(1 << 40);
                let rate = spread.powf(rng.unit() * 2.0 - 1.0);
                let me = Member {
                    id: ReplicaId(id),
                    incarnation: Incarnation(0),
                };
                // Hosts that join were initialized later.
                let begins = if id > plan.size as u64 { id << 20 } else { 0 };
                Host::new(me, u128::from(id), begins, Clock::new(0, shown, rate))
            })
            .collect();
        let mut world = Self {
            network: Network::new(plan.network.clone(), hosts.len()),
            rng,
            now: 0,
            events: BinaryHeap::new(),
            scheduled: 0,
            hosts,
            ledger: Ledger::default(),
            has_faults: true,
            era: 0,
            handled: 0,
            changing: None,
            settled: Position::ZERO,
            observations: Observations::default(),
            struck: Position::ZERO,
            next_id: 100,
            next_token: 0,
            has_owners: false,
            is_traced: std::env::var_os("AURORA_TRACE").is_some(),
            plan,
        };
        for host in world.plan.size..world.hosts.len() {
            let me = world.hosts[host].me;
            world.hosts[host].create_joining(me, false);
        }
        if world.plan.size > 1 {
            world.after(Duration::from_millis(1), Event::Form);
        }
        for host in 0..world.hosts.len() {
            let wait = world
                .rng
                .duration(Duration::ZERO, Duration::from_millis(200));
            world.after(wait, Event::Start { host });
        }
        world.after(Duration::from_millis(1), Event::Load);
        world
    }

    /// Schedules an event.
    pub fn at(&mut self, at: Nanos, event: Event) {
        assert!(
            self.events.len() < EVENTS_MAX,
            "message storm: too many pending events"
        );
        self.scheduled += 1;
        let number = self.scheduled;
        self.events.push(Reverse(Scheduled { at, number, event }));
    }

    pub fn after(&mut self, wait: Duration, event: Event) {
        self.at(self.now + nanos(wait), event);
    }

    /// Returns an exponentially distributed duration with the given mean.
    pub fn random_delay(&mut self, mean: Duration) -> Duration {
        mean.mul_f64(-(1.0 - self.rng.unit()).ln())
    }

    /// Runs until `deadline` or until `is_done` holds. Returns whether it holds.
    pub fn run(&mut self, deadline: Nanos, is_done: impl Fn(&Self) -> bool) -> bool {
        while let Some(Reverse(next)) = self.events.peek() {
            if next.at > deadline {
                break;
            }
            let Some(Reverse(next)) = self.events.pop() else {
                break;
            };
            self.now = self.now.max(next.at);
            self.handled += 1;
            self.handle(next.event);
            if is_done(self) {
                return true;
            }
        }
        self.now = self.now.max(deadline);
        is_done(self)
    }

    fn handle(&mut self, event: Event) {
        let concerned = match &event {
            Event::Deliver { to: host, .. }
            | Event::Synced { host, .. }
            | Event::Gone { host, .. }
            | Event::Timer { host, .. }
            | Event::Warm { host, .. }
            | Event::Decline { host, .. } => Some(*host),
            _ => None,
        };
        if let Some(host) = concerned
            && self.hosts[host].stalled_until > self.now
        {
            let until = self.hosts[host].stalled_until;
            return self.at(until, event);
        }
        match event {
            Event::Deliver { to, boot, message } => {
                if boot.is_none_or(|boot| boot == self.hosts[to].boot) {
                    trace!(self, "{to} receives {message:?}");
                    self.call(to, |core, now, rng| core.handle_message(now, *message, rng));
                }
            }
            Event::Synced { host, boot } => {
                if boot == self.hosts[host].boot {
                    self.synced(host);
                }
            }
            Event::Gone { host, boot, peer } => {
                if boot == self.hosts[host].boot {
                    self.call(host, |core, now, rng| {
                        core.handle_disconnected(now, peer, rng)
                    });
                }
            }
            Event::Form => self.form(),
            Event::Timer { host, boot } => self.timer(host, boot),
            Event::Warm { host, boot } => self.warm(host, boot),
            Event::Decline { host, boot } => self.decline(host, boot),
            Event::Start { host } => self.start(host),
            Event::Load => self.load(),
            Event::Fault => self.inject_fault(),
            Event::Lift { era, undo } => {
                if era == self.era {
                    self.lift(undo);
                }
            }
            Event::ChangeAgain { era } => {
                if era == self.era {
                    let host = self.rng.index(self.hosts.len());
                    self.change(host);
                }
            }
            Event::Strike { era, leader } => {
                if era == self.era {
                    self.strike(leader);
                }
            }
        }
    }

    fn timer(&mut self, host: usize, boot: u64) {
        let now = self.now;
        if boot != self.hosts[host].boot {
            return;
        }
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        if process.timer.is_some_and(|timer| timer <= now) {
            process.timer = None;
        }
        self.call(host, Replica::handle_timeout);
    }

    /// Calls into a running replica and executes its effects.
    pub fn call<R>(
        &mut self,
        host: usize,
        call: impl FnOnce(&mut Replica, Instant, &mut Rng) -> R,
    ) -> Option<R> {
        let mut process = self.hosts[host].process.take()?;
        let now = self.hosts[host].clock.local(self.now);
        let result = call(&mut process.core, now, &mut self.rng);
        while let Some(effect) = process.core.poll_effect() {
            self.execute_effect(host, &mut process, effect);
        }
        self.pump(host, &mut process);
        self.arm(host, &mut process);
        self.hosts[host].process = Some(process);
        Some(result)
    }

    /// Schedules a timer for the replica's next deadline.
    fn arm(&mut self, host: usize, process: &mut Process) {
        let deadline = process.core.deadline();
        if deadline == Instant::NEVER {
            return;
        }
        let due = self.hosts[host].clock.due(deadline).max(self.now + 1);
        if process.timer.is_none_or(|timer| due < timer) {
            process.timer = Some(due);
            let boot = self.hosts[host].boot;
            self.at(due, Event::Timer { host, boot });
        }
    }

    /// Reschedules the timer after the host's clock has changed.
    pub fn rearm(&mut self, host: usize) {
        if let Some(mut process) = self.hosts[host].process.take() {
            process.timer = None;
            self.arm(host, &mut process);
            self.hosts[host].process = Some(process);
        }
    }

    fn execute_effect(&mut self, host: usize, process: &mut Process, effect: Effect) {
        match effect {
            Effect::Persist { ticket, records } => process.jobs.push_back((ticket, records)),
            Effect::Send { to, message } => {
                let to = self.hosts.iter().position(|host| host.id() == to);
                self.send(host, process, to, &message);
            }
            Effect::Broadcast { message } => {
                for to in 0..self.hosts.len() {
                    if to != host {
                        self.send(host, process, Some(to), &message);
                    }
                }
            }
            Effect::Learned(run) => {
                for entry in run.entries() {
                    self.learned(host, process, &entry);
                }
            }
            Effect::ReadReady { token, position } => {
                let before = process
                    .reads
                    .remove(&token)
                    .expect("result for an unknown read");
                assert!(
                    position <= process.delivered,
                    "a read is served before its position is learned"
                );
                self.ledger.read(self.hosts[host].id(), before, position);
            }
            Effect::ReadFailed { token } => {
                process
                    .reads
                    .remove(&token)
                    .expect("result for an unknown read");
            }
            Effect::ChangeFailed { error } => {
                trace!(self, "{host} gives up a change: {error}");
                self.changing = None;
            }
            Effect::Configured(configured) => {
                trace!(self, "{host} is configured: {configured:?}");
                if self.changing.is_some() && self.changing == process.leading {
                    self.changing = None;
                    self.consider_changing_again();
                }
            }
            Effect::Settled { position } => {
                trace!(self, "{host} has settled {position}");
                if position >= self.ledger.configured() {
                    self.check_settled();
                }
                self.settled = self.settled.max(position);
            }
            Effect::Leader(leader) => trace!(self, "{host} sees leader {leader:?}"),
            Effect::Skipped { first } => {
                trace!(self, "{host} skips to {first}");
                self.ledger.skipped(self.hosts[host].id(), first);
                process.delivered = first.before();
                self.notify_owner(process, || ReplicaEvent::Skipped);
            }
            Effect::Leading { ballot } => {
                trace!(self, "{host} leads under {ballot}");
                assert!(!process.is_cold, "{host} leads before its owner is ready");
                let id = self.hosts[host].id();
                self.ledger.leads(id, ballot, process.delivered);
                process.leading = Some(ballot);
                self.notify_owner(process, || ReplicaEvent::Leading(ballot));
                process.in_flight.clear();
                if self.changing.is_some_and(|changing| changing < ballot) {
                    self.changing = None;
                }
            }
            Effect::Discarded { ballot } => {
                trace!(self, "{host} has lost {ballot}");
                process.leading = None;
                process.in_flight.clear();
                process.stale.push(ballot);
                self.notify_owner(process, || ReplicaEvent::Discarded);
            }
            Effect::Status(status) => {
                trace!(self, "{host} is {status:?}");
            }
            Effect::Read {
                peer,
                from,
                through,
            } => {
                let bytes = 500 << self.rng.index(8);
                let store = process.durable.store().as_ref();
                let read = process.cursor.read(store, from, through, bytes);
                let entries = read.expect("durable entries are readable");
                process.core.handle_read(peer, Run::collect(entries));
            }
        }
    }

    fn send(&mut self, from: usize, process: &Process, to: Option<usize>, message: &Message) {
        // The core has adopted a new incarnation. Messages of the old one that waited for the disk may still follow,
        // but none of them is a vote.
        let me = &mut self.hosts[from].me;
        if message.from.id != me.id || message.from.incarnation >= me.incarnation {
            *me = message.from;
        }
        self.check_message(from, process, message);
        let Some(to) = to else {
            return;
        };
        let arrivals = self
            .network
            .send(self.now, from, to, message, &mut self.rng);
        for at in arrivals.into_iter().flatten() {
            self.deliver(at, to, message.clone());
        }
    }

    pub fn deliver(&mut self, at: Nanos, to: usize, message: Message) {
        let host = &self.hosts[to];
        let boot = (!self.plan.network.outlives_processes).then_some(host.boot);
        let message = Box::new(message);
        self.at(at, Event::Deliver { to, boot, message });
    }

    /// Records that a replica delivers an entry to its owner. A client may be waiting for it.
    fn learned(&mut self, host: usize, process: &mut Process, entry: &Entry) {
        let id = self.hosts[host].id();
        trace!(self, "{host} learns {}", entry.position);
        assert_eq!(
            entry.position,
            process.delivered.next(),
            "entries delivered to {id} have a gap"
        );
        process.delivered = entry.position;
        self.notify_owner(process, || ReplicaEvent::Learned(entry.clone()));
        self.check_chosen(id, entry);
        self.ledger.learned(id, entry);
        while let Some((at, name)) = process.in_flight.front().copied()
            && at <= entry.position
        {
            process.in_flight.pop_front();
            if process.leading.is_some() {
                self.ledger.acknowledge(name, at);
            }
        }
    }

    /// Queues an event for the replica's owner, if it has one.
    fn notify_owner(&self, process: &mut Process, events: impl FnOnce() -> ReplicaEvent) {
        if !self.has_owners {
            return;
        }
        let events = events();
        match &events {
            ReplicaEvent::Leading(ballot) => assert_eq!(process.leading, Some(*ballot)),
            ReplicaEvent::Learned(entry) => assert_eq!(process.delivered, entry.position),
            ReplicaEvent::Discarded | ReplicaEvent::Skipped => {}
        }
        process.events.push(events);
    }

    /// Submits all queued jobs to the disk, if it is idle.
    fn pump(&mut self, host: usize, process: &mut Process) {
        if process.commit.is_some() {
            return;
        }
        let commit = if process.jobs.is_empty() {
            let result = if process.durable.needs_sweep() {
                process.durable.sweep()
            } else if process.durable.is_evidence_behind() {
                process.durable.attest()
            } else if process.durable.store().needs_checkpoint() {
                process
                    .durable
                    .store()
                    .checkpoint()
                    .map_err(DiskError::from)
            } else {
                return;
            };
            Commit {
                ticket: None,
                records: Vec::new(),
                result,
            }
        } else {
            let jobs = std::mem::take(&mut process.jobs);
            let ticket = jobs.back().map(|(ticket, _)| *ticket);
            let records: Vec<_> = jobs.into_iter().flat_map(|(_, records)| records).collect();
            let mut result = process.durable.commit(records.iter().cloned()).map(drop);
            let store = process.durable.store();
            // Models the background checkpoint thread, which may run early or late.
            if result.is_ok() && store.needs_checkpoint() && self.rng.one_in(4) {
                result = store.checkpoint().map_err(DiskError::from);
            }
            Commit {
                ticket,
                records,
                result,
            }
        };
        process.commit = Some(commit);
        let plan = &self.plan.disk;
        let mut wait = self.rng.duration(plan.sync.0, plan.sync.1);
        if self.has_faults && self.rng.below(1000) < plan.slow_per_mille {
            wait += self.rng.duration(Duration::ZERO, plan.slow);
        }
        let boot = self.hosts[host].boot;
        let from = self.now.max(self.hosts[host].disk_slow_until);
        self.at(from + nanos(wait), Event::Synced { host, boot });
    }

    fn synced(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        let Some(commit) = process.commit.take() else {
            return;
        };
        if let Err(error) = commit.result {
            trace!(self, "{host} is poisoned: {error}");
            self.crash(host);
            return self.start_soon(host);
        }
        let journal = self.plan.disk.journal_batches;
        self.hosts[host].reported = process.durable.sequence();
        self.hosts[host].disk.settle(journal);
        self.hosts[host].history().persisted(&commit.records);
        self.call(host, |core, now, rng| {
            if let Some(ticket) = commit.ticket {
                core.handle_persisted(now, ticket, rng);
            }
        });
    }

    /// Kills a process. The disk keeps an arbitrary part of the unsynced writes.
    pub fn crash(&mut self, host: usize) {
        trace!(self, "{host} crashes");
        let peer = self.hosts[host].id();
        let dead = &mut self.hosts[host];
        let did_run = dead.process.take().is_some();
        if did_run {
            dead.disk.crash(&mut self.rng);
        }
        dead.stalled_until = 0;
        dead.boot += 1;
        // The kernel closes a dead process's connections, but a dead host's stay open.
        if did_run && self.rng.one_in(2) {
            for other in 0..self.hosts.len() {
                if other != host && self.network.is_open(host, other) {
                    let wait = self.rng.duration(Duration::ZERO, Duration::from_millis(20));
                    let boot = self.hosts[other].boot;
                    let host = other;
                    self.after(wait, Event::Gone { host, boot, peer });
                }
            }
        }
    }

    /// Returns an unused replica ID.
    pub fn fresh_id(&mut self) -> Member {
        self.next_id += 1;
        Member {
            // Unordered, like the random IDs of real replicas.
            id: ReplicaId(self.next_id * 7919 % 1000 + 100 + self.next_id * 1000),
            incarnation: Incarnation(0),
        }
    }

    pub fn start_soon(&mut self, host: usize) {
        let wait = self.random_delay(Duration::from_millis(300));
        self.after(wait, Event::Start { host });
    }

    fn start(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        if host.process.is_some() || host.is_out {
            return;
        }
        let opened = host.open();
        let (durable, recovered) = match opened {
            Ok(opened) => opened,
            Err(OpenError::Failing(cause)) => {
                trace!(self, "{index} cannot start: {cause}");
                self.hosts[index].disk.crash(&mut self.rng);
                return self.start_soon(index);
            }
            Err(OpenError::Unproven(cause)) => {
                let me = host.me;
                assert!(
                    host.corruption.is_some(),
                    "{} rejected its disk after a plain crash: {cause}",
                    me.id
                );
                trace!(self, "{index} cannot prove what it holds: {cause}");
                if self.plan.size == 1 {
                    self.hosts[index].is_out = true;
                    return;
                }
                // The identity is kept if the evidence is readable, although that may record an older incarnation.
                match EvidenceFile::over(host.disk.file(FileKind::Evidence)).newest() {
                    Ok(evidence) if host.disk.has_slots() => {
                        host.create_joining(evidence.me, true);
                    }
                    Ok(_) | Err(_) => {
                        let me = self.fresh_id();
                        self.hosts[index].create_joining(me, false);
                    }
                }
                return self.start_soon(index);
            }
        };
        host.disk.settle(self.plan.disk.journal_batches);
        host.me = recovered.me;
        if !recovered.needs_incarnation {
            host.history().opened(&recovered);
        }
        trace!(self, "{index} starts with {} learned", recovered.learned);
        let configuration = self.ledger.configuration();
        let is_seated = configuration.is_none_or(|c| c.counts(recovered.me));
        if recovered.status == Status::Voting && !recovered.needs_incarnation && is_seated {
            // The corruption lost nothing, or the replica has already rejoined.
            host.corruption = None;
        }
        let options = Options {
            address: if self.plan.size > 1 {
                address(index)
            } else {
                "".into()
            },
            has_peers: self.plan.size > 1,
            ..Options::default()
        };
        let mut events = Vec::new();
        let store = Arc::clone(durable.store());
        let delivered = self.replay(
            index,
            &store,
            recovered.first,
            recovered.learned,
            &mut events,
        );
        let host = &mut self.hosts[index];
        host.boot += 1;
        host.process = Some(Process {
            core: Replica::new(recovered, options),
            durable,
            cursor: Cursor::default(),
            jobs: VecDeque::new(),
            commit: None,
            delivered,
            events,
            in_flight: VecDeque::new(),
            leading: None,
            is_cold: false,
            reads: BTreeMap::new(),
            stale: Vec::new(),
            timer: None,
        });
        self.cool(index);
        self.call(index, Replica::start);
        self.decline(index, self.hosts[index].boot);
    }

    /// Sometimes delays the readiness of a starting replica's owner. Uses a separate RNG, so that the seed's other
    /// decisions are unchanged.
    fn cool(&mut self, host: usize) {
        let boot = self.hosts[host].boot;
        let mut rng = Rng::from_seed(self.plan.seed ^ (boot << 32) ^ ((host as u64) << 56));
        if !rng.one_in(3) {
            return;
        }
        let wait = rng.duration(Duration::ZERO, Duration::from_secs(1));
        if let Some(process) = &mut self.hosts[host].process {
            process.is_cold = true;
        }
        self.call(host, |core, now, rng| core.set_warm(now, false, rng));
        self.after(wait, Event::Warm { host, boot });
    }

    fn warm(&mut self, host: usize, boot: u64) {
        if boot != self.hosts[host].boot {
            return;
        }
        if let Some(process) = &mut self.hosts[host].process {
            trace!(self, "{host} is ready to lead");
            process.is_cold = false;
        }
        self.call(host, |core, now, rng| core.set_warm(now, true, rng));
    }

    /// Reads back every learned entry, as a starting log does for its owner.
    fn replay(
        &mut self,
        index: usize,
        store: &Arc<dyn Store>,
        first: Position,
        learned: Position,
        events: &mut Vec<ReplicaEvent>,
    ) -> Position {
        let id = self.hosts[index].id();
        self.ledger.skipped(id, first);
        let (mut next, mut cursor) = (first, Cursor::default());
        while next <= learned {
            let entries = cursor.read(store.as_ref(), next, learned, 100_000).unwrap();
            assert!(!entries.is_empty(), "{id} has lost the entry at {next}");
            for entry in entries {
                assert_eq!(entry.position, next, "{id} read back a log with a gap");
                self.ledger.read_back(id, &entry);
                if self.has_owners {
                    events.push(ReplicaEvent::Learned(entry.clone()));
                }
                next = next.next();
            }
        }
        learned.max(first.before())
    }

    /// Checks that the readable entries on every disk match the chosen ones.
    pub fn check_disks(&mut self) {
        for index in 0..self.hosts.len() {
            if let Some(process) = &self.hosts[index].process {
                let (first, readable) = (process.core.first(), process.core.readable());
                let store = Arc::clone(process.durable.store());
                self.replay(index, &store, first, readable, &mut Vec::new());
            }
        }
    }

    /// Heals all faults, and starts every host.
    pub fn heal(&mut self) {
        trace!(self, "the faults end");
        self.has_faults = false;
        self.era += 1;
        for (to, message) in self.network.heal() {
            self.deliver(self.now, to, message);
        }
        for host in 0..self.hosts.len() {
            self.hosts[host].stalled_until = 0;
            self.hosts[host].disk_slow_until = 0;
            self.hosts[host].disk.set_condition(Default::default());
            self.after(Duration::ZERO, Event::Start { host });
        }
    }

    /// Starts a new fault phase.
    pub fn enable_faults(&mut self) {
        trace!(self, "the faults begin");
        self.has_faults = true;
        self.network.enable_faults();
        self.after(Duration::ZERO, Event::Fault);
    }
}
