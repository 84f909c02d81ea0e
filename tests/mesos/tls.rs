//! A master behind nginx, which terminates TLS and requires a client certificate. The test build of Mesos has no TLS.

use crate::cluster::{Mesos, arguments, wait_until_registered};
use crate::lifecycle::{count, submit};
use aurora_harness::job::create;
use aurora_harness::program::Program;
use aurora_harness::world::{AURORA, World, free_port, text, wait};
use aurora_testkit::{repository, require_program};
use aurora_thrift::api::ScheduleStatus;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Issues a certificate for localhost; its CA is `root.pem` in `directory`.
fn issue(directory: &Path, name: &str) {
    fs::create_dir_all(directory).unwrap();
    let mut command = Command::new("sh");
    command.arg(repository().join("tests/fixtures/tls/issue.sh"));
    let output = command
        .arg(directory)
        .args([name, "-newkey", "rsa:2048"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
}

fn start_proxy(directory: &Path, port: u16, master: u16) -> Program {
    let temporary = ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"];
    let temporary = temporary
        .map(|name| format!("{name}_temp_path {name};"))
        .concat();
    // Mesos enables only TLS 1.2 by default.
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
        http {{ access_log off; {temporary} server {{
            listen 127.0.0.1:{port} ssl; ssl_protocols TLSv1.2; ssl_ciphers ECDHE-RSA-AES128-GCM-SHA256;
            ssl_certificate master.pem; ssl_certificate_key master.key;
            ssl_verify_client on; ssl_client_certificate root.pem; ssl_verify_depth 2;
            location / {{ proxy_pass http://127.0.0.1:{master}; proxy_http_version 1.1; proxy_buffering off; }}
        }} }}"
    );
    fs::write(directory.join("nginx.conf"), config).unwrap();
    let mut command = Command::new("nginx");
    command
        .args(["-e", "nginx.log", "-c", "nginx.conf", "-p"])
        .arg(directory);
    Program::start(&mut command)
}

/// Starts a scheduler with TLS that trusts the CA in the directory `trusted`.
fn start_scheduler(world: &mut World, mesos: &Mesos, port: u16, trusted: &str) {
    let address = world.path("master-address");
    fs::write(&address, format!("master@localhost:{port}\n")).unwrap();
    let file = |name: &str| world.path(name).display().to_string();
    let mut args = vec![
        "LIBPROCESS_SSL_ENABLED=1".to_owned(),
        "LIBPROCESS_SSL_SUPPORT_DOWNGRADE=1".to_owned(),
        "LIBPROCESS_SSL_VERIFY_SERVER_CERT=true".to_owned(),
        format!("LIBPROCESS_SSL_CA_FILE={}/root.pem", file(trusted)),
        format!("LIBPROCESS_SSL_CERT_FILE={}", file("tls/scheduler.pem")),
        format!("LIBPROCESS_SSL_KEY_FILE={}", file("tls/scheduler.key")),
        AURORA.to_owned(),
    ];
    args.extend(arguments(world, mesos));
    args.retain(|arg| !arg.starts_with("-mesos_master_address="));
    args.push(format!(
        "-mesos_master_address=file://{}",
        address.display()
    ));
    world.start_scheduler_by(Path::new("/usr/bin/env"), &args);
}

#[test]
fn scheduler_registers_over_tls_and_never_in_plain_text() {
    if require_program("nginx")
        .and(require_program("openssl"))
        .is_none()
    {
        return;
    }
    let mut world = World::new("mesos-tls");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    issue(&world.path("tls"), "master");
    issue(&world.path("tls"), "scheduler");
    issue(&world.path("other"), "other");
    let port = free_port();
    let _proxy = start_proxy(&world.path("tls"), port, mesos.master);

    for (port, trusted, remedy) in [
        (mesos.master, "tls", "Mesos needs TLS enabled"),
        (port, "other", "check LIBPROCESS_SSL_CA_FILE"),
    ] {
        start_scheduler(&mut world, &mesos, port, trusted);
        wait(remedy, || world.scheduler_log().contains(remedy));
        assert_eq!(mesos.state()["frameworks"], serde_json::json!([]));
        world.kill_scheduler();
    }

    start_scheduler(&mut world, &mesos, port, "tls");
    wait_until_registered(&world);
    submit(&world, &create("once", 1, false, "true"));
    wait("the task", || {
        count(&world, "once", ScheduleStatus::Finished) == 1
    });
}
