//! Authentication tests with a real KDC, kinit and curl.

use super::*;
use crate::http1::{Handler, HandlerOutcome, Limits, Request, Response, serve};
use crate::rt::Shutdown;
use aurora_testkit::require_program;
use aurora_testkit::{TempDir, temp_dir};
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::Duration;

/// Passes the realm's directory to the child process. A child is needed because the library reads `KRB5_CONFIG` only
/// once.
const MEMBER: &str = "AURORA_TEST_REALM";

struct Realm {
    dir: TempDir,
    kdc: Child,
}

impl Drop for Realm {
    fn drop(&mut self) {
        self.kdc.kill().unwrap_or_default();
        drop(self.kdc.wait());
    }
}

impl Realm {
    fn start() -> Self {
        let temp = temp_dir("realm");
        let dir = temp.path();
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr();
        let port = free.unwrap().port();
        let script = aurora_testkit::repository().join("tests/fixtures/kerberos/realm.sh");
        let log = File::create(dir.join("log")).unwrap();
        let mut command = Command::new("sh");
        command.arg(script).arg(dir).arg(port.to_string());
        command
            .stdin(Stdio::null())
            .stderr(log.try_clone().unwrap());
        let kdc = command.stdout(log).spawn().unwrap();
        let mut realm = Self { dir: temp, kdc };
        // Do not connect before the KDC listens: a connection to an unbound port can be assigned that same port as its
        // source.
        while !realm.log().contains("starting...") {
            assert!(realm.kdc.try_wait().unwrap().is_none(), "{}", realm.log());
            thread::sleep(Duration::from_millis(20));
        }
        let mut kinit = realm.member("kinit");
        kinit
            .args(["-k", "-t"])
            .arg(realm.dir.path().join("sally.keytab"));
        let done = kinit.arg("sally").output().unwrap();
        assert!(done.status.success(), "{done:?}");
        realm
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// Returns a command that uses this realm.
    fn member(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("KRB5_CONFIG", self.dir.path().join("krb5.conf"));
        command.env("KRB5CCNAME", self.dir.path().join("tickets"));
        command.env(MEMBER, self.dir.path());
        command
    }
}

/// A handler that requires Kerberos authentication.
struct Guarded(Acceptor);

impl Handler for Guarded {
    async fn handle(&self, request: Request) -> HandlerOutcome {
        let Some(login) = request.headers.first("authorization") else {
            return Response::text(401, "who?\n")
                .with("www-authenticate", SCHEME)
                .into();
        };
        match self.0.accept(login).await {
            Ok(principal) => Response::text(200, principal.name).into(),
            Err(error) => Response::text(401, error.to_string()).into(),
        }
    }
}

fn curl(args: &[&str]) -> Output {
    let mut command = Command::new("curl");
    command.args(["-sS", "--max-time", "20"]).args(args);
    command.output().unwrap()
}

fn in_realm(dir: &Path) {
    let key = |principal: &str| ServerKey {
        principal: principal.to_owned(),
        keytab: dir.join("http.keytab"),
    };
    let acceptor = Acceptor::open(&key("HTTP/localhost@EXAMPLE.COM")).unwrap();
    let error = Acceptor::open(&key("HTTP/other@EXAMPLE.COM"));
    let error = error.unwrap_err().to_string();
    assert!(
        error.contains("HTTP/other") && error.contains("klist -k"),
        "{error}"
    );
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let uri = format!(
        "http://localhost:{}/",
        listener.local_addr().unwrap().port()
    );
    let (_trigger, shutdown) = Shutdown::new();
    let handler = Arc::new(Guarded(acceptor.clone()));
    let serving = serve(listener, handler, Limits::default(), shutdown);
    rt::spawn("test server", serving).detach();
    let known = curl(&["--negotiate", "-u", ":", &uri]);
    assert_eq!(
        String::from_utf8_lossy(&known.stdout),
        "sally@EXAMPLE.COM",
        "{known:?}"
    );
    assert_eq!(curl(&[&uri]).stdout, b"who?\n");
    // Our own client, followed by a replay of its token.
    let login = authorization_header("localhost").unwrap();
    let accepted = rt::block_on(acceptor.accept(&login)).unwrap();
    assert_eq!(
        (accepted.name.as_str(), accepted.user.as_str()),
        ("sally@EXAMPLE.COM", "sally")
    );
    let again = rt::block_on(acceptor.accept(&login));
    assert!(matches!(again, Err(NegotiateError::Token(_))), "{again:?}");
    // The same name in another realm must not map to the short user name.
    let elsewhere = Acceptor {
        realm: "@OTHER.EXAMPLE.COM".into(),
        ..acceptor.clone()
    };
    let login = authorization_header("localhost").unwrap();
    let foreign = rt::block_on(elsewhere.accept(&login)).unwrap();
    assert_eq!(foreign.user, "sally@EXAMPLE.COM");
    let nobody = authorization_header("nobody.example")
        .unwrap_err()
        .to_string();
    assert!(
        nobody.contains("HTTP@nobody.example") && nobody.contains("kinit"),
        "{nobody}"
    );
    for bad in ["Negotiate", "Basic YTpi", "Negotiate a b", "Negotiate ?"] {
        let rejected = rt::block_on(acceptor.accept(bad));
        assert_eq!(rejected, Err(NegotiateError::Malformed), "{bad}");
    }
    for bad in ["Negotiate YTpi", "Negotiate "] {
        assert!(rt::block_on(acceptor.accept(bad)).is_err());
    }
}

#[test]
fn client_with_ticket_is_authenticated() {
    if let Some(dir) = std::env::var_os(MEMBER) {
        return in_realm(Path::new(&dir));
    }
    for program in ["krb5kdc", "kadmin.local", "kinit", "curl"] {
        if require_program(program).is_none() {
            return;
        }
    }
    let realm = Realm::start();
    let program = std::env::current_exe().unwrap();
    let mut member = realm.member(program.to_str().unwrap());
    let name = "gssapi::tests::client_with_ticket_is_authenticated";
    let done = member
        .args(["--exact", name, "--nocapture"])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&done.stdout);
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(
        done.status.success() && text.contains("1 passed"),
        "{text}{errors}"
    );
}

#[test]
fn missing_keytab_is_reported_first() {
    let error = Acceptor::open(&ServerKey {
        principal: "HTTP/localhost@EXAMPLE.COM".to_owned(),
        keytab: "/no/such.keytab".into(),
    });
    let error = error.unwrap_err();
    let is_library_missing = matches!(error, KerberosError::Library(_));
    assert!(
        is_library_missing || error.to_string().contains("/no/such.keytab"),
        "{error}"
    );
}
