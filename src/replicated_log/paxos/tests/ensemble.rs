//! A test ensemble whose network and disks fail only when a test injects a fault.

use super::*;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The disk contents that survive a power failure.
#[derive(Clone, Debug)]
pub(super) struct Durable {
    pub(super) me: Member,
    pub(super) status: Status,
    pub(super) promised: Ballot,
    pub(super) first: Position,
    pub(super) learned: Position,
    pub(super) configuration: Configuration,
    pub(super) configured: Position,
    pub(super) needs_incarnation: bool,
    pub(super) runs: Vec<Run>,
}

impl Durable {
    pub(super) fn fresh(me: Member, configuration: Configuration) -> Self {
        Self {
            me,
            status: Status::Voting,
            promised: Ballot::ZERO,
            first: Position::FIRST,
            learned: Position::ZERO,
            configuration,
            configured: Position::ZERO,
            needs_incarnation: false,
            runs: Vec::new(),
        }
    }

    pub(super) fn apply(&mut self, record: Record) {
        match record {
            Record::Configuration(configured) => {
                self.configuration = (*configured.configuration).clone();
                self.configured = configured.position;
            }
            Record::Forming(configuration) => self.configuration = (*configuration).clone(),
            Record::Member(me) => {
                self.me = me;
                self.needs_incarnation = false;
            }
            Record::NeedsIncarnation => self.needs_incarnation = true,
            Record::First(first) => self.first = self.first.max(first),
            Record::Learned(learned) => self.learned = self.learned.max(learned),
            Record::Promise(ballot) => self.promised = self.promised.and_promise(ballot),
            Record::Status(status) => self.status = status,
            Record::Run(run) => self.runs.push(run),
        }
    }

    /// Returns the entry with the highest ballot at a position.
    pub(super) fn at(&self, position: Position) -> Option<Entry> {
        let entries = self.runs.iter().flat_map(Run::entries);
        entries
            .filter(|e| e.position == position)
            .max_by_key(|e| e.ballot)
    }

    pub(super) fn recovered(&self) -> Recovered {
        Recovered {
            me: self.me,
            status: self.status,
            promised: self.promised,
            first: self.first,
            learned: self.learned,
            configuration: self.configuration.clone(),
            configured: self.configured,
            needs_incarnation: self.needs_incarnation,
            accepted: self.runs.clone(),
        }
    }
}

/// One replica and its disk.
pub(super) struct Node {
    pub(super) core: Option<Replica>,
    pub(super) durable: Durable,
    unsynced: VecDeque<(Ticket, Vec<Record>)>,
    /// While set, nothing is persisted.
    pub(super) is_stalled: bool,
    /// The effects emitted so far, excluding messages and disk requests.
    pub(super) emitted: Vec<Effect>,
}

pub(super) struct Ensemble {
    pub(super) nodes: BTreeMap<u64, Node>,
    pub(super) now: Instant,
    network: VecDeque<(u64, u64, Message)>,
    /// Directed links on which all messages are dropped.
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// Messages that have been held back.
    pub(super) held_up: Vec<(u64, u64, Message)>,
    /// Selects the messages to hold back.
    pub(super) holds_up: fn(u64, u64, &Body) -> bool,
    /// The feature levels of replicas that start from now on.
    pub(super) options: Options,
    /// Number of steps after which messages and disks stand still.
    pub(super) steps_left: usize,
    has_peers: bool,
    rng: Rng,
}

impl Ensemble {
    /// Creates replicas `1..=size`, bound to a common configuration that is not yet in the log.
    pub(super) fn of(size: u64) -> Self {
        let together = Configuration::majority(1, (1..=size).map(slot));
        let mut ensemble = Self::empty(size > 1);
        for id in 1..=size {
            let durable = Durable::fresh(member(id), together.clone());
            ensemble.add(id, durable);
        }
        ensemble
    }

    /// Creates an ensemble without replicas.
    pub(super) fn empty(has_peers: bool) -> Self {
        Self {
            nodes: BTreeMap::new(),
            now: NOW,
            network: VecDeque::new(),
            cut: BTreeSet::new(),
            held_up: Vec::new(),
            holds_up: |_, _, _| false,
            options: Options::default(),
            steps_left: usize::MAX,
            has_peers,
            rng: Rng::from_seed(7),
        }
    }

    /// Returns the state after `initialize`: a single member, not yet formed.
    pub(super) fn initialized(id: u64) -> Durable {
        let alone = Configuration::alone(1000 + u128::from(id), member(id));
        Durable::fresh(member(id), alone)
    }

    /// Returns the state of a replica that joins without having been initialized.
    pub(super) fn never_initialized(id: u64) -> Durable {
        Durable {
            status: Status::Recovering,
            ..Self::initialized(id)
        }
    }

    pub(super) fn add(&mut self, id: u64, durable: Durable) {
        let node = Node {
            core: None,
            durable,
            unsynced: VecDeque::new(),
            is_stalled: false,
            emitted: Vec::new(),
        };
        self.nodes.insert(id, node);
        self.start(id);
    }

    pub(super) fn start(&mut self, id: u64) {
        self.start_at(id, id);
    }

    /// Starts a replica at the address of `host`.
    pub(super) fn start_at(&mut self, id: u64, host: u64) {
        let options = Options {
            address: slot(host).1.address,
            has_peers: self.has_peers,
            ..self.options.clone()
        };
        let node = self.node(id);
        node.core = Some(Replica::new(node.durable.recovered(), options));
        self.call(id, Replica::start);
    }

    /// Simulates a power failure: unsynced records are lost.
    pub(super) fn crash(&mut self, id: u64) {
        let node = self.node(id);
        node.core = None;
        node.unsynced.clear();
        self.network.retain(|(_, to, _)| *to != id);
    }

    /// Simulates disk loss: the replica keeps only its ID.
    pub(super) fn wipe(&mut self, id: u64) {
        self.crash(id);
        let node = self.node(id);
        let cluster = node.durable.configuration.cluster;
        let me = node.durable.me;
        node.durable = Durable {
            status: Status::Recovering,
            needs_incarnation: true,
            ..Durable::fresh(me, Configuration::alone(cluster, me))
        };
    }

    pub(super) fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(super) fn core(&self, id: u64) -> &Replica {
        self.nodes[&id]
            .core
            .as_ref()
            .expect("the replica is running")
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Calls into a running replica, then runs the ensemble until it is idle.
    pub(super) fn call<T>(
        &mut self,
        id: u64,
        call: impl FnOnce(&mut Replica, Instant, &mut Rng) -> T,
    ) -> T {
        let now = self.now;
        let node = self.nodes.get_mut(&id).unwrap();
        let core = node.core.as_mut().expect("the replica is running");
        let result = call(core, now, &mut self.rng);
        self.settle();
        result
    }

    /// Delivers messages and syncs disks until the ensemble is idle.
    pub(super) fn settle(&mut self) {
        while self.steps_left > 0 {
            self.steps_left -= 1;
            let mut is_quiet = true;
            for id in self.ids() {
                is_quiet &= !self.execute_effects(id);
            }
            if let Some((from, to, message)) = self.network.pop_front() {
                is_quiet = false;
                self.deliver(from, to, message);
            }
            if is_quiet {
                return;
            }
        }
    }

    fn deliver(&mut self, from: u64, to: u64, message: Message) {
        if self.cut.contains(&(from, to)) {
            return;
        }
        if (self.holds_up)(from, to, &message.body) {
            return self.held_up.push((from, to, message));
        }
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(&to)
            && let Some(core) = &mut node.core
        {
            core.handle_message(now, message, &mut self.rng);
        }
    }

    /// Delivers the held-back messages and stops holding messages back.
    pub(super) fn release_messages(&mut self) {
        self.holds_up = |_, _, _| false;
        let held_up = std::mem::take(&mut self.held_up);
        self.network.extend(held_up);
        self.settle();
    }

    fn execute_effects(&mut self, id: u64) -> bool {
        let now = self.now;
        let others = self.ids();
        let node = self.nodes.get_mut(&id).unwrap();
        let Some(core) = &mut node.core else {
            return false;
        };
        let mut has_done = false;
        while let Some(effect) = core.poll_effect() {
            has_done = true;
            if let Effect::Leading { .. } = effect {
                let level = core.configuration().feature_level;
                assert!(
                    level >= core.options.feature_level_floor,
                    "leads at {level}"
                );
            }
            match effect {
                Effect::Persist { ticket, records } => node.unsynced.push_back((ticket, records)),
                Effect::Send { to, message } => self.network.push_back((id, to.0, message)),
                Effect::Broadcast { message } => {
                    let others = others.iter().filter(|other| **other != id);
                    let sent = others.map(|other| (id, *other, message.clone()));
                    self.network.extend(sent);
                }
                Effect::Read {
                    peer,
                    from,
                    through,
                } => {
                    let entries =
                        (from.0..=through.0).map_while(|at| node.durable.at(Position(at)));
                    core.handle_read(peer, Run::collect(entries));
                }
                emitted => node.emitted.push(emitted),
            }
        }
        if !node.is_stalled
            && let Some((ticket, records)) = node.unsynced.pop_front()
        {
            has_done = true;
            records.into_iter().for_each(|r| node.durable.apply(r));
            core.handle_persisted(now, ticket, &mut self.rng);
        }
        has_done
    }

    /// Advances the clock of all replicas in small steps.
    pub(super) fn pass(&mut self, time: Duration) {
        let step = Duration::from_millis(5);
        for _ in 0..time.as_millis() / step.as_millis() {
            self.now = self.now + step;
            for id in self.ids() {
                if self.nodes[&id].core.is_some() {
                    self.call(id, Replica::handle_timeout);
                }
            }
        }
    }

    /// Advances the clock until `is_reached` holds, for at most a minute.
    pub(super) fn pass_until(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) {
        for _ in 0..12_000 {
            if is_reached(self) {
                return;
            }
            self.pass(Duration::from_millis(5));
        }
        panic!("timed out after a minute: {what}");
    }

    pub(super) fn leader(&self) -> Option<(u64, Ballot)> {
        let leading = self.nodes.iter().filter_map(|(id, node)| {
            let ballot = node.core.as_ref()?.leading()?;
            Some((*id, ballot))
        });
        leading.max_by_key(|(_, ballot)| *ballot)
    }

    /// Makes replica `id` campaign now, and expects it to win.
    pub(super) fn elect(&mut self, id: u64) -> Ballot {
        self.call(id, |core, now, rng| {
            core.campaign(now, rng);
            core.settle(now, rng);
        });
        self.core(id)
            .leading()
            .expect("the replica is elected unopposed")
    }

    /// Appends through the leader.
    pub(super) fn append(&mut self, id: u64, number: u8) -> Result<Position, ProposeError> {
        let ballot = self.core(id).leading();
        let ballot = ballot.ok_or(ProposeError::NotCoordinator)?;
        let values = vec![value(number)];
        self.call(id, |core, now, rng| core.propose(now, ballot, values, rng))
    }

    pub(super) fn change(&mut self, id: u64, change: Change) -> Result<(), ChangeError> {
        let ballot = self.core(id).leading().ok_or(ChangeError::NotLeader)?;
        self.call(id, |core, now, rng| core.change(now, ballot, change, rng))
    }

    /// Returns the appended values that a replica has delivered, by position.
    pub(super) fn delivered(&self, id: u64) -> Vec<(u64, u8)> {
        let emitted = self.nodes[&id].emitted.iter();
        let runs = emitted.filter_map(|effect| match effect {
            Effect::Learned(run) => Some(run),
            _ => None,
        });
        let entries = runs.flat_map(Run::entries);
        let appended = entries.filter_map(|entry| match entry.value {
            Value::Append(bytes) => Some((entry.position.0, bytes[0])),
            Value::Configure(_) | Value::Nop | Value::Truncate { .. } => None,
        });
        appended.collect()
    }

    pub(super) fn configuration(&self, id: u64) -> &Configuration {
        self.core(id).configuration()
    }

    /// Partitions a replica from all others, in both directions.
    pub(super) fn isolate(&mut self, id: u64) {
        for other in self.ids() {
            self.cut.extend([(id, other), (other, id)]);
        }
        self.network
            .retain(|(from, to, _)| *from != id && *to != id);
    }
}
