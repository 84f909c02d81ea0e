//! The driver contract, tested on real hosts with both drivers. The scheduler relies on nothing else.

use crate::cluster::{Mesos, executor};
use aurora_driver::embedded::{EmbeddedDriver, EmbeddedOptions};
use aurora_driver::mesos::{
    AURORA_EXECUTOR, Leadership, MasterAddress, MesosDriver, MesosOptions, OfferRules, TaskInfos,
    Transport, aurora_executor,
};
use aurora_harness::world::{World, current_user, free_ports, role};
use aurora_model::{
    Attribute, ExecutorConfig, ExecutorSetup, HostAttributes, JobKey, LaunchOrder, MilliCpus,
    Resources, ScheduleStatus, ScheduledTask, TaskConfig, TaskId, TaskReport, TaskState,
};
use aurora_net::Protocol;
use aurora_net::keys::{self, KeyKind};
use aurora_net::listener::{ListenLimits, PeerListener};
use aurora_net::rt::{self, Backlog, Shutdown};
use aurora_protocol::driver::{
    AgentOffer, Driver, DriverCommand, DriverEvent, KnownTask, KnownWork,
};
use aurora_testkit::{agents, tasks};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const NEEDS: Resources = Resources {
    cpus: MilliCpus(100),
    ram_mb: 16,
    disk_mb: 16,
    ports: 0,
    gpus: 0,
};

/// A driver and its events. Batched and single reports are treated alike.
struct DriverUnderTest<'a> {
    driver: &'a dyn Driver,
    events: Backlog<DriverEvent>,
    offer: Option<AgentOffer>,
    reports: VecDeque<TaskReport>,
}

impl DriverUnderTest<'_> {
    fn take(&mut self) {
        let event = rt::block_on(rt::timeout(TIMEOUT, self.events.recv()));
        match event.expect("an event arrives in time").unwrap() {
            DriverEvent::AgentOffers(offer) => self.offer = Some(offer),
            DriverEvent::AgentUp { offer, tasks } => {
                self.offer = Some(offer);
                self.reports.extend(tasks);
            }
            DriverEvent::Status { report, .. } => self.reports.push_back(report),
            DriverEvent::AgentDisconnected(_)
            | DriverEvent::AgentDown { .. }
            | DriverEvent::BlockedPorts { .. }
            | DriverEvent::Contacts { .. }
            | DriverEvent::Data { .. }
            | DriverEvent::FailingVersions(_)
            | DriverEvent::FrameworkNeeded { .. }
            | DriverEvent::Memory { .. }
            | DriverEvent::ProcessFailures { .. }
            | DriverEvent::Traffic { .. }
            | DriverEvent::Registered
            | DriverEvent::TaskUnreachable { .. }
            | DriverEvent::Outranked(_)
            | DriverEvent::Unavailable { .. }
            | DriverEvent::Unregistered => {}
            DriverEvent::Failed(reason) | DriverEvent::Replaced(reason) => panic!("{reason}"),
        }
    }

    /// Waits for an offer with enough resources.
    fn wait_for_offer(&mut self, needed: Resources) -> AgentOffer {
        loop {
            if let Some(offer) = self
                .offer
                .as_ref()
                .filter(|offer| offer.total.fits(&needed))
            {
                return offer.clone();
            }
            self.take();
        }
    }

    /// Waits until a task is in this state, and acknowledges all reports until then.
    fn wait_for(&mut self, task: &TaskId, state: TaskState) {
        loop {
            while let Some(report) = self.reports.pop_front() {
                let agent = self.offer.as_ref().unwrap().agent.clone();
                let reports = vec![(report.task.clone(), report.sequence)];
                self.driver
                    .command(DriverCommand::Acknowledge { agent, reports });
                if report.task == *task && report.state == state {
                    return;
                }
                let is_early = matches!(report.state, TaskState::Starting | TaskState::Running);
                assert!(
                    is_early || report.task != *task,
                    "{report:?}, not {state:?}"
                );
            }
            self.take();
        }
    }

    fn reconcile(&self, tasks: &[&TaskId]) {
        let agent = self.offer.as_ref().unwrap().agent.clone();
        let tasks = tasks.iter().map(|task| (*task).clone()).collect();
        self.driver
            .command(DriverCommand::Reconcile { agent, tasks });
    }
}

fn task(name: &str, offer: &AgentOffer) -> Arc<ScheduledTask> {
    let job = JobKey::new(&role(), "devel", name).unwrap();
    let data = serde_json::json!({
        "role": role(), "environment": "devel", "name": name, "cluster": "local",
        "task": {
            "name": name, "finalization_wait": 5, "resources": {"cpu": 0.1, "ram": 16 << 20, "disk": 16 << 20},
            "processes": [{"name": "main", "cmdline": "sleep 1000", "max_failures": 1}],
        },
    });
    let executor = ExecutorConfig {
        name: Some(AURORA_EXECUTOR.to_owned()),
        data: Some(data.to_string()),
    };
    Arc::new(ScheduledTask {
        id: TaskId::new(&format!("contract-{name}")),
        config: Arc::new(TaskConfig {
            resources: NEEDS,
            executor: Some(executor),
            ..tasks::minimal_config(job)
        }),
        instance: 0,
        status: ScheduleStatus::Assigned,
        failure_count: 0,
        times_partitioned: 0,
        is_secondary: false,
        ancestor: None,
        agent: Some(offer.agent.clone()),
        host: Some(offer.host.as_str().into()),
        ports: Default::default(),
        events: Vec::new(),
    })
}

fn launch(offer: &AgentOffer, task: &Arc<ScheduledTask>) -> DriverCommand {
    let executor = task.config.executor.clone().unwrap();
    let order = LaunchOrder {
        task: task.id.clone(),
        job: task.job().clone(),
        executor: executor.name.unwrap(),
        data: executor.data.unwrap(),
        resources: NEEDS,
        ..agents::launch_order()
    };
    DriverCommand::Launch {
        agent: offer.agent.clone(),
        session: offer.session,
        order: Box::new(order),
        task: Arc::clone(task),
    }
}

/// Checks the behavior required of every driver.
fn check_contract(driver: &dyn Driver, events: Backlog<DriverEvent>) {
    let mut side = DriverUnderTest {
        driver,
        events,
        offer: None,
        reports: VecDeque::new(),
    };
    driver.recall(&KnownWork::default);
    driver.lead(1);
    let offer = side.wait_for_offer(NEEDS);
    assert!(
        offer
            .attributes
            .iter()
            .any(|it: &Attribute| it.name == "rack")
    );

    // Reconciliation reports a launched task as running and an unknown one as lost.
    let (first, unknown) = (task("first", &offer), TaskId::new("contract-stranger"));
    driver.command(launch(&offer, &first));
    side.wait_for(&first.id, TaskState::Running);
    side.reconcile(&[&first.id]);
    side.wait_for(&first.id, TaskState::Running);
    side.reconcile(&[&unknown]);
    side.wait_for(&unknown, TaskState::Lost);

    // The next leader sees the host's full resources and the task.
    let known = || KnownWork {
        hosts: vec![HostAttributes {
            attributes: offer.attributes.clone(),
            ..agents::host(offer.agent.clone(), &offer.host)
        }],
        tasks: vec![KnownTask {
            agent: offer.agent.clone(),
            task: first.id.clone(),
            needs: [NEEDS, Resources::default()],
            ports: Vec::new(),
        }],
    };
    driver.step_down();
    driver.command(launch(&offer, &task("late", &offer)));
    (side.offer, side.reports) = (None, VecDeque::new());
    driver.recall(&known);
    driver.lead(2);
    let again = side.wait_for_offer(offer.total);
    assert_eq!((&again.agent, &again.ports), (&offer.agent, &offer.ports));
    side.reconcile(&[&first.id]);
    side.wait_for(&first.id, TaskState::Running);

    // A kill terminates the task. Commands sent between two terms are dropped.
    let agent = offer.agent.clone();
    let kill = |task: &TaskId| DriverCommand::Kill {
        agent: agent.clone(),
        task: task.clone(),
    };
    driver.command(kill(&first.id));
    side.wait_for(&first.id, TaskState::Killed);
    let late = TaskId::new("contract-late");
    driver.command(kill(&late));
    side.wait_for(&late, TaskState::Lost);
    side.wait_for_offer(offer.total);
    driver.step_down();
}

#[test]
fn embedded_driver_satisfies_contract() {
    let mut world = World::new("contract-own");
    let key = keys::load(&world.path("agent.key"), KeyKind::Agent).unwrap();
    let (_stop, shutdown) = Shutdown::new();
    let address = ([127, 0, 0, 1], world.peer_port).into();
    let bound = PeerListener::bind(address, ListenLimits::default());
    let mut peers = rt::block_on(bound).unwrap();
    let agents = peers.route(Protocol::Agent);
    let (driver, events) =
        EmbeddedDriver::start(key, agents, EmbeddedOptions::default(), shutdown.clone());
    rt::spawn("peer listener", peers.run(shutdown)).detach();
    let mut args = world.agent_args();
    args.push("-attributes=rack:r1".to_owned());
    world.start_agent_as(args);
    check_contract(&driver, events);
}

#[test]
fn mesos_driver_satisfies_contract() {
    let world = World::new("contract-mesos");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    let setup = ExecutorSetup {
        path: Some(executor()),
        ..ExecutorSetup::default()
    };
    let own = aurora_executor(&setup, Resources::default(), false, Vec::new());
    let (driver, events) = MesosDriver::new(MesosOptions {
        master: MasterAddress::parse(&mesos.address).unwrap(),
        transport: Transport::default(),
        framework: serde_json::json!({
            "name": "contract", "user": current_user(), "checkpoint": true, "failover_timeout": 60.0,
        }),
        credentials: None,
        infos: TaskInfos {
            executors: [(AURORA_EXECUTOR.to_owned(), own)].into(),
            ..TaskInfos::default()
        },
        offers: OfferRules {
            hold: None,
            filter: Duration::ZERO,
        },
        overhead: Resources::default(),
    });
    let [number] = free_ports();
    driver.set_confirm(Arc::new(move || {
        let framework = Some(format!("contract-{number}"));
        Box::pin(async move { Some(Leadership { framework }) })
    }));
    check_contract(&driver, events);
}
