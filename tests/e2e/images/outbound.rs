//! The outbound traffic of images: what is blocked, name servers and TCP keepalive.

use super::image_jobs::{exec, succeed, write_jobs};
use super::private_network::{
    Agent, create, helpers, serve_client_addresses, start_scheduler, wait_for_exec, wait_for_status,
};
use crate::network::remote_clients::{HOST_V4, HOST_V6, Machine, shell};
use aurora_harness::engine::{self, Engine};
use aurora_harness::world::{World, text, wait};
use aurora_testkit::require_program;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};

/// No cloud uses this link-local address.
const MOCK: &str = "169.254.77.7";
const IDLE: &str = "command=['sleep', '600']";

/// Moves the test to a new host with a scheduler, and returns another machine on its network.
fn start(name: &str) -> Option<(Machine, Engine, World)> {
    require_program("nft")?;
    require_program("slirp4netns")?;
    let other = Machine::next_to_new_host()?;
    let engine = engine::start_with_network(name, "--bip=172.31.0.1/24")?;
    Some((other, engine, start_scheduler(name)))
}

fn connects(world: &World, job: &str, address: &str, port: u16) -> bool {
    !exec(
        world,
        job,
        &format!("busybox nc {address} {port} 2>/dev/null; true"),
    )
    .is_empty()
}

#[test]
fn host_and_link_local_addresses_are_blocked_unless_allowed() {
    let Some((other, engine, mut world)) = start("blocked") else {
        return;
    };
    // Tasks have IPv6 if that is the only default route.
    shell(&format!(
        "ip route add {MOCK} dev eth0; ip -6 route add default dev eth0"
    ));
    let serve = || [53, 7000].map(serve_client_addresses);
    other.run(|| shell(&format!("ip address add {MOCK} dev eth0")));
    other.run(serve);
    serve();
    let socket = format!("-docker_socket={}", engine.socket().display());
    world.start_agent_as([world.agent_args(), vec![socket]].concat());
    let image = format!("image='{}', network='private'", engine.name());
    for (job, allowed, host, link_local) in [
        ("default", "", false, false),
        ("both", "network_allow=['host', 'link-local']", true, true),
        ("none", "network_allow=[]", false, false),
        ("host", "network_allow=['host']", true, false),
        ("link", "network_allow=['link-local']", false, true),
    ] {
        create(&world, job, &format!("{image}, {IDLE}, {allowed}"));
        wait_for_exec(&world, job);
        assert!(connects(&world, job, "2001:db8::2", 7000), "{job}");
        let found = ["192.0.2.2", HOST_V4, HOST_V6, MOCK].map(|it| connects(&world, job, it, 7000));
        assert_eq!(found, [true, host, host, link_local], "{job}");
    }
    assert!(connects(&world, "none", MOCK, 53));
    create(
        &world,
        "told",
        &format!("{image}, command=['busybox', 'nc', '{MOCK}', '7000'], network_allow=[]"),
    );
    wait_for_status(
        &world,
        "told",
        "add 'link-local' to the job's network_allow",
    );
    let container = format!(
        "container=Docker(image='{}'), network='private'",
        engine.name()
    );
    create(
        &world,
        "engine",
        &format!("{container}, {IDLE}, network_allow=[]"),
    );
    wait_for_status(&world, "engine", "RUNNING");

    let server =
        "command=['sh', '-c', 'for it in 80 81; do busybox nc -ll -p $it -e echo db & done; wait']";
    let expose = "expose=[Expose('tcp', 8080, target=80, public=True), Expose('same', 7000, target=81, public=True)]";
    create(
        &world,
        "db",
        &format!("{image}, {server}, {expose}, network_allow=[]"),
    );
    for job in ["none", "engine"] {
        wait("the exposed port", || {
            connects(&world, job, "localhost", 8080)
        });
        let found = [53, 7000, 8080].map(|port| connects(&world, job, HOST_V4, port));
        assert_eq!(found, [true, false, true], "{job}");
    }

    shell("ip address add 192.0.2.9/24 dev eth0");
    assert!(connects(&world, "host", "192.0.2.9", 7000));
    wait("the new address", || {
        !connects(&world, "none", "192.0.2.9", 7000)
    });
}

#[test]
fn plan_reports_that_the_hosts_network_blocks_nothing() {
    let world = start_scheduler("unblocked");
    let file = |fields: &str| {
        let job = format!(
            "Service(role='nobody', name='a', image='127.0.0.1:1/a@sha256:' + '0' * 64, {fields})"
        );
        write_jobs(&world, &format!("jobs = [{job}]"))
    };
    for (fields, expected) in [
        ("", true),
        ("network='host'", false),
        ("network='private'", false),
    ] {
        let plan = succeed(&world, &["deploy", "--dry-run", &file(fields)]);
        assert_eq!(plan.contains("To block them"), expected, "{plan}");
    }
    let file = file("network='host', network_allow=['host']");
    let rejected = text(&world.client(&["deploy", "--dry-run", &file]));
    assert!(rejected.contains("needs network='private'"), "{rejected}");
}

#[test]
fn running_images_follow_the_hosts_name_servers() {
    let Some((_other, engine, world)) = start("resolver") else {
        return;
    };
    // Each call provides a new file, as a rename would.
    let replace = |server: &str| {
        let file = world.path(server).display().to_string();
        format!("echo nameserver {server} >{file} && mount --bind {file} /etc/resolv.conf")
    };
    let agent = Agent::start(&world, &replace("192.0.2.200"));
    let processes = "task=Task(processes=[Process(name='p', cmdline='sleep 600')], \
                     resources=Resources(cpu=1, ram=64*MB, disk=64*MB))";
    let jobs = [
        ("private", "private", IDLE, "nameserver 192.0.0.3\n"),
        ("host", "host", IDLE, "nameserver 127.0.0.53\n"),
        ("processes", "host", processes, "nameserver 127.0.0.53\n"),
        ("edited", "private", IDLE, "own\n"),
    ];
    for (job, network, fields, _) in jobs {
        create(
            &world,
            job,
            &format!("image='{}', network='{network}', {fields}", engine.name()),
        );
        wait_for_exec(&world, job);
        assert_eq!(
            exec(&world, job, "cat /etc/resolv.conf"),
            "nameserver 192.0.2.200\n"
        );
    }
    exec(&world, "edited", "echo own >/etc/resolv.conf");
    let (pid, script) = (agent.0.id(), replace("127.0.0.53"));
    shell(&format!("nsenter --mount --target {pid} sh -c '{script}'"));
    for (job, _, _, expected) in jobs {
        wait(job, || {
            exec(&world, job, "cat /etc/resolv.conf") == expected
        });
    }
}

const CLIENT: &str = "
import socket, time
client = socket.create_connection(('192.0.2.2', 7000), 60)
client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
for option, value in (socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 5):
    client.setsockopt(socket.IPPROTO_TCP, option, value)
time.sleep(12)
client.send(b'x')
client.recv(1)
client.recv(1)";

#[test]
fn keepalive_detects_a_dead_peer() {
    let Some((other, engine, mut world)) = start("keepalive") else {
        return;
    };
    world.start_agent();
    create(
        &world,
        "a",
        &format!("image='{}', network='private', {IDLE}", engine.name()),
    );
    wait_for_exec(&world, "a");
    // The image has no program that sets these options, so one of the host joins its network.
    let descriptors = fs::read_dir(format!("/proc/{}/fd", helpers()[0])).unwrap();
    let mut paths = descriptors.map(|it| it.unwrap().path());
    let namespace =
        paths.find(|it| fs::read_link(it).is_ok_and(|it| it.to_string_lossy().starts_with("net:")));
    let listener = other.run(|| TcpListener::bind("0.0.0.0:7000").unwrap());
    let mut client = Command::new("nsenter");
    client.arg(format!("--net={}", namespace.unwrap().display()));
    client
        .args(["python3", "-c", CLIENT])
        .stderr(Stdio::piped());
    let client = client.spawn().unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut accepted = None;
    wait("the client", || {
        accepted = listener.accept().ok();
        accepted.is_some()
    });
    // An idle connection to a live peer survives. The reply acknowledges the byte, so the connection is idle again.
    let mut connection = accepted.unwrap().0;
    connection.read_exact(&mut [0]).unwrap();
    connection.write_all(b"y").unwrap();
    other.run(|| shell("ip address flush dev eth0"));
    let output = text(&client.wait_with_output().unwrap());
    assert!(output.contains("ConnectionResetError"), "{output}");
}
