//! Limits on connections, responses, job sizes and metrics.

use aurora_harness::job;
use aurora_harness::job::{Outcome, call, create, is_ok, status_of};
use aurora_harness::world::{AURORA, WAIT_TIMEOUT, World, exchange, role, text, wait};
use aurora_protocol::task_calls::{LogQuery, LogStart, TaskCall, TaskPosition, TaskResponse};
use aurora_thrift::Request;
use aurora_thrift::api::ScheduleStatus;
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::process::Command;

fn submit(world: &World, request: &Request) {
    wait(
        "the request to be accepted",
        || matches!(call(world, request, None), Outcome::Responded(it) if is_ok(&it)),
    );
}

fn wait_for_task(world: &World, status: ScheduleStatus) -> String {
    let find = || {
        job::tasks(world)?
            .into_iter()
            .find(|it| status_of(it) == status)
    };
    wait(status.name(), || find().is_some());
    job::id_of(&find().unwrap())
}

fn send(port: u16, request: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.write_all(request).unwrap();
    stream
}

/// Half-closes the connection and returns the body of the response.
fn half_close(mut stream: TcpStream) -> Vec<u8> {
    stream.shutdown(Shutdown::Write).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let head = response.windows(4).position(|it| it == b"\r\n\r\n");
    response.split_off(head.unwrap() + 4)
}

#[test]
fn probes_pass_at_the_connection_limit_and_abandoned_polls_are_released() {
    let mut world = World::new("connections");
    // A limit of 256 open files allows 96 connections.
    let mut args = ["-c", "ulimit -n 256; exec \"$0\" \"$@\"", AURORA]
        .map(str::to_owned)
        .to_vec();
    args.extend(world.scheduler_args());
    world.start_scheduler_by(Path::new("sh"), &args);
    let status = |path| world.get(path).map(|it| it.0);
    wait("the endpoints", || status("/endpoints") == Some(200));
    let list = world.get("/endpoints").unwrap().1;
    let version = &serde_json::from_str::<Value>(&list).unwrap()["version"];
    let version = version.as_str().unwrap();
    let poll = format!("GET /endpoints?wait=300&version={version} HTTP/1.0\r\n\r\n");
    let poll = || send(world.http_port, poll.as_bytes());
    assert_eq!(half_close(poll()), list.as_bytes());

    let polls: Vec<_> = (0..120).map(|_| poll()).collect();
    assert_eq!(status("/vars"), Some(503));
    for probe in ["/health", "/livez", "/readyz?verbose", "/leaderhealth"] {
        assert_eq!(status(probe), Some(200), "{probe}");
    }
    drop(polls);
    wait("a free connection", || status("/vars") == Some(200));
}

#[test]
fn observer_serves_probes_at_the_connection_limit() {
    let mut world = World::new("observer-limit");
    world.start_all();
    let status = |path: &str| {
        let request = format!("GET {path} HTTP/1.0\r\n\r\n");
        exchange(world.observer_port, request.as_bytes()).map_or(0, |it| it.0)
    };
    wait("the observer", || status("/health") == 200);
    let request = b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n";
    let held = (0..260).map(|_| send(world.observer_port, request));
    let _held: Vec<_> = held
        .inspect(|it| assert_eq!(it.peek(&mut [0]).unwrap(), 1))
        .collect();
    assert_eq!((status("/vars"), status("/health")), (503, 200));
}

#[test]
fn log_poll_ends_on_disconnect() {
    let mut world = World::new("log-poll");
    world.start_all();
    submit(&world, &create("silent", 1, true, "exec sleep 1000"));
    let task = wait_for_task(&world, ScheduleStatus::Running);
    let poll = |wait_ms| {
        let call = TaskCall::Logs(LogQuery {
            tasks: vec![TaskPosition {
                task: task.clone(),
                positions: Vec::new(),
                begin: LogStart::default(),
            }],
            process: None,
            output: None,
            one_by_one: false,
            wait_ms,
            bytes_max: 1024,
            options: Default::default(),
        });
        let body = call.encode();
        let head = format!(
            "POST /tasks HTTP/1.0\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        let stream = send(world.http_port, &[head.into_bytes(), body].concat());
        TaskResponse::decode(&half_close(stream)).unwrap()
    };
    assert!(matches!(poll(0), TaskResponse::Logs(it) if !it.is_empty()));
    wait(
        "a cancelled poll",
        || matches!(poll(5_000), TaskResponse::Logs(it) if it.is_empty()),
    );
}

fn peak_memory_mb(world: &World) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", world.scheduler_pid())).unwrap();
    let mut words = status.split_whitespace().skip_while(|it| *it != "VmHWM:");
    words.nth(1).unwrap().parse::<usize>().unwrap() / 1024
}

#[test]
fn large_listing_is_streamed_in_bounded_memory() {
    let mut world = World::new("listing");
    world.start_scheduler();
    submit(&world, &create("large", 1_000, true, &"x".repeat(100_000)));
    let before = peak_memory_mb(&world);
    assert_eq!(job::tasks_with_retries(&world).len(), 1_000);
    let growth = peak_memory_mb(&world).saturating_sub(before);
    assert!(growth < 50, "a 100 MB response used {growth} MB of memory");

    for (option, limit, header) in [
        ("--http1.1", 1, "content-length: "),
        ("--http1.1", 20, "transfer-encoding: chunked"),
        ("--http1.0", 20, "connection: close"),
        ("--compressed", 20, "content-encoding: gzip"),
    ] {
        let url = format!(
            "http://127.0.0.1:{}/apibeta/getTasksStatus",
            world.http_port
        );
        let query = json!({"query": {"limit": limit}}).to_string();
        let args = ["-sSi", option, "--json", &query, &url];
        let output = Command::new("curl").args(args).output().unwrap();
        assert!(output.status.success(), "{option}");
        let response = text(&output);
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(header), "{head}");
        let body: Value = serde_json::from_str(body).unwrap();
        let tasks = body["result"]["scheduleStatusResult"]["tasks"].as_array();
        assert_eq!(tasks.unwrap().len(), limit);
    }
}

#[test]
fn client_names_the_limit_of_an_oversized_job() {
    let mut world = World::new("oversized");
    world.flags.push("-max_tasks_per_job=5000".to_owned());
    world.start_all();
    let file = world.path("job.aurora").display().to_string();
    let role = role();
    let key = format!("local/{role}/devel/big");
    let run = |verb: &str, fields: &str| {
        let job = format!(
            "def task(size, count=1):\n  \
               return Task(resources=Resources(cpu=0.1, ram=32*MB, disk=8*MB), \
                 processes=[Process(name='p%d' % n, cmdline='#' * size) for n in range(count)])\n\
             jobs = [Job(cluster='local', role='{role}', environment='devel', name='big', {fields})]\n"
        );
        fs::write(&file, job).unwrap();
        world.client(&["job", verb, &key, &file])
    };
    let check = "task=task(1), health_check_config=HealthCheckConfig(health_checker=\
                 HealthCheckerConfig(shell=ShellHealthChecker(shell_command='#' * 131072)))";
    for (verb, fields, limit) in [
        ("create", "task=task(131072)", "limit is 131071"),
        ("create", check, "limit is 131071"),
        ("create", "task=task(100000, 11)", "limit is 1048576"),
        ("create", "task=task(1), instances=5001", "1 and 5000"),
        (
            "create",
            "task=task(1), instances=2**31",
            "-max_tasks_per_job",
        ),
        (
            "create",
            "task=task(1), instances=10**6+1",
            "limit of 1000000",
        ),
        (
            "plan",
            "task=task(1), instances=10**6+1",
            "limit of 1000000",
        ),
    ] {
        let output = run(verb, fields);
        let is_rejected = !output.status.success() && text(&output).contains(limit);
        assert!(is_rejected, "{verb} {fields}: {}", text(&output));
    }
    let output = text(&world.client(&["job", "kill", &format!("{key}/0-1000000")]));
    assert!(output.contains("limit is 1000000"), "{output}");
    let output = run("create", "task=task(131071)");
    assert!(output.status.success(), "{}", text(&output));
    wait_for_task(&world, ScheduleStatus::Finished);
    let output = run(
        "create",
        "task=task(1), instances=5000, constraints={'rack': 'none'}",
    );
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn job_counters_are_removed_with_the_last_task() {
    let mut world = World::new("job-counters");
    world.start_all();
    submit(&world, &create("failing", 2, false, "exit 1"));
    let has = |part: &str| world.get("/vars").unwrap().1.contains(part);
    let counter = format!("tasks_FAILED_{}/devel/failing", role());
    wait("two failures", || {
        has(&format!("{counter} 2")) && has("task_store_FAILED 2")
    });
    for left in [1, 0] {
        let output = world.client(&["admin", "prune_tasks", "--limit=1", "local"]);
        assert!(output.status.success(), "{}", text(&output));
        wait("pruning", || has(&format!("task_store_FAILED {left}")));
        assert_eq!(has(&counter), left > 0);
    }
}
