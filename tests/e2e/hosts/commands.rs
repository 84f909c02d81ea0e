//! `aurora host`, and agents that learn the member list, with the real binaries.

use crate::ensemble::failover::Ensemble;
use aurora_harness::world::{AURORA, World, client_program, free_port, role, text, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Stdio};

const JOBS: &str = "
def service(name, **more):
    task = Task(processes=[Process(name='main', cmdline='exec sleep 1000')],
                resources=Resources(cpu=0.1, ram=32*MB, disk=16*MB))
    return Job(cluster='local', role='ROLE', environment='prod', name=name, service=True, task=task, **more)
jobs = [service('web'), service('db', data=[Data('pg')]),
        service('guarded', sla_policy=CoordinatorSlaPolicy(coordinator_url='http://127.0.0.1:PORT'))]
";

pub(crate) struct Agent(pub Child);

impl Drop for Agent {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

pub(crate) fn agent_args(world: &World, host: &str, peer_port: u16) -> Vec<String> {
    let replaced = ["-hostname=", "-observer_port=", "-work_dir=", "-scheduler="];
    let mut args = world.agent_args();
    args.retain(|arg| !replaced.iter().any(|flag| arg.starts_with(flag)));
    args.push(format!("-hostname={host}"));
    args.push("-observer_port=-1".to_owned());
    args.push(format!("-work_dir={}", world.path(host).display()));
    args.push(format!("-scheduler=127.0.0.1:{peer_port}"));
    args
}

pub(crate) fn agent(world: &World, host: &str, peer_port: u16) -> Agent {
    let args = agent_args(world, host, peer_port);
    let agent = Agent(world.spawn(Path::new(AURORA), host, &args));
    wait_for(world, host, "/agent/connected", &true.into());
    agent
}

/// Runs the client, and checks its exit code and a part of its output.
pub(crate) fn expect(world: &World, line: &str, code: i32, part: &str) {
    let output = world.client(&line.split(' ').collect::<Vec<_>>());
    let (status, output) = (output.status.code(), text(&output));
    assert!(
        status == Some(code) && output.contains(part),
        "{line}: {status:?} {output}"
    );
}

fn create(world: &World, job: &str, host: &str, tasks: u32) {
    let file = world.path("jobs.aurora");
    let jobs = JOBS.replace("ROLE", &role());
    fs::write(&file, jobs.replace("PORT", &free_port().to_string())).unwrap();
    let line = format!(
        "job create local/{}/prod/{job} {} --wait-until=RUNNING",
        role(),
        file.display()
    );
    expect(world, &line, 0, "");
    wait_for(world, host, "/agent/tasks", &tasks.into());
}

pub(crate) fn list(world: &World) -> Vec<Value> {
    let output = world.client(&["host", "list", "--json"]);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(&output)))
}

pub(crate) fn wait_for(world: &World, host: &str, pointer: &str, value: &Value) {
    wait(&format!("{pointer} of {host} to be {value}"), || {
        let hosts = list(world);
        let found = hosts.iter().find(|it| it["host"] == host);
        found.and_then(|it| it.pointer(pointer)) == Some(value)
    });
}

/// Starts a drain and interrupts it after it has reported progress. Returns its output.
fn interrupt_drain(world: &World, host: &str) -> String {
    let mut client = Command::new(client_program())
        .args(["host", "drain", host])
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("HOME", &world.dir)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut errors, mut printed) = (BufReader::new(client.stderr.take().unwrap()), String::new());
    while !printed.contains(" left: ") {
        assert!(errors.read_line(&mut printed).unwrap() > 0, "{printed}");
    }
    kill(Pid::from_raw(client.id().cast_signed()), Signal::SIGTERM).unwrap();
    errors.read_to_string(&mut printed).unwrap();
    assert!(!client.wait().unwrap().success());
    printed
}

#[test]
fn workers_are_drained_activated_and_removed() {
    let mut world = World::new("hosts-workers");
    world.flags = vec![
        "-flapping_task_threshold=1ms".into(),
        "-sla_aware_kill_non_prod=true".into(),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    let one = agent(&world, "one", world.peer_port);
    for (job, tasks) in [("web", 1), ("db", 2), ("guarded", 3)] {
        create(&world, job, "one", tasks);
    }
    let _two = agent(&world, "two", world.peer_port);
    expect(&world, "host list", 0, "worker");
    expect(
        &world,
        "host drain typo",
        6,
        "The hosts are: 127.0.0.1, one, two",
    );
    expect(&world, "host remove one", 10, "aurora host drain one");
    expect(&world, "host remove 127.0.0.1", 10, "Cannot remove");

    let output = interrupt_drain(&world, "one");
    let (before, after) = output.split_once("Draining one").unwrap();
    assert!(before.contains("db/0 cannot run until"), "{output}");
    assert!(after.contains("one keeps draining"), "{output}");
    expect(
        &world,
        "host drain one --timeout 0s",
        9,
        "guarded/0 is held by its SLA",
    );
    wait_for(&world, "one", "/maintenance", &"draining".into());
    expect(&world, "host drain one --force", 0, "db/0 is pinned here");
    wait_for(&world, "two", "/agent/tasks", &2.into());
    expect(&world, "host activate one", 0, "one is active");
    wait_for(&world, "one", "/agent/tasks", &1.into());

    drop(one);
    wait_for(&world, "one", "/health", &"dead".into());
    expect(&world, "host remove one", 10, "/prod/db/0: pg");
    expect(&world, "host remove one --forget-data", 0, "one is removed");
    expect(&world, "host remove one", 0, "one is removed");
    wait_for(&world, "two", "/agent/tasks", &3.into());
    expect(
        &world,
        "host drain two --force",
        0,
        "web/0 does not fit on any other host",
    );
    expect(&world, "host remove two --forget-data", 0, "two is removed");
    wait("the agent to learn of its removal", || {
        let log = fs::read_to_string(world.path("two.log")).unwrap();
        log.contains("this host was removed")
    });
    expect(&world, "host activate two", 6, "two was removed");
    assert_eq!(list(&world).len(), 1);
}

#[test]
fn drain_warns_about_data_that_no_task_is_using() {
    let mut world = World::new("hosts-idle-data");
    world.start_scheduler();
    world.wait_for_leader();
    let _one = agent(&world, "one", world.peer_port);
    create(&world, "db", "one", 1);
    expect(&world, "stop db", 0, "");
    expect(&world, "host drain one", 0, "db/0 cannot run until");
}

#[test]
fn dead_host_confirms_no_stop_and_releases_its_data() {
    let mut world = World::new("hosts-dead");
    world.start_scheduler();
    world.wait_for_leader();
    let one = agent(&world, "one", world.peer_port);
    create(&world, "db", "one", 1);
    expect(&world, "admin host_deactivate local --hosts=one", 0, "");
    let _two = agent(&world, "two", world.peer_port);
    create(&world, "web", "two", 1);
    let status = || text(&world.client(&["status", "db"]));

    drop(one);
    wait_for(&world, "one", "/health", &"dead".into());
    assert!(
        status().contains(" down ") && status().contains(" 0/1 "),
        "{}",
        status()
    );
    let blocked = "web/0 keeps running because no other host could start it (--force stops it): No other host";
    wait(blocked, || {
        let drain = crate::deploy::plans::run(&world, "host drain two --timeout=1s", 9);
        drain.contains(blocked)
    });
    let unconfirmed = "may still run on unreachable host one";
    std::thread::scope(|scope| {
        scope.spawn(|| expect(&world, "stop db", 0, unconfirmed));
        wait("the stop", || status().contains(" stopping "));
        let moved = text(&world.client(&["data", "move", "db", "two"]));
        assert!(
            moved.contains("Only the pin has moved") && !moved.contains("reconnect"),
            "{moved}"
        );
    });
    assert!(
        crate::deploy::plans::status_text(&world).contains(unconfirmed),
        "{}",
        status()
    );

    let _one = agent(&world, "one", world.peer_port);
    wait("the exit", || status().contains(" stopped "));
    wait_for(&world, "two", "/maintenance", &"drained".into());
}

#[test]
fn agent_outlives_its_only_configured_scheduler_and_the_ensemble_shrinks() {
    let mut ensemble = Ensemble::new("hosts-members");
    let uris = ensemble
        .members
        .iter()
        .map(|it| format!("http://127.0.0.1:{}", it.http));
    let uris = uris.collect::<Vec<_>>().join(",");
    let clusters = format!(r#"[{{"name": "local", "scheduler_uri": "{uris}"}}]"#);
    fs::write(ensemble.world.path("clusters.json"), clusters).unwrap();
    (0..3).for_each(|index| ensemble.start(index));
    wait("all replicas to vote", || ensemble.all_vote());
    let dead = ensemble.wait_for_leader();
    let worker = agent(&ensemble.world, "worker", ensemble.peer(dead));
    let file = ensemble.world.path("worker/schedulers");
    let is_stored = |address: String| {
        let stored: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        stored["members"]
            .as_array()
            .unwrap()
            .contains(&address.into())
    };
    wait("the member list", || {
        file.exists() && (0..3).all(|it| is_stored(ensemble.address(it)))
    });

    // Only the stored list can lead the restarted agent to the survivors.
    drop(worker);
    ensemble.kill(dead);
    let leader = ensemble.wait_for_leader();
    let _worker = agent(&ensemble.world, "worker", ensemble.peer(dead));
    let (world, address) = (&ensemble.world, |index| ensemble.address(index));
    wait_for(world, &address(dead), "/health", &"dead".into());
    wait_for(world, &address(leader), "/role", &"leader".into());
    let follower = 3 - dead - leader;
    expect(
        world,
        &format!("host remove {}", address(follower)),
        10,
        "quorum",
    );
    for index in [dead, leader, leader] {
        expect(
            world,
            &format!("host remove {}", address(index)),
            0,
            "is removed",
        );
    }
    wait_for(world, "127.0.0.1", "/role", &"leader".into());
    wait_for(world, "worker", "/health", &"healthy".into());
    assert_eq!(list(world).len(), 2);
    wait("removed members to be forgotten", || {
        !is_stored(address(dead)) && !is_stored(address(leader))
    });
}

#[test]
fn agent_reports_its_connection_and_waits_for_its_key() {
    let mut world = World::new("hosts-status");
    let socket = UnixDatagram::bind(world.path("notify")).unwrap();
    socket.set_nonblocking(true).unwrap();
    let notified = |part: &str| {
        let mut buffer = [0; 4096];
        wait(part, || {
            let length = socket.recv(&mut buffer).unwrap_or(0);
            String::from_utf8_lossy(&buffer[..length]).contains(part)
        });
    };
    let key = world.path("late.key");
    let mut args = agent_args(&world, "one", world.peer_port);
    args.retain(|arg| !arg.starts_with("-agent_key_file="));
    let mut command = Command::new(AURORA);
    command
        .args(args)
        .arg(format!("-agent_key_file={}", key.display()));
    command
        .env("NOTIFY_SOCKET", world.path("notify"))
        .stderr(Stdio::null());
    let _agent = Agent(command.spawn().unwrap());
    notified("READY=1");
    notified("late.key");
    fs::copy(world.path("agent.key"), key).unwrap();
    notified("Connection refused");
    world.start_scheduler();
    notified(&format!(
        "STATUS=Connected to scheduler 127.0.0.1:{}",
        world.peer_port
    ));
    world.kill_scheduler();
    notified("STATUS=Not connected");
}
