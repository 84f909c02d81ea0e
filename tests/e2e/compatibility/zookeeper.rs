//! A real ZooKeeper, read with kazoo: the leader and announced tasks are registered in upstream's format, and the
//! entries stay correct through failures.

use crate::ensemble::chaos::call_with_retries;
use crate::ensemble::failover::Ensemble;
use aurora_harness::job::{call, create, key, kill, status_of, tasks_with_retries};
use aurora_harness::program::Program;
use aurora_harness::world::{World, free_ports, now, text, wait};
use aurora_harness::zookeeper_servers::Servers;
use aurora_testkit::skip;
use aurora_thrift::api::ScheduleStatus;
use aurora_thrift::service::Request;
use nix::sys::signal::{Signal, kill as signal};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

/// The ZooKeeper servers and a kazoo client.
struct ZooKeeper {
    servers: Servers,
    kazoo: RefCell<Option<(Child, ChildStdin, BufReader<ChildStdout>)>>,
}

impl ZooKeeper {
    /// Starts `count` servers. Returns `None` if a dependency is not installed.
    fn start(world: &World, count: usize) -> Option<Self> {
        let python = std::env::var_os("AURORA_THRIFT_PYTHON");
        let has_kazoo = python.as_ref().is_some_and(|python| {
            let mut trial = Command::new(python);
            trial.args(["-c", "import kazoo"]).stderr(Stdio::null());
            trial.status().is_ok_and(|status| status.success())
        });
        if !has_kazoo {
            skip("AURORA_THRIFT_PYTHON names no Python with kazoo");
            return None;
        }
        let servers = Servers::start(world, count)?;
        let mut kazoo = Command::new(python.unwrap())
            .arg(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/tests/e2e/zookeeper.py"
            ))
            .arg(servers.hosts())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(servers.dir.join("kazoo.log")).unwrap())
            .spawn()
            .unwrap();
        let (input, output) = (kazoo.stdin.take().unwrap(), kazoo.stdout.take().unwrap());
        let kazoo = RefCell::new(Some((kazoo, input, BufReader::new(output))));
        Some(Self { servers, kazoo })
    }

    fn query(&self, line: &str) -> Value {
        let mut kazoo = self.kazoo.borrow_mut();
        let (_, input, output) = kazoo.as_mut().unwrap();
        writeln!(input, "{line}").unwrap();
        let mut response = String::new();
        output.read_line(&mut response).unwrap();
        serde_json::from_str(&response).unwrap_or_else(|_| panic!("kazoo has exited; see its log"))
    }

    /// The members below a path.
    fn members(&self, path: &str) -> Vec<Value> {
        self.query(path).as_array().unwrap().clone()
    }
}

impl Drop for ZooKeeper {
    fn drop(&mut self) {
        if let Some((mut kazoo, ..)) = self.kazoo.take() {
            drop(kazoo.kill());
            drop(kazoo.wait());
        }
    }
}

/// Configures the scheduler for ZooKeeper with digest credentials.
fn publish(world: &mut World, zookeeper: &ZooKeeper) {
    world.flags.extend([
        format!("-zk_endpoints={}", zookeeper.servers.hosts()),
        "-zk_chroot_path=/cluster".to_owned(),
        "-serverset_path=/aurora/scheduler".to_owned(),
        "-zk_digest_credentials=aurora:secret".to_owned(),
        "-zk_session_timeout=5secs".to_owned(),
    ]);
}

#[test]
fn leader_entry_survives_scheduler_and_zookeeper_failures() {
    let mut world = World::new("zookeeper");
    let Some(mut zookeeper) = ZooKeeper::start(&world, 1) else {
        return;
    };
    publish(&mut world, &zookeeper);
    world.start_all();
    let members = |zookeeper: &ZooKeeper| zookeeper.members("/cluster/aurora/scheduler");
    wait("the leader's entry", || members(&zookeeper).len() == 1);
    let entry = &members(&zookeeper)[0];
    let place = json!({"host": "127.0.0.1", "port": world.http_port});
    let golden = json!({
        "serviceEndpoint": place, "additionalEndpoints": {"http": place}, "status": "ALIVE",
    });
    assert_eq!(entry["entry"], golden);
    // The format of DigestAuthenticationProvider.generateDigest.
    let acl = entry["acl"].as_array().unwrap();
    assert_eq!(acl.len(), 2);
    assert_eq!((&acl[0][0], &acl[0][1]), (&json!(31), &json!("digest")));
    assert!(acl[0][2].as_str().unwrap().starts_with("aurora:"));
    assert_eq!(acl[1], json!([1, "world", "anyone"]));
    let path = entry["path"].as_str().unwrap().to_owned();
    assert_eq!(zookeeper.query(&format!("remove {path}")), "NoAuthError");

    // The client needs no other address.
    let clusters = format!(
        r#"[{{"name": "local", "zk": "127.0.0.1", "zk_port": {}, "scheduler_zk_path": "/cluster/aurora/scheduler"}}]"#,
        zookeeper.servers.ports[0]
    );
    fs::write(world.path("clusters.json"), clusters).unwrap();
    let quota = |world: &World| world.client(&["quota", "get", "local/www"]);
    let done = quota(&world);
    assert!(done.status.success(), "{}", text(&done));
    let backup = world.path("saved").display().to_string();
    for verb in ["save", "verify"] {
        let done = world.client(&["backup", verb, &backup]);
        assert!(done.status.success(), "{}", text(&done));
    }

    // The session expires while the scheduler is suspended.
    let pid = Pid::from_raw(i32::try_from(world.scheduler_pid()).unwrap());
    signal(pid, Signal::SIGSTOP).unwrap();
    wait("the session to expire", || members(&zookeeper).is_empty());
    signal(pid, Signal::SIGCONT).unwrap();
    wait("the entry to be recreated", || {
        members(&zookeeper).len() == 1
    });

    // The next leader replaces the entry of a dead one whose session has not expired yet.
    let old = members(&zookeeper)[0]["path"].clone();
    world.kill_scheduler();
    world.start_scheduler();
    wait("only the next leader's entry", || {
        let found = members(&zookeeper);
        found.len() == 1 && found[0]["path"] != old
    });

    zookeeper.servers.kill(0);
    assert_eq!(
        world.get("/leaderhealth").unwrap().0,
        200,
        "the scheduler must lead without ZooKeeper"
    );
    zookeeper.servers.run(0);
    wait("the entry after a restart", || {
        members(&zookeeper).len() == 1
    });
    let done = quota(&world);
    assert!(done.status.success(), "{}", text(&done));
    let (mut scheduler, agent) = world.take();
    let _agent = Program(agent);
    signal(pid_of(&scheduler), Signal::SIGTERM).unwrap();
    assert!(scheduler.wait().unwrap().success());
    assert!(
        members(&zookeeper).is_empty(),
        "the entry must be removed immediately"
    );
}

fn pid_of(child: &Child) -> Pid {
    Pid::from_raw(i32::try_from(child.id()).unwrap())
}

/// A service whose tasks announce two ports.
fn announced(name: &str, instances: i32) -> Request {
    let Request::CreateJob(mut request) = create(name, instances, true, "exec sleep 86400") else {
        unreachable!("expected a CreateJob request");
    };
    let job = request.description.as_mut().unwrap();
    let task = job.task_config.as_mut().unwrap();
    let data = task
        .executor_config
        .as_mut()
        .unwrap()
        .data
        .as_mut()
        .unwrap();
    let mut whole: Value = serde_json::from_str(data).unwrap();
    whole["announce"] = json!({"primary_port": "http", "portmap": {"stats": "http"}});
    *data = whole.to_string();
    let port = aurora_thrift::api::Resource::NamedPort("http".to_owned());
    task.resources.push(port);
    Request::CreateJob(request)
}

fn announce(world: &mut World, zookeeper: &ZooKeeper) {
    let access = world.path("access.json");
    let login = json!({"scheme": "digest", "credential": "tasks:secret"});
    let all = json!({"read": true, "write": true, "create": true, "delete": true, "admin": true});
    let file = json!({
        "auth": [login],
        "acl": [{"scheme": "digest", "credential": "tasks:secret", "permissions": all},
                {"scheme": "world", "credential": "anyone", "permissions": {"read": true}}],
    });
    fs::write(&access, file.to_string()).unwrap();
    world.flags.push(format!(
        "-thermos_executor_flags=--announcer-ensemble {} --announcer-zookeeper-auth-config={}",
        zookeeper.servers.hosts(),
        access.display()
    ));
}

/// The announced tasks as `job/instance host:port`, sorted.
fn entries(zookeeper: &ZooKeeper) -> Vec<String> {
    let name = |member: &Value| {
        let path = member["path"].as_str().unwrap();
        let job = path.rsplit('/').nth(1).unwrap();
        let entry = &member["entry"];
        let place = &entry["additionalEndpoints"]["stats"];
        assert_eq!(*place, entry["serviceEndpoint"]);
        format!("{job}/{} {}", entry["shard"], place["port"])
    };
    let mut all: Vec<String> = zookeeper.members("/aurora").iter().map(name).collect();
    all.sort();
    all
}

/// The running tasks in the same form.
fn running(world: &World) -> Vec<String> {
    let tasks = tasks_with_retries(world);
    let tasks = tasks
        .iter()
        .filter(|it| status_of(it) == ScheduleStatus::Running);
    let name = |task: &aurora_thrift::api::ScheduledTask| {
        let assigned = task.assigned_task.as_ref().unwrap();
        let port = assigned.assigned_ports["http"];
        format!(
            "{}/{} {port}",
            aurora_harness::job::job_of(task),
            assigned.instance_id
        )
    };
    let mut all: Vec<String> = tasks.map(name).collect();
    all.sort();
    all
}

#[test]
fn tasks_are_announced_only_while_running() {
    let mut world = World::new("announcer");
    let Some(mut zookeeper) = ZooKeeper::start(&world, 3) else {
        return;
    };
    announce(&mut world, &zookeeper);
    world.start_all();
    call_with_retries(&world, &announced("web", 2), "create");
    wait("both entries", || entries(&zookeeper).len() == 2);
    wait("both tasks", || running(&world) == entries(&zookeeper));
    let all = zookeeper.members("/aurora");
    let role = key("").role.unwrap();
    let path = all[0]["path"].as_str().unwrap().to_owned();
    assert!(
        path.starts_with(&format!("/aurora/{role}/devel/web/member_0")),
        "{path}"
    );
    assert_eq!(all[0]["acl"][0][0], 31);
    assert_eq!(zookeeper.query(&format!("remove {path}")), "NoAuthError");

    // The entries survive the loss of the agent, the scheduler and one of three servers.
    world.kill_agent();
    world.kill_scheduler();
    zookeeper.servers.kill(0);
    let until = now() + Duration::from_millis(1500);
    while now() < until {
        assert_eq!(zookeeper.members("/aurora").len(), 2);
        std::thread::sleep(Duration::from_millis(100));
    }
    world.start_all();
    wait("the tasks to be reported", || running(&world).len() == 2);
    assert_eq!(
        zookeeper.members("/aurora"),
        all,
        "the nodes must be unchanged"
    );

    // An entry is removed when its executor is killed, and the replacement task creates a new one.
    call(&world, &kill("web"), None);
    wait("the entries to be removed", || {
        entries(&zookeeper).is_empty()
    });
}

#[test]
fn failed_announcement_is_reported() {
    let mut world = World::new("unannounced");
    let [port] = free_ports();
    world.flags.push(format!(
        "-thermos_executor_flags=--announcer-ensemble 127.0.0.1:{port}"
    ));
    world.start_all();
    let Request::CreateJob(mut request) = announced("web", 1) else {
        unreachable!("expected a CreateJob request");
    };
    let task = request.description.as_mut().unwrap().task_config.as_mut();
    let data = task
        .unwrap()
        .executor_config
        .as_mut()
        .unwrap()
        .data
        .as_mut();
    let data = data.unwrap();
    let mut whole: Value = serde_json::from_str(data).unwrap();
    whole["health_check_config"] = json!({"initial_interval_secs": 0.5, "interval_secs": 1});
    *data = whole.to_string();
    call_with_retries(&world, &Request::CreateJob(request), "create");
    let mut output = String::new();
    wait("the task to fail", || {
        let tasks = tasks_with_retries(&world);
        let failed = tasks
            .iter()
            .find(|it| status_of(it) == ScheduleStatus::Failed);
        let event = failed.and_then(|it| it.task_events.last());
        output = event.and_then(|it| it.message.clone()).unwrap_or_default();
        failed.is_some()
    });
    let part = "Creating Announcer Serverset timed out. ZooKeeper: Connection refused";
    assert!(output.starts_with(part), "{output}");
}

/// Kills the agent, the scheduler and ZooKeeper in turn while announced tasks start and exit. `AURORA_LONG=1` runs more
/// rounds.
#[test]
fn entries_match_running_tasks_despite_crashes() {
    let is_long = std::env::var("AURORA_LONG").is_ok_and(|it| it == "1");
    let (tasks, rounds) = if is_long { (50, 30) } else { (8, 3) };
    let mut world = World::new("announcer-chaos");
    let Some(mut zookeeper) = ZooKeeper::start(&world, 1) else {
        return;
    };
    announce(&mut world, &zookeeper);
    world.start_all();
    call_with_retries(&world, &announced("job0", tasks / 2), "create0");
    call_with_retries(&world, &announced("job1", tasks / 2), "create1");
    for round in 0..rounds {
        match round % 3 {
            0 => world.kill_agent(),
            1 => world.kill_scheduler(),
            _ => zookeeper.servers.kill(0),
        }
        match round % 3 {
            0 => {}
            1 => world.start_scheduler(),
            _ => zookeeper.servers.run(0),
        }
        let next = round + 2;
        call_with_retries(
            &world,
            &kill(&format!("job{round}")),
            &format!("kill{round}"),
        );
        let create = announced(&format!("job{next}"), tasks / 2);
        call_with_retries(&world, &create, &format!("create{next}"));
        if round % 3 == 0 {
            world.start_agent();
        }
        let wanted = usize::try_from(tasks / 2 * 2).unwrap();
        wait("entries for exactly the running tasks", || {
            let running = running(&world);
            running.len() == wanted && running == entries(&zookeeper)
        });
    }
}

#[test]
fn replicas_discover_peers_and_only_leader_is_published() {
    let mut ensemble = Ensemble::new("zookeeper-ensemble");
    let Some(zookeeper) = ZooKeeper::start(&ensemble.world, 1) else {
        return;
    };
    ensemble.flags = vec![
        format!("-zk_endpoints={}", zookeeper.servers.hosts()),
        "-native_log_zk_group_path=/aurora/replicated-log".to_owned(),
        "-serverset_path=/aurora/scheduler".to_owned(),
    ];
    for member in &mut ensemble.members {
        member.named.clear();
    }
    ensemble.start_all();
    let published = |ensemble: &Ensemble| {
        let leader = ensemble.leader().map(|at| ensemble.members[at].http);
        let members = zookeeper.members("/aurora/scheduler");
        let port = |it: &Value| it["entry"]["serviceEndpoint"]["port"].as_u64();
        leader.is_some() && members.len() == 1 && port(&members[0]) == leader.map(u64::from)
    };
    wait("only the leader's entry", || published(&ensemble));
    // Two members keep the quorum, and the restarted one finds its peers without ZooKeeper.
    let leader = ensemble.wait_for_leader();
    ensemble.kill(leader);
    wait("only the next leader's entry", || published(&ensemble));
    drop(zookeeper);
    ensemble.start(leader);
    wait("all replicas to vote", || ensemble.all_vote());
}
