//! Authentication and authorization with real clients: curl, `aurora` and the Apache Thrift library.

use aurora_harness::job::{create, key};
use aurora_harness::world::{AURORA, World, client_program, text, wait};
use aurora_testkit::{require_program, require_root, skip};
use aurora_thrift::protocol::plain_json;
use aurora_thrift::service::Request;
use aurora_thrift::{Protocol, message};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

const JOB: &str = r#"{"cluster": "local", "role": "ROLE", "environment": "devel", "name": "web",
    "service": true, "task": {"name": "web", "processes": [{"name": "web", "cmdline": "sleep 9"}],
    "resources": {"cpu": 0.1, "ram": 8388608, "disk": 8388608}}}"#;

/// Returns the manual's example, plus a user with full access to the test jobs.
fn security_ini(role: &str) -> String {
    format!(
        "[users]\nsally = apple, admin\njim = 123456, accounting\nbecky = letmein, webapp\n\
         steve = password\n\n[roles]\nadmin = *\naccounting = thrift.AuroraAdmin:setQuota\n\
         webapp = thrift.AuroraSchedulerManager:*:{role}\n"
    )
}

/// Runs curl and returns the status and the body.
pub(crate) fn curl(args: &[&str]) -> (u16, String) {
    let output = Command::new("curl")
        .args(["-s", "--max-time", "30", "-w", "\n%{http_code}"])
        .args(args)
        .output()
        .unwrap();
    let printed = text(&output);
    let (body, status) = printed.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}

fn role() -> String {
    key("any").role.unwrap()
}

/// The parameters of `createJob` for `/apibeta`.
fn new_job(name: &str) -> String {
    let Request::CreateJob(create) = create(name, 1, true, "sleep 1000") else {
        panic!("another call");
    };
    String::from_utf8(plain_json::to_bytes(&*create)).unwrap()
}

/// Starts a scheduler with additional flags and waits until it is the leader.
fn start(world: &World, flags: &[String]) -> Child {
    let args = [world.scheduler_args(), flags.to_vec()].concat();
    let child = world.spawn(AURORA.as_ref(), "scheduler", &args);
    wait("the scheduler to lead", || {
        world.get("/leaderhealth").is_some_and(|(s, _)| s == 200)
    });
    child
}

fn with_authentication(world: &World) -> Child {
    with_authentication_and(world, &[])
}

pub(crate) fn with_authentication_and(world: &World, flags: &[&str]) -> Child {
    let ini = world.path("security.ini");
    fs::write(&ini, security_ini(&role())).unwrap();
    let mut all = vec![
        "-http_authentication_mechanism=BASIC".to_owned(),
        "-shiro_realm_modules=INI_AUTHNZ".to_owned(),
        format!("-shiro_ini_path={}", ini.display()),
        format!("-audit_log={}", world.path("audit.log").display()),
    ];
    all.extend(flags.iter().map(|&flag| flag.to_owned()));
    start(world, &all)
}

fn audit(world: &World) -> Vec<Value> {
    let text = fs::read_to_string(world.path("audit.log")).unwrap();
    text.lines()
        .map(|it| serde_json::from_str(it).unwrap())
        .collect()
}

/// Runs the client, with optional credentials in its `.netrc`.
pub(crate) fn client(world: &World, credentials: Option<(&str, &str)>, args: &[&str]) -> Output {
    let netrc = world.path("netrc");
    let line = credentials
        .map(|(user, password)| format!("machine 127.0.0.1\nlogin {user}\npassword {password}\n"));
    fs::write(&netrc, line.unwrap_or_default()).unwrap();
    Command::new(client_program())
        .args(args)
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("NETRC", &netrc)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

#[test]
fn client_uses_netrc_and_does_not_retry_rejections() {
    let world = World::new("netrc");
    let mut scheduler = with_authentication(&world);
    let file = world.path("job.json");
    fs::write(&file, JOB.replace("ROLE", &role())).unwrap();
    let path = format!("local/{}/devel/web", role());
    let create = [
        "job",
        "create",
        "--read-json",
        &path,
        file.to_str().unwrap(),
    ];
    for credentials in [None, Some(("sally", "pear")), Some(("steve", "password"))] {
        let output = client(&world, credentials, &create);
        assert!(
            !output.status.success(),
            "{credentials:?}: {}",
            text(&output)
        );
    }
    let output = client(&world, Some(("becky", "letmein")), &create);
    assert!(output.status.success(), "{}", text(&output));
    let kill = ["job", "killall", "--no-batching", &path];
    let output = client(&world, Some(("sally", "apple")), &kill);
    assert!(output.status.success(), "{}", text(&output));
    // Only the record of who created and killed the job remains.
    let (status, page) = world
        .get(&format!("/scheduler/{}/devel/web", role()))
        .unwrap();
    assert_eq!(status, 404);
    assert!(page.contains("sally") && page.contains("becky"), "{page}");
    let created: Vec<(String, String)> = audit(&world)
        .iter()
        .filter(|it| it["method"] == "createJob")
        .map(|it| (it["user"].to_string(), it["result"].to_string()))
        .collect();
    let expected = [
        ("\"UNSECURE\"", "\"LOGIN_REQUIRED\""),
        ("\"steve\"", "\"AUTH_FAILED\""),
        ("\"becky\"", "\"OK\""),
    ];
    let expected = expected.map(|(user, result)| (user.to_owned(), result.to_owned()));
    assert_eq!(created, expected);
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();
}

/// Checks the authentication challenge in each protocol and with the Apache Thrift library.
fn thrift_calls_are_challenged(world: &World) {
    let call = Request::Snapshot(Box::default());
    for (protocol, media) in [
        (Protocol::Binary, "binary"),
        (Protocol::Compact, "compact"),
        (Protocol::Json, "json"),
    ] {
        let media = format!("application/vnd.apache.thrift.{media}");
        let body = message::encode_call(protocol, 1, &call);
        let wrong = ("Authorization", "Basic c2FsbHk6cGVhcg==");
        for more in [None, Some(wrong)] {
            let mut headers = vec![("Content-Type", &*media), ("Accept", &*media)];
            headers.extend(more);
            let status = world.post("/api", &headers, &body).unwrap().0;
            assert_eq!(status, 401, "{media} {more:?}");
        }
    }
    if let Some(python) = std::env::var_os("AURORA_THRIFT_PYTHON") {
        let here = env!("CARGO_MANIFEST_DIR");
        let output = Command::new(python)
            .arg(format!("{here}/tests/thrift_oracle/login.py"))
            .args([
                "--url",
                &format!("http://127.0.0.1:{}/api", world.http_port),
                "--good",
                "jim:123456",
                "--poor",
                "steve:password",
            ])
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", text(&output));
    }
}

#[test]
fn permissions_apply_to_curl_and_reload_immediately() {
    if require_program("curl").is_none() {
        return;
    }
    let world = World::new("curl");
    let mut scheduler = with_authentication(&world);
    let url = |path: &str| format!("http://127.0.0.1:{}{path}", world.http_port);
    let body = new_job("one");
    let create =
        |credentials: &str| curl(&["-u", credentials, "-d", &body, &url("/apibeta/createJob")]);
    assert_eq!(curl(&["-d", &body, &url("/apibeta/createJob")]).0, 401);
    assert_eq!(create("sally:pear").0, 401);
    let (status, output) = create("jim:123456");
    let expected = format!(
        "Subject jim is not permitted to thrift.AuroraSchedulerManager:createJob:{}:devel:one.",
        role()
    );
    assert!(
        status == 200 && output.contains(&expected),
        "{status} {output}"
    );
    let (_, output) = create("becky:letmein");
    assert!(
        output.contains("\"responseCode\":\"OK\"") || output.contains("\"OK\""),
        "{output}"
    );
    // Reads need no credentials, but invalid ones are rejected.
    assert_eq!(curl(&[&url("/offers")]).0, 200);
    assert_eq!(curl(&["-u", "nobody:x", &url("/offers")]).0, 401);
    assert_eq!(curl(&["-u", "nobody:y", &url("/health")]).0, 200);
    for path in ["/quitquitquit", "/abortabortabort", "/logconfig"] {
        assert_eq!(curl(&["-X", "POST", &url(path)]).0, 401, "{path}");
        let steve = curl(&["-u", "steve:password", "-X", "POST", &url(path)]);
        assert_eq!(steve.0, 403, "{path}");
    }
    thrift_calls_are_challenged(&world);
    let changed = security_ini(&role()).replace("letmein", "$6$damaged");
    let ini = world.path("security.ini");
    fs::write(&ini, changed).unwrap();
    wait("the parse error to be logged", || {
        world
            .scheduler_log()
            .contains("security.ini, line 4: user becky")
    });
    assert_eq!(curl(&["-u", "becky:letmein", &url("/offers")]).0, 200);
    let hash = hash_of("plum");
    fs::write(&ini, security_ini(&role()).replace("letmein", &hash)).unwrap();
    wait("the new password", || {
        curl(&["-u", "becky:plum", &url("/offers")]).0 == 200
    });
    assert_eq!(curl(&["-u", "becky:letmein", &url("/offers")]).0, 401);
    assert!(!world.scheduler_log().contains("apple"));
    let quit = curl(&["-u", "sally:apple", "-X", "POST", &url("/quitquitquit")]);
    assert_eq!(quit.0, 200);
    assert!(scheduler.wait().unwrap().success());
}

/// Hashes a password with `aurora-scheduler hash-password`.
fn hash_of(password: &str) -> String {
    let command = format!("echo '{password}' | '{AURORA}' scheduler hash-password");
    let output = Command::new("sh").args(["-c", &command]).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[test]
fn protected_scheduler_authenticates_local_users() {
    if require_program("curl").is_none() {
        return;
    }
    let world = World::new("local");
    let socket = world.path("scheduler.sock");
    let flags = [
        "-protected_mode=true".to_owned(),
        format!("-local_socket={}", socket.display()),
    ];
    let mut scheduler = start(&world, &flags);
    let afar = format!("http://127.0.0.1:{}/apibeta/createJob", world.http_port);
    let body = new_job("one");
    let (status, printed) = curl(&["-d", &body, &afar]);
    assert_eq!(status, 200);
    assert!(
        printed.contains("AUTH_FAILED") && printed.contains("-protected_mode=false"),
        "{printed}"
    );
    assert_eq!(world.get("/offers").unwrap().0, 200);
    let socket = socket.to_str().unwrap();
    let here = [
        "--unix-socket",
        socket,
        "http://localhost/apibeta/createJob",
    ];
    let (_, printed) = curl(&[&["-d", &body][..], &here].concat());
    assert!(
        !printed.contains("AUTH_FAILED") && printed.contains("OK"),
        "{printed}"
    );
    // The client uses the socket automatically, and may be addressing another scheduler on this host.
    let other = ["--unix-socket", socket, "http://localhost:1/offers"];
    assert_eq!(curl(&other).0, 421);
    if nix::unistd::getuid().is_root() {
        // Another local user cannot change root's job.
        let output = Command::new("setpriv")
            .args([
                "--reuid=nobody",
                "--clear-groups",
                "curl",
                "-s",
                "-d",
                &new_job("two"),
            ])
            .args(here)
            .output()
            .unwrap();
        let printed = text(&output);
        assert!(
            printed.contains("Subject nobody is not permitted"),
            "{printed}"
        );
    }
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();
}

/// A private systemd journal in its own log namespace.
struct Journal {
    name: String,
    daemon: Child,
}

impl Journal {
    /// Starts the journal, or returns `None` if that is not possible on this host.
    fn start() -> Option<Self> {
        const DAEMONS: [&str; 2] = [
            "/usr/lib/systemd/systemd-journald",
            "/lib/systemd/systemd-journald",
        ];
        if !require_root() {
            return None;
        }
        let Some(program) = DAEMONS.iter().find(|it| Path::new(it).exists()) else {
            skip("systemd-journald is not installed");
            return None;
        };
        let name = format!("aurora-{}", std::process::id());
        let mut command = Command::new(program);
        let command = command.arg(&name).stdout(Stdio::null());
        let daemon = command.stderr(Stdio::null()).spawn().unwrap();
        let mut new = Self { name, daemon };
        let mut ended = None;
        wait("the journal", || {
            ended = new.daemon.try_wait().unwrap();
            ended.is_some() || Path::new(&new.socket()).exists()
        });
        if let Some(status) = ended {
            skip(format_args!("systemd-journald exited: {status}"));
            return None;
        }
        Some(new)
    }

    fn socket(&self) -> String {
        format!("/run/systemd/journal.{}/socket", self.name)
    }

    fn messages(&self) -> Vec<Value> {
        let namespace = format!("--namespace={}", self.name);
        let output = Command::new("journalctl")
            .args([
                &namespace,
                "--identifier=aurora-audit",
                "--output=cat",
                "-q",
            ])
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let lines = printed.lines();
        lines.map(|it| serde_json::from_str(it).unwrap()).collect()
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.daemon.kill().unwrap_or_default();
        self.daemon.wait().unwrap();
        let end = format!(".{}", self.name);
        for place in ["/run/systemd", "/var/log/journal", "/run/log/journal"] {
            for entry in fs::read_dir(place).into_iter().flatten().flatten() {
                if entry.file_name().to_string_lossy().ends_with(&end) {
                    fs::remove_dir_all(entry.path()).unwrap();
                }
            }
        }
    }
}

/// Asserts that each change appears once on the job page, with its user.
fn assert_who_changed(page: &str) {
    let (_, changes) = page.split_once("id=\"changes\"").unwrap();
    let (changes, _) = changes.split_once("</table>").unwrap();
    for (user, method) in [
        ("becky", "createJob"),
        ("sally", "addInstances"),
        ("becky", "startJobUpdate"),
    ] {
        let mut rows = changes.split("<tr").filter(|it| it.contains(method));
        let row = rows
            .next()
            .unwrap_or_else(|| panic!("no {method}: {changes}"));
        assert!(row.contains(user), "{row}");
        assert_eq!(rows.next(), None, "{method}");
    }
}

#[test]
fn changes_reach_journal_and_job_page_after_restart() {
    let world = World::new("journal");
    let ini = world.path("security.ini");
    fs::write(&ini, security_ini(&role())).unwrap();
    let mut flags = vec![
        "-http_authentication_mechanism=BASIC".to_owned(),
        format!("-shiro_ini_path={}", ini.display()),
    ];
    let journal = Journal::start();
    if let Some(journal) = &journal {
        flags.push(format!("-audit_log=journal:{}", journal.socket()));
    }
    let mut scheduler = start(&world, &flags);
    let file = world.path("job.json");
    fs::write(&file, JOB.replace("ROLE", &role())).unwrap();
    let path = format!("local/{}/devel/web", role());
    let file = file.to_str().unwrap();
    let create = ["job", "create", "--read-json", &path, file];
    let more = world.path("more.json");
    let three = JOB.replace("\"service\"", "\"instances\": 3, \"service\"");
    fs::write(&more, three.replace("ROLE", &role())).unwrap();
    let more = more.to_str().unwrap();
    let grow = ["update", "start", "--read-json", &path, more];
    let first = format!("{path}/0");
    let add = ["job", "add", &first, "1"];
    for (credentials, line, is_allowed) in [
        (("steve", "password"), &create[..], false),
        (("becky", "letmein"), &create, true),
        (("sally", "apple"), &add, true),
        (("becky", "letmein"), &grow, true),
    ] {
        let output = client(&world, Some(credentials), line);
        assert_eq!(output.status.success(), is_allowed, "{}", text(&output));
    }
    if let Some(journal) = &journal {
        let mut reported = Vec::new();
        wait("the journal entry", || {
            reported = journal.messages();
            reported.len() >= 4
        });
        let reported = reported
            .iter()
            .map(|it| (it["user"].as_str(), it["result"].as_str()));
        let expected = [
            ("steve", "AUTH_FAILED"),
            ("becky", "OK"),
            ("sally", "OK"),
            ("becky", "OK"),
        ];
        let expected = expected.map(|(user, result)| (Some(user), Some(result)));
        assert_eq!(reported.collect::<Vec<_>>(), expected);
    }
    // Like a new leader, a restarted scheduler has no in-memory record of earlier requests.
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();
    let mut scheduler = start(&world, &flags);
    let page = format!("/scheduler/{}/devel/web", role());
    let (_, page) = world.get(&page).unwrap();
    assert_who_changed(&page);
    assert!(page.contains("handled by another scheduler, or before a restart"));
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();
}

#[test]
fn audit_log_distinguishes_failed_authentication_from_realm_failure() {
    if require_program("curl").is_none() {
        return;
    }
    let mut world = World::new("failures");
    let (ini, realm) = (world.path("security.ini"), world.path("realm"));
    fs::write(&ini, security_ini("www")).unwrap();
    let program = "#!/usr/bin/env python3\nimport json, sys\nfor line in sys.stdin:\n    \
                   assert 'crash' not in line\n    print(json.dumps({'id': json.loads(line)['id']}), flush=True)\n";
    fs::write(&realm, program).unwrap();
    fs::set_permissions(&realm, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let mut args = world.scheduler_args();
    args.extend([
        "-http_authentication_mechanism=BASIC".to_owned(),
        format!("-shiro_realm_modules={},INI_AUTHNZ", realm.display()),
        format!("-shiro_ini_path={}", ini.display()),
        format!("-audit_log={}", world.path("audit.log").display()),
    ]);
    world.start_scheduler_as(args);
    world.wait_for_leader();
    let url = format!("http://127.0.0.1:{}/quitquitquit", world.http_port);
    let cases = [
        (
            "sally:mistyped",
            "X: y",
            401,
            "UNSECURE sally authenticate LOGIN_REQUIRED",
        ),
        (
            "steve:password",
            "X-Aurora-Act-For: sally",
            403,
            "steve sally actFor AUTH_FAILED",
        ),
        (
            "sally:apple",
            "Origin: http://other.example",
            403,
            "UNSECURE - checkOrigin AUTH_FAILED",
        ),
        (
            "crash:x",
            "X: y",
            503,
            "UNSECURE crash authenticate REALM_UNAVAILABLE",
        ),
        ("sally:apple", "X: y", 200, "sally - quitquitquit OK"),
    ];
    for (credentials, header, status, _) in cases {
        let (actual, _) = curl(&["-u", credentials, "-H", header, "-X", "POST", &url]);
        assert_eq!(actual, status, "{credentials} {header}");
    }
    assert_eq!(world.join_scheduler(), 0);
    let entries = audit(&world);
    let fields = ["user", "claimed_user", "method", "result"];
    let summary = |entry: &Value| fields.map(|it| entry[it].as_str().unwrap_or("-")).join(" ");
    assert_eq!(
        entries.iter().map(summary).collect::<Vec<_>>(),
        cases.map(|it| it.3)
    );
    assert_eq!(entries[0]["subject"], "/quitquitquit");
    assert!(!entries[0].to_string().contains("mistyped"));
    let log = world.scheduler_log();
    assert_eq!(
        log.matches("invalid user name or password").count(),
        1,
        "{log}"
    );
    assert!(log.contains("exited without a response"), "{log}");
}
