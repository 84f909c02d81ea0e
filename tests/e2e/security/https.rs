//! A scheduler with a certificate from a private CA.

use aurora_client::context::{RealTime, Settings};
use aurora_client::transport::http::HttpTransport;
use aurora_client::transport::scheduler::Transport;
use aurora_harness::world::{World, client_program, text};
use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Issues a certificate for localhost and returns the flags for it.
fn certify(world: &World) -> [String; 2] {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/tls/issue.sh");
    let mut command = Command::new("sh");
    command
        .arg(script)
        .arg(&world.dir)
        .args(["server", "-newkey", "rsa:2048"]);
    let issued = command.stdin(Stdio::null()).output().unwrap();
    assert!(issued.status.success(), "{}", text(&issued));
    [("certificate", "server.pem"), ("key", "server.key")]
        .map(|(flag, file)| format!("-tls_{flag}_file={}", world.path(file).display()))
}

/// Runs the client with these additional fields in `clusters.json`.
fn run_client(world: &World, cluster: &str, variables: &[(&str, &Path)]) -> Output {
    let uri = format!("https://localhost:{}", world.http_port);
    let clusters = format!(r#"[{{"name": "local", "scheduler_uri": "{uri}"{cluster}}}]"#);
    fs::write(world.path("clusters.json"), clusters).unwrap();
    let mut command = Command::new(client_program());
    command.args(["quota", "get", "local/www"]);
    command.env("AURORA_CONFIG_ROOT", &world.dir);
    // These variables take precedence over the system CAs and SSL_CERT_FILE.
    command
        .env_remove("REQUESTS_CA_BUNDLE")
        .env_remove("CURL_CA_BUNDLE");
    command.envs(variables.iter().copied());
    command.stdin(Stdio::null()).output().unwrap()
}

#[test]
fn https_works_with_trusted_ca() {
    let mut world = World::new("https");
    let mut args = world.scheduler_args();
    args.extend(certify(&world));
    world.start_scheduler_as(&args);
    // Health checks without TLS keep working.
    world.wait_for_leader();
    assert_eq!(world.get("/health").unwrap(), (200, "OK\n".to_owned()));
    assert_eq!(world.get("/quotas").unwrap().0, 307);
    let root = world.path("root.pem");
    let page = format!("http://localhost:{}/scheduler", world.http_port);
    let mut curl = Command::new("curl");
    curl.args([
        "-sSL",
        "--max-time",
        "20",
        "-w",
        "%{url_effective}",
        "--cacert",
    ]);
    let read = curl.arg(&root).arg(page).output().unwrap();
    let read = text(&read);
    assert!(read.contains("<title>"), "{read}");
    assert!(read.contains(&format!("https://localhost:{}/scheduler", world.http_port)));

    let stranger = run_client(&world, "", &[]);
    assert!(!stranger.status.success());
    assert!(
        text(&stranger).contains("SSL_CERT_FILE") && text(&stranger).contains("set ca_file"),
        "{}",
        text(&stranger)
    );
    let by_variable = run_client(&world, "", &[("SSL_CERT_FILE", &root)]);
    assert!(by_variable.status.success(), "{}", text(&by_variable));
    let by_cluster = run_client(&world, r#", "ca_file": "root.pem""#, &[]);
    assert!(by_cluster.status.success(), "{}", text(&by_cluster));
}

/// Runs `job killall` as an ordinary user, who is `nobody` if the tests run as root. `role` defaults to that user.
fn kill_as_user(settings: Settings, role: Option<&'static str>) -> (bool, String) {
    let client = std::thread::spawn(move || {
        if nix::unistd::getuid().is_root() {
            rustix::thread::set_thread_uid(rustix::thread::Uid::from_raw(65_534)).unwrap();
        }
        let user = nix::unistd::User::from_uid(nix::unistd::getuid())
            .unwrap()
            .unwrap();
        let job = format!("local/{}/devel/web", role.unwrap_or(&user.name));
        let args = ["job", "killall", "--no-batching", &job].map(str::to_owned);
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut streams =
            aurora_client::context::Context::new(&mut out, &mut err, &RealTime, settings);
        let connect = |uri: &str, settings: &Settings| -> Box<dyn Transport> {
            Box::new(HttpTransport::new(uri, settings))
        };
        let status = aurora_client::run(&args, &mut streams, &connect);
        (status == 0, String::from_utf8(err).unwrap())
    });
    client.join().unwrap()
}

/// Starts a scheduler with a self-signed certificate and a local socket, and returns the settings of its clients.
pub(crate) fn start_self_signed(world: &mut World, flags: &[&str]) -> Settings {
    let args = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout own.key -out own.pem";
    let made = Command::new("openssl")
        .args(args.split(' '))
        .current_dir(&world.dir)
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", text(&made));
    let files = [
        ("tls_certificate_file", "own.pem"),
        ("tls_key_file", "own.key"),
        ("local_socket", "socket"),
    ];
    let mut args = world.scheduler_args();
    args.extend(files.map(|(flag, file)| format!("-{flag}={}", world.path(file).display())));
    args.extend(flags.iter().map(ToString::to_string));
    world.start_scheduler_as(&args);
    world.wait_for_leader();
    let over_tcp = run_client(world, r#", "ca_file": "own.pem""#, &[]);
    assert!(over_tcp.status.success(), "{}", text(&over_tcp));
    Settings {
        cluster_files: vec![world.path("clusters.json")],
        netrc: Some(world.path("netrc")),
        scheduler_socket: world.path("socket"),
        ..Settings::from_env()
    }
}

#[test]
fn local_socket_works_with_https_netrc_and_kerberos() {
    let mut world = World::new("socket");
    let settings = start_self_signed(&mut world, &["-protected_mode=true"]);
    let check = |case: &str| {
        let (is_ok, log) = kill_as_user(settings.clone(), None);
        assert!(is_ok, "{case}: {log}");
        let (is_ok, log) = kill_as_user(settings.clone(), Some("other"));
        assert!(!is_ok && log.contains("is not permitted"), "{case}: {log}");
    };
    for netrc in [
        "",
        "default login ftp password x",
        "machine localhost login a password b",
        "\"",
    ] {
        fs::write(world.path("netrc"), netrc).unwrap();
        check(netrc);
    }
    let clusters = fs::read_to_string(world.path("clusters.json")).unwrap();
    let clusters = clusters.replace('}', r#", "auth_mechanism": "KERBEROS"}"#);
    fs::write(world.path("clusters.json"), clusters).unwrap();
    check("Kerberos without a ticket");
}

#[test]
fn default_netrc_entry_is_a_fallback_on_the_local_socket() {
    let mut world = World::new("fallback");
    let ini = world.path("security.ini");
    fs::write(&ini, "[users]\nsally = apple, admin\n[roles]\nadmin = *").unwrap();
    let ini = format!("-shiro_ini_path={}", ini.display());
    let settings = start_self_signed(&mut world, &["-http_authentication_mechanism=BASIC", &ini]);
    for (netrc, error) in [
        ("default login sally password apple", None),
        ("machine localhost login sally password apple", None),
        ("default login ftp password x", Some("is not permitted")),
        ("machine localhost login sally password x", Some("401")),
    ] {
        fs::write(world.path("netrc"), netrc).unwrap();
        let (is_ok, log) = kill_as_user(settings.clone(), Some("www"));
        assert!(
            error.map_or(is_ok, |error| !is_ok && log.contains(error)),
            "{netrc}: {log}"
        );
    }
}

#[test]
fn self_signed_certificate_is_trusted_through_the_environment() {
    let mut world = World::new("self-signed");
    start_self_signed(&mut world, &[]);
    let trusted = run_client(&world, "", &[("SSL_CERT_FILE", &world.path("own.pem"))]);
    assert!(trusted.status.success(), "{}", text(&trusted));
    let error = text(&run_client(&world, "", &[]));
    assert!(
        error.contains("it is self-signed") && !error.contains('('),
        "{error}"
    );
}
