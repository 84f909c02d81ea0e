//! Secrets do not leak. The test supplies recognizable secrets to every input and provokes errors, then searches all
//! logs, pages, command lines and environments.

use aurora_harness::job;
use aurora_harness::job::{Outcome, create, id_of, key, status_of, tasks, tasks_with_retries};
use aurora_harness::world::{AURORA, World, exchange, processes_below, text, wait};
use aurora_thrift::api::{MesosFetcherUri, ScheduleStatus, ScheduledTask};
use aurora_thrift::service::Request;
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

/// The prefix of every secret.
const MARK: &str = "Xq7Secret";

/// Scheduler routes to search.
const PAGES: &[&str] = &[
    "/vars",
    "/vars.json",
    "/metrics",
    "/health",
    "/readyz?verbose",
    "/leaderhealth",
    "/logconfig",
    "/scheduler",
    "/agents",
    "/offers",
    "/pendingtasks",
    "/quotas",
    "/tiers",
    "/cron",
    "/maintenance",
    "/state",
    "/structdump",
    "/utilization",
    "/updates",
    "/threads",
    "/graphview",
    "/contention",
    "/flags",
    "/environ",
    "/nowhere",
];

/// User-visible output, with its source.
#[derive(Default)]
struct CapturedOutput(Vec<(String, String)>);

impl CapturedOutput {
    fn add(&mut self, place: impl Into<String>, text: impl Into<String>) {
        self.0.push((place.into(), text.into()));
    }

    /// Adds the command lines of aurora's processes in this world, and the environments of those that the agent
    /// started.
    fn add_processes(&mut self, world: &World) {
        for pid in processes_below(&world.dir) {
            let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
            if name.starts_with("aurora") {
                let files: &[&str] = match name.trim() {
                    "aurora" => &["cmdline"],
                    _ => &["cmdline", "environ"],
                };
                for file in files {
                    let bytes = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
                    let place = format!("{file} of {} ({pid})", name.trim());
                    self.add(place, String::from_utf8_lossy(&bytes));
                }
            }
        }
    }

    fn check(&self, secrets: &[String]) {
        for (place, text) in &self.0 {
            for secret in secrets {
                let line = text.lines().find(|line| line.contains(secret.as_str()));
                assert!(line.is_none(), "{place} shows {secret}: {line:?}");
            }
        }
    }
}

/// Returns the key, which is the longest word in its file.
fn key_in(world: &World, file: &str) -> String {
    let text = fs::read_to_string(world.path(file)).unwrap();
    let key = text.split_whitespace().max_by_key(|w| w.len()).unwrap();
    assert!(key.len() >= 32, "{key}");
    key.to_owned()
}

/// Checks that each line has a UTC time, a level, a target and a message, and no control characters.
fn check_lines(name: &str, log: &str) {
    assert!(log.lines().count() > 1, "{name}: {log}");
    for line in log.lines() {
        let mut words = line.split_whitespace();
        let (stamp, level) = (
            words.next().unwrap_or_default(),
            words.next().unwrap_or_default(),
        );
        let is_stamp = stamp.len() >= 20
            && stamp.ends_with('Z')
            && stamp.bytes().take(19).enumerate().all(|(at, b)| match at {
                4 | 7 => b == b'-',
                10 => b == b'T',
                13 | 16 => b == b':',
                _ => b.is_ascii_digit(),
            });
        let is_level = ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"].contains(&level);
        let target = words.next().unwrap_or_default();
        assert!(
            is_stamp && is_level && target.starts_with('[') && target.ends_with(']'),
            "{name}: {line:?}"
        );
        assert!(!line.chars().any(char::is_control), "{name}: {line:?}");
    }
}

fn with_uri(name: &str, uri: &str) -> Request {
    let mut request = create(name, 1, false, "exec sleep 86400");
    let Request::CreateJob(call) = &mut request else {
        panic!()
    };
    let job = call.description.as_mut().unwrap();
    let config = job.task_config.as_mut().unwrap();
    config.mesos_fetcher_uris = [MesosFetcherUri {
        value: Some(uri.to_owned()),
        extract: false,
        cache: false,
        output_file: Some("file".to_owned()),
    }]
    .into_iter()
    .collect();
    request
}

/// Returns a secret that identifies where it was supplied.
fn secret(place: &str) -> String {
    format!("{MARK}{place}")
}

/// Returns a URL with a secret as its password.
fn url_with_password(place: &str) -> String {
    format!("http://user:{}@127.0.0.1:1", secret(place))
}

fn start(world: &World, name: &str, args: &[String]) -> Child {
    Command::new(AURORA)
        .args(args)
        .env("AURORA_UNKNOWN_TOKEN", secret("Environment"))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(fs::File::create(world.path(&format!("{name}.log"))).unwrap())
        .spawn()
        .unwrap()
}

/// Starts a scheduler and an agent with secrets in flags and environment.
fn start_daemons(world: &mut World) -> [Child; 2] {
    let mut args = world.scheduler_args();
    args.push("-enable_mesos_fetcher=true".to_owned());
    args.push("-log_level=TRACE".to_owned());
    args.push(format!("-viz_job_url_prefix={}/", url_with_password("Viz")));
    let scheduler = start(world, "scheduler", &args);
    let mut args = world.agent_args();
    args.push("-log_level=TRACE".to_owned());
    let agent = start(world, "agent", &args);
    world.wait_for_leader();
    [scheduler, agent]
}

/// Sends requests that contain secrets, all of which are rejected.
fn send_rejected_requests(world: &World, captured: &mut CapturedOutput) {
    let basic = format!("Basic {}", secret("Basic"));
    for headers in [
        vec![
            ("Authorization", basic.as_str()),
            ("X-Token", basic.as_str()),
        ],
        vec![
            ("Cookie", basic.as_str()),
            ("Content-Type", "application/vnd.apache.thrift.json"),
        ],
    ] {
        captured.add(
            "a refused call",
            format!("{:?}", world.post("/api", &headers, b"nonsense")),
        );
    }
    let page = format!("/scheduler/role?access_token={}", secret("Query"));
    let (_, response) = world.get(&page).unwrap();
    // The response may echo the URL, but the log must not.
    assert!(!response.contains("Internal"), "{response}");
}

/// Runs one job with a secret, and one that fails to fetch a file with a password. Returns all tasks.
fn run_jobs(world: &World, captured: &mut CapturedOutput) -> Vec<ScheduledTask> {
    let uri = format!("{}/file", url_with_password("Fetch"));
    crate::ensemble::chaos::call_with_retries(world, &with_uri("fetches", &uri), "fetches");
    let line = format!("export PASSWORD={}; sleep 86400 & wait", secret("Job"));
    crate::ensemble::chaos::call_with_retries(world, &create("runs", 1, true, &line), "runs");
    wait("one running and one failed task", || {
        let all = tasks(world).unwrap_or_default();
        let has = |wanted: &[ScheduleStatus]| all.iter().any(|t| wanted.contains(&status_of(t)));
        has(&[ScheduleStatus::Running]) && has(&[ScheduleStatus::Failed, ScheduleStatus::Lost])
    });
    let all = tasks_with_retries(world);
    let events = all.iter().flat_map(|task| &task.task_events);
    let messages: Vec<String> = events.filter_map(|it| it.message.clone()).collect();
    let events = messages.concat();
    assert!(events.contains("http://***@127.0.0.1:1/file"), "{events}");
    for message in messages {
        captured.add("an event", message);
    }
    all
}

/// Sends garbage to the agent port, and starts an agent with a wrong key. Returns that agent and its key.
fn connect_with_wrong_key(world: &World) -> (Child, String) {
    for garbage in [&b"\r\n\x1b[31mforged\n"[..], &[0xff; 64]] {
        let mut stream = TcpStream::connect(("127.0.0.1", world.peer_port)).unwrap();
        // The connection may be closed immediately.
        stream.write_all(garbage).unwrap_or_default();
    }
    let stranger = world.path("stranger");
    fs::create_dir(&stranger).unwrap();
    let path = format!("--path={}", stranger.join("db").display());
    let out = world.log_tool(&["initialize", &path]);
    assert!(out.status.success(), "{}", text(&out));
    let mut args = world.agent_args();
    let replaced = ["-work_dir", "-agent_key", "-observer_port"];
    args.retain(|arg| !replaced.iter().any(|it| arg.starts_with(it)));
    args.push(format!("-work_dir={}", stranger.join("work").display()));
    args.push(format!(
        "-agent_key_file={}",
        stranger.join("agent.key").display()
    ));
    args.push("-observer_port=-1".to_owned());
    let agent = start(world, "stranger", &args);
    wait("the unauthenticated peer to be rejected", || {
        let log = fs::read_to_string(world.path("stranger.log")).unwrap_or_default();
        log.contains("key")
    });
    (agent, key_in(world, "stranger/agent.key"))
}

/// Sends requests that attempt log injection.
fn forge_lines(world: &World, captured: &mut CapturedOutput) {
    let forged = "GET /scheduler/a%0a2026-01-01T00:00:00Z%20ERROR%20[x]%20forged HTTP/1.1\r\nHost: x\r\n\
                  Connection: close\r\n\r\n";
    captured.add(
        "a page",
        format!("{:?}", exchange(world.http_port, forged.as_bytes())),
    );
    let mut hostile = create("hostile", 1, true, "true");
    if let Request::CreateJob(call) = &mut hostile {
        let job = call.description.as_mut().unwrap();
        job.key.as_mut().unwrap().name =
            Some("a\n2026-01-01T00:00:00Z ERROR [x] forged\x1b[2J".to_owned());
    }
    if let Outcome::Responded(response) = job::call(world, &hostile, None) {
        assert!(!job::is_ok(&response));
    }
}

/// Reads the pages of the scheduler and of the agent.
fn read_pages(world: &World, tasks: &[ScheduledTask], captured: &mut CapturedOutput) {
    let job_page = format!("/scheduler/{}/devel/fetches", key("fetches").role.unwrap());
    let mut paths: Vec<String> = PAGES.iter().map(|p| (*p).to_owned()).collect();
    paths.extend([job_page.clone(), format!("{job_page}/0")]);
    let dumps = tasks.iter().map(id_of);
    paths.extend(dumps.map(|id| format!("/structdump/task/{id}")));
    let is_job = |path: &str| path == "/state" || path.contains("/structdump/task/");
    for path in &paths {
        let (status, body) = world.get(path).unwrap();
        assert!(status < 500 || path.contains("health"), "{path}: {status}");
        // A job's configuration is visible to authorized readers, including anything that its owner put in it.
        if is_job(path) {
            captured.add(path, body.replace(&secret("Job"), ""))
        } else {
            captured.add(path, body)
        }
    }
    for path in ["/", "/main/all", "/vars", "/health", "/threads"] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        let (_, head, body) = exchange(world.observer_port, request.as_bytes()).unwrap();
        captured.add(
            format!("observer {path}"),
            head + &String::from_utf8_lossy(&body),
        );
    }
    let vars = world.get("/vars").unwrap().1;
    assert!(
        vars.contains("flag_viz_job_url_prefix http://***@"),
        "{vars}"
    );
}

/// Runs the client with secrets in its configuration.
fn run_client(world: &World, captured: &mut CapturedOutput) {
    let clusters = format!(
        r#"[{{"name": "local", "scheduler_uri": "{}"}}]"#,
        url_with_password("Cluster")
    );
    let config = world.path("client");
    fs::create_dir(&config).unwrap();
    fs::write(config.join("clusters.json"), &clusters).unwrap();
    let netrc = world.path("netrc");
    let line = format!(
        "machine 127.0.0.1 login user password {}\n",
        secret("Netrc")
    );
    fs::write(&netrc, line).unwrap();
    for line in [
        "job status local/a/devel/b",
        "admin get_scheduler local",
        "job list nowhere/a",
    ] {
        let mut child = Command::new(AURORA)
            .args(line.split(' '))
            .arg("--verbose")
            .env("AURORA_CONFIG_ROOT", &config)
            .env("NETRC", &netrc)
            .stdin(Stdio::null())
            .stdout(fs::File::create(world.path("client.out")).unwrap())
            .stderr(fs::File::create(world.path("client.err")).unwrap())
            .spawn()
            .unwrap();
        // The client would retry for minutes.
        let both = || {
            let read = |name: &str| fs::read_to_string(world.path(name)).unwrap_or_default();
            read("client.out") + &read("client.err")
        };
        wait("output from the client", || {
            both().lines().count() > 0 || child.try_wait().unwrap().is_some()
        });
        child.kill().unwrap_or_default();
        child.wait().unwrap();
        captured.add(line, both());
    }
}

/// Passes secrets in flags that the scheduler rejects.
fn try_bad_flags(captured: &mut CapturedOutput) {
    for flag in [
        format!("-zk_digest_credentials=user:{}", secret("Digest")),
        format!("-zk_digest_credential=user:{}", secret("Digest")),
        format!("-zk_endpoints=zk://user:{}@h:1", secret("Digest")),
        format!("-http_port=http://user:{}@h:1", secret("Digest")),
        format!("http://user:{}@h:1", secret("Digest")),
    ] {
        let out = Command::new(AURORA)
            .args(["scheduler", &flag])
            .output()
            .unwrap();
        assert!(!out.status.success());
        captured.add("a refused flag", text(&out));
    }
}

#[test]
fn secrets_do_not_leak_into_logs_pages_or_errors() {
    let mut world = World::new("audit");
    let mut captured = CapturedOutput::default();
    let [scheduler, agent] = start_daemons(&mut world);
    send_rejected_requests(&world, &mut captured);
    let tasks = run_jobs(&world, &mut captured);
    let (stranger, others_key) = connect_with_wrong_key(&world);
    forge_lines(&world, &mut captured);
    read_pages(&world, &tasks, &mut captured);
    captured.add_processes(&world);
    run_client(&world, &mut captured);
    try_bad_flags(&mut captured);
    for mut child in [scheduler, agent, stranger] {
        child.kill().unwrap();
        child.wait().unwrap();
    }
    for name in ["scheduler", "agent", "stranger"] {
        let log = fs::read_to_string(world.path(&format!("{name}.log"))).unwrap();
        check_lines(name, &log);
        assert!(
            !log.lines()
                .any(|line| line.starts_with("2026-01-01T00:00:00Z")),
            "{log}"
        );
        captured.add(format!("{name}.log"), log);
    }
    captured.check(&[
        key_in(&world, "agent.key"),
        others_key,
        key_in(&world, "replica.key"),
        MARK.to_owned(),
    ]);
}

#[test]
fn command_line_password_is_masked_in_process_list() {
    let mut world = World::new("covered");
    let address = format!("zk://user:{MARK}@127.0.0.1:2181/mesos/master");
    let mut args = world.scheduler_args();
    args.push(format!("-mesos_master_address={address}"));
    let child = world.spawn(AURORA.as_ref(), "scheduler", &args);
    let pid = child.id();
    let mut child = child;
    let shown =
        || String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/cmdline")).unwrap()).into_owned();
    wait("the scheduler to serve", || {
        world.get("/vars").is_some_and(|(status, _)| status == 200)
    });
    assert!(!shown().contains(MARK), "{}", shown());
    assert!(
        shown().contains("-mesos_master_address=****"),
        "{}",
        shown()
    );
    // The other arguments remain, because scripts use them to find the process.
    assert!(shown().contains(&format!("-http_port={}", world.http_port)));
    let vars = world.get("/vars").unwrap().1;
    assert!(
        vars.contains("flag_mesos_master_address zk://***@127.0.0.1:2181/mesos/master"),
        "{vars}"
    );
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).unwrap();
    let core = limits
        .lines()
        .find(|line| line.starts_with("Max core file size"))
        .unwrap();
    assert_eq!(core.split_whitespace().nth(4), Some("0"), "{core}");
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(!world.scheduler_log().contains(MARK));
    world.kill_scheduler();
}
