//! Exposed ports: the forwarder under load, its supervision, and the ports that a job may not have.

use crate::hosts::commands::{agent, wait_for};
use aurora_harness::world::{
    AURORA, WAIT_TIMEOUT, World, free_port, processes_below, role, text, wait,
};
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::Mode;
use nix::unistd::{Pid, mkfifo};
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Has no graceful shutdown, so a request that is in flight at the stop signal fails.
const SERVER: &str = r#"
import http.server, sys, time
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    def do_GET(self):
        time.sleep(0.02)
        self.wfile.write(b'HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n%s\n' % sys.argv[2].encode())
    do_POST = do_GET
http.server.ThreadingHTTPServer(('127.0.0.1', int(sys.argv[1])), Handler).serve_forever()
"#;

/// Writes the file of a one-instance job, and returns its key and path.
fn job(world: &World, name: &str, version: &str, expose: &str) -> [String; 2] {
    let (server, file, role) = (world.path("server.py"), world.path("job.aurora"), role());
    fs::write(&server, SERVER).unwrap();
    let command = format!(
        "exec python3 {} {{{{thermos.ports[http]}}}} {version}",
        server.display()
    );
    let text = format!(
        "jobs = [Service(cluster='local', role='{role}', environment='prod', name='{name}',
           expose=[Expose('http', {expose}, check='/')], update_config=UpdateConfig(watch_secs=1),
           task=Task(processes=[Process(name='main', cmdline='{command}')],
                     resources=Resources(cpu=0.5, ram=128*MB, disk=16*MB)))]"
    );
    fs::write(&file, text).unwrap();
    [
        format!("local/{role}/prod/{name}"),
        file.display().to_string(),
    ]
}

#[track_caller]
fn succeed(world: &World, args: &[&str]) -> String {
    let output = world.client(args);
    assert!(output.status.success(), "{args:?}: {}", text(&output));
    text(&output)
}

#[track_caller]
fn fail(world: &World, args: &[&str], expected: &str) {
    let output = world.client(args);
    let text = text(&output);
    assert!(
        !output.status.success() && text.contains(expected),
        "{args:?}: {text}"
    );
}

fn deploy(world: &World, version: &str, expose: &str) {
    let [key, file] = job(world, "web", version, expose);
    succeed(world, &["update", "start", "--wait", &key, &file]);
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn connect(host: &str, port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect((host, port))?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Returns the server's version.
    fn request(&mut self) -> io::Result<String> {
        self.0
            .get_mut()
            .write_all(b"POST / HTTP/1.1\r\nContent-Length: 0\r\n\r\n")?;
        let body = (&mut self.0).lines().nth(3);
        body.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))
    }
}

fn request(host: &str, port: u16) -> io::Result<String> {
    Client::connect(host, port)?.request()
}

/// One client with a single keep-alive connection, and one that connects for each request.
struct Load {
    is_stopped: Arc<AtomicBool>,
    threads: Vec<(Arc<AtomicUsize>, JoinHandle<()>)>,
}

impl Load {
    fn start(port: u16) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let start = |keeps_alive: bool| {
            let count = Arc::new(AtomicUsize::new(0));
            let (is_stopped, responses) = (Arc::clone(&is_stopped), Arc::clone(&count));
            let thread = thread::spawn(move || {
                let mut client = Client::connect("127.0.0.1", port).unwrap();
                while !is_stopped.load(Ordering::Relaxed) {
                    client.request().unwrap();
                    responses.fetch_add(1, Ordering::Relaxed);
                    if !keeps_alive {
                        client = Client::connect("127.0.0.1", port).unwrap();
                    }
                }
            });
            (count, thread)
        };
        let threads = vec![start(true), start(false)];
        Self {
            is_stopped,
            threads,
        }
    }

    /// Waits until both clients have had further responses.
    fn check(&self, during: &str) {
        for (count, thread) in &self.threads {
            let before = count.load(Ordering::Relaxed);
            wait(during, || {
                assert!(!thread.is_finished(), "a request failed during {during}");
                count.load(Ordering::Relaxed) > before + 2
            });
        }
    }

    fn stop(self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.threads
            .into_iter()
            .for_each(|(_, thread)| thread.join().unwrap());
    }
}

fn forwarders(work_dir: &Path) -> Vec<u32> {
    processes_below(&work_dir.join("forwarder"))
}

fn signal(pid: u32, signal: Signal) {
    kill(Pid::from_raw(pid.cast_signed()), signal).unwrap();
}

/// Replaces the agent's executor as a package upgrade does.
fn install_executor(world: &World) {
    fs::copy(env!("CARGO_BIN_EXE_aurora-executor"), world.path("new")).unwrap();
    fs::rename(world.path("new"), world.path("aurora-executor")).unwrap();
}

fn restart_agent(world: &mut World) {
    let mut args = world.agent_args();
    args.push(format!(
        "-executor_path={}",
        world.path("aurora-executor").display()
    ));
    world.kill_agent();
    world.start_agent_as(args);
}

#[test]
fn no_request_fails_during_updates_restarts_and_an_upgrade() {
    let mut world = World::new("expose");
    let work_dir = world.path("agent");
    install_executor(&world);
    world.start_scheduler();
    restart_agent(&mut world);
    world.wait_for_leader();
    let port = free_port();
    deploy(&world, "v1", &port.to_string());
    assert_eq!(request("localhost", port).unwrap(), "v1");
    assert!(request("127.0.0.2", port).is_err(), "not public");
    let [first] = forwarders(&work_dir)[..] else {
        panic!("{:?}", forwarders(&work_dir));
    };
    assert_ne!(fs::metadata(format!("/proc/{first}")).unwrap().uid(), 0);

    let load = Load::start(port);
    deploy(&world, "v2", &format!("{port}, public=True"));
    load.check("an update to a public port");
    assert_eq!(request("127.0.0.2", port).unwrap(), "v2");

    world.kill_scheduler();
    world.kill_agent();
    load.check("an outage of both daemons");
    install_executor(&world);
    restart_agent(&mut world);
    wait("the new forwarder", || forwarders(&work_dir).len() == 2);
    load.check("an upgrade");

    // The keep-alive client is still connected to the old forwarder, which must receive the new route.
    world.start_scheduler();
    world.wait_for_leader();
    deploy(&world, "v3", &port.to_string());
    load.check("an update to a private port");
    assert!(
        request("127.0.0.2", port).is_err(),
        "the port must no longer be public"
    );
    load.stop();
    wait("the old forwarder to exit", || {
        !forwarders(&work_dir).contains(&first)
    });

    world.kill_scheduler();
    for is_agent_down in [false, true] {
        if is_agent_down {
            world.kill_agent();
        }
        let old = forwarders(&work_dir);
        signal(old[0], Signal::SIGKILL);
        if is_agent_down {
            restart_agent(&mut world);
        }
        wait("a new forwarder", || {
            forwarders(&work_dir).iter().any(|it| *it != old[0])
        });
        assert_eq!(request("127.0.0.1", port).unwrap(), "v3");
    }

    world.start_scheduler();
    world.wait_for_leader();
    succeed(
        &world,
        &["job", "killall", &format!("local/{}/prod/web", role())],
    );
    wait("the forwarder to exit", || forwarders(&work_dir).is_empty());
    TcpListener::bind(("127.0.0.1", port)).unwrap();
}

/// Deploys the job `web` after replacing strings in its file. Returns whether that succeeded, and the output.
fn deploy_edited(
    world: &World,
    version: &str,
    port: u16,
    edits: &[(&str, &str)],
    options: &[&str],
) -> (bool, String) {
    let [_, file] = job(world, "web", version, &port.to_string());
    let edit = |text: String, (old, new): &(&str, &str)| text.replace(old, new);
    let edited = edits.iter().fold(fs::read_to_string(&file).unwrap(), edit);
    fs::write(&file, edited).unwrap();
    let output = world.client(&[&["deploy", &file], options].concat());
    (output.status.success(), text(&output))
}

#[test]
fn overlap_hides_a_broken_release_from_clients() {
    const OVERLAP: (&str, &str) = ("watch_secs=1", "watch_secs=1, overlap=True");
    let mut world = World::new("overlap");
    world.start_all();
    let (port, key) = (free_port(), format!("local/{}/prod/web", role()));
    deploy(&world, "v1", &port.to_string());
    let plan = |edits: &[_]| deploy_edited(&world, "v2", port, edits, &["--dry-run"]).1;
    let with_data = ("expose=", "data=[Data('db')], expose=");
    let too_large = ("ram=128*MB", "ram=65500*MB");
    let announced = ("expose=", "announce=Announcer(), expose=");
    for (plan, line) in [
        (plan(&[]), "UpdateConfig(overlap=True) avoids that"),
        (plan(&[OVERLAP, with_data]), "no overlap, because two tasks"),
        (plan(&[OVERLAP, too_large]), "no overlap, because the hosts"),
        (plan(&[OVERLAP, announced]), "if the cluster uses ZooKeeper"),
    ] {
        assert!(plan.contains(line), "{plan}");
    }
    let active = || {
        let output = world.client(&["job", "status", &key, "--json"]);
        let jobs: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        jobs[0]["active"].as_array().unwrap().clone()
    };
    let (before, load) = (active(), Load::start(port));

    let never_ready = [
        OVERLAP,
        ("exec python3", "echo broken; exec sleep 600;"),
        (
            "expose=",
            "health_check_config=HealthCheckConfig(ready_timeout_secs=2), expose=",
        ),
    ];
    let (is_deployed, output) = deploy_edited(&world, "v2", port, &never_ready, &[]);
    assert!(
        !is_deployed && output.contains("was rolled back"),
        "{output}"
    );
    assert!(!output.contains("stops first"), "{output}");
    load.check("a release that never becomes ready");
    assert_eq!(active(), before, "the old task must be untouched");
    let logs = succeed(&world, &["task", "logs", &key]);
    assert!(!logs.contains("broken"), "{logs}");

    let (is_deployed, output) = deploy_edited(&world, "v3", port, &[OVERLAP], &[]);
    assert!(is_deployed, "{output}");
    load.check("a good release");
    assert_eq!(request("localhost", port).unwrap(), "v3");
    assert_eq!(active().len(), 1);
    load.stop();

    succeed(&world, &["job", "scale", &key, "2"]);
    let two = ("expose=", "instances=2, expose=");
    let batch = ("watch_secs=1", "watch_secs=1, batch_size=2");
    assert!(!plan(&[two]).contains("interrupts"));
    assert!(plan(&[two, batch]).contains("all instances stop in one batch"));
}

#[test]
fn task_serves_until_a_slow_agent_has_removed_its_route() {
    let world = crate::deploy::plans::started("expose-slow-agent");
    let port = free_port();
    deploy(&world, "v1", &port.to_string());
    // Stands in for a slow disk: the agent cannot store a route table until this pipe is opened.
    let pipe = world.path("agent/forwarder/routes.new");
    wait("the pipe", || mkfifo(&pipe, Mode::S_IRWXU).is_ok());
    let [other, file] = job(&world, "other", "v1", &free_port().to_string());
    succeed(&world, &["job", "create", &other, &file]);
    // The leader may delay that job's table by 0.2 seconds.
    thread::sleep(Duration::from_millis(300));
    let key = format!("local/{}/prod/web", role());
    thread::scope(|scope| {
        scope.spawn(|| succeed(&world, &["job", "killall", &key]));
        wait("the kill", || {
            succeed(&world, &["job", "status", &key]).contains("KILL")
        });
        // A task without connections would have stopped by now.
        thread::sleep(Duration::from_millis(800));
        let reply = request("localhost", port);
        let _reader = fs::File::options().read(true).write(true).open(&pipe);
        assert_eq!(reply.unwrap(), "v1");
        wait("the port to close", || {
            Client::connect("localhost", port).is_err()
        });
    });
    let log = fs::read_to_string(world.path("agent.log")).unwrap();
    assert!(!log.contains("may still send it clients"), "{log}");
}

#[test]
fn host_applies_readiness_without_a_leader() {
    let mut world = World::new("own-readiness");
    world.start_all();
    let port = free_port();
    // Each instance responds with its number, and is unready while its sandbox has a file.
    let server = world.path("flaky.py");
    let sick = "        if __import__('os').path.exists('sick') and self.command == 'GET': return self.send_error(503)";
    fs::write(&server, SERVER.replace("        time.sleep(0.02)", sick)).unwrap();
    let fields = "instances=2, health_check_config=HealthCheckConfig(interval_secs=0.1, timeout_secs=60,
        max_consecutive_failures=100000, health_checker=HealthCheckerConfig(shell=ShellHealthChecker(
        shell_command='test ! -e unhealthy'))), expose=";
    let edits = [("server.py", "flaky.py"), ("expose=", fields)];
    let (is_deployed, output) = deploy_edited(&world, "i{{mesos.instance}}", port, &edits, &[]);
    assert!(is_deployed, "{output}");
    let tasks = fs::read_dir(world.path("agent/tasks")).unwrap();
    let sandboxes = Vec::from_iter(tasks.map(|it| it.unwrap().path().join("sandbox")));
    let serving = || BTreeSet::from_iter((0..4).map(|_| request("127.0.0.1", port).unwrap())).len();
    let toggle = |steps: &[(usize, &str, usize)]| {
        for &(task, name, count) in steps {
            let file = sandboxes[task].join(name);
            fs::remove_file(&file)
                .or_else(|_| fs::write(&file, ""))
                .unwrap();
            wait(&format!("{count} after {name} on {task}"), || {
                serving() == count
            });
        }
    };
    // A task with a tolerated failure of its health check serves only while no other one is ready.
    let tolerated = [
        (0, "unhealthy", 1),
        (1, "unhealthy", 2),
        (0, "sick", 1),
        (0, "sick", 2),
        (0, "unhealthy", 1),
        (1, "unhealthy", 2),
    ];
    wait("both routes", || serving() == 2);
    toggle(&tolerated);
    world.kill_scheduler();
    toggle(&[(0, "sick", 1), (0, "sick", 2)]);
    toggle(&tolerated[..2]);
}

#[test]
fn service_keeps_its_port_if_the_new_one_is_in_use() {
    let mut world = World::new("port-move");
    world.start_all();
    let (old, new) = (free_port(), free_port());
    deploy(&world, "v1", &old.to_string());
    let other_program = TcpListener::bind(("127.0.0.1", new)).unwrap();
    let load = Load::start(old);
    let (is_deployed, output) = deploy_edited(&world, "v2", new, &[], &[]);
    assert!(
        !is_deployed && output.contains("no host can listen"),
        "{output}"
    );
    load.check("the rejected move");
    load.stop();
    drop(other_program);
    deploy(&world, "v2", &new.to_string());
    assert_eq!(request("127.0.0.1", new).unwrap(), "v2");
}

#[test]
fn job_takes_its_port_back_from_the_forwarder() {
    let mut world = World::new("port-back");
    world.start_all();
    let port = free_port();
    let [key, file] = job(&world, "web", "v1", &port.to_string());
    let exposing = fs::read_to_string(&file).unwrap();
    let first = exposing.replace("name='web',", "name='web', instances=2,");
    fs::write(&file, first).unwrap();
    succeed(&world, &["deploy", &file]);
    let listening = exposing.replace("{{thermos.ports[http]}} v1", &format!("{port} v2"));
    let expose = format!("expose=[Expose('http', {port}, check='/')],");
    fs::write(&file, listening.replace(&expose, "")).unwrap();
    // The other instance keeps the route.
    succeed(
        &world,
        &["update", "start", "--wait", &format!("{key}/0"), &file],
    );
    wait("the new version", || {
        request("127.0.0.1", port).is_ok_and(|it| it == "v2")
    });
}

#[test]
fn conflicting_and_blocked_ports_are_reported() {
    let mut world = World::new("ports");
    world
        .flags
        .push(format!("-allow_privileged_ports={}:443", role()));
    world.start_all();
    let port = free_port();
    let other_program = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let [_, file] = job(&world, "web", "v1", &port.to_string());
    let blocked = format!("port {port}, on which no host can listen (127.0.0.1: another program");
    fail(&world, &["deploy", &file], &blocked);
    // The other program restarts, and takes longer than the agent's retry interval.
    drop(other_program);
    let stopped = aurora_harness::world::now();
    wait("the restart", || {
        assert!(TcpStream::connect(("127.0.0.1", port)).is_err());
        stopped.elapsed().as_secs() >= 2
    });
    succeed(&world, &["deploy", &file]);
    assert_eq!(request("127.0.0.1", port).unwrap(), "v1");

    for (port, expected) in [
        (port, format!("already exposed by job {}/prod/web", role())),
        (
            80,
            format!("set allow_privileged_ports {0}:80,{0}:443", role()),
        ),
        (31_500, "assigns ports 31000-3".to_owned()),
        (world.peer_port, "the scheduler listens on it".to_owned()),
        (
            world.observer_port,
            "the agent on 127.0.0.1 listens on it".to_owned(),
        ),
    ] {
        let [key, file] = job(&world, "other", "v1", &port.to_string());
        fail(&world, &["deploy", "--dry-run", &file], &expected);
        fail(&world, &["job", "create", &key, &file], &expected);
    }
    let [_, file] = job(&world, "other", "v1", "443");
    succeed(&world, &["deploy", "--dry-run", &file]);

    // A stopped job releases its port to its own role, and cannot reclaim it.
    succeed(&world, &["job", "stop", "web"]);
    let [_, file] = job(&world, "other", "v2", &port.to_string());
    wait("the port to be released", || {
        world
            .client(&["deploy", "--dry-run", &file])
            .status
            .success()
    });
    succeed(&world, &["deploy", &file]);
    fail(&world, &["job", "start", "web"], "already exposed by job");
    assert_eq!(request("127.0.0.1", port).unwrap(), "v2");
}

#[test]
fn second_agent_on_host_takes_over_port() {
    let mut world = World::new("takeover");
    world.start_scheduler();
    // This agent has no capacity for the task, so it forwards to the other one.
    let work_dir = world.path("first");
    let mut args = world.agent_args();
    let replaced = ["-work_dir", "-observer_port", "-resources", "-hostname"];
    args.retain(|it| !replaced.iter().any(|flag| it.starts_with(flag)));
    args.extend([
        format!("-work_dir={}", work_dir.display()),
        "-observer_port=0".to_owned(),
        "-resources=cpus:0.1;mem:64;disk:64;ports:[32001-32002]".to_owned(),
        "-hostname=localhost".to_owned(),
        "-kill_tasks_on_exit=true".to_owned(),
    ]);
    let mut first = world.spawn(Path::new(AURORA), "first", &args);
    world.wait_for_leader();
    let port = free_port();
    let [key, file] = job(&world, "web", "v1", &port.to_string());
    succeed(&world, &["update", "start", &key, &file]);
    wait("the first forwarder", || forwarders(&work_dir).len() == 1);
    world.start_agent();
    wait("the blocked port", || {
        crate::deploy::plans::status_text(&world).contains("is not forwarded")
    });
    assert!(succeed(&world, &["deploy", &file]).contains("is not forwarded"));
    let mut client = Client::connect("127.0.0.1", port).unwrap();
    assert_eq!(client.request().unwrap(), "v1");

    // As on Ctrl-C of quickstart, an open connection does not keep the forwarder alive.
    signal(first.id(), Signal::SIGTERM);
    first.wait().unwrap();
    wait("the first forwarder to exit", || {
        forwarders(&work_dir).is_empty()
    });
    wait("the second forwarder", || {
        request("127.0.0.1", port).is_ok()
    });
}

#[test]
fn drain_and_doctor_report_the_public_ports_of_a_drained_host() {
    let mut world = World::new("expose-drained");
    world.start_all();
    let port = free_port();
    deploy(&world, "v1", &port.to_string());
    let spare = agent(&world, "spare", world.peer_port);
    let drain = || succeed(&world, &["host", "drain", "spare"]);
    let doctor = || text(&world.client(&["doctor"]));
    assert!(!drain().contains("public ports"), "the port is private");

    deploy(&world, "v2", &format!("{port}, public=True"));
    let (_, page) = world.get("/agents/spare?do=drain").unwrap();
    let admin = succeed(
        &world,
        &["admin", "sla_host_drain", "local", "--hosts=spare"],
    );
    for output in [drain(), admin, page] {
        assert!(
            output.contains(&format!("public ports ({port})")),
            "{output}"
        );
    }
    let note = "requests to drained host spare can fail";
    assert!(!doctor().contains(note), "its agent is connected");

    drop(spare);
    wait_for(&world, "spare", "/agent/connected", &false.into());
    let report = doctor();
    let is_noted = report
        .lines()
        .any(|it| it.contains("NOTE") && it.contains(note));
    assert!(is_noted, "{report}");
    let plan = |expose: &str| {
        let [_, file] = job(&world, "web", "v3", expose);
        text(&world.client(&["deploy", &file, "--dry-run"]))
    };
    assert!(plan(&format!("{port}, public=True")).contains(note));
    assert!(!plan(&port.to_string()).contains(note));

    succeed(&world, &["host", "activate", "spare"]);
    assert!(!doctor().contains(note), "the host is in service");

    succeed(&world, &["host", "remove", "spare"]);
    let output = succeed(&world, &["host", "drain", "127.0.0.1"]);
    assert!(!output.contains("public ports"), "the only host: {output}");
}

#[test]
fn deploy_and_doctor_name_an_open_port_that_the_job_does_not_declare() {
    let mut world = World::new("expose-undeclared");
    world.start_all();
    let (port, local, open) = (free_port(), free_port(), free_port());
    let program = format!(
        "import os, socket, time; \
         addresses = [('127.0.0.1', {local}), ('', {open}), ('', int(os.environ['PORT']))]; \
         servers = [socket.create_server(it) for it in addresses]; \
         time.sleep(600)"
    );
    let deploy = |exposed: &str| {
        let source = format!(
            "jobs = [Service(role='{}', name='cache', command='exec python3 -c \"$CODE\"', env={{'CODE': {program:?}, \
             'PORT': '{{{{thermos.ports[tcp]}}}}'}}, expose=[Expose('tcp', {port}), {exposed}], \
             update_config=UpdateConfig(watch_secs=1))]",
            role()
        );
        fs::write(world.path("cache.aurora"), source).unwrap();
        succeed(
            &world,
            &["deploy", world.path("cache.aurora").to_str().unwrap()],
        )
    };
    let note = format!("listens on {open}, which its job does not expose");
    for output in [deploy(""), text(&world.client(&["doctor"]))] {
        assert!(output.contains(&note), "{output}");
    }
    let output = deploy(&format!("Expose('admin', {open}, target={open})"));
    assert!(!output.contains("does not expose"), "{output}");
    let source = fs::read_to_string(world.path("cache.aurora")).unwrap();
    let named = source
        .replace("'PORT': ", "'ADMIN': '{{thermos.ports[other]}}', 'PORT': ")
        .replace(&format!("('', {open})"), "('', int(os.environ['ADMIN']))");
    fs::write(
        world.path("cache.aurora"),
        named.replace(&format!("Expose('admin', {open}, target={open})"), ""),
    )
    .unwrap();
    let output = succeed(
        &world,
        &["deploy", world.path("cache.aurora").to_str().unwrap()],
    );
    assert!(output.contains("add Expose('other', PORT)"), "{output}");
}
