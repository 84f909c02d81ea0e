//! The exposed ports of jobs that have no tasks.

use crate::deploy::plans::{key, run, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::{World, exchange, free_port, role, wait};
use std::io::ErrorKind;
use std::net::TcpStream;
use std::process::Command;

fn deploy(world: &World, kind: &str, fields: &str) {
    let common = format!(
        "role='{}', command='exec python3 -m http.server $PORT'",
        role()
    );
    let settings = "update_config=UpdateConfig(watch_secs=1)";
    let source = format!("jobs = [{kind}({common}, {settings}, {fields})]");
    run(
        world,
        &format!("deploy --yes {}", write_jobs(world, &source)),
        0,
    );
}

fn is_refused(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port))
        .is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused)
}

fn can_listen(port: u16) -> bool {
    // Both options to share a port, as another user if possible.
    let listen = format!(
        "import os, socket\nif os.getuid() == 0: os.setuid(65534)\n\
         socket.create_server(('127.0.0.1', {port}), reuse_port=True)"
    );
    let output = Command::new("python3").args(["-c", &listen]).output();
    output.unwrap().status.success()
}

/// Whether the agent has bound the port. Binding it here could take it first.
fn is_marked(port: u16) -> bool {
    let sockets = std::fs::read_to_string("/proc/net/unix").unwrap();
    sockets
        .lines()
        .any(|it| it.ends_with(&format!("@aurora-port-{port}")))
}

fn await_held(port: u16) {
    wait("the port to close", || is_refused(port));
    assert!(!can_listen(port));
}

fn await_served(port: u16) {
    wait("a response", || {
        exchange(port, b"GET / HTTP/1.0\r\n\r\n").is_ok()
    });
}

#[test]
fn port_stays_bound_until_its_job_is_removed() {
    let (mut world, port, web) = (started("kept-port"), free_port(), key("web"));
    deploy(&world, "Service", &format!("name='web', expose={port}"));
    run(&world, &format!("stop {web}"), 0);
    await_held(port);
    world.kill_agent();
    await_held(port);
    world.start_agent();
    run(&world, &format!("start {web}"), 0);
    await_served(port);
    run(&world, &format!("scale {web} 0"), 0);
    await_held(port);
    // The role may give the port to another of its jobs, even to one that binds it itself.
    let direct = format!("name='next', expose=Expose('http', {port}, target={port})");
    deploy(&world, "Service", &direct);
    await_served(port);
    run(&world, &format!("remove --yes {web}"), 0);
    run(&world, &format!("stop {}", key("next")), 0);
    wait("the placeholder", || is_marked(port));
    await_held(port);
    let listen = format!("import socket; socket.create_server(('127.0.0.1', {port}))");
    let output = world.client(&["run", &key("next"), "--", "python3", "-c", &listen]);
    assert!(output.status.success(), "{output:?}");
    run(&world, &format!("remove --yes {}", key("next")), 0);
    wait("the release", || can_listen(port));
}

#[test]
fn port_of_a_cron_job_is_bound_between_its_runs() {
    let (world, port) = (started("kept-cron-port"), free_port());
    deploy(
        &world,
        "Job",
        &format!("name='web', expose={port}, cron_schedule='0 3 1 1 *'"),
    );
    wait("the placeholder", || is_marked(port));
    await_held(port);
    run(&world, &format!("cron deschedule {}", key("web")), 0);
    wait("the release", || can_listen(port));
}
