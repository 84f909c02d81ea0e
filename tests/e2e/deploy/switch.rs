//! Traffic switches at once, requests judge the release, and an application goes back as a whole.

use super::plans::{assert_has, read, run, started};
use aurora_harness::world::{WAIT_TIMEOUT, World, free_port, role, text, wait};
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Replies with its version, which also selects how it is broken. `/pid` and `/poll` work in all versions.
const SERVER: &str = r#"
import http.server, os, sys, time
version, directory = sys.argv[1:]
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    def do_GET(self):
        open(f'{directory}/requests', 'a').write(f'{version} {self.path}\n')
        if self.path == '/poll':
            time.sleep(2.5)
        if self.path == '/poll' or self.path == '/work' and version == 'drops':
            self.close_connection = True
            return
        is_error = version.startswith('rootless') if self.path == '/' else version == 'errors'
        body = f'{os.getpid() if self.path == "/pid" else version}\n'.encode()
        self.wfile.write(b'HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s' % (500 if is_error else 200, len(body), body))
    def log_message(self, *_): pass
if version in ('crashes', 'crowded'):
    sys.exit('Too many connections' if version == 'crowded' else 'invalid setting')
if version == 'redis':
    Handler.handle = lambda self: self.wfile.write(b'-ERR unknown command\r\n')
if version == 'postgres':
    Handler.handle = lambda self: None
http.server.ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()
"#;

struct App {
    world: World,
    ports: [u16; 2],
}

impl App {
    fn new(name: &str) -> Self {
        let world = started(name);
        fs::write(world.path("server.py"), SERVER).unwrap();
        let ports = [free_port(), free_port()];
        Self { world, ports }
    }

    /// Writes a file in which `web(VERSION)` and `api(VERSION)` are services, and returns its path.
    fn write(&self, jobs: &str) -> String {
        let (directory, [web, api]) = (self.world.dir.display(), self.ports);
        let source = format!(
            "base = Job(cluster='local', role='{}', environment='prod', paths='{directory}')
def service(name, port, version, watch=1, **more):
  return base(name=name, service=True, expose=port, command='python3 {directory}/server.py %s {directory}' % version,
              update_config=UpdateConfig(watch_secs=watch), **more)
def web(version, **more): return service('web', {web}, version, **more)
def api(version, **more): return service('api', {api}, version, **more)
jobs = [{jobs}]",
            role()
        );
        fs::write(self.world.path("app.aurora"), source).unwrap();
        self.world.path("app.aurora").display().to_string()
    }

    #[track_caller]
    fn deploy(&self, jobs: &str, options: &str, status: i32) -> String {
        let line = format!("deploy {} {options}", self.write(jobs));
        run(&self.world, line.trim_end(), status)
    }

    fn versions(&self) -> [String; 2] {
        self.ports.map(|port| get(port, "/work").unwrap())
    }

    /// Runs `action` while one keep-alive client sends requests, and goes on until the forwarder has switched to the
    /// version `last`. Returns the replies, in which repeats are merged.
    fn under_load<T>(&self, last: &str, action: impl FnOnce() -> T) -> (T, Vec<String>) {
        let is_done = AtomicBool::new(false);
        let mut client = connect(self.ports[0]);
        let mut next = || {
            thread::sleep(Duration::from_millis(30));
            request(&mut client, "/work").unwrap_or_else(|_| {
                client = connect(self.ports[0]);
                "closed".to_owned()
            })
        };
        let mut replies = Vec::from_iter((0..20).map(|_| next()));
        thread::scope(|scope| {
            let load = scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    replies.push(next());
                }
                wait(last, || {
                    replies.push(next());
                    replies.last().is_some_and(|it| it == last)
                });
                replies.dedup();
                replies
            });
            let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(action));
            is_done.store(true, Ordering::Relaxed);
            (result.unwrap(), load.join().unwrap())
        })
    }
}

fn connect(port: u16) -> BufReader<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    BufReader::new(stream)
}

fn request(client: &mut BufReader<TcpStream>, path: &str) -> io::Result<String> {
    client
        .get_mut()
        .write_all(format!("GET {path} HTTP/1.1\r\n\r\n").as_bytes())?;
    let body = client.lines().nth(3);
    body.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))
}

fn get(port: u16, path: &str) -> io::Result<String> {
    request(&mut connect(port), path)
}

#[test]
fn requests_decide_whether_a_release_stays() {
    let app = App::new("switch-requests");
    app.deploy("web('one', instances=2)", "", 0);
    let (output, replies) = app.under_load("two", || app.deploy("web('two', instances=2)", "", 0));
    assert_eq!(replies, ["one", "two"], "{output}");

    for (version, reply, figure) in [
        ("errors", "errors", "with a 5xx status)"),
        ("drops", "closed", "closed without a complete response)"),
    ] {
        let jobs = format!("web('{version}', instances=2, watch=300)");
        let (output, replies) = app.under_load("two", || app.deploy(&jobs, "", 4));
        assert_has(
            &output,
            &[
                "the new version failed",
                figure,
                "previous version failed 0 of",
                "batch_size=1",
            ],
        );
        assert_eq!(replies, ["two", reply, "two"]);
    }
    let requests = read(&app.world, "requests");
    assert_eq!(
        requests.matches("two /\n").count(),
        2,
        "only the first probe of each task requests /"
    );
}

#[test]
fn requests_roll_back_a_service_with_data_that_had_one_request() {
    let app = App::new("switch-idle-data");
    app.deploy("web('one', data='d')", "", 0);
    get(app.ports[0], "/work").unwrap();
    let jobs = "web('errors', data='d')(update_config=UpdateConfig(switch=True, watch_secs=30))";
    let output = thread::scope(|scope| {
        let deploy = scope.spawn(|| app.deploy(jobs, "", 4));
        wait("the probe of the new version", || {
            read(&app.world, "requests").contains("errors /\n")
        });
        while !deploy.is_finished() {
            // The port has no backend while the tasks are being replaced.
            drop(get(app.ports[0], "/work"));
            thread::sleep(Duration::from_millis(30));
        }
        deploy.join().unwrap()
    });
    assert_has(&output, &["the previous version failed 0 of 1"]);
    wait("the previous version", || {
        get(app.ports[0], "/work").is_ok_and(|it| it == "one")
    });
}

#[test]
fn plan_shows_how_requests_can_roll_back_a_service_with_data() {
    const REMEDY: &str = "UpdateConfig(switch=True)";
    let app = App::new("switch-data");
    app.deploy("web('one', data='d')", "", 0);
    assert_has(&app.deploy("web('two', data='d')", "", 0), &[REMEDY]);
    let jobs = format!("web('errors', data='d')(update_config={REMEDY}(watch_secs=300))");
    let (output, _) = app.under_load("two", || app.deploy(&jobs, "", 4));
    assert_has(&output, &["the new version failed"]);
    assert!(!output.contains(REMEDY), "{output}");
    assert!(!output.contains("no overlap"), "{output}");

    // Without counted requests, the switch has no effect at all.
    let port = app.ports[0];
    for bypass in ["http=False".to_owned(), format!("http=True, target={port}")] {
        let jobs = format!("{jobs}(expose=Expose('http', {port}, {bypass}))");
        assert_has(&app.deploy(&jobs, "--dry-run", 0), &["no overlap"]);
    }
}

#[test]
fn long_polls_that_end_without_a_response_do_not_count() {
    let app = App::new("switch-polls");
    app.deploy("web('one')", "", 0);
    app.deploy("web('two', watch=6)", "--no-watch", 0);
    thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| get(app.ports[0], "/poll").unwrap_err());
        }
    });
    app.deploy("web('two', watch=6)", "", 0);
    assert_has(&run(&app.world, "job versions web", 0), &["2 (current)"]);
    // The watch may have ended before that deploy began.
    let output = run(&app.world, "update info web", 0);
    assert_has(&output, &["no request was answered during the watch"]);
}

#[test]
fn idle_host_is_not_taken_for_one_that_is_cut_off() {
    let app = App::new("switch-idle");
    app.deploy("web('one')", "", 0);
    wait("a response", || get(app.ports[0], "/").is_ok());
    let output = app.deploy("web('two', watch=8)", "", 0);
    let (serving, running) = (output.find("web: serving"), output.find("web: running"));
    assert!(serving.is_some() && serving < running, "{output}");
    assert!(!output.contains("stopped reporting"), "{output}");
    assert_has(&output, &["no request was answered during the watch"]);
}

#[test]
fn standby_serves_without_a_leader_and_is_the_way_back_for_later_deploys() {
    let mut app = App::new("switch-standby");
    let port = app.ports[0];
    app.deploy("web('one')", "", 0);
    let standby = get(port, "/pid").unwrap();
    app.deploy("web('two', watch=300)", "--no-watch", 0);
    let output = app.deploy("web('three', watch=300)", "--no-watch", 0);
    assert_has(
        &output,
        &["ends the update that is in progress", "web: serving"],
    );
    wait("the switch", || get(port, "/work").unwrap() == "three");

    app.world.kill_scheduler();
    let command = format!("{}/server.py three", app.world.dir.display());
    assert!(
        Command::new("pkill")
            .args(["-KILL", "-f", &command])
            .status()
            .unwrap()
            .success()
    );
    wait("the standby", || {
        get(port, "/pid").is_ok_and(|it| it == standby)
    });
    app.world.start_scheduler();
    app.world.wait_for_leader();
    wait("the rollback", || {
        run(&app.world, "job versions web", 0).contains("1 (current)")
    });
    assert_eq!(get(port, "/pid").unwrap(), standby);

    app.deploy("web('four', watch=300)", "--no-watch", 0);
    assert_has(&run(&app.world, "revert web", 0), &["to version 1."]);
    wait("the way back", || get(port, "/pid").unwrap() == standby);
}

#[test]
fn bare_port_must_speak_http_and_answer_as_well_as_before() {
    let app = App::new("switch-http");
    for version in ["redis", "postgres"] {
        let output = app.deploy(&format!("web('{version}')"), "", 4);
        let remedy = format!("Expose('http', {}, http=False)", app.ports[0]);
        assert_has(&output, &["its reply is not HTTP", &remedy]);
    }
    app.deploy("web('one')", "", 0);
    let brief = "health_check_config=HealthCheckConfig(ready_timeout_secs=8)";
    let output = app.deploy(&format!("web('rootless1', {brief})"), "", 4);
    assert_has(&output, &["returned status 500"]);

    let tcp = format!(
        "web('rootless1')(expose=Expose('http', {}, http=False))",
        app.ports[0]
    );
    app.deploy(&tcp, "", 0);
    app.deploy("web('rootless2')", "", 0);
    // There is no other task to compare with, but the version has been accepted.
    run(&app.world, "stop web", 0);
    run(&app.world, "start web", 0);
    assert_eq!(get(app.ports[0], "/work").unwrap(), "rootless2");
}

#[test]
fn application_goes_back_as_a_whole_unless_a_batch_job_has_run() {
    let app = App::new("switch-together");
    let store = |version| {
        format!(
            "base(name='store', service=True, data='d', command='sleep 60{version}', update_config=UpdateConfig(watch_secs=0))"
        )
    };
    app.deploy(&format!("{}, api('one'), web('one')", store(1)), "", 0);
    // The first service is still being watched, or has passed, when the second one fails.
    for watch in [300, 0] {
        let output = app.deploy(
            &format!("{}, api('two', watch={watch}), web('redis')", store(watch)),
            "--no-watch",
            4,
        );
        assert_has(
            &output,
            &["Also rolled back: api", "because of their data: store"],
        );
        wait("the way back", || app.versions() == ["one", "one"]);
    }

    let migrate = "base(name='migrate', command='true')";
    let output = app.deploy(
        &format!("{}, {migrate}, api('three'), web('redis')", store(3)),
        "",
        4,
    );
    assert_has(
        &output,
        &[
            "because a batch job has run: api",
            "aurora revert",
            "What migrate has done is not undone",
        ],
    );
    wait("the switch", || app.versions() == ["one", "three"]);
    let revert = format!("revert {}", app.world.path("app.aurora").display());
    let expected = [
        "migrate: left as it is",
        "store: left as it is",
        "web: left as it is",
        "api: reverted",
    ];
    assert_has(&run(&app.world, &revert, 0), &expected);
    wait("the revert", || app.versions() == ["one", "one"]);
    assert_has(&run(&app.world, &revert, 4), &["nothing to revert"]);

    app.deploy("api('four')", "", 0);
    app.deploy("api('four', instances=2)", "", 0);
    assert_has(&run(&app.world, &revert, 4), &["only scaled or started it"]);
}

/// Relays to the scheduler, and holds each call of `method` until no update is active. Returns its port.
fn start_holding_relay(world: &World, method: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, world) = (listener.local_addr().unwrap().port(), world.view());
    let relay = move |mut client: &TcpStream, mut scheduler: &TcpStream, world: &World| {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = client.read(&mut buffer) {
            if String::from_utf8_lossy(&buffer[..length]).contains(method) {
                wait("the end of the update", || {
                    !run(world, "update list local", 0).contains("ROLLING_FORWARD")
                });
                fs::write(world.path("held"), "").unwrap();
            }
            scheduler.write_all(&buffer[..length]).unwrap();
        }
        drop(scheduler.shutdown(Shutdown::Both));
    };
    thread::spawn(move || {
        let (relay, world) = (&relay, &world);
        thread::scope(|scope| {
            for client in listener.incoming().map(Result::unwrap) {
                let scheduler = TcpStream::connect(("127.0.0.1", world.http_port)).unwrap();
                let [mut from, mut to] = [&scheduler, &client].map(|it| it.try_clone().unwrap());
                scope.spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
                scope.spawn(move || relay(&client, &scheduler, world));
            }
        });
    });
    port
}

#[test]
fn update_that_ends_during_the_next_plan_does_not_fail_it() {
    let app = App::new("switch-ending");
    app.deploy("web('one')", "", 0);
    app.deploy("web('two', watch=4)", "--no-watch", 0);
    let port = start_holding_relay(&app.world, "getJobUpdateDiff");
    let clusters = format!(r#"[{{"name": "local", "scheduler_uri": "http://127.0.0.1:{port}"}}]"#);
    fs::write(app.world.path("clusters.json"), clusters).unwrap();
    app.deploy("web('three')", "", 0);
    assert!(app.world.path("held").exists());
    wait("the switch", || {
        get(app.ports[0], "/work").unwrap() == "three"
    });
}

#[test]
fn batch_job_waits_for_the_watch_of_an_earlier_service() {
    let app = App::new("switch-batch");
    app.deploy("web('one')", "", 0);
    let jobs = "web('errors', watch=300), base(name='cleanup', command='true')";
    let (output, _) = app.under_load("one", || app.deploy(jobs, "--no-watch", 4));
    assert_has(
        &output,
        &["the new version failed", "Not deployed: cleanup"],
    );
}

#[test]
fn restart_keeps_the_old_tasks_if_new_ones_cannot_start() {
    let app = App::new("switch-restart");
    app.deploy("web('one')", "", 0);
    assert_has(
        &run(&app.world, "restart web", 0),
        &["restarted successfully"],
    );
    fs::remove_file(app.world.path("server.py")).unwrap();
    assert_has(&run(&app.world, "restart web", 4), &["rolled back"]);
    assert_eq!(get(app.ports[0], "/work").unwrap(), "one");
    wait("the problem", || {
        text(&app.world.client(&["doctor"])).contains("could not be restarted")
    });
}

#[test]
fn restart_warns_if_it_cannot_switch() {
    let app = App::new("switch-restart-warning");
    app.deploy("web('one', instances=2)", "", 0);
    let restart = "restart web --batch-size=2 --watch-secs=0 --healthcheck-interval-seconds=1";
    assert_has(
        &run(&app.world, restart, 0),
        &["web is unavailable until", "omit --batch-size"],
    );

    // The canary differs only in its command.
    let file = app.write("web('two', instances=2)");
    let canary = format!("update start --wait local/{}/prod/web/0 {file}", role());
    run(&app.world, &canary, 0);
    assert_has(&run(&app.world, restart, 0), &["run different versions"]);
}

#[test]
fn restart_and_revert_respect_a_later_overlap_setting() {
    const EDITED: &str = "update_config has changed";
    let app = App::new("switch-settings");
    // A second task of this program fails.
    let lock = app.world.path("lock");
    let locking = format!(
        "import fcntl\nlock = open({lock:?}, 'w')\nfcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)"
    );
    fs::write(app.world.path("server.py"), locking + SERVER).unwrap();
    let alone = "(update_config=UpdateConfig(overlap=False, watch_secs=1))";
    app.deploy("web('one')", "", 0);
    assert!(!app.deploy("web('one')", "", 0).contains(EDITED));
    app.deploy(&format!("web('two'){alone}"), "", 0);
    run(&app.world, "revert web", 0);

    let pid = || get(app.ports[0], "/pid").unwrap();
    let before = pid();
    assert_has(&app.deploy("web('one')", "", 0), &["unchanged", EDITED]);
    assert_has(&run(&app.world, "restart web", 4), &["rolled back"]);
    app.deploy(&format!("web('one'){alone}"), "", 0);
    assert_eq!(pid(), before);
    let paced = "restart web --watch-secs=0 --healthcheck-interval-seconds=1";
    let output = run(&app.world, paced, 0);
    assert!(!output.contains("keep the old tasks"), "{output}");
}

#[test]
fn scaling_reports_edited_settings_but_not_the_default_batch_size() {
    const EDITED: &str = "update_config has changed";
    let app = App::new("switch-scale-settings");
    app.deploy("web('one', instances=3)", "", 0);
    for _ in 0..2 {
        let output = app.deploy("web('one', instances=2)", "", 0);
        assert!(!output.contains(EDITED), "{output}");
    }

    app.deploy("web('two', instances=2, watch=300)", "--no-watch", 0);
    let output = app.deploy("web('two')", "", 0);
    assert_has(&output, &["ends the update", "(watch_secs: 300 -> 1)"]);
    let output = app.deploy("web('two')", "", 0);
    assert!(!output.contains(EDITED), "{output}");
}

#[test]
fn scheduler_restarts_a_service_with_data_and_a_switch() {
    const BY_CLIENT: &str = "Each instance must stay up";
    let app = App::new("switch-restart-data");
    let jobs = "web('one', data='d')(update_config=UpdateConfig(switch=True, watch_secs=1))";
    app.deploy(jobs, "", 0);
    let pid = || get(app.ports[0], "/pid").unwrap();
    let before = pid();
    let output = run(&app.world, "restart web", 0);
    assert!(!output.contains(BY_CLIENT), "{output}");
    assert_ne!(pid(), before);

    // No option would keep the old task serving, so there is no remedy to suggest.
    let paced = "restart web --watch-secs=0 --healthcheck-interval-seconds=1";
    let output = run(&app.world, paced, 0);
    assert_has(&output, &[BY_CLIENT]);
    assert!(!output.contains("omit --batch-size"), "{output}");
}

#[test]
fn crash_suggests_smaller_batches_only_at_a_connection_limit() {
    let app = App::new("switch-crash");
    app.deploy("web('one', instances=2)", "", 0);
    for (version, has_hint) in [("crashes", false), ("crowded", true)] {
        let output = app.deploy(&format!("web('{version}', instances=2)"), "", 4);
        assert_eq!(output.contains("batch_size=1"), has_hint, "{output}");
    }
}
