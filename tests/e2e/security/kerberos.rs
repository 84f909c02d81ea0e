//! Kerberos authentication, configured as in the manual, against a private realm.

use crate::ensemble::failover::{Ensemble, status};
use aurora_harness::world::{AURORA, World, free_port, text, wait};
use aurora_testkit::require_program;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

/// A process that is killed on drop.
struct Daemon(Child);

impl Drop for Daemon {
    fn drop(&mut self) {
        self.0.kill().unwrap_or_default();
        drop(self.0.wait());
    }
}

fn is_installed() -> bool {
    let programs = ["krb5kdc", "kadmin.local", "kinit", "curl"];
    programs.iter().all(|it| require_program(it).is_some())
}

/// Starts a realm with the user sally and a service principal for localhost.
fn start_realm(world: &World) -> Daemon {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/kerberos/realm.sh");
    let log = fs::File::create(world.path("kdc.log")).unwrap();
    let mut command = Command::new("sh");
    command
        .arg(script)
        .arg(&world.dir)
        .arg(free_port().to_string());
    command
        .stdin(Stdio::null())
        .stderr(log.try_clone().unwrap());
    let mut kdc = Daemon(command.stdout(log).spawn().unwrap());
    wait("the realm", || {
        let output = fs::read_to_string(world.path("kdc.log")).unwrap();
        assert!(kdc.0.try_wait().unwrap().is_none(), "{output}");
        output.contains("starting...")
    });
    kdc
}

/// Runs a program with this realm as its default.
fn run(world: &World, program: &str, args: &[&str]) -> Output {
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null());
    command.env("KRB5_CONFIG", world.path("krb5.conf"));
    command.env("KRB5CCNAME", world.path("tickets"));
    command.env("AURORA_CONFIG_ROOT", &world.dir);
    command.output().unwrap()
}

/// Writes the security file, and returns the daemons' flags.
fn configure(world: &World) -> [String; 5] {
    fs::write(
        world.path("security.ini"),
        "[users]\nsally = _, admin\n[roles]\nadmin = *\n",
    )
    .unwrap();
    [
        "-http_authentication_mechanism=NEGOTIATE".to_owned(),
        "-shiro_realm_modules=KERBEROS5_AUTHN,INI_AUTHNZ".to_owned(),
        "-kerberos_server_principal=HTTP/localhost@EXAMPLE.COM".to_owned(),
        format!(
            "-kerberos_server_keytab={}",
            world.path("http.keytab").display()
        ),
        format!("-shiro_ini_path={}", world.path("security.ini").display()),
    ]
}

fn start_daemons(world: &mut World) -> Daemon {
    // The library reads its configuration from the environment.
    let environment = format!("KRB5_CONFIG={}", world.path("krb5.conf").display());
    let (program, flags) = ([environment, AURORA.to_owned()], configure(world));
    let args = [&program[..], &world.scheduler_args(), &flags].concat();
    world.start_scheduler_by(Path::new("/usr/bin/env"), &args);
    world.wait_for_leader();
    let flags = flags.into_iter().filter(|it| !it.contains("realm_modules"));
    let mut args = [&program[..], &world.agent_args()].concat();
    args.extend(flags.chain(["-require_login_to_read=true".to_owned()]));
    Daemon(world.spawn(Path::new("/usr/bin/env"), "agent", &args))
}

/// Clients that require mutual authentication reject a response without the server's token.
fn assert_final_token(world: &World, port: u16, method: &str, path: &str) {
    wait("the port", || {
        std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    let url = format!("http://localhost:{port}{path}");
    let mut args = vec!["-si", "--negotiate", "-u", ":", "-X", method, &url];
    // A large body is authenticated before it is read, and a token is accepted only once.
    let body = " ".repeat(20_000);
    if method == "POST" {
        args.extend(["--data-binary", &body]);
    }
    let output = text(&run(world, "curl", &args));
    let (_, last) = output.rsplit_once("HTTP/1.1 200").expect(&output);
    // A SPNEGO NegTokenResp starts with 0xa1, which is "o" in base64.
    assert!(
        last.to_lowercase()
            .contains("www-authenticate: negotiate o"),
        "{output}"
    );
}

#[test]
fn kerberos_ticket_authorizes_changes() {
    if !is_installed() {
        return;
    }
    let mut world = World::new("kerberos");
    let _kdc = start_realm(&world);
    let _agent = start_daemons(&mut world);
    let uri = format!("http://localhost:{}", world.http_port);
    let clusters =
        format!(r#"[{{"name": "local", "scheduler_uri": "{uri}", "auth_mechanism": "KERBEROS"}}]"#);
    fs::write(world.path("clusters.json"), clusters).unwrap();
    let set = ["set_quota", "local", "www", "1", "1GB", "1GB"];
    let set: Vec<&str> = ["admin"].into_iter().chain(set).collect();
    let get = ["quota", "get", "local/www"];

    // Reads do not require a ticket.
    let read = run(&world, AURORA, &get);
    assert!(read.status.success(), "{}", text(&read));
    let rejected = run(&world, AURORA, &set);
    assert!(!rejected.status.success());
    assert!(text(&rejected).contains("kinit"), "{}", text(&rejected));

    let keytab = world.path("sally.keytab").display().to_string();
    let kinit = run(&world, "kinit", &["-k", "-t", &keytab, "sally"]);
    assert!(kinit.status.success(), "{}", text(&kinit));
    let done = run(&world, AURORA, &set);
    assert!(done.status.success(), "{}", text(&done));

    assert_final_token(&world, world.http_port, "POST", "/apibeta/snapshot");
    assert_final_token(&world, world.observer_port, "GET", "/vars");

    // Other clients authenticate the same way.
    let quit = format!("{uri}/quitquitquit");
    let status = ["-s", "-o", "/dev/null", "-w", "%{http_code}", "-X", "POST"];
    let stranger = run(&world, "curl", &[&status[..], &[&quit]].concat());
    assert_eq!(stranger.stdout, b"401");
    let wrong = ["-H", "Authorization: Basic c2FsbHk6YXBwbGU=", &quit];
    let wrong = run(&world, "curl", &[&status[..], &wrong].concat());
    assert_eq!(wrong.stdout, b"400");
    let known = ["--negotiate", "-u", ":", &quit];
    let known = run(&world, "curl", &[&status[..], &known].concat());
    assert_eq!(known.stdout, b"200", "{}", text(&known));
    assert_eq!(world.join_scheduler(), 0);
}

/// The members share a replay cache, so the leader would reject a token that the follower has verified.
#[test]
fn follower_verifies_ticket_of_forwarded_request() {
    if !is_installed() {
        return;
    }
    let mut ensemble = Ensemble::new("kerberos-follower");
    let _kdc = start_realm(&ensemble.world);
    ensemble.flags = configure(&ensemble.world).into();
    ensemble.flags.push("-forward_api_requests=true".to_owned());
    (0..3).for_each(|index| ensemble.start(index));
    let keytab = ensemble.world.path("sally.keytab").display().to_string();
    run(&ensemble.world, "kinit", &["-k", "-t", &keytab, "sally"]);
    let mut follower = None;
    wait("a follower that knows its leader", || {
        let mut ports = ensemble.members.iter().map(|it| it.http);
        follower = ports.find(|it| status(*it, "/leaderhealth") == Some(503));
        follower.is_some()
    });
    assert_final_token(
        &ensemble.world,
        follower.unwrap(),
        "POST",
        "/apibeta/snapshot",
    );
}
