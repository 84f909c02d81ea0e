//! A simulated log, agents and clock for driving an engine.

use crate::TaskChange;
use crate::command::SlaRequest;
use crate::command::{Command, SubmitError};
use crate::{Effect, Engine, EngineOptions};
use aurora_base::backoff::Backoff;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::rng::Rng;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Attribute, ExecutorConfig, JobConfiguration, JobKey,
    MilliCpus, PortRange, Ports, Resources, ScheduleStatus, TaskConfig, TaskId, TaskReport,
    TaskState,
};
use aurora_protocol::driver::{AgentOffer, DriverCommand, DriverEvent};
use aurora_storage::Reply;
use aurora_storage::Tables;
use aurora_testkit::{agents, tasks};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// A simulated agent. As the engine requires, its task records survive crashes.
#[derive(Debug, Default)]
pub(super) struct FakeAgent {
    pub(super) session: u64,
    pub(super) connected: bool,
    /// The host name, if it differs from the agent's id.
    pub(super) host: Option<String>,
    /// If set, killed tasks are collected here and keep running until the test terminates them.
    pub(super) stopping: Option<BTreeSet<TaskId>>,
    pub(super) attributes: Vec<Attribute>,
    pub(super) profile: AgentProfile,
    /// The latest report of each task that the agent still tracks.
    pub(super) tasks: BTreeMap<TaskId, TaskReport>,
    pub(super) ended: BTreeSet<TaskId>,
    pub(super) resources: BTreeMap<TaskId, Resources>,
    /// The data directory orders received. Tests reply to them.
    pub(super) data_orders: Vec<aurora_protocol::data::DataOrder>,
}

pub(super) struct World {
    pub(super) engine: Engine,
    pub(super) now: Now,
    pub(super) rng: Rng,
    pub(super) options: EngineOptions,
    /// Learned entries with their positions.
    pub(super) log: VecDeque<(u64, Vec<u8>)>,
    pub(super) position: u64,
    /// Entries in flight.
    pub(super) appending: VecDeque<(u64, Vec<u8>)>,
    pub(super) agents: BTreeMap<AgentId, FakeAgent>,
    /// Orders in flight.
    pub(super) orders: VecDeque<DriverCommand>,
    /// The agents on which each task was started.
    pub(super) started: BTreeMap<TaskId, Vec<AgentId>>,
    pub(super) replies: BTreeMap<u64, Result<Reply, SubmitError>>,
    pub(super) next_token: u64,
    /// The published task changes.
    pub(super) changes: Vec<TaskChange>,
    /// The coordinator requests.
    pub(super) sla_requests: VecDeque<SlaRequest>,
    /// Whether the engine requested an exit after a restore.
    pub(super) restored: bool,
}

pub(super) fn total() -> Resources {
    Resources {
        cpus: MilliCpus(4_000),
        ram_mb: 4_096,
        disk_mb: 10_000,
        ports: 10,
        gpus: 0,
    }
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        Self::with(seed, |_| {})
    }

    pub(super) fn with(seed: u64, change: impl FnOnce(&mut EngineOptions)) -> Self {
        let mut options = EngineOptions::default();
        // Longer than the time that settling takes, so that tests can observe a penalty.
        options.flapping.backoff = Backoff::new(Duration::from_secs(30), Duration::from_secs(300));
        change(&mut options);
        let mut rng = Rng::from_seed(seed);
        let mut world = Self {
            engine: Engine::new(options.clone(), Rng::from_seed(rng.next_u64())),
            now: Now {
                mono: Instant::from_nanos(1_000_000_000),
                wall: Timestamp(1_700_000_000_000),
            },
            rng,
            options,
            log: VecDeque::new(),
            position: 0,
            appending: VecDeque::new(),
            agents: BTreeMap::new(),
            orders: VecDeque::new(),
            started: BTreeMap::new(),
            replies: BTreeMap::new(),
            next_token: 0,
            changes: Vec::new(),
            sla_requests: VecDeque::new(),
            restored: false,
        };
        world.engine.handle_leading(world.now).unwrap();
        world
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.now.mono = self.now.mono + time;
        self.now.wall = self.now.wall + time;
    }

    pub(super) fn tables(&self) -> Arc<Tables> {
        Arc::clone(self.engine.tables())
    }

    /// Runs due work, seals the batch and processes the effects.
    pub(super) fn turn(&mut self) {
        self.engine.handle_timeout(self.now);
        self.engine.seal();
        while let Some(effect) = self.engine.poll_effect() {
            match effect {
                Effect::QueryCoordinator(query) => self.sla_requests.push_back(*query),
                Effect::Append { ticket, entry } => {
                    self.appending.push_back((ticket, entry.encode()));
                }
                Effect::Driver(command) => self.orders.push_back(command),
                Effect::Publish(_) => {}
                Effect::Changed(change) => self.changes.push(change),
                Effect::Reply { token, result } => {
                    let again = self.replies.insert(token, result);
                    assert!(again.is_none(), "command {token} got two replies");
                }
                Effect::Restored => self.restored = true,
                Effect::Snapshot(_) => {}
                Effect::Truncate { position } => {
                    while self.log.front().is_some_and(|(at, _)| *at <= position) {
                        self.log.pop_front();
                    }
                }
            }
        }
    }

    /// Commits the oldest entry in flight.
    pub(super) fn learn(&mut self) {
        if let Some((ticket, payload)) = self.appending.pop_front() {
            self.position += 1;
            self.log.push_back((self.position, payload.clone()));
            self.engine
                .handle_learned(self.position, Some(ticket), &payload)
                .unwrap();
            self.turn();
        }
    }

    /// Crashes and restarts the scheduler. The first `learned` entries in flight reach the log.
    pub(super) fn crash(&mut self, learned: usize) {
        for (_, payload) in self.appending.drain(..).take(learned) {
            self.position += 1;
            self.log.push_back((self.position, payload));
        }
        let seed = self.rng.next_u64();
        self.engine = Engine::new(self.options.clone(), Rng::from_seed(seed));
        for (position, payload) in &self.log {
            self.engine
                .handle_learned(*position, None, payload)
                .unwrap();
        }
        self.engine.handle_leading(self.now).unwrap();
        for agent in self.agents.values_mut() {
            agent.connected = false;
        }
        self.orders.clear();
        self.turn();
    }

    pub(super) fn command(&mut self, request: Option<&str>, command: &Command) -> u64 {
        self.next_token += 1;
        self.engine
            .handle_command(self.now, self.next_token, request, command);
        self.turn();
        self.next_token
    }

    pub(super) fn agent_up(&mut self, name: &str) {
        let id = AgentId::new(name);
        let agent = self.agents.entry(id.clone()).or_default();
        agent.connected = true;
        let offer = AgentOffer {
            session: AgentSession(agent.session),
            total: total(),
            ports: Ports(vec![PortRange {
                first: 100,
                last: 109,
            }]),
            attributes: agent.attributes.clone(),
            profile: agent.profile.clone(),
            ..agents::offer(id, agent.host.as_deref().unwrap_or(name))
        };
        let tasks = agent.tasks.values().cloned().collect();
        self.engine
            .handle_driver(self.now, DriverEvent::AgentUp { offer, tasks });
        self.turn();
    }

    pub(super) fn agent_down(&mut self, name: &str) {
        let agent = AgentId::new(name);
        if let Some(fake) = self.agents.get_mut(&agent).filter(|a| a.connected) {
            fake.connected = false;
            let session = AgentSession(fake.session);
            // Orders in flight are lost with the connection.
            self.orders.retain(|order| addressee(order) != &agent);
            self.engine
                .handle_driver(self.now, DriverEvent::AgentDown { agent, session });
            self.turn();
        }
    }

    /// Delivers the next order, if its agent is connected.
    pub(super) fn deliver(&mut self) {
        let Some(command) = self.orders.pop_front() else {
            return;
        };
        let agent = addressee(&command).clone();
        let Some(fake) = self.agents.get_mut(&agent).filter(|a| a.connected) else {
            return;
        };
        let mut events = Vec::new();
        match command {
            DriverCommand::Acknowledge { reports, .. } => {
                for (task, sequence) in reports {
                    let ended = |r: &TaskReport| r.sequence == sequence && r.state.is_terminal();
                    if fake.tasks.get(&task).is_some_and(ended) {
                        fake.tasks.remove(&task);
                    }
                }
            }
            DriverCommand::Data { order, .. } => fake.data_orders.push(order),
            DriverCommand::Kill { task, .. } => match fake.tasks.get(&task) {
                Some(report) if !report.state.is_terminal() => match &mut fake.stopping {
                    Some(stopping) => stopping.extend([task]),
                    None => events.push((task, TaskState::Killed)),
                },
                Some(_) => {}
                None => events.push((task, TaskState::Lost)),
            },
            DriverCommand::Launch { session, order, .. } => {
                let id = order.task.clone();
                if session.0 != fake.session {
                    events.push((id, TaskState::Lost));
                } else if !fake.tasks.contains_key(&id) && !fake.ended.contains(&id) {
                    self.started
                        .entry(id.clone())
                        .or_default()
                        .push(agent.clone());
                    fake.resources.insert(id.clone(), order.resources);
                    events.push((id, TaskState::Starting));
                }
            }
            DriverCommand::Reconcile { tasks, .. } => {
                for task in tasks {
                    match fake.tasks.get(&task) {
                        Some(report) => events.push((task, report.state)),
                        None => events.push((task, TaskState::Lost)),
                    }
                }
            }
        }
        for (task, state) in events {
            self.report(&agent, &task, state);
        }
    }

    /// Changes a task's state on its agent, which reports it if connected.
    pub(super) fn report(&mut self, agent: &AgentId, task: &TaskId, state: TaskState) {
        let fake = self.agents.get_mut(agent).unwrap();
        let last = fake.tasks.get(task).map_or(0, |report| report.sequence);
        let report = tasks::report(task.clone(), last + 1, state, self.now.wall);
        fake.tasks.insert(task.clone(), report.clone());
        if state.is_terminal() {
            fake.ended.insert(task.clone());
            fake.resources.remove(task);
        }
        if fake.connected {
            let agent = agent.clone();
            self.engine
                .handle_driver(self.now, DriverEvent::Status { agent, report });
            self.turn();
        }
    }

    /// Delivers everything in flight and lets short timers expire.
    pub(super) fn run_until_idle(&mut self) {
        for _ in 0..60 {
            while !self.appending.is_empty() || !self.orders.is_empty() {
                self.learn();
                self.deliver();
            }
            self.pass(Duration::from_millis(50));
            self.turn();
        }
    }

    /// Returns the pending reasons of the first group.
    pub(super) fn reasons(&self) -> Vec<String> {
        let reasons = &self.engine.view().pending[0].reasons;
        reasons.iter().map(ToString::to_string).collect()
    }

    pub(super) fn statuses(&self, job: &JobKey) -> Vec<ScheduleStatus> {
        self.tables()
            .tasks_of_job(job)
            .map(|task| task.status)
            .collect()
    }

    /// Moves every task that is in state `from` on its agent to `to`.
    pub(super) fn transition_all(&mut self, from: TaskState, to: TaskState) {
        let all: Vec<(AgentId, TaskId)> = self
            .agents
            .iter()
            .flat_map(|(id, agent)| {
                let there = agent.tasks.values().filter(|r| r.state == from);
                there
                    .map(|r| (id.clone(), r.task.clone()))
                    .collect::<Vec<_>>()
            })
            .collect();
        for (agent, task) in all {
            self.report(&agent, &task, to);
        }
    }
}

/// Returns the seeds of the quick suite, the full suite or the long mode, starting at `AURORA_FIRST_SEED` if set.
pub(super) fn seeds(quick: u64, full: u64, long: u64) -> std::ops::Range<u64> {
    let first = std::env::var("AURORA_FIRST_SEED").ok();
    let first = first.and_then(|text| text.parse().ok()).unwrap_or(0);
    first..first + aurora_testkit::by_effort(quick, full, long)
}

fn addressee(order: &DriverCommand) -> &AgentId {
    match order {
        DriverCommand::Data { agent, .. }
        | DriverCommand::Acknowledge { agent, .. }
        | DriverCommand::Kill { agent, .. }
        | DriverCommand::Launch { agent, .. }
        | DriverCommand::Reconcile { agent, .. } => agent,
    }
}

pub(super) fn key(name: &str) -> JobKey {
    JobKey::new("role", "prod", name).unwrap()
}

pub(super) fn config(name: &str, change: impl FnOnce(&mut TaskConfig)) -> TaskConfig {
    let mut config = TaskConfig {
        tier: Some("preemptible".into()),
        resources: Resources {
            cpus: MilliCpus(490),
            ram_mb: 100,
            disk_mb: 10,
            ports: 1,
            gpus: 0,
        },
        port_names: BTreeSet::from(["http".to_owned()]),
        executor: Some(ExecutorConfig {
            name: Some("AuroraExecutor".into()),
            data: Some("{}".into()),
        }),
        ..tasks::minimal_config(key(name))
    };
    change(&mut config);
    config
}

pub(super) fn create(config: TaskConfig, instances: u32) -> Command {
    Command::CreateJob {
        job: JobConfiguration {
            key: config.job.clone(),
            owner: None,
            cron_schedule: None,
            cron_collision_policy: Default::default(),
            task: Arc::new(config),
            instance_count: instances,
            cron_timezone: None,
        },
        user: "UNSECURE".into(),
    }
}

pub(super) fn kill(name: &str) -> Command {
    Command::KillTasks {
        job: key(name),
        instances: BTreeSet::new(),
        message: None,
        user: "UNSECURE".into(),
    }
}
