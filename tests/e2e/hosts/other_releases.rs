//! Agents and forwarders beside the real programs of other releases.

use crate::ensemble::chaos::call_with_retries;
use aurora_harness::job::{create, id_of, job_of, kill, status_of, tasks_with_retries};
use aurora_harness::releases;
use aurora_harness::world::{
    AURORA, World, exchange, free_port, processes_below, role, text, wait,
};
use aurora_thrift::api::ScheduleStatus::{self, Failed, Killed, Running};
use aurora_thrift::api::ScheduledTask;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

const RELEASE_0_1: &str = "8173d58";
const RELEASE_0_5: &str = "aea4e6b";
const RELEASE_0_8: &str = "1571d8e";
const RELEASE_0_9: &str = "c00c051";

/// One host, whose scheduler and agent can be replaced separately.
struct Host {
    agent: Option<Child>,
    world: World,
}

impl Drop for Host {
    fn drop(&mut self) {
        self.stop_agent();
    }
}

impl Host {
    /// Initializes the log with a release. Starts nothing.
    fn new(name: &str, commit: &str) -> Self {
        let world = World::uninitialized(&format!("{name}-{commit}"));
        let host = Self { agent: None, world };
        let path = format!("--path={}", host.world.path("db").display());
        let mut initialize = Command::new(host.program(commit));
        let output = initialize.args(["log", "initialize", &path]).output();
        assert!(output.unwrap().status.success());
        host
    }

    fn program(&self, commit: &str) -> PathBuf {
        let directory = self.world.path(commit);
        if !directory.exists() {
            releases::install(commit, &directory);
        }
        directory.join("aurora")
    }

    fn replace_scheduler(&mut self, program: &Path) {
        self.world.kill_scheduler();
        let args = self.world.scheduler_args();
        self.world.start_scheduler_by(program, &args);
        self.world.wait_for_leader();
    }

    fn stop_agent(&mut self) {
        if let Some(mut agent) = self.agent.take() {
            agent.kill().unwrap();
            agent.wait().unwrap();
        }
    }

    fn replace_agent(&mut self, program: &Path) {
        self.stop_agent();
        self.agent = Some(self.world.spawn(program, "agent", &self.world.agent_args()));
    }

    fn replace_both(&mut self, program: &Path) {
        self.stop_agent();
        self.replace_scheduler(program);
        self.replace_agent(program);
    }

    fn agent_log(&self) -> String {
        fs::read_to_string(self.world.path("agent.log")).unwrap()
    }

    fn has_offer(&self) -> bool {
        let (_, offers) = self.world.get("/offers").unwrap();
        offers.contains("\"hostname\"")
    }

    /// Waits until the job's only task has a status.
    fn task(&self, name: &str, status: ScheduleStatus) -> ScheduledTask {
        let mut tasks = Vec::new();
        wait(&format!("{name} to be {status:?}"), || {
            tasks = tasks_with_retries(&self.world);
            tasks.retain(|it| job_of(it) == name);
            tasks.iter().any(|it| status_of(it) == status)
        });
        assert_eq!(tasks.len(), 1, "{tasks:?}");
        tasks.remove(0)
    }

    /// Starts a service, and returns the IDs of its task and its process.
    fn start_service(&self) -> (String, String) {
        let file = self.world.path("pids");
        let line = format!("echo $$ >> {}; exec sleep 1000", file.display());
        call_with_retries(&self.world, &create("web", 1, true, &line), "web");
        wait("the process", || {
            fs::read_to_string(&file).is_ok_and(|it| it.ends_with('\n'))
        });
        self.service()
    }

    /// Returns the IDs of the service's task and process, which must be running and have started only once.
    fn service(&self) -> (String, String) {
        let pid = fs::read_to_string(self.world.path("pids")).unwrap();
        let status = fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
        assert!(!status.contains("zombie"), "{status}");
        (id_of(&self.task("web", Running)), pid)
    }

    /// The agent reports KILLED only if it can read the task's order and checkpoint.
    fn kill_service(&self) {
        call_with_retries(&self.world, &kill("web"), "kill");
        self.task("web", Killed);
    }

    /// Deploys a job file with the client of `program`.
    fn deploy(&self, program: &Path, source: &str) {
        let file = self.world.path("job.aurora");
        fs::write(&file, source).unwrap();
        let template = self.world.client_command(&[]);
        let output = Command::new(program)
            .envs(template.get_envs().filter_map(|(k, v)| Some((k, v?))))
            .args(["deploy", "--yes"])
            .arg(file)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", text(&output));
    }
}

fn old_agent_is_rejected_and_keeps_its_tasks(commit: &str) {
    const REASON: &str = "the agent on 127.0.0.1 is older than 0.9.0, which this scheduler does not support; stop \
                          that agent, upgrade aurora on its host, and start the agent again";
    let mut host = Host::new("old-agent", commit);
    host.replace_both(&host.program(commit));
    let service = host.start_service();

    host.replace_scheduler(Path::new(AURORA));
    wait("the reason in the agent's log", || {
        assert!(!host.has_offer(), "the old agent was accepted");
        host.agent_log().contains(REASON)
    });
    // The agent logs after five seconds, in which it has connected several times.
    let lines = host.world.scheduler_log().matches(REASON).count();
    assert!((1..=2).contains(&lines), "{lines} lines");
    assert_eq!(host.service(), service);

    host.replace_agent(Path::new(AURORA));
    wait("the upgraded agent", || host.has_offer());
    assert_eq!(host.service(), service);
    host.kill_service();
}

#[test]
fn agent_of_0_1_0_is_rejected_and_keeps_its_tasks() {
    old_agent_is_rejected_and_keeps_its_tasks(RELEASE_0_1);
}

#[test]
fn agent_of_0_8_0_is_rejected_and_keeps_its_tasks() {
    old_agent_is_rejected_and_keeps_its_tasks(RELEASE_0_8);
}

fn agent_reports_old_scheduler_and_keeps_its_tasks(commit: &str, message: &str) {
    let mut host = Host::new("old-scheduler", commit);
    host.replace_both(&host.program(commit));
    let service = host.start_service();

    host.replace_agent(Path::new(AURORA));
    wait("the warning", || host.agent_log().contains(message));
    assert_eq!(host.service(), service);

    host.replace_scheduler(Path::new(AURORA));
    wait("the agent", || host.has_offer());
    assert_eq!(host.service(), service);
    assert_eq!(host.agent_log().matches(message).count(), 1);
    host.kill_service();
}

#[test]
fn agent_reports_scheduler_of_0_1_0_and_keeps_its_tasks() {
    let message = "if that scheduler is older than 0.9.0, upgrade it";
    agent_reports_old_scheduler_and_keeps_its_tasks(RELEASE_0_1, message);
}

#[test]
fn agent_reports_scheduler_of_0_8_0_and_keeps_its_tasks() {
    let message = "the leader seems to be older than 0.9.0";
    agent_reports_old_scheduler_and_keeps_its_tasks(RELEASE_0_8, message);
}

#[test]
fn agent_serves_a_0_9_0_leader_at_level_1_through_a_wrapper_and_is_downgraded() {
    let mut host = Host::new("low-level", RELEASE_0_1);
    let (previous, wrapper) = (host.program(RELEASE_0_9), host.world.path("wrapper"));
    let executor = Path::new(AURORA).with_file_name("aurora-executor");
    let script = format!("#!/bin/sh\nexec {} \"$@\"\n", executor.display());
    fs::write(&wrapper, script).unwrap();
    fs::set_permissions(&wrapper, Permissions::from_mode(0o755)).unwrap();
    host.world.flags = vec![format!("-thermos_executor_path={}", wrapper.display())];
    host.replace_scheduler(&previous);
    host.replace_agent(Path::new(AURORA));
    let service = host.start_service();
    call_with_retries(&host.world, &create("exit", 1, false, "exit 3"), "exit");
    let last_event = host.task("exit", Failed).task_events.pop().unwrap();
    assert_eq!(last_event.exit_status, Some(3));
    let peer = format!("--peer=127.0.0.1:{}", host.world.peer_port);
    let key = format!("--key={}", host.world.path("replica.key").display());
    let status = Command::new(&previous)
        .args(["log", "status", &peer, &key])
        .output();
    assert!(text(&status.unwrap()).contains("level    1\n"));

    host.replace_both(&previous);
    wait("the downgraded agent", || host.has_offer());
    assert_eq!(host.service(), service);
    host.kill_service();
    assert!(!host.agent_log().contains("older than"));
}

#[test]
fn leader_of_0_9_0_places_a_short_job_on_the_agent() {
    let mut host = Host::new("short-job", RELEASE_0_9);
    let previous = host.program(RELEASE_0_9);
    host.replace_scheduler(&previous);
    host.replace_agent(Path::new(AURORA));
    wait("the agent", || host.has_offer());
    let (role, port) = (role(), free_port());
    let job = format!(
        "edition = 3
jobs = [Service(role='{role}', name='web', command='exec python3 -m http.server $PORT', expose={port},
  build='true', data=Data('files', path='files'), stop_timeout_secs=5, update_config=UpdateConfig(watch_secs=0))]"
    );
    host.deploy(&previous, &job);
    wait("the port", || is_served(port));
    assert!(!host.agent_log().contains("older than"));
}

fn is_served(port: u16) -> bool {
    exchange(port, b"GET / HTTP/1.0\r\n\r\n").is_ok_and(|it| it.0 == 200)
}

#[test]
fn forwarder_of_0_5_0_is_stopped_and_its_port_is_served() {
    let mut host = Host::new("old-forwarder", RELEASE_0_5);
    let old = host.program(RELEASE_0_5);
    host.replace_both(&old);
    wait("the agent", || host.has_offer());
    let (role, port) = (role(), free_port());
    let job = format!(
        "main = Process(name='main', cmdline='exec python3 -m http.server {{{{thermos.ports[http]}}}}')
jobs = [Service(cluster='local', role='{role}', environment='prod', name='web', expose=[Expose('http', {port})],
  update_config=UpdateConfig(watch_secs=0),
  task=Task(processes=[main], resources=Resources(cpu=0.5, ram=128*MB, disk=16*MB)))]"
    );
    host.deploy(&old, &job);
    wait("the port", || is_served(port));
    let task = id_of(&host.task("web", Running));
    let directory = host.world.path("agent/forwarder");
    let before = processes_below(&directory);
    assert_eq!(before.len(), 1);
    // An open connection would keep a draining forwarder alive.
    let _idle = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();

    host.replace_both(Path::new(AURORA));
    wait("the old forwarder to exit", || {
        !processes_below(&directory).contains(&before[0])
    });
    assert!(is_served(port), "a client was refused");
    assert_eq!(id_of(&host.task("web", Running)), task);
}
