//! Tests of the driver against the agent session over real sockets, with a fake task runner.

mod calls;
mod cut;
mod hostile;
mod members;
mod routes;
mod waiting;

use super::*;
use async_channel::Sender;
use aurora_agent::TaskRunner;
use aurora_agent::host::{HostError, LaunchError, UnknownTask};
use aurora_agent::session::{self, SessionConfig, SessionStatus, Timing};
use aurora_base::clock::Timestamp;
use aurora_base::rng::Rng;
use aurora_model::{
    AgentId, AgentSession, JobKey, LaunchOrder, PortRange, Ports, Resources, ScheduleStatus,
    ScheduledTask, TaskConfig, TaskId, TaskReport, TaskState,
};
use aurora_net::Protocol;
use aurora_net::frames::{self, Connection, ConnectionError, FrameReader, FrameWriter};
use aurora_net::keys::KeyKind;
use aurora_net::listener::{ListenLimits, PeerListener};
use aurora_net::noise::HandshakeError;
use aurora_net::rt::{Backlog, Fiber, ShutdownTrigger};
use aurora_protocol::agent::{
    AgentMessage, MESSAGE_BYTES_MAX, Order, SchedulerMessage, UNKNOWN_TASK_SEQUENCE,
};
use aurora_protocol::driver::AgentOffer;
use aurora_testkit::tasks;
use futures_lite::{AsyncReadExt, AsyncWriteExt};
use smol::net::{TcpListener, TcpStream};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of a task whose launch never completes.
const ENDLESS: usize = 1_000_000;

/// Fails the test instead of hanging.
async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    match rt::timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(late) => panic!("{what}: {late}"),
    }
}

/// Polls until `good` returns true.
async fn until(what: &str, good: impl Fn() -> bool) {
    soon(what, async {
        while !good() {
            rt::sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
}

fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes(KeyKind::Agent, [byte; 32])
}

fn task(n: usize) -> TaskId {
    TaskId::new(&format!("www-prod-web-{n}"))
}

fn order(n: usize) -> Box<LaunchOrder> {
    Box::new(LaunchOrder {
        task: task(n),
        job: JobKey::new("www", "prod", "web").unwrap(),
        instance: n as u32,
        data: "{}".to_owned(),
        ..aurora_testkit::agents::launch_order()
    })
}

/// Returns the scheduler's record of the task, which this driver ignores.
fn scheduled(n: usize) -> Arc<ScheduledTask> {
    let order = order(n);
    Arc::new(ScheduledTask {
        id: order.task,
        config: Arc::new(TaskConfig {
            resources: order.resources,
            ..tasks::minimal_config(order.job)
        }),
        instance: order.instance,
        status: ScheduleStatus::Assigned,
        failure_count: 0,
        times_partitioned: 0,
        is_secondary: false,
        ancestor: None,
        agent: None,
        host: None,
        ports: order.ports,
        events: Vec::new(),
    })
}

/// The persistent state of a fake agent.
#[derive(Default)]
struct Disk {
    term: u64,
    starts: BTreeMap<TaskId, u32>,
    latest: BTreeMap<TaskId, TaskReport>,
    ended: BTreeSet<TaskId>,
    acknowledged: BTreeMap<TaskId, u64>,
}

#[derive(Clone)]
struct Fake {
    id: AgentId,
    disk: Arc<Mutex<Disk>>,
    reports: Sender<TaskReport>,
}

impl Fake {
    fn new(id: &str, disk: &Arc<Mutex<Disk>>) -> (Self, Receiver<TaskReport>) {
        // The whole capacity is allocated at once, for each of hundreds of agents.
        let (reports, receiver) = async_channel::bounded(5_000);
        let fake = Self {
            id: AgentId::new(id),
            disk: Arc::clone(disk),
            reports,
        };
        (fake, receiver)
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap()
    }

    fn report(&self, disk: &mut Disk, task: &TaskId, state: TaskState) {
        let sequence = disk.latest.get(task).map_or(0, |r| r.sequence + 1);
        let report = tasks::report(task.clone(), sequence, state, Timestamp(1));
        disk.latest.insert(task.clone(), report.clone());
        self.reports.try_send(report).unwrap();
    }
}

impl TaskRunner for Fake {
    fn agent_id(&self) -> AgentId {
        self.id.clone()
    }

    fn highest_term(&self) -> u64 {
        self.disk().term
    }

    async fn store_term(&self, term: u64) -> Result<(), HostError> {
        let mut disk = self.disk();
        disk.term = disk.term.max(term);
        Ok(())
    }

    async fn launch(&self, order: LaunchOrder) -> Result<(), LaunchError> {
        if order.task == task(ENDLESS) {
            return std::future::pending().await;
        }
        let mut disk = self.disk();
        if disk.ended.contains(&order.task) {
            return Err(LaunchError::Ended(order.task));
        }
        if !disk.latest.contains_key(&order.task) {
            *disk.starts.entry(order.task.clone()).or_default() += 1;
            self.report(&mut disk, &order.task, TaskState::Starting);
            self.report(&mut disk, &order.task, TaskState::Running);
        }
        Ok(())
    }

    async fn kill(&self, task: &TaskId) -> Result<(), UnknownTask> {
        let mut disk = self.disk();
        match disk.latest.get(task) {
            None => Err(UnknownTask(task.clone())),
            Some(report) if report.state.is_terminal() => Ok(()),
            Some(_) => {
                self.report(&mut disk, task, TaskState::Killed);
                Ok(())
            }
        }
    }

    fn stored_reports(&self) -> Vec<TaskReport> {
        self.disk().latest.values().cloned().collect()
    }

    async fn acknowledge(&self, task: &TaskId, sequence: u64) {
        let mut disk = self.disk();
        let Some(latest) = disk.latest.get(task) else {
            return;
        };
        assert!(
            sequence <= latest.sequence,
            "{task} was acknowledged before it was reported"
        );
        let forget = latest.state.is_terminal() && latest.sequence == sequence;
        disk.acknowledged.insert(task.clone(), sequence);
        if forget {
            disk.latest.remove(task);
            assert!(disk.ended.insert(task.clone()), "{task} ended twice");
        }
    }
}

fn timing() -> Timing {
    Timing {
        connect: Duration::from_secs(5),
        heartbeat: Duration::from_millis(20),
        dead_after: Duration::from_secs(2),
        resend_after: Duration::from_millis(60),
        backoff_delay: Duration::from_millis(1),
        backoff_delay_max: Duration::from_millis(20),
    }
}

fn config(schedulers: &[SocketAddr], session: u64) -> SessionConfig {
    SessionConfig {
        schedulers: schedulers.iter().map(ToString::to_string).collect(),
        key: key(1).into(),
        session: AgentSession(session),
        work_dir_identity: "here".to_owned(),
        work_dir: None,
        host: "h1".to_owned(),
        total: Resources::default(),
        ports: Ports(vec![PortRange {
            first: 31000,
            last: 31009,
        }]),
        attributes: Vec::new(),
        timing: timing(),
        revocable: Resources::default(),
        observer: aurora_model::ObserverPort::Default,
        link_port: None,
    }
}

/// For many tasks or agents, whose heartbeats and resent reports would otherwise saturate the processor.
fn quiet_config(schedulers: &[SocketAddr]) -> SessionConfig {
    let mut config = config(schedulers, 1);
    config.timing.heartbeat = Duration::from_secs(1);
    config.timing.dead_after = TIMEOUT * 10;
    config
}

/// One scheduler's listener and driver.
struct TestScheduler {
    address: SocketAddr,
    driver: EmbeddedDriver,
    events: Backlog<DriverEvent>,
    _trigger: ShutdownTrigger,
}

async fn side(options: EmbeddedOptions) -> TestScheduler {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut listener = PeerListener::bind(any, ListenLimits::default())
        .await
        .unwrap();
    let (_trigger, shutdown) = Shutdown::new();
    let address = listener.local_addr().unwrap();
    let incoming = listener.route(Protocol::Agent);
    rt::spawn("listener", listener.run(shutdown.clone())).detach();
    let (driver, events) = EmbeddedDriver::start(key(1), incoming, options, shutdown);
    TestScheduler {
        address,
        driver,
        events,
        _trigger,
    }
}

impl TestScheduler {
    /// Skips disconnections, which are not reported if the agent reconnects first.
    async fn event(&self) -> DriverEvent {
        loop {
            match soon("an event", self.events.recv()).await.unwrap() {
                DriverEvent::AgentDisconnected(_) => {}
                event => return event,
            }
        }
    }

    async fn up(&self) -> (AgentOffer, Vec<TaskReport>) {
        match self.event().await {
            DriverEvent::AgentUp { offer, tasks } => (offer, tasks),
            other => panic!("not an AgentUp: {other:?}"),
        }
    }

    async fn status(&self) -> TaskReport {
        match self.event().await {
            DriverEvent::Status { report, .. } => report,
            other => panic!("not a Status: {other:?}"),
        }
    }

    fn launch(&self, offer: &AgentOffer, session: AgentSession, n: usize) {
        self.driver.command(DriverCommand::Launch {
            agent: offer.agent.clone(),
            session,
            order: order(n),
            task: scheduled(n),
        });
    }

    fn acknowledge(&self, agent: &AgentId, report: &TaskReport) {
        self.driver.command(DriverCommand::Acknowledge {
            agent: agent.clone(),
            reports: vec![(report.task.clone(), report.sequence)],
        });
    }
}

/// A running session. Dropping it simulates `kill -9` of the agent.
struct Agent {
    fake: Fake,
    status: SessionStatus,
    _fiber: Fiber<()>,
    _trigger: ShutdownTrigger,
}

fn agent(disk: &Arc<Mutex<Disk>>, config: SessionConfig) -> Agent {
    let (fake, reports) = Fake::new("a1", disk);
    let (_trigger, shutdown) = Shutdown::new();
    let status = SessionStatus::default();
    let run = session::run(fake.clone(), reports, config, status.clone(), shutdown);
    Agent {
        fake,
        status,
        _fiber: rt::spawn("agent", run),
        _trigger,
    }
}

#[test]
fn task_is_launched_reported_killed_and_forgotten() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(7);
        let agent = agent(&Arc::default(), config(&[side.address], 1));
        let (offer, tasks) = side.up().await;
        assert_eq!((offer.host.as_str(), offer.session.0), ("h1", 1));
        assert_eq!((offer.total.ports, tasks.len()), (10, 0));
        assert_eq!(agent.status.scheduler(), Some(side.address.to_string()));
        assert_eq!(side.driver.connected(), 1);
        side.launch(&offer, offer.session, 0);
        assert_eq!(side.status().await.state, TaskState::Starting);
        let running = side.status().await;
        assert_eq!(running.state, TaskState::Running);
        // An unacknowledged report is resent.
        assert_eq!(side.status().await, running);
        side.acknowledge(&offer.agent, &running);
        side.driver.command(DriverCommand::Kill {
            agent: offer.agent.clone(),
            task: task(0),
        });
        let killed = loop {
            let report = side.status().await;
            if report != running {
                break report;
            }
        };
        assert_eq!(killed.state, TaskState::Killed);
        side.acknowledge(&offer.agent, &killed);
        until("the task is forgotten", || {
            agent.fake.disk().ended.contains(&task(0))
        })
        .await;
        assert_eq!(agent.fake.disk().term, 7);
        // A terminal task is never restarted.
        side.launch(&offer, offer.session, 0);
        let rejected = loop {
            let report = side.status().await;
            if report.state == TaskState::Lost {
                break report;
            }
        };
        assert_eq!(rejected.sequence, UNKNOWN_TASK_SEQUENCE);
        assert_eq!(agent.fake.disk().starts[&task(0)], 1);
    });
}

#[test]
fn unknown_tasks_are_reported_lost() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(7);
        let agent = agent(&Arc::default(), config(&[side.address], 2));
        let (offer, _) = side.up().await;
        // A launch for a previous session is dropped by the driver.
        side.launch(&offer, AgentSession(1), 0);
        side.driver.command(DriverCommand::Kill {
            agent: offer.agent.clone(),
            task: task(1),
        });
        let lost = side.status().await;
        assert_eq!((lost.task, lost.state), (task(1), TaskState::Lost));
        side.driver.command(DriverCommand::Reconcile {
            agent: offer.agent.clone(),
            tasks: (2..5).map(task).collect(),
        });
        for n in 2..5 {
            let lost = side.status().await;
            assert_eq!((lost.task, lost.state), (task(n), TaskState::Lost));
        }
        assert!(agent.fake.disk().starts.is_empty());
    });
}

#[test]
fn tasks_outlive_session_and_oversized_launch_is_lost() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(7);
        let disk = Arc::default();
        let first = agent(&disk, config(&[side.address], 1));
        let (offer, _) = side.up().await;
        side.launch(&offer, offer.session, 0);
        until("the task is running", || {
            disk.lock().unwrap().latest.contains_key(&task(0))
        })
        .await;
        drop(first);
        let _second = agent(&disk, config(&[side.address], 2));
        let tasks = loop {
            if let DriverEvent::AgentUp { offer, tasks } = side.event().await {
                assert_eq!(offer.session, AgentSession(2));
                break tasks;
            }
        };
        assert_eq!(tasks[0].state, TaskState::Running);
        side.acknowledge(&offer.agent, &tasks[0]);
        side.launch(&offer, AgentSession(2), 0);
        assert_eq!(side.status().await.state, TaskState::Running);
        assert_eq!(disk.lock().unwrap().starts[&task(0)], 1);
        let mut huge = order(1);
        huge.data = "x".repeat(MESSAGE_BYTES_MAX);
        side.driver.command(DriverCommand::Launch {
            agent: offer.agent,
            session: AgentSession(2),
            order: huge,
            task: scheduled(0),
        });
        let lost = loop {
            let report = side.status().await;
            if report.task == task(1) {
                break report;
            }
        };
        assert_eq!(lost.state, TaskState::Lost);
    });
}

#[test]
fn agents_find_and_follow_leader() {
    rt::block_on(async {
        let (one, two) = (
            side(EmbeddedOptions::default()).await,
            side(EmbeddedOptions::default()).await,
        );
        one.driver.set_leader(Some(two.address.to_string()));
        two.driver.lead(5);
        let disk = Arc::default();
        // The agent is configured with only the first scheduler, and is redirected to the second.
        let _agent = agent(&disk, config(&[one.address], 1));
        two.up().await;
        two.driver.step_down();
        one.driver.lead(6);
        one.up().await;
        assert_eq!(disk.lock().unwrap().term, 6);
    });
}

#[test]
fn deposed_leader_gets_no_agents() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(3);
        let disk = Arc::new(Mutex::new(Disk {
            term: 4,
            ..Disk::default()
        }));
        let _agent = agent(&disk, config(&[side.address], 1));
        assert!(matches!(side.event().await, DriverEvent::Outranked(_)));
        assert_eq!(disk.lock().unwrap().term, 4);
        side.driver.lead(5);
        // Each refused retry adds an event.
        let event = loop {
            match side.event().await {
                DriverEvent::Outranked(_) => {}
                other => break other,
            }
        };
        assert!(matches!(event, DriverEvent::AgentUp { .. }), "{event:?}");
        assert_eq!(disk.lock().unwrap().term, 5);
    });
}

#[test]
fn acknowledgment_overtakes_a_backlog_of_launches() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(1);
        let _agent = agent(&Arc::default(), config(&[side.address], 1));
        let (offer, _) = side.up().await;
        side.launch(&offer, offer.session, 0);
        side.status().await;
        let running = side.status().await;
        side.launch(&offer, offer.session, ENDLESS);
        side.acknowledge(&offer.agent, &running);
        let quiet = timing().resend_after * 10;
        soon("the end of the resends", async {
            while rt::timeout(quiet, side.events.recv()).await.is_ok() {}
        })
        .await;
    });
}
