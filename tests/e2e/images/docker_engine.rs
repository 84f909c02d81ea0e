//! Docker tasks: their user, their parameters, and engines of other versions.

use super::containers;
use super::containers::{last_message, wait_for_terminal_task};
use super::image_jobs::{exec, key, logs, push_app, succeed, write_jobs};
use aurora_harness::engine;
use aurora_harness::job::{id_of, job_of, tasks_with_retries};
use aurora_harness::world::{World, text};
use std::fs;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::thread;

/// Defines `job(name, cmdline, parameters, **fields)`. Without a command line, the job has no processes.
const PRELUDE: &str = "def job(name, cmdline=None, parameters='', **fields):
  pairs = [it.split('=', 1) for it in parameters.split()]
  return Job(cluster='local', role='nobody', environment='devel', name=name,
    container=Docker(image=IMAGE, parameters=[Parameter(name=n, value=v) for n, v in pairs]),
    task=Task(processes=[Process(name='p', cmdline=cmdline)] if cmdline else [],
              resources=Resources(cpu=0.1, ram=64*MB, disk=4*MB)), **fields)";

fn jobs(world: &World, image: &str, list: &str) -> String {
    write_jobs(
        world,
        &format!("IMAGE = {image:?}\n{PRELUDE}\njobs = [{list}]"),
    )
}

/// Runs a job, and returns its output and its last event.
fn run(world: &World, file: &str, name: &str) -> (String, String) {
    succeed(world, &["job", "create", &key(name), file]);
    let reason = last_message(&wait_for_terminal_task(world, name));
    (logs(world, name), reason)
}

#[test]
fn parameters_take_effect_and_the_role_is_the_default_user() {
    let Some(engine) = engine::start("parameters") else {
        return;
    };
    let world = containers::world(
        "parameters",
        &engine,
        &["-allow_docker_parameters=true"],
        &[],
    );
    let list = "job('role'), job('override', user='root'), job('publish', 'true', 'publish=1:2'),
        job('named', 'id -u', 'user=app'),
        job('drop', 'grep CapEff /proc/self/status', 'user=root cap-drop=ALL cap-add=KILL'),
        job('all', 'echo $PWD $(id -G) $HOME $(ulimit -n); grep CapEff /proc/self/status',
            'workdir=/w group-add=audio group-add=7 cap-add=NET_ADMIN env=HOME=/h ulimit=nofile=99 memory=1g')";
    let file = jobs(&world, &push_app(&engine), list);
    for (name, expected) in [
        (
            "role",
            "65534 65534 /tmp /mnt/mesos/sandbox image no-locale default\n",
        ),
        ("named", "777\n"),
        ("drop", "CapEff:\t0000000000000020\n"),
        ("all", "/w 65534 7 29 /h 99\nCapEff:\t0000000000001000\n"),
    ] {
        let (output, reason) = run(&world, &file, name);
        assert_eq!(output, expected, "{name}: {reason}");
    }
    let (_, reason) = run(&world, &file, "override");
    assert!(
        reason.contains("set docker_image_user entrypoint"),
        "{reason}"
    );
    let rejected = text(&world.client(&["job", "create", &key("publish"), &file]));
    assert!(rejected.contains("has no effect"), "{rejected}");
}

#[test]
fn image_user_applies_to_processes_and_cannot_change_the_agents_files() {
    let Some(engine) = engine::start("image-user") else {
        return;
    };
    let world = containers::world("image-user", &engine, &[], &["-docker_image_user=always"]);
    let list = "job('processes', 'id -u; touch made && test $PWD = $HOME && echo sandbox'),
        job('root', user='root', entrypoint=['sleep', '1000'], data=[Data('d', '/d')])";
    let file = jobs(&world, &push_app(&engine), list);
    assert_eq!(run(&world, &file, "processes").0, "777\nsandbox\n");
    succeed(
        &world,
        &["job", "create", "--wait-until=RUNNING", &key("root"), &file],
    );
    let script =
        "id -u; cd $(ls -d /.aurora-* | grep -v lib) && for name in order engine container new; do
        touch $name 2>/dev/null && echo wrote $name; done; touch /d/a sandbox/a
        busybox mknod sandbox/null c 1 3 2>/dev/null && echo device; true";
    assert_eq!(exec(&world, "root", script), "0\n");
    let task = tasks_with_retries(&world)
        .into_iter()
        .find(|it| job_of(it) == "root");
    let directory = world.path("agent/tasks").join(id_of(&task.unwrap()));
    for closed in [directory, world.path("agent-data/nobody/devel/root/0")] {
        let found = fs::metadata(&closed).unwrap();
        assert_eq!(
            (found.uid(), found.mode() & 0o777),
            (0, 0o700),
            "{closed:?}"
        );
    }
}

/// Relays one request and responds like Docker 29: the API version is required, and the `hidden` fields are omitted.
fn relay(mut client: UnixStream, engine: &Path, hidden: &[&str]) -> io::Result<()> {
    let mut start = [0; 12];
    client.read_exact(&mut start)?;
    let line = String::from_utf8_lossy(&start);
    if !line.contains(" /v1.") && line != "GET /version" {
        return client.write_all(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n");
    }
    let mut server = UnixStream::connect(engine)?;
    server.write_all(&start)?;
    let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
    let mut buffer = vec![0; 1 << 16];
    while let length @ 1.. = server.read(&mut buffer)? {
        let response = String::from_utf8_lossy(&buffer[..length]).into_owned();
        let hide = |text: String, name: &&str| {
            text.replace(
                &format!("\"{name}\""),
                &format!("\"{}\"", name.to_lowercase()),
            )
        };
        client.write_all(hidden.iter().fold(response, hide).as_bytes())?;
    }
    Ok(())
}

fn start_proxy(socket: &Path, engine: PathBuf, hidden: &'static [&'static str]) {
    let listener = UnixListener::bind(socket).unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let engine = engine.clone();
            thread::spawn(move || relay(client, &engine, hidden));
        }
    });
}

#[test]
fn disk_limit_holds_without_graph_driver() {
    let Some(engine) = engine::start("containerd") else {
        return;
    };
    // Without the process ID, the agent cannot find the overlay either.
    let cases: [(&str, &[&str]); 2] = [
        ("mount", &["GraphDriver"]),
        ("size", &["GraphDriver", "Pid"]),
    ];
    for (name, hidden) in cases {
        let mut world = World::new(&format!("containerd-{name}"));
        let socket = world.path("docker.sock");
        start_proxy(&socket, engine.socket(), hidden);
        world.flags = vec!["-allowed_container_types=DOCKER".to_owned()];
        world.start_scheduler();
        let flags = [
            format!("-docker_socket={}", socket.display()),
            "-disk_check_interval=1secs".to_owned(),
            "-docker_image_user=always".to_owned(),
        ];
        world.start_agent_as([world.agent_args(), flags.into()].concat());
        world.wait_for_leader();
        let file = jobs(
            &world,
            &engine.name(),
            "job('fill', 'seq 1200000 > /big; sleep 1000')",
        );
        let (_, reason) = run(&world, &file, "fill");
        assert!(reason.contains("Disk"), "{name}: {reason}");
    }
}
