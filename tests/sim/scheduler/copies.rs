//! Copies of one data directory: an operator clones hosts and disks, unmounts them, moves and forgets the data, and
//! restores backups. It must never have two owners, and never lose a write unless the operator has given it up.

use crate::agents::{Agent, addressee};
use crate::{clients, data};
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::rng::Rng;
use aurora_engine::command::{AdminCommand, Command, DataCommand, Restored};
use aurora_engine::{Effect, Engine, EngineOptions};
use aurora_model::{Capability, LaunchOrder, TaskId, TaskState};
use aurora_policy::update::InjectedBug;
use aurora_protocol::driver::{DriverCommand, DriverEvent};
use aurora_storage::{ReplyCode, Tables};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const HOSTS: usize = 4;
/// The last host is a clone of the first, with the same name.
const CLONE: usize = HOSTS - 1;
const TICK: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// A task runs on a host other than the pinned one, or the data changes hands without a command.
    TwoOwners,
    LostWrite,
}

#[derive(Clone, Copy, Default)]
struct Directory {
    stamp: Option<(u64, u64)>,
    /// The number of the last launch that wrote to it.
    write: u64,
}

struct Cluster {
    rng: Rng,
    now: Now,
    engine: Engine,
    log: Vec<Vec<u8>>,
    tables: Arc<Tables>,
    backup: Option<Arc<Tables>>,
    agents: Vec<Agent>,
    disks: [Option<Directory>; HOSTS],
    is_unmounted: [bool; HOSTS],
    is_up: [bool; HOSTS],
    /// The host of the last launch, until an operator moves or forgets the data.
    owner: Option<usize>,
    writes: u64,
    /// The write that the next task must find.
    expected: Option<u64>,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let (mono, wall) = (
            Instant::from_nanos(1_000_000_000),
            Timestamp(1_700_000_000_000),
        );
        Self {
            rng: Rng::from_seed(seed),
            now: Now { mono, wall },
            engine: Engine::new(EngineOptions::default(), Rng::from_seed(seed)),
            log: Vec::new(),
            tables: Arc::default(),
            backup: None,
            agents: (0..HOSTS).map(|it| Agent::new(it, true)).collect(),
            disks: [None; HOSTS],
            is_unmounted: [false; HOSTS],
            is_up: std::array::from_fn(|it| it != CLONE),
            owner: None,
            writes: 0,
            expected: None,
        }
    }

    fn fail_over(&mut self) -> Result<(), Violation> {
        self.engine = Engine::new(
            EngineOptions::default(),
            Rng::from_seed(self.rng.next_u64()),
        );
        for (position, entry) in (1..).zip(&self.log) {
            self.engine.handle_learned(position, None, entry).unwrap();
        }
        self.engine.handle_leading(self.now).unwrap();
        self.settle()?;
        for host in 0..HOSTS {
            if self.is_up[host] {
                self.connect(host);
            }
        }
        self.settle().map(drop)
    }

    fn connect(&mut self, host: usize) {
        let agent = &self.agents[host];
        let (mut offer, tasks) = (agent.offer(), agent.tasks.values().cloned().collect());
        offer.profile.capabilities = offer.profile.capabilities.with(Capability::DataIdentity);
        if host == CLONE {
            (offer.host, offer.profile.is_clone) = (self.agents[0].offer().host, true);
        }
        self.engine
            .handle_driver(self.now, DriverEvent::AgentUp { offer, tasks });
    }

    /// Boots a host, or shuts it down if it is idle. An unused clone boots from a new copy of the original's disk.
    fn toggle(&mut self, host: usize) -> Result<(), Violation> {
        let agent = &mut self.agents[host];
        if !self.is_up[host] {
            agent.session += 1;
            if host == CLONE && self.owner != Some(CLONE) {
                self.disks[CLONE] = self.disks[0];
            }
            self.connect(host);
        } else if agent.live().next().is_none() {
            let (agent, session) = (agent.id.clone(), agent.offer().session);
            self.engine
                .handle_driver(self.now, DriverEvent::AgentDown { agent, session });
        } else {
            return Ok(());
        }
        self.is_up[host] ^= true;
        self.settle().map(drop)
    }

    /// Commits all changes and executes their orders. Returns whether a command succeeded.
    fn settle(&mut self) -> Result<bool, Violation> {
        let (mut is_ok, mut orders) = (false, VecDeque::new());
        loop {
            self.engine.seal();
            while let Some(effect) = self.engine.poll_effect() {
                match effect {
                    Effect::Append { ticket, entry } => {
                        let (entry, position) = (entry.encode(), self.log.len() as u64 + 1);
                        self.engine
                            .handle_learned(position, Some(ticket), &entry)
                            .unwrap();
                        self.log.push(entry);
                    }
                    Effect::Driver(DriverCommand::Data { .. }) => {}
                    Effect::Driver(order) => orders.push_back(order),
                    Effect::Publish(tables) => self.tables = tables,
                    Effect::Reply { result, .. } => {
                        is_ok = result.is_ok_and(|it| it.code == ReplyCode::Ok)
                    }
                    _ => {}
                }
            }
            let Some(order) = orders.pop_front() else {
                return Ok(is_ok);
            };
            self.execute(order)?;
        }
    }

    fn execute(&mut self, order: DriverCommand) -> Result<(), Violation> {
        let host = self
            .agents
            .iter()
            .position(|it| it.id == *addressee(&order))
            .unwrap();
        if !self.is_up[host] {
            return Ok(());
        }
        let launch = match &order {
            DriverCommand::Launch { order, .. } => Some(order.clone()),
            _ => None,
        };
        let (mut events, started) = self.agents[host].execute(order);
        if let Some((order, task)) = launch.zip(started) {
            let state = self.open(host, &order)?;
            events.push((task, state));
        }
        for (task, state) in events {
            self.report(host, &task, state);
        }
        Ok(())
    }

    fn report(&mut self, host: usize, task: &TaskId, state: TaskState) {
        let report = self.agents[host].note(task, state, self.now.wall);
        let agent = self.agents[host].id.clone();
        self.engine
            .handle_driver(self.now, DriverEvent::Status { agent, report });
    }

    fn open(&mut self, host: usize, order: &LaunchOrder) -> Result<TaskState, Violation> {
        let claim = order.data_claims["d"];
        let found = if self.is_unmounted[host] {
            Some(Directory::default())
        } else {
            self.disks[host]
        };
        let is_missing = found.is_none() && !order.existing_data.is_empty();
        let found = found.unwrap_or_default();
        if is_missing || claim.mismatch(found.stamp).is_some() {
            return Ok(TaskState::Failed);
        }
        if self.expected.is_some_and(|it| it != found.write) {
            return Err(Violation::LostWrite);
        }
        if self.owner.replace(host).is_some_and(|it| it != host) {
            return Err(Violation::TwoOwners);
        }
        self.writes += 1;
        self.expected = Some(self.writes);
        let (stamp, write) = (Some((claim.id, claim.issued)), self.writes);
        (self.disks[host], self.is_unmounted[host]) = (Some(Directory { stamp, write }), false);
        self.agents[host].with_data.insert(order.task.clone());
        Ok(TaskState::Running)
    }

    fn submit(&mut self, command: &Command) -> Result<bool, Violation> {
        self.engine.handle_command(self.now, 0, None, command);
        self.settle()
    }

    /// Runs a command that releases the data from its owner, and perhaps gives up the last write.
    fn give_up(&mut self, command: DataCommand, loses_writes: bool) -> Result<(), Violation> {
        // A waiting task may start before the reply.
        let before = (self.owner.take(), self.expected);
        self.expected = self.expected.filter(|_| !loses_writes);
        if !self.submit(&Command::Data(command))? {
            (self.owner, self.expected) = before;
        }
        Ok(())
    }

    fn act(&mut self) -> Result<(), Violation> {
        let (job, user, at) = (clients::key("db"), "u".to_owned(), self.rng.index(HOSTS));
        let instances = BTreeSet::new();
        match self.rng.below(20) {
            0..=3 => {
                let job = clients::job(data::config("db"), 1, None);
                self.submit(&Command::CreateJob { job, user })?;
            }
            4..=6 => {
                self.submit(&Command::KillTasks {
                    job,
                    instances,
                    message: None,
                    user,
                })?;
            }
            7 | 8 => self.disks[at] = self.disks[self.rng.index(HOSTS)].or(self.disks[at]),
            9 => self.is_unmounted[at] = self.rng.one_in(2),
            10 | 11 => {
                let (host, accept) = (self.agents[at % CLONE].id.to_string(), self.rng.one_in(4));
                let command = DataCommand::Move {
                    job,
                    instance: 0,
                    host,
                    accept,
                };
                self.give_up(command, accept)?;
            }
            12 => {
                let command = DataCommand::Remove {
                    job,
                    instances,
                    names: BTreeSet::new(),
                    forget: true,
                };
                self.give_up(command, true)?;
            }
            13 => self.backup = Some(Arc::clone(&self.tables)),
            14 => {
                if let Some(backup) = self.backup.clone() {
                    self.submit(&Command::Admin(AdminCommand::Restore(Restored(backup))))?;
                    self.fail_over()?;
                }
            }
            15 => self.fail_over()?,
            _ => {
                let host = [0, CLONE][self.rng.index(2)];
                self.toggle(host)?;
            }
        }
        Ok(())
    }

    fn run(mut self) -> Result<u64, Violation> {
        self.fail_over()?;
        for _ in 0..150 {
            self.act()?;
            (self.now.mono, self.now.wall) = (self.now.mono + TICK, self.now.wall + TICK);
            self.engine.handle_timeout(self.now);
            self.settle()?;
            let pinned = self
                .tables
                .data()
                .get(&clients::key("db"), 0)
                .map(|it| &it.agent);
            if self
                .agents
                .iter()
                .any(|it| it.live().next().is_some() && pinned != Some(&it.id))
            {
                return Err(Violation::TwoOwners);
            }
        }
        Ok(self.writes)
    }
}

const SEEDS: u64 = 60;

#[test]
fn data_has_one_owner_and_never_goes_back() {
    let run = |seed| {
        Cluster::new(seed)
            .run()
            .unwrap_or_else(|it| panic!("seed {seed}: {it:?}"))
    };
    let seeds = aurora_testkit::by_effort(8, SEEDS, SEEDS);
    assert!((0..seeds).map(run).sum::<u64>() > 3 * seeds);
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "release builds have no injected bugs")]
fn injected_data_bugs_are_found() {
    for (bug, expected) in [
        (InjectedBug::ForgetGeneration, Violation::LostWrite),
        (InjectedBug::RestoreOldPins, Violation::LostWrite),
        (InjectedBug::MoveDataInUse, Violation::TwoOwners),
        (InjectedBug::CloneIsSuccessor, Violation::TwoOwners),
    ] {
        InjectedBug::set(Some(bug));
        let is_found = (0..SEEDS).any(|seed| Cluster::new(seed).run() == Err(expected));
        InjectedBug::set(None);
        assert!(is_found, "{bug:?} was not found");
    }
}
