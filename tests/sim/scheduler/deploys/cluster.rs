//! A leader, its log and its agents, which run one exposed service whose members need a quorum to become ready.

use super::checker::{Checker, Violation};
use super::traffic::Forwarder;
use crate::agents::{self, Agent, addressee};
use crate::{clients, data};
use aurora_base::backoff::Backoff;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::rng::Rng;
use aurora_engine::command::{Command, UpdateCommand, UpdateRequest};
use aurora_engine::{Effect, Engine, EngineOptions};
use aurora_model::{
    AgentSession, ExposedPort, InstanceId, JobConfiguration, JobKey, MilliCpus, ScheduleStatus,
    TaskConfig, TaskId, TaskState, UpdateKey, UpdateSettings, UpdateStrategy,
};
use aurora_protocol::driver::{DriverCommand, DriverEvent};
use aurora_protocol::routes::RouteTable;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(500);
pub const HOSTS: usize = 4;
const DEADLINE_SECS: u32 = 60;
/// A term outlasts the grace period of an unreachable agent, and often that of a new leader, but never the progress
/// deadline.
const TERM_SECS: (u64, u64) = (12, 55);

/// How the tasks of a version behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Good,
    /// Crashes after its watch period.
    CrashesLate,
    NeverReady,
    /// Becomes ready, but answers every request with an error.
    FailsRequests,
    /// Crashes once it has had a request.
    CrashesOnTraffic,
    /// A run that ends with status 0.
    Finishes,
}

/// How updates replace tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    StopFirst,
    Overlap,
    Switch,
}

/// A task that an agent has started.
struct Process {
    host: usize,
    instance: InstanceId,
    version: MilliCpus,
    /// The time of its next state change.
    due: Instant,
    has_had_request: bool,
}

pub struct Cluster {
    pub rng: Rng,
    pub checker: Checker,
    pub has_partitions: bool,
    pub mode: Mode,
    /// A host on which every task fails.
    pub failing_host: Option<usize>,
    now: Now,
    engine: Engine,
    log: Vec<Vec<u8>>,
    term_end: Instant,
    /// The table of the current leader. Until it has one, forwarders keep the previous table, which was checked.
    routes: Option<Arc<RouteTable>>,
    agents: Vec<Agent>,
    forwarders: Vec<Forwarder>,
    orders: Vec<DriverCommand>,
    processes: BTreeMap<TaskId, Process>,
    config: TaskConfig,
    instances: u32,
    /// The versions, which differ in their CPU requests.
    releases: BTreeMap<MilliCpus, Release>,
    /// An instance that cannot start with this version or an earlier one.
    broken: Option<(InstanceId, MilliCpus)>,
}

fn engine(rng: &mut Rng) -> Engine {
    let mut options = EngineOptions {
        unreachable_agent_grace: Duration::from_secs(10),
        preemption_initial_delay: None,
        ..EngineOptions::default()
    };
    options.flapping.backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(4));
    Engine::new(options, Rng::from_seed(rng.next_u64()))
}

fn service(has_data: bool) -> TaskConfig {
    let mut config = data::config("db");
    config.runtime.data.retain(|_| has_data);
    (config.resources.ports, config.port_names) = (1, ["http".to_owned()].into());
    config.runtime.expose = vec![ExposedPort {
        name: "http".to_owned(),
        port: 8000,
        is_public: false,
        check: None,
        uses_proxy_protocol: false,
        users: Vec::new(),
        drain_secs: 0,
        target: None,
        is_http: false,
    }];
    config
}

impl Cluster {
    pub fn new(seed: u64, mode: Mode) -> Self {
        let mut rng = Rng::from_seed(seed);
        let mut cluster = Self {
            checker: Checker::default(),
            has_partitions: false,
            mode,
            failing_host: None,
            now: Now {
                mono: Instant::from_nanos(1_000_000_000),
                wall: Timestamp(1_700_000_000_000),
            },
            engine: engine(&mut rng),
            log: Vec::new(),
            term_end: Instant::ZERO,
            routes: None,
            agents: (0..HOSTS).map(|it| Agent::new(it, true)).collect(),
            forwarders: (0..HOSTS).map(|_| Forwarder::default()).collect(),
            orders: Vec::new(),
            processes: BTreeMap::new(),
            config: service(!rng.one_in(3) && mode == Mode::StopFirst),
            instances: 3 + rng.below(3) as u32,
            releases: BTreeMap::new(),
            broken: None,
            rng,
        };
        if mode != Mode::StopFirst {
            cluster.instances = 1 + cluster.rng.below(HOSTS as u64) as u32;
            cluster.checker.has_room = !cluster.rng.one_in(3);
            if !cluster.checker.has_room {
                // One task fills a host, so that only a spare host has room for a replacement.
                cluster.config.resources.cpus = MilliCpus(agents::total().cpus.0 / 2);
            }
        }
        for agent in &cluster.agents {
            cluster.checker.validator.host(agent.offer());
        }
        cluster.fail_over();
        cluster
    }

    /// Starts a guarded update to a new version.
    pub fn deploy(&mut self, release: Release) -> Result<UpdateKey, Violation> {
        self.config.resources.cpus.0 += 1;
        self.releases.insert(self.config.resources.cpus, release);
        let mut settings = UpdateSettings {
            guarded: Some(true),
            progress_deadline_secs: Some(DEADLINE_SECS),
            max_per_instance_failures: i32::from(self.rng.one_in(2)),
            min_wait_in_running_ms: 3_000,
            overlap: self.mode != Mode::StopFirst,
            switch: self.mode == Mode::Switch,
            ..clients::settings(&mut self.rng)
        };
        if settings.switch && !self.rng.one_in(3) {
            settings.group_size = self.instances.cast_signed();
            let group_size = settings.group_size;
            settings.strategy = UpdateStrategy::Queue { group_size };
        }
        let command = Command::Update(UpdateCommand::Start {
            request: Box::new(UpdateRequest {
                config: Arc::new(self.config.clone()),
                instance_count: self.instances,
                settings,
                metadata: BTreeSet::new(),
            }),
            message: None,
            user: "u".into(),
        });
        self.submit(&command)?;
        Ok(self
            .checker
            .tables
            .updates()
            .active()
            .next()
            .unwrap()
            .key()
            .clone())
    }

    pub fn submit(&mut self, command: &Command) -> Result<(), Violation> {
        self.engine.handle_command(self.now, 0, None, command);
        self.commit()
    }

    /// Turns the job into a cron job of one instance, which runs only on request.
    pub fn schedule(&mut self) -> Result<(), Violation> {
        (self.instances, self.config.is_service) = (1, false);
        self.config.runtime.expose.clear();
        self.releases
            .insert(self.config.resources.cpus, Release::Finishes);
        let job = JobConfiguration {
            key: self.config.job.clone(),
            owner: None,
            cron_schedule: Some("0 3 1 1 *".to_owned()),
            cron_collision_policy: Default::default(),
            task: Arc::new(self.config.clone()),
            instance_count: 1,
            cron_timezone: None,
        };
        self.submit(&Command::ScheduleCronJob {
            job,
            replace: false,
            user: "u".into(),
        })
    }

    pub fn job(&self) -> JobKey {
        self.config.job.clone()
    }

    pub fn host_name(&self, host: usize) -> String {
        self.agents[host].id.as_str().to_owned()
    }

    /// Returns the host of a task that its agent has started.
    pub fn busy_host(&self) -> Option<usize> {
        self.processes.values().next().map(|it| it.host)
    }

    /// Makes one instance crash until the next version replaces it.
    pub fn break_instance(&mut self) {
        let instance = self.rng.below(self.instances.into()) as u32;
        self.broken = Some((instance, self.config.resources.cpus));
    }

    /// Returns the version of each instance.
    pub fn versions(&self) -> Vec<MilliCpus> {
        let tasks = self.checker.tables.active_tasks_of_job(&self.config.job);
        tasks.map(|it| it.config.resources.cpus).collect()
    }

    /// Whether the instances with these versions work.
    pub fn are_good(&self, versions: &[MilliCpus]) -> bool {
        self.broken.is_none() && versions.iter().all(|it| self.releases[it] == Release::Good)
    }

    /// Returns the host of a task that has the latest version and the traffic.
    pub fn host_in_watch(&self) -> Option<usize> {
        let mut tasks = self.checker.tables.active_tasks_of_job(&self.config.job);
        let task =
            tasks.find(|it| *it.config == self.config && it.status == ScheduleStatus::Running)?;
        Some(self.processes.get(&task.id)?.host)
    }

    /// Cuts a host off until [`Cluster::heal`].
    pub fn lose_host(&mut self, host: usize) {
        self.agents[host].is_partitioned = true;
    }

    pub fn heal(&mut self) {
        (self.has_partitions, self.broken) = (false, None);
        self.agents
            .iter_mut()
            .for_each(|it| it.is_partitioned = false);
    }

    /// Whether the agents run exactly the recorded tasks, and those of good versions are ready.
    pub fn has_converged(&self) -> bool {
        let tasks: Vec<_> = self
            .checker
            .tables
            .active_tasks_of_job(&self.config.job)
            .collect();
        let mut good = tasks
            .iter()
            .filter(|it| self.releases[&it.config.resources.cpus] == Release::Good);
        let mut secondary = self.checker.tables.secondary_tasks(&self.config.job);
        tasks.len() == self.instances as usize
            && secondary.next().is_none()
            && good.all(|it| {
                it.status == ScheduleStatus::Running && self.processes.contains_key(&it.id)
            })
            && self
                .processes
                .keys()
                .all(|id| tasks.iter().any(|it| it.id == *id))
    }

    pub fn describe(&self) -> String {
        let tables = &self.checker.tables;
        let mut text = format!("{:?}: {:?}\n", self.now.wall, self.releases);
        text.push_str(&format!("{:?}\n", self.checker.validator.faults()));
        for record in tables.updates().of_job(&self.config.job) {
            text.push_str(&format!(
                "{:?}\n{:?}\n",
                record.events(),
                record.instance_events()
            ));
        }
        let tasks = tables.active_tasks_of_job(&self.config.job);
        let ended = tables
            .job(&self.config.job)
            .into_iter()
            .flat_map(|job| job.ended());
        let ended = ended.filter_map(|(_, id)| tables.task(id));
        for task in ended
            .chain(tasks)
            .chain(tables.secondary_tasks(&self.config.job))
        {
            let (version, pin) = (task.config.resources.cpus, tables.pin_of(task));
            text.push_str(&format!(
                "{} {version:?} on {:?}: {:?} {pin:?}\n",
                task.id, task.agent, task.events
            ));
        }
        for agent in &self.agents {
            let live: Vec<_> = agent.live().collect();
            text.push_str(&format!(
                "{} (partitioned: {}) runs {live:?}\n",
                agent.id, agent.is_partitioned
            ));
        }
        text
    }

    /// Advances time. Returns whether `is_done` became true.
    pub fn run(
        &mut self,
        time: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let until = self.now.mono + time;
        while self.now.mono < until {
            (self.now.mono, self.now.wall) = (self.now.mono + TICK, self.now.wall + TICK);
            self.change_connections();
            self.deliver_orders();
            self.run_processes();
            if self.mode == Mode::Switch {
                self.send_requests();
            }
            if self.now.mono >= self.term_end {
                // The leader's last decisions are lost, but the reports behind them may have been committed.
                if self.rng.one_in(2) {
                    self.commit()?;
                }
                self.fail_over();
            }
            self.engine.handle_timeout(self.now);
            self.commit()?;
            self.checker
                .check_idle(self.routes.as_deref(), &self.agents)?;
            if is_done(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn fail_over(&mut self) {
        self.engine = engine(&mut self.rng);
        for (position, entry) in (1..).zip(&self.log) {
            self.engine.handle_learned(position, None, entry).unwrap();
        }
        self.engine.handle_leading(self.now).unwrap();
        self.agents.iter_mut().for_each(|it| it.connected = None);
        self.orders.clear();
        self.routes = None;
        let [min, max] = [TERM_SECS.0, TERM_SECS.1].map(Duration::from_secs);
        self.term_end = self.now.mono + self.rng.duration(min, max);
    }

    fn commit(&mut self) -> Result<(), Violation> {
        self.engine.seal();
        while let Some(effect) = self.engine.poll_effect() {
            match effect {
                Effect::Append { ticket, entry } => {
                    let entry = entry.encode();
                    self.checker.entry(&entry, &self.agents)?;
                    let position = self.log.len() as u64 + 1;
                    self.engine
                        .handle_learned(position, Some(ticket), &entry)
                        .unwrap();
                    self.log.push(entry);
                }
                Effect::Driver(order) => self.orders.push(order),
                _ => {}
            }
        }
        if let Some(routes) = self.engine.poll_routes() {
            self.routes = Some(routes);
        }
        Ok(())
    }

    fn change_connections(&mut self) {
        // A replacement waits for room only briefly, so that a partition would rarely begin in that time.
        let mut replacements = self.checker.tables.secondary_tasks(&self.config.job);
        let is_waiting = !self.checker.has_room && replacements.any(|it| it.agent.is_none());
        let odds = if is_waiting { 30 } else { 200 };
        for agent in &mut self.agents {
            if self.has_partitions
                && self
                    .rng
                    .one_in(if agent.is_partitioned { 150 } else { odds })
            {
                agent.is_partitioned = !agent.is_partitioned;
            }
            let event = if agent.is_partitioned && agent.connected.take().is_some() {
                let (agent, session) = (agent.id.clone(), AgentSession(agent.session));
                DriverEvent::AgentDown { agent, session }
            } else if !agent.is_partitioned && agent.connected.is_none() && !self.rng.one_in(3) {
                agent.connected = Some((0, 0));
                let (offer, tasks) = (agent.offer(), agent.tasks.values().cloned().collect());
                DriverEvent::AgentUp { offer, tasks }
            } else {
                continue;
            };
            self.engine.handle_driver(self.now, event);
        }
    }

    fn deliver_orders(&mut self) {
        for order in std::mem::take(&mut self.orders) {
            let host = self
                .agents
                .iter()
                .position(|it| it.id == *addressee(&order))
                .unwrap();
            if self.agents[host].connected.is_none() || matches!(order, DriverCommand::Data { .. })
            {
                continue;
            }
            let launch = match &order {
                DriverCommand::Launch { order, task, .. } => {
                    assert_eq!(order.is_secondary, task.is_secondary);
                    Some((order.instance, order.resources.cpus))
                }
                _ => None,
            };
            let (events, started) = self.agents[host].execute(order);
            if let Some((task, (instance, version))) = started.zip(launch) {
                if !self.config.runtime.data.is_empty() {
                    self.agents[host].with_data.insert(task.clone());
                }
                let due = self.now.mono + self.rng.duration(TICK, TICK * 4);
                self.processes.insert(
                    task,
                    Process {
                        host,
                        instance,
                        version,
                        due,
                        has_had_request: false,
                    },
                );
            }
            for (task, state) in events {
                self.report(host, &task, state);
            }
        }
    }

    fn run_processes(&mut self) {
        let members: BTreeSet<_> = self.processes.values().map(|it| it.instance).collect();
        let has_quorum = members.len() > self.instances as usize / 2;
        let mut changes = Vec::new();
        for (task, process) in self
            .processes
            .iter_mut()
            .filter(|(_, it)| it.due <= self.now.mono)
        {
            let is_broken = self
                .broken
                .is_some_and(|(i, last)| i == process.instance && process.version <= last);
            let state = match (
                self.releases[&process.version],
                self.agents[process.host].tasks[task].state,
            ) {
                _ if is_broken || self.failing_host == Some(process.host) => TaskState::Failed,
                (Release::Finishes, TaskState::Running) => TaskState::Finished,
                (Release::CrashesLate, TaskState::Running) => TaskState::Failed,
                (Release::NeverReady, _) => continue,
                (_, TaskState::Starting) if has_quorum => TaskState::Running,
                _ => continue,
            };
            process.due = self.now.mono + self.rng.duration(TICK * 7, TICK * 20);
            changes.push((process.host, task.clone(), state));
        }
        for (host, task, state) in changes {
            self.report(host, &task, state);
        }
    }

    fn send_requests(&mut self) {
        for (host, forwarder) in self.forwarders.iter_mut().enumerate() {
            if self.agents[host].is_partitioned {
                continue;
            }
            if self.agents[host].connected.is_some() && self.routes.is_some() {
                forwarder.table.clone_from(&self.routes);
            }
            forwarder.send(|task| {
                let process = self.processes.get_mut(task)?;
                if self.agents[process.host].is_partitioned {
                    return None;
                }
                process.has_had_request = true;
                Some(self.releases[&process.version] == Release::FailsRequests)
            });
            if self.agents[host].connected.is_some() && self.routes.is_some() {
                let (agent, counts) = (self.agents[host].id.clone(), forwarder.report());
                self.engine
                    .handle_driver(self.now, DriverEvent::Traffic { agent, counts });
            }
        }
        let crashes = |it: &Process| {
            it.has_had_request && self.releases[&it.version] == Release::CrashesOnTraffic
        };
        let crashed = self.processes.iter().filter(|(_, it)| crashes(it));
        for (task, host) in Vec::from_iter(crashed.map(|(task, it)| (task.clone(), it.host))) {
            self.report(host, &task, TaskState::Failed);
        }
    }

    fn report(&mut self, host: usize, task: &TaskId, state: TaskState) {
        if state.is_terminal() {
            self.processes.remove(task);
        }
        if state == TaskState::Finished {
            self.checker.finished.insert(task.clone(), host);
        }
        let agent = &mut self.agents[host];
        let report = agent.note(task, state, self.now.wall);
        if agent.connected.is_some() {
            let agent = agent.id.clone();
            self.engine
                .handle_driver(self.now, DriverEvent::Status { agent, report });
        }
    }
}
