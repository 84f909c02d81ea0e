//! Tests of TLS ports with curl and openssl.

use super::message::{Handler, HandlerOutcome, Request, Response};
use super::{Limits, Listeners, Peer, serve};
use crate::rt::{self, Shutdown, ShutdownTrigger};
use crate::tls::ServerTls;
use crate::tls::tests::{RSA, TestCa};
use aurora_testkit::require_program;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixListener;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// A handler that reports how it was reached.
struct Scheme;

impl Handler for Scheme {
    async fn handle(&self, request: Request) -> HandlerOutcome {
        if request.path() == "/poll" {
            request.disconnect.wait_as(false).await;
        }
        let scheme = match request.peer {
            Peer { tls: true, .. } => "https".to_owned(),
            Peer {
                address: None, uid, ..
            } => format!("{uid:?}"),
            Peer { .. } => "http".to_owned(),
        };
        Response::text(200, format!("{scheme} {}\n", request.body.len())).into()
    }

    fn is_probe(&self, path: &str) -> bool {
        path == "/public"
    }

    fn is_public(&self, request: &Request) -> bool {
        request.path() == "/public"
    }
}

struct TestServer {
    authority: TestCa,
    port: u16,
    _trigger: ShutdownTrigger,
}

fn start(key: &[&str], limits: Limits) -> TestServer {
    let authority = TestCa::new();
    let tls = ServerTls::load(authority.issue("server", key)).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (_trigger, shutdown) = Shutdown::new();
    let socket = UnixListener::bind(authority.path("socket")).unwrap();
    let listeners = Listeners::tcp(listener, Some(tls)).and_unix(Some(socket));
    let serving = serve(listeners, Arc::new(Scheme), limits, shutdown);
    rt::spawn("test server", serving).detach();
    TestServer {
        authority,
        port,
        _trigger,
    }
}

fn curl(rig: &TestServer, args: &[&str]) -> String {
    let mut command = Command::new("curl");
    command.args(["-sS", "--max-time", "20", "--cacert"]);
    command.arg(rig.authority.path("root.pem")).args(args);
    let output = command.stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn rsa_and_ecdsa_certificate_chains_are_served() {
    if require_program("openssl").is_none() || require_program("curl").is_none() {
        return;
    }
    for key in [
        RSA,
        &["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"],
    ] {
        let rig = start(key, Limits::default());
        let uri = format!("https://localhost:{}/", rig.port);
        let big = rig.authority.path("big");
        std::fs::write(&big, vec![b'x'; 1 << 20]).unwrap();
        let data = format!("@{}", big.display());
        assert_eq!(curl(&rig, &[&uri, &uri]), "https 0\nhttps 0\n");
        assert_eq!(curl(&rig, &["--tls-max", "1.2", &uri]), "https 0\n");
        assert_eq!(
            curl(&rig, &["--data-binary", &data, &uri]),
            "https 1048576\n"
        );
    }
}

#[test]
fn bare_request_line_is_served_over_tls() {
    if require_program("openssl").is_none() {
        return;
    }
    let rig = start(RSA, Limits::default());
    let mut command = Command::new("openssl");
    command.args(["s_client", "-quiet", "-connect"]);
    command.arg(format!("localhost:{}", rig.port));
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(b"GET /health HTTP/1.0\r\n").unwrap();
    let mut text = String::new();
    child
        .stdout
        .take()
        .unwrap()
        .read_to_string(&mut text)
        .unwrap();
    child.wait().unwrap();
    assert!(
        text.starts_with("HTTP/1.1 200 ") && text.ends_with("https 0\n"),
        "{text}"
    );
}

#[test]
fn plain_http_client_is_directed_to_https() {
    if require_program("openssl").is_none() || require_program("curl").is_none() {
        return;
    }
    let rig = start(RSA, Limits::default());
    let uri = format!("http://localhost:{}/", rig.port);
    let output = curl(&rig, &["-w", "%{http_code}", "-d", "x=y", &uri]);
    assert!(
        output.contains("https://") && output.ends_with("400"),
        "{output}"
    );
    assert_eq!(curl(&rig, &["-L", &uri]), "https 0\n");
    assert_eq!(curl(&rig, &[&format!("{uri}public")]), "http 0\n");
}

#[test]
fn slow_handshakes_time_out_and_count_as_connections() {
    if require_program("openssl").is_none() || require_program("curl").is_none() {
        return;
    }
    let stall = |head_timeout| {
        let limits = Limits {
            head_timeout,
            connections_max: 1,
            ..Limits::default()
        };
        let rig = start(RSA, limits);
        // Send only the start of a handshake. The timeout may already have closed the connection.
        let mut slow = TcpStream::connect(("127.0.0.1", rig.port)).unwrap();
        slow.write_all(&[0x16, 3, 1]).unwrap_or_default();
        (rig, slow)
    };
    let (rig, slow) = stall(Duration::from_secs(60));
    let uri = format!("https://localhost:{}/", rig.port);
    let status = || curl(&rig, &["-o", "/dev/null", "-w", "%{http_code}", &uri]);
    assert_eq!(status(), "503");
    drop(slow);
    assert!((0..100).any(|_| status() == "200"));

    let (_rig, mut slow) = stall(Duration::from_millis(50));
    slow.set_read_timeout(Some(Duration::from_secs(20)))
        .unwrap();
    // An alert may arrive before the connection closes.
    let end = slow.read_to_end(&mut Vec::new());
    assert!(!end.is_err_and(|it| it.kind() == ErrorKind::WouldBlock));
}

#[test]
fn unix_socket_reports_peer_uid() {
    if require_program("openssl").is_none() || require_program("curl").is_none() {
        return;
    }
    let rig = start(RSA, Limits::default());
    let socket = rig.authority.path("socket");
    let uid = nix::unistd::getuid().as_raw();
    let args = [
        "--unix-socket",
        socket.to_str().unwrap(),
        "-d",
        "x=y",
        "http://localhost/",
    ];
    assert_eq!(curl(&rig, &args), format!("{:?} 3\n", Some(uid)));
}

#[test]
fn probes_and_unix_socket_have_reserved_connections() {
    if require_program("openssl").is_none() || require_program("curl").is_none() {
        return;
    }
    let limits = Limits {
        connections_max: 1,
        connections_reserved: 4,
        bodies_bytes_max: 0,
        head_timeout: Duration::from_secs(600),
        ..Limits::default()
    };
    let rig = start(RSA, limits);
    let silent = [(); 10].map(|()| TcpStream::connect(("127.0.0.1", rig.port)).unwrap());
    for scheme in ["https", "http"] {
        let uri = format!("{scheme}://localhost:{}/", rig.port);
        assert!(curl(&rig, &[&uri]).starts_with("too many connections"));
        let probe = curl(&rig, &["--http1.0", "--no-alpn", &format!("{uri}public")]);
        assert_eq!(probe, format!("{scheme} 0\n"));
    }
    let socket = rig.authority.path("socket").display().to_string();
    let local = curl(
        &rig,
        &["--unix-socket", &socket, "-d", "x=y", "http://localhost/"],
    );
    assert!(local.ends_with(" 3\n"), "{local}");
    let mut evicted = &silent[1];
    evicted
        .set_read_timeout(Some(Duration::from_secs(20)))
        .unwrap();
    assert_eq!(evicted.read(&mut [0]).unwrap(), 0);
}

#[test]
fn abandoned_long_polls_release_tls_and_unix_connections() {
    if require_program("openssl").is_none() || require_program("curl").is_none() {
        return;
    }
    let rig = start(
        RSA,
        Limits {
            connections_max: 1,
            ..Limits::default()
        },
    );
    let uri = format!("https://localhost:{}/", rig.port);
    let socket = rig.authority.path("socket").display().to_string();
    for args in [
        &["--insecure", &format!("{uri}poll")][..],
        &["--unix-socket", &socket, "http://localhost/poll"],
    ] {
        let polled = Command::new("curl")
            .args(["-s", "--max-time", "1"])
            .args(args)
            .status();
        assert_eq!(polled.unwrap().code(), Some(28), "curl times out");
        assert_eq!(curl(&rig, &["--fail", "--retry", "3", &uri]), "https 0\n");
    }
}
