//! A leader that fails over, and one agent on which only broken versions fail.

use crate::agents::Agent;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::rng::Rng;
use aurora_engine::command::Command;
use aurora_engine::{Effect, Engine, EngineOptions};
use aurora_model::{Capability, MilliCpus, TaskId, TaskState};
use aurora_protocol::driver::{DriverCommand, DriverEvent};
use aurora_storage::{Reply, Tables};
use std::collections::BTreeSet;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(500);

pub struct Cluster {
    pub rng: Rng,
    /// The versions whose tasks fail. Versions differ in their CPU requests.
    pub broken: BTreeSet<MilliCpus>,
    now: Now,
    engine: Engine,
    log: Vec<Vec<u8>>,
    agent: Agent,
    orders: Vec<DriverCommand>,
    requests: u64,
}

impl Cluster {
    pub fn new(seed: u64) -> Self {
        let mut cluster = Self {
            rng: Rng::from_seed(seed),
            broken: BTreeSet::new(),
            now: Now {
                mono: Instant::from_nanos(1_000_000_000),
                wall: Timestamp(1_700_000_000_000),
            },
            engine: Engine::new(EngineOptions::default(), Rng::from_seed(seed)),
            log: Vec::new(),
            agent: Agent::new(0, false),
            orders: Vec::new(),
            requests: 0,
        };
        cluster.fail_over();
        cluster
    }

    pub fn tables(&self) -> Tables {
        Tables::clone(self.engine.tables())
    }

    /// Submits a command, and repeats it if a failover loses the command or its reply.
    pub fn submit(&mut self, command: &Command) -> Reply {
        self.requests += 1;
        let id = format!("request-{}", self.requests);
        if self.rng.one_in(8) {
            self.engine.handle_command(self.now, 0, Some(&id), command);
            if self.rng.one_in(2) {
                self.commit();
            }
            self.fail_over();
        }
        self.engine.handle_command(self.now, 0, Some(&id), command);
        let reply = self.commit().unwrap();
        if crate::number("AURORA_SEED").is_some() {
            println!("{:?} {command:?}: {reply:?}", self.now.wall);
        }
        reply
    }

    pub fn tick(&mut self) {
        (self.now.mono, self.now.wall) = (self.now.mono + TICK, self.now.wall + TICK);
        let tables = self.tables();
        for id in Vec::from_iter(self.agent.live().cloned()) {
            let config = &tables.task(&id).unwrap().config;
            let state = match self.agent.tasks[&id].state {
                TaskState::Starting => TaskState::Running,
                _ if self.broken.contains(&config.resources.cpus) => TaskState::Failed,
                _ if !config.is_service => TaskState::Finished,
                _ => continue,
            };
            self.report(&id, state);
        }
        for order in std::mem::take(&mut self.orders) {
            if !matches!(order, DriverCommand::Data { .. }) {
                for (task, state) in self.agent.execute(order).0 {
                    self.report(&task, state);
                }
            }
        }
        self.engine.handle_timeout(self.now);
        self.commit();
        if self.rng.one_in(60) {
            self.fail_over();
        }
    }

    fn report(&mut self, task: &TaskId, state: TaskState) {
        let report = self.agent.note(task, state, self.now.wall);
        let agent = self.agent.id.clone();
        self.engine
            .handle_driver(self.now, DriverEvent::Status { agent, report });
    }

    fn fail_over(&mut self) {
        self.engine = Engine::new(
            EngineOptions::default(),
            Rng::from_seed(self.rng.next_u64()),
        );
        for (position, entry) in (1..).zip(&self.log) {
            self.engine.handle_learned(position, None, entry).unwrap();
        }
        self.engine.handle_leading(self.now).unwrap();
        self.commit();
        let (mut offer, tasks) = (
            self.agent.offer(),
            self.agent.tasks.values().cloned().collect(),
        );
        offer.profile.capabilities = [Capability::Runtime].into_iter().collect();
        self.orders.clear();
        self.engine
            .handle_driver(self.now, DriverEvent::AgentUp { offer, tasks });
        self.commit();
    }

    /// Makes the leader's decisions durable, and returns the reply among them.
    fn commit(&mut self) -> Option<Reply> {
        let mut reply = None;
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
                Effect::Driver(order) => self.orders.push(order),
                Effect::Reply { result, .. } => reply = result.ok(),
                _ => {}
            }
        }
        reply
    }
}
