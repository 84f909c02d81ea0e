//! Private networks, images as process 1, privileged targets, and hosts that lack what those need.

use super::containers;
use super::containers::{last_message, wait_for_terminal_task};
use super::image_jobs::{exec, key, logs, succeed, write_jobs};
use aurora_executor::readiness::ipv6_ports;
use aurora_harness::engine;
use aurora_harness::engine::Engine;
use aurora_harness::job::status_of;
use aurora_harness::world::{AURORA, World, text, wait};
use aurora_testkit::{require_program, require_root};
use aurora_thrift::api::ScheduleStatus as S;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The test host's only address besides loopback.
const HOST: &str = "198.51.100.1";

/// Moves the test's thread and its future children to a new network.
fn enter_new_network() -> Option<()> {
    require_root().then_some(())?;
    require_program("ip")?;
    let script = format!("ip link set lo up; ip address add {HOST} dev lo; echo; cat");
    let mut command = Command::new("unshare");
    command.args(["--net", "sh", "-c", &script]);
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let namespace = File::open(format!("/proc/{}/ns/net", child.id())).unwrap();
    child.wait().unwrap();
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).ok()
}

/// An agent in its own mount namespace.
pub(super) struct Agent(pub(super) Child);

impl Agent {
    /// `script` prepares the mounts in the world's directory.
    pub(super) fn start(world: &World, script: &str) -> Self {
        let script = format!("cd {} && {script} && exec \"$@\"", world.dir.display());
        let words = ["--mount", "sh", "-c", &script, "sh", AURORA].map(str::to_owned);
        let args = [words.to_vec(), world.agent_args()].concat();
        Self(world.spawn(Path::new("unshare"), "agent", &args))
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

pub(super) fn start_scheduler(name: &str) -> World {
    let mut world = World::new(name);
    world.flags = vec![
        "-allow_privileged_ports=nobody:443".to_owned(),
        "-allowed_container_types=DOCKER,MESOS".to_owned(),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    world
}

pub(super) fn create(world: &World, name: &str, fields: &str) {
    let job = format!(
        "Job(cluster='local', role='nobody', environment='devel', name='{name}', {fields})"
    );
    let file = write_jobs(world, &format!("jobs = [{job}]"));
    succeed(world, &["job", "create", &key(name), &file]);
}

#[track_caller]
pub(super) fn wait_for_status(world: &World, name: &str, expected: &str) {
    wait(expected, || {
        text(&world.client(&["job", "status", &key(name)])).contains(expected)
    });
}

pub(super) fn wait_for_exec(world: &World, name: &str) {
    let instance = format!("{}/0", key(name));
    wait("the agent", || {
        let output = world.client(&["task", "exec", &instance, "--", "true"]);
        output.status.success()
    });
}

/// Answers every DNS query for an IPv4 address with [`HOST`], at the address of systemd-resolved.
fn serve_dns() {
    let socket = UdpSocket::bind("127.0.0.53:53").unwrap();
    std::thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut buffer) {
            let mut reply = buffer[..length].to_vec();
            reply[2..4].copy_from_slice(&[0x81, 0x80]);
            if reply.ends_with(&[0, 1, 0, 1]) {
                reply[7] = 1;
                reply.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, 198, 51, 100, 1]);
            }
            socket.send_to(&reply, client).unwrap();
        }
    });
}

/// Answers every connection to a port of the host with the client's address.
pub(super) fn serve_client_addresses(port: u16) {
    let listener = TcpListener::bind(("::", port)).unwrap();
    std::thread::spawn(move || {
        while let Ok((mut stream, client)) = listener.accept() {
            writeln!(stream, "{}", client.ip().to_canonical()).unwrap();
        }
    });
}

/// The helper processes in this thread's network.
pub(super) fn helpers() -> Vec<Pid> {
    let own = fs::read_link("/proc/thread-self/ns/net").ok();
    let all = aurora_executor::os::proc::all().unwrap().into_iter();
    let is_helper = |pid: &i32| {
        let name = fs::read_to_string(format!("/proc/{pid}/comm"));
        name.is_ok_and(|it| it == "slirp4netns\n")
            && fs::read_link(format!("/proc/{pid}/ns/net")).ok() == own
    };
    let pids = all.map(|it| it.pid).filter(is_helper);
    pids.map(Pid::from_raw).collect()
}

const INSIDE: &str = "
echo $HOSTNAME $(cat /etc/hostname /proc/sys/kernel/hostname) $(ls /sys/class/net | grep -E 'eth|lo')
busybox hostname -i
busybox nc server.test 7000
for address in 127.0.0.1 192.0.0.2; do busybox nc -w 2 $address 7000 2>/dev/null || echo closed; done";

#[test]
fn private_network_reaches_out_but_not_the_hosts_loopback() {
    let programs = require_program("nft").and_then(|_| require_program("slirp4netns"));
    let Some(helper) = programs.filter(|_| enter_new_network().is_some()) else {
        return;
    };
    let Some(engine) = engine::start("private") else {
        return;
    };
    serve_dns();
    serve_client_addresses(7000);
    let world = start_scheduler("private-network");
    let resolver = "echo nameserver 127.0.0.53 >resolv && mount --bind resolv /etc/resolv.conf";
    let hide = format!("mount --bind /dev/null {}", helper.display());
    let agent = Agent::start(&world, &format!("{resolver} && {hide}"));
    let image = format!("image='{}', network='private'", engine.name());
    let server = "command=['busybox', 'httpd', '-f', '-p', '[::1]:{{thermos.ports[http]}}']";
    let expose = "expose=[Expose('http', 8080, target=80)]";
    create(
        &world,
        "My_web",
        &format!("{image}, {server}, {expose}, network_allow='host'"),
    );
    wait_for_status(&world, "My_web", "private network: install slirp4netns, or");

    let mut install = Command::new("nsenter");
    install.args(["--mount", "--target", &agent.0.id().to_string(), "umount"]);
    assert!(install.arg(helper).status().unwrap().success());
    wait_for_status(&world, "My_web", "RUNNING");
    let mut tasks = fs::read_dir(world.path("agent/tasks")).unwrap();
    let readiness = tasks.next().unwrap().unwrap().path().join("readiness");
    assert_eq!(ipv6_ports(&fs::read(readiness).unwrap()), [80]);
    drop(TcpListener::bind("[::1]:80").unwrap());
    wait_for_status(&world, "My_web", "u'http': 80}");
    let tunnel = world.client(&[
        "task",
        "ssh",
        "-L",
        "8000:http",
        &format!("{}/0", key("My_web")),
    ]);
    assert!(
        text(&tunnel).contains("cannot reach a private network"),
        "{tunnel:?}"
    );

    let fetch = "busybox wget -O- http://localhost:8080/none";
    let console = text(&world.client(&["run", "My_web", "sh", "-c", fetch]));
    assert!(console.contains("404"), "{console}");
    wait("the end of the run", || helpers().len() == 1);

    drop(agent);
    let _agent = Agent::start(&world, resolver);
    wait_for_exec(&world, "My_web");
    let names = "my-web-0 my-web-0 my-web-0 eth0 lo\n127.0.0.1";
    let expected = format!("{names}\n{HOST}\nclosed\nclosed\n");
    assert_eq!(exec(&world, "My_web", INSIDE), expected);

    kill(helpers()[0], Signal::SIGKILL).unwrap();
    let message = last_message(&wait_for_terminal_task(&world, "My_web"));
    assert!(message.contains("has lost its network"), "{message}");

    let process = "Process(name='p', cmdline='busybox nc server.test 7000; env | grep HOSTNAME')";
    let task = format!(
        "task=Task(processes=[{process}], resources=Resources(cpu=1, ram=64*MB, disk=64*MB))"
    );
    create(
        &world,
        "batch",
        &format!("{image}, {task}, network_allow='host'"),
    );
    wait_for_terminal_task(&world, "batch");
    assert_eq!(logs(&world, "batch"), format!("{HOST}\nHOSTNAME=batch-0\n"));
    wait("the helper to exit", || helpers().is_empty());
}

/// Serves the client's address on port 80, after a request to an exposed port that must succeed at once.
const CONTAINER: &str = "busybox nc localhost 8081 </dev/null | grep -c . >$MESOS_SANDBOX/first
exec busybox nc -ll -p 80 -e sh -c 'busybox netstat -tn | grep -c 192.0.0.8'";

fn check_network_parameters(world: &World, engine: &Engine) {
    let publish = "parameters=[Parameter(name='publish', value='80:80')]";
    let job = format!(
        "cluster='local', role='nobody', environment='devel', name='p', container=Docker(image='a', {publish})"
    );
    let file = write_jobs(world, &format!("jobs = [Job({job})]"));
    let rejected = text(&world.client(&["job", "create", &key("p"), &file]));
    assert!(rejected.contains("need network='host'"), "{rejected}");
    let job = job
        .replace("'publish', value='80:80'", "'network', value='bridge'")
        .replace("'a'", &format!("'{}'", engine.name()));
    let file = write_jobs(
        world,
        &format!("jobs = [Service({job}, expose=[Expose('tcp', 8082)])]"),
    );
    let plan = text(&world.client(&["deploy", "--dry-run", &file]));
    assert!(plan.contains("Expose cannot reach"), "{plan}");
}

#[test]
fn docker_container_is_reachable_only_at_its_exposed_ports() {
    let programs = require_program("nft").and_then(|_| require_program("slirp4netns"));
    if programs.and_then(|_| enter_new_network()).is_none() {
        return;
    }
    let Some(engine) = engine::start_with_network("bridge", "--bip=172.31.0.1/24") else {
        return;
    };
    serve_client_addresses(7000);
    let mut world = containers::world(
        "docker-network",
        &engine,
        &[
            "-private_image_networks=true",
            "-allow_docker_parameters=true",
        ],
        &[],
    );
    let image = format!(
        "container=Docker(image='{}'), network_allow='host'",
        engine.name()
    );
    let read = |address: &str| {
        io::read_to_string(TcpStream::connect_timeout(
            &address.parse().unwrap(),
            Duration::from_secs(1),
        )?)
    };
    for (name, port, script) in [
        ("db", 8081, "exec busybox nc -ll -p 80 -e echo db"),
        ("web", 8080, CONTAINER),
    ] {
        let fields =
            format!("command=['sh', '-c', {script:?}], expose=[Expose('tcp', {port}, target=80)]");
        create(&world, name, &format!("{image}, {fields}"));
        wait_for_status(&world, name, "RUNNING");
    }
    check_network_parameters(&world, &engine);
    let inside = format!(
        "busybox hostname; cat $MESOS_SANDBOX/first; busybox nc localhost 8081; busybox nc {HOST} 7000"
    );
    let check = |world: &World| {
        assert_ne!(
            read("127.0.0.1:8080")
                .unwrap()
                .trim()
                .parse::<u32>()
                .unwrap(),
            0
        );
        assert_eq!(
            read("172.31.0.3:80").unwrap_err().kind(),
            io::ErrorKind::TimedOut
        );
        assert_eq!(exec(world, "web", &inside), "web-0\n1\ndb\n172.31.0.3\n");
    };
    check(&world);
    world.kill_agent();
    let socket = format!("-docker_socket={}", engine.socket().display());
    world.start_agent_as([world.agent_args(), vec![socket]].concat());
    wait_for_exec(&world, "web");
    check(&world);
}

/// Pushes an image whose entrypoint runs its `/init`, which prints its PID and runs its arguments.
fn push_image_with_init(engine: &Engine) -> String {
    fs::write(
        engine.dir.join("init"),
        "#!/bin/sh\necho pid $$\nexec \"$@\"\n",
    )
    .unwrap();
    let mut tar = Command::new("tar");
    tar.args(["-c", "--mode=755", "init"])
        .current_dir(&engine.dir);
    let config = json!({"Entrypoint": ["env", "/init"], "Cmd": ["true"]});
    engine.push_with_layer("init", &tar.output().unwrap().stdout, &config);
    format!("image='{}:init', network='host'", engine.image.0)
}

#[test]
fn image_with_an_init_system_is_process_1() {
    let Some(engine) = engine::start("init") else {
        return;
    };
    let image = push_image_with_init(&engine);
    let mut world = start_scheduler("process-1");
    world.start_agent();
    for (name, fields, expected) in [
        ("detected", "", true),
        ("refused", "init=True", false),
        ("wrapped", "entrypoint=['sh', '/init']", true),
    ] {
        create(&world, name, &format!("{image}, {fields}"));
        let task = wait_for_terminal_task(&world, name);
        assert_eq!(status_of(&task), S::Finished, "{}", last_message(&task));
        assert_eq!(logs(&world, name) == "pid 1\n", expected, "{name}");
    }

    let forced = "network='host', command=['sh', '-c', 'echo pid $$'], init=False";
    create(
        &world,
        "forced",
        &format!("image='{}', {forced}", engine.name()),
    );
    wait_for_terminal_task(&world, "forced");
    assert_eq!(logs(&world, "forced"), "pid 1\n");

    let check = "ShellHealthChecker(shell_command='grep -q trap /proc/1/cmdline && test -e /up')";
    let check = format!(
        "HealthCheckConfig(health_checker=HealthCheckerConfig(shell={check}), interval_secs=0.2, timeout_secs=60)"
    );
    let common = format!("{image}, health_check_config={check}, stop_timeout_secs=600");
    let server = "trap 'sleep 0.2; echo stopped; exit' TERM; touch /up; sleep 600 & wait";
    // The second process 1 has no handler for the signal.
    for (name, script) in [
        ("handler", server.to_owned()),
        ("wrapper", format!("({server}); sleep 600; true")),
    ] {
        let command = format!("command=['sh', '-c', {script:?}]");
        create(&world, name, &format!("{common}, {command}"));
        wait_for_status(&world, name, "RUNNING");
        let inside =
            "test -c /proc/keys && cat /proc/1/comm; grep -c ' /proc/sys proc ro' /proc/$$/mounts";
        assert_eq!(exec(&world, name, inside), "sh\n2\n");
        succeed(&world, &["job", "killall", &key(name)]);
        wait_for_terminal_task(&world, name);
        assert_eq!(logs(&world, name), "pid 1\nstopped\n", "{name}");
    }
}

#[test]
fn process_1_restarts_without_a_leader() {
    let Some(engine) = engine::start("init-restart") else {
        return;
    };
    let mut world = start_scheduler("process-1-restart");
    world.start_agent();
    let command = "['sh', '-c', 'echo pid $$; test -e /ran && exec sleep 600; touch /ran; \
                   until test -e $MESOS_SANDBOX/crash; do sleep 0.05; done; exit 1']";
    let image = format!("image='{}', network='host', init=False", engine.name());
    create(
        &world,
        "web",
        &format!("{image}, service=True, command={command}"),
    );
    wait_for_exec(&world, "web");
    world.kill_scheduler();
    let tasks = fs::read_dir(world.path("agent/tasks")).unwrap();
    let sandbox = tasks.last().unwrap().unwrap().path().join("sandbox");
    fs::write(sandbox.join("sandbox/crash"), "").unwrap();
    let second = sandbox.join(".logs/main/1/stdout");
    wait("the restart", || {
        fs::read_to_string(&second).is_ok_and(|it| it == "pid 1\n")
    });
}

#[test]
fn tasks_start_at_different_pids_in_a_system_container() {
    let Some(engine) = engine::start("pids") else {
        return;
    };
    let world = start_scheduler("container-pids");
    let _agent = Agent::start(&world, "mount --bind -o ro /proc/sys /proc/sys");
    let image = format!("image='{}', network='host'", engine.name());
    for (name, fields) in [("isolated", "isolate=True"), ("image", &image)] {
        // The PID of a child, as most programs have a wrapper.
        let command = r#"'sh -c "echo pid \\$\\$"; true'"#;
        create(
            &world,
            name,
            &format!("{fields}, instances=4, command={command}"),
        );
        let mut pids = Vec::new();
        wait("all PIDs", || {
            let output = text(&world.client(&["logs", "--history", &key(name)]));
            let lines = output.lines().filter_map(|it| it.split_once("pid "));
            pids = lines.map(|it| it.1.to_owned()).collect();
            pids.len() == 4
        });
        assert!(pids.iter().any(|it| *it != pids[0]), "{name}: {pids:?}");
    }
}

#[test]
fn image_waits_for_a_host_that_can_run_it() {
    if !require_root() {
        return;
    }
    let world = start_scheduler("no-id-mapping");
    let _agent = Agent::start(
        &world,
        "mkdir -p agent/images && mount -t ramfs store agent/images",
    );
    create(&world, "a", "image='127.0.0.1:1/a', network='host'");
    wait_for_status(
        &world,
        "a",
        "Host 127.0.0.1: cannot create an ID-mapped mount",
    );
    let job = "Service(cluster='local', role='nobody', environment='devel', name='b', image='127.0.0.1:1/a@sha256:' + '0' * 64)";
    let file = write_jobs(&world, &format!("jobs = [{job}]"));
    let plan = text(&world.client(&["deploy", "--dry-run", &file]));
    assert!(plan.contains("cannot create an ID-mapped mount"), "{plan}");
    let report = succeed(&world, &["doctor"]);
    assert!(
        report.contains("Cause: cannot create an ID-mapped mount"),
        "{report}"
    );
}

const BIND: &str = "
import socket, time
def bind(port, kind):
    try: s = socket.socket(type=kind); s.bind(('', port)); return s
    except PermissionError: return None
all = [bind(port, kind) for port in (443, 444) for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)]
print([bool(it) for it in all], 'NoNewPrivs:\\t0' in open('/proc/self/status').read(), flush=True)
all[0].listen(); time.sleep(600)";

#[test]
fn process_binds_its_privileged_target_and_no_other() {
    if enter_new_network().is_none() {
        return;
    }
    let mut world = start_scheduler("privileged-target");
    world.start_agent();
    let script = world.path("bind.py");
    fs::write(&script, BIND).unwrap();
    let cmdline = format!(
        "/usr/bin/python3 {}; : {{{{thermos.ports[https]}}}}",
        script.display()
    );
    let resources = "Resources(cpu=1, ram=64*MB, disk=64*MB)";
    let task =
        format!("Task(processes=[Process(name='p', cmdline='{cmdline}')], resources={resources})");
    create(
        &world,
        "edge",
        &format!("task={task}, expose=[Expose('https', 443, target=443)]"),
    );
    wait("the output", || !logs(&world, "edge").is_empty());
    assert_eq!(logs(&world, "edge"), "[True, True, False, False] True\n");
    wait_for_status(&world, "edge", "RUNNING");
}
