//! Tests of the tracking of hosts, offers and tasks, without a master.

use super::cluster::Cluster;
use super::events::Event;
use super::*;
use aurora_base::clock::Instant;
use aurora_model::{
    AgentId, AgentSession, Container, ExecutorConfig, ExecutorSetup, Image, JobKey, LaunchOrder,
    MilliCpus, ScheduleStatus, ScheduledTask, TaskConfig, TaskId, TaskState, Volume, VolumeMode,
};
use aurora_protocol::driver::{AgentOffer, KnownTask};
use aurora_testkit::{agents, tasks};
use serde_json::json;
use std::time::Duration;

const NEEDS: Resources = Resources {
    cpus: MilliCpus(1_000),
    ram_mb: 100,
    disk_mb: 0,
    ports: 0,
    gpus: 0,
};

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(1_000 + seconds)
}

fn cluster(known: KnownWork) -> Cluster {
    let own = aurora_executor(
        &ExecutorSetup::default(),
        Resources::default(),
        false,
        vec![],
    );
    let infos = TaskInfos {
        executors: [(AURORA_EXECUTOR.to_owned(), own)].into(),
        revocable: [true, false],
        discovery: None,
    };
    let rules = OfferRules {
        hold: Some((Duration::from_secs(300), Duration::from_secs(300))),
        filter: Duration::from_secs(5),
    };
    let mut cluster = Cluster::new(infos, rules, Resources::default(), known);
    cluster.subscribed(at(0));
    cluster.settle(at(0));
    cluster
}

fn take(cluster: &mut Cluster, event: Value) {
    let event: Event = serde_json::from_value(event).unwrap();
    cluster.event(at(1), event);
    cluster.settle(at(1));
}

fn offer(cluster: &mut Cluster, id: &str, cpus: f64) {
    take(
        cluster,
        json!({"type": "OFFERS", "offers": {"offers": [{
            "id": {"value": id}, "agent_id": {"value": "S0"}, "hostname": "one",
            "resources": [
                {"name": "cpus", "scalar": {"value": cpus}},
                {"name": "mem", "scalar": {"value": 1000.0}},
                {"name": "cpus", "scalar": {"value": 0.5}, "revocable": {}},
            ],
            "attributes": [{"name": "rack", "text": {"value": "r"}}, {"name": "n", "scalar": {"value": 3.0}}],
        }]}}),
    );
}

fn launch(name: &str) -> DriverCommand {
    let job = JobKey::new("www", "prod", name).unwrap();
    let executor = ExecutorConfig {
        name: Some(AURORA_EXECUTOR.to_owned()),
        data: Some("{}".to_owned()),
    };
    let config = TaskConfig {
        resources: NEEDS,
        executor: Some(executor),
        ..tasks::minimal_config(job.clone())
    };
    let order = LaunchOrder {
        task: TaskId::new(name),
        job,
        executor: AURORA_EXECUTOR.to_owned(),
        data: "{}".to_owned(),
        resources: NEEDS,
        ..agents::launch_order()
    };
    DriverCommand::Launch {
        agent: AgentId::new("S0"),
        session: AgentSession(0),
        order: Box::new(order),
        task: Arc::new(ScheduledTask {
            id: TaskId::new(name),
            config: Arc::new(config),
            instance: 0,
            status: ScheduleStatus::Assigned,
            failure_count: 0,
            times_partitioned: 0,
            is_secondary: false,
            ancestor: None,
            agent: Some(AgentId::new("S0")),
            host: Some("one".into()),
            ports: Default::default(),
            events: Vec::new(),
        }),
    }
}

fn calls(cluster: &mut Cluster) -> Vec<Value> {
    std::mem::take(&mut cluster.outbox.calls).into()
}

fn offers(cluster: &mut Cluster) -> Vec<AgentOffer> {
    let events = std::mem::take(&mut cluster.outbox.events);
    let offer = |event| match event {
        DriverEvent::AgentOffers(offer) => Some(offer),
        _ => None,
    };
    events.into_iter().filter_map(offer).collect()
}

#[test]
fn host_total_is_independent_of_running_tasks() {
    let mut cluster = cluster(KnownWork::default());
    offer(&mut cluster, "O1", 4.0);
    let first = offers(&mut cluster).pop().unwrap();
    assert_eq!(
        (first.total.cpus, first.total.ram_mb),
        (MilliCpus(4_000), 1_000)
    );
    let names: Vec<&str> = first.attributes.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["n", "rack"]);
    assert_eq!(first.profile.revocable.cpus, MilliCpus(500));

    cluster.command(at(1), launch("a"));
    cluster.command(at(1), launch("b"));
    cluster.settle(at(1));
    let all = calls(&mut cluster);
    let tasks = &all[0]["accept"]["operations"][0]["launch"]["task_infos"];
    assert_eq!((all.len(), tasks.as_array().unwrap().len()), (1, 2));
    // The next launch waits until the remainder is offered again.
    cluster.command(at(1), launch("c"));
    cluster.settle(at(1));
    assert_eq!(
        (calls(&mut cluster), offers(&mut cluster)),
        (vec![], vec![])
    );
    offer(&mut cluster, "O2", 2.0);
    assert_eq!(
        calls(&mut cluster)[0]["accept"]["offer_ids"][0]["value"],
        "O2"
    );
}

#[test]
fn smaller_total_is_reported_before_terminal_status() {
    let mut cluster = cluster(KnownWork::default());
    offer(&mut cluster, "O1", 4.0);
    cluster.command(at(1), launch("a"));
    cluster.settle(at(1));
    offers(&mut cluster);
    take(
        &mut cluster,
        json!({"type": "UPDATE", "update": {"status": {
            "task_id": {"value": "a"}, "agent_id": {"value": "S0"}, "state": "TASK_FINISHED", "uuid": "x",
        }}}),
    );
    let events = std::mem::take(&mut cluster.outbox.events);
    let [
        DriverEvent::AgentOffers(offer),
        DriverEvent::Status { agent, report },
    ] = events.as_slices().0
    else {
        panic!("{events:?}");
    };
    assert_eq!(offer.total.cpus, MilliCpus(3_000));
    assert_eq!(report.state, TaskState::Finished);
    calls(&mut cluster);
    let reports = vec![(report.task.clone(), report.sequence)];
    let agent = agent.clone();
    cluster.command(at(1), DriverCommand::Acknowledge { agent, reports });
    assert_eq!(calls(&mut cluster)[0]["acknowledge"]["uuid"], "x");
}

#[test]
fn new_leader_reconciles_until_all_tasks_are_reported() {
    let host = agents::host(AgentId::new("S0"), "one");
    let task = |name| KnownTask {
        agent: AgentId::new("S0"),
        task: TaskId::new(name),
        needs: [NEEDS, Resources::default()],
        ports: vec![31_000],
    };
    let mut cluster = cluster(KnownWork {
        hosts: vec![host],
        tasks: vec![task("a"), task("b")],
    });
    // A full host is in no offer, but is still announced.
    assert_eq!(offers(&mut cluster)[0].total.cpus, MilliCpus(2_000));
    let requested = |call: &Value| call["reconcile"]["tasks"].as_array().map(Vec::len);
    assert_eq!(requested(&calls(&mut cluster)[0]), Some(2));
    take(
        &mut cluster,
        json!({"type": "UPDATE", "update": {"status": {
            "task_id": {"value": "a"}, "agent_id": {"value": "S0"}, "state": "TASK_RUNNING",
        }}}),
    );
    calls(&mut cluster);
    cluster.settle(at(90));
    assert_eq!(requested(&calls(&mut cluster)[0]), Some(1));
}

#[test]
fn task_is_not_lost_while_agent_may_reregister() {
    for state in ["TASK_UNKNOWN", "TASK_LOST"] {
        let mut cluster = cluster(KnownWork::default());
        offer(&mut cluster, "O1", 4.0);
        cluster.command(at(1), launch("a"));
        cluster.settle(at(1));
        cluster.subscribed(at(10));
        cluster.settle(at(10));
        let mut response = |seconds| {
            cluster.outbox.events.clear();
            cluster.outbox.calls.clear();
            let event = json!({"type": "UPDATE", "update": {"status": {
                "task_id": {"value": "a"}, "agent_id": {"value": "S0"}, "state": state,
                "message": "Reconciliation: Task is unknown",
            }}});
            cluster.event(at(seconds), serde_json::from_value(event).unwrap());
            let is_told = !cluster.outbox.events.is_empty();
            cluster.settle(at(seconds + 60));
            let requests = cluster.outbox.calls.iter();
            let requests = requests.filter(|call| call["type"] == "RECONCILE").count();
            (is_told, requests)
        };
        assert_eq!(response(11), (false, 1), "{state}");
        assert_eq!(response(129), (false, 1), "{state}");
        assert_eq!(response(190), (true, 0), "{state}");
    }
}

#[test]
fn offers_expire_and_launches_time_out() {
    let mut cluster = cluster(KnownWork::default());
    offer(&mut cluster, "O1", 0.5);
    cluster.command(at(1), launch("a"));
    cluster.settle(at(2));
    assert_eq!(calls(&mut cluster), Vec::<Value>::new());
    cluster.settle(at(60));
    let lost = std::mem::take(&mut cluster.outbox.events).pop_back();
    assert!(
        matches!(&lost, Some(DriverEvent::Status { report, .. }) if report.state == TaskState::Lost),
        "{lost:?}"
    );
    cluster.settle(at(400));
    let declined = &calls(&mut cluster)[0]["decline"];
    assert_eq!(declined["offer_ids"][0]["value"], "O1");
    assert_eq!(declined["filters"]["refuse_seconds"], 5.0);
    assert_eq!(offers(&mut cluster)[0].total, Resources::default());
}

/// Returns the `TaskInfo` of a task with this container, in a cluster with one global mount.
fn task_info(container: Container, executor_path: Option<&str>) -> Value {
    task_info_with(container, executor_path, 0)
}

fn task_info_with(
    container: Container,
    executor_path: Option<&str>,
    stop_timeout_secs: u32,
) -> Value {
    let DriverCommand::Launch {
        mut order,
        mut task,
        ..
    } = launch("a")
    else {
        unreachable!("expected a launch");
    };
    order.runtime.stop_timeout_secs = stop_timeout_secs;
    let config = Arc::make_mut(&mut Arc::make_mut(&mut task).config);
    config.container = container;
    config.executor.take_if(|_| executor_path.is_none());
    let setup = ExecutorSetup {
        path: executor_path.map(str::to_owned),
        ..ExecutorSetup::default()
    };
    let global = vec![json!({"container_path": "/global"})];
    let executor = aurora_executor(&setup, Resources::default(), false, global);
    let infos = TaskInfos {
        executors: [(AURORA_EXECUTOR.to_owned(), executor)].into(),
        ..TaskInfos::default()
    };
    let offered = ["cpus", "mem"].map(|name| json!({"name": name, "scalar": {"value": 1000.0}}));
    let mut shares = shares::Shares::default();
    shares.add(&offered.map(|it| it.as_object().unwrap().clone()));
    let launch = task_info::Launch { order, task };
    infos.build(&launch, &mut shares).unwrap()
}

#[test]
fn stop_timeout_extends_the_shutdown_of_the_executor() {
    let grace = |secs| {
        let info = task_info_with(Container::default(), Some("/executor"), secs);
        info["executor"]["shutdown_grace_period"]["nanoseconds"].as_u64()
    };
    assert_eq!((grace(0), grace(600)), (None, Some(630_000_000_000)));
}

fn mount_points(info: &Value) -> Vec<&str> {
    let volumes = info["executor"]["container"]["volumes"].as_array();
    let paths = volumes.into_iter().flatten();
    paths
        .filter_map(|it| it["container_path"].as_str())
        .collect()
}

#[test]
fn only_tasks_with_image_get_mesos_volumes() {
    let container = |image| Container::Mesos {
        image,
        volumes: vec![Volume {
            container_path: "/job".to_owned(),
            host_path: "/srv".to_owned(),
            mode: VolumeMode::ReadOnly,
        }],
    };
    let image = Some(Image::Docker {
        name: "python".to_owned(),
        tag: "3".to_owned(),
    });
    for (path, expected) in [
        ("/bin/aurora-executor", &["/global", "taskfs"][..]),
        ("/bin/thermos_executor", &["/global", "/job", "taskfs"]),
    ] {
        let plain = task_info(container(None), Some(path));
        assert_eq!(plain["executor"]["container"], Value::Null);
        let info = task_info(container(image.clone()), Some(path));
        assert_eq!(mount_points(&info), expected);
    }
}

#[test]
fn docker_task_without_executor_runs_entrypoint() {
    let docker = Container::Docker {
        image: "python:3".to_owned(),
        parameters: Vec::new(),
    };
    let info = task_info(docker.clone(), None);
    assert_eq!(info["command"], json!({"shell": false}));
    assert_eq!(info["container"]["docker"]["image"], "python:3");
    assert!(info["executor"].is_null() && info["data"].is_null());
    let info = task_info(docker, Some("/bin/aurora-executor"));
    let command = &info["executor"]["command"]["value"];
    assert_eq!(command, "${MESOS_SANDBOX=.}/aurora-executor");
    assert_eq!(mount_points(&info), ["/global"]);
    assert!(info["command"].is_null() && info["container"].is_null());
}
