//! Concurrent anonymous requests of the maximum size leave the scheduler small and responsive.

use aurora_harness::job;
use aurora_harness::world::{World, text, wait};
use aurora_thrift::api::{Metadata, TaskConfig, TaskQuery};
use aurora_thrift::service::{GetConfigSummary, GetTasksStatus, PopulateJobConfig, Request};
use aurora_thrift::{Protocol, message};
use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

const CLIENTS: usize = 64;
const BODY_BYTES: usize = 8 << 20;
const PEAK_KB_MAX: u64 = 250_000;
const TIMEOUT: Duration = Duration::from_secs(120);
/// Just below the server's write timeout.
const WRITE_TIMEOUT: Duration = Duration::from_secs(29);
const BINARY: &str = "Content-Type: application/vnd.apache.thrift.binary\r\n";
const COMPACT: &str = "Content-Type: application/vnd.apache.thrift.compact\r\n";

/// Routes that end the process of an open scheduler. They read no body.
const EXITS: [&str; 2] = ["/quitquitquit", "/abortabortabort"];

/// The worst known request to a route.
struct Case {
    /// The pattern in the manual.
    route: &'static str,
    bytes: Vec<u8>,
}

fn case(route: &'static str, start: &str, headers: &str, body: &[u8]) -> Case {
    let length = body.len();
    let head = format!("{start} HTTP/1.1\r\nHost: x\r\n{headers}Content-Length: {length}\r\n\r\n");
    let bytes = [head.as_bytes(), body].concat();
    Case { route, bytes }
}

/// Repeats `item` between `start` and `end`, up to almost the maximum size.
fn filled(start: &[u8], item: &[u8], end: &[u8]) -> Vec<u8> {
    [start, &item.repeat((BODY_BYTES - 200) / item.len()), end].concat()
}

/// Returns a `populateJobConfig` call in the binary protocol, whose JSON response repeats the task.
fn populate(change: impl FnOnce(&mut TaskConfig)) -> Vec<u8> {
    let Request::CreateJob(mut create) = job::create("large", 4_000, true, "true") else {
        panic!("another call");
    };
    let description = create.description.as_mut().unwrap();
    change(description.task_config.as_mut().unwrap());
    let request = Request::PopulateJobConfig(Box::new(PopulateJobConfig {
        description: create.description,
        ..PopulateJobConfig::default()
    }));
    message::encode_call(Protocol::Binary, 1, &request)
}

/// Returns metadata that almost fills a request.
fn metadata(letter: &str) -> Vec<Metadata> {
    let entry = |index: usize| Metadata {
        key: Some(index.to_string()),
        value: Some(letter.repeat(16 << 10)),
    };
    (0..440).map(entry).collect()
}

/// Fills the request with metadata, and the executor data with `data`.
fn largest_job(letter: &str, data: String) -> Vec<u8> {
    populate(|task| {
        task.metadata = metadata(letter);
        task.executor_config.as_mut().unwrap().data = Some(data);
    })
}

fn api_cases() -> Vec<Case> {
    let api = |headers, body: &[u8]| case("/api", "POST /api", headers, body);
    // 8,000,000 empty task IDs.
    let ids = b"\x82\x21\x01\x0egetTasksStatus\x1c\x4a\xf8\x80\xa4\xe8\x03";
    let tree = format!(r#"["container",{}0]"#, "[[[[[[[[0]]]]]]]],".repeat(55_000));
    let keys = filled(br#"{"query":{"jobKeys":["#, b"{},", b"{}]}}");
    let chunked = format!(
        "GET /api HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n{BODY_BYTES:x}\r\n"
    );
    vec![
        api(COMPACT, &filled(ids, b"\0", b"")),
        api(BINARY, &largest_job("x", tree)),
        api("", &filled(b"[1,\"", b"\x01", b"\",1,1,{}]")),
        case(
            "/apibeta/:method",
            "POST /apibeta/getTasksStatus",
            "",
            &keys,
        ),
        Case {
            route: "/api",
            bytes: [chunked.as_bytes(), &vec![0; BODY_BYTES], b"\r\n0\r\n\r\n"].concat(),
        },
    ]
}

fn other_cases() -> Vec<Case> {
    // The logs of 2,000,000 tasks with empty IDs.
    let tasks = [
        &b"\0\0\x80\x89\x7a"[..],
        &vec![0; 8_000_000],
        b"\0\0\0\0\x01",
    ]
    .concat();
    let form = filled(b"do=abort&update=", b"\xff", b"");
    let bundle = format!("PUT /bundles/a/prod/c/{}", "0".repeat(64));
    let routes = [
        ("/bundles/:role/:environment/:job/:digest", &*bundle),
        ("/backup/:name", "PUT /backup/temp_upload-0"),
        (
            "/mname/:role/:environment/:job/:instance",
            "PUT /mname/a/b/c/0",
        ),
        (
            "/mname/:role/:environment/:job/:instance/*forward",
            "POST /mname/a/b/c/0/d",
        ),
        (
            "/scheduler/:role/:environment/:job",
            "POST /scheduler/a/b/c",
        ),
        ("/agents/:host", "POST /agents/a"),
        ("/logconfig", "POST /logconfig"),
        (EXITS[0], "POST /quitquitquit"),
        (EXITS[1], "POST /abortabortabort"),
    ];
    let cases = routes.map(|(route, start)| case(route, start, "", &form));
    let tasks = case("/tasks", "POST /tasks", "", &tasks);
    cases.into_iter().chain([tasks]).collect()
}

/// Sends `case` on all connections, which read only the status, until `count` of them have one. Then checks the peak
/// memory, and returns the status lines.
fn flood(world: &World, case: &Case, count: usize) -> Vec<String> {
    let connect = |_| TcpStream::connect(("127.0.0.1", world.http_port)).unwrap();
    let streams: Vec<TcpStream> = (0..CLIENTS).map(connect).collect();
    let (sender, finished) = mpsc::sync_channel(CLIENTS);
    let statuses: Vec<_> = thread::scope(|scope| {
        for mut stream in &streams {
            let sender = &sender;
            scope.spawn(move || {
                // The scheduler may respond and close the connection without reading the body.
                stream.write_all(&case.bytes).unwrap_or_default();
                let lines = BufReader::new(stream).lines().map_while(Result::ok);
                let mut lines = lines.filter(|it| !it.is_empty() && !it.ends_with("Continue"));
                sender.send(lines.next()).unwrap();
            });
        }
        let next = |_| finished.recv_timeout(TIMEOUT).ok().flatten();
        let statuses = (0..count).map(next).collect();
        let health = world.get("/health").map(|it| it.0);
        for stream in &streams {
            stream.shutdown(Shutdown::Both).unwrap_or_default();
        }
        assert_eq!(health, Some(200), "{}", case.route);
        statuses
    });
    check_peak(world, case.route);
    let statuses: Option<_> = statuses.into_iter().collect();
    statuses.unwrap_or_else(|| panic!("{}: a client got no status", case.route))
}

/// Checks the scheduler's peak memory so far.
fn check_peak(world: &World, scenario: &str) {
    let status = fs::read_to_string(format!("/proc/{}/status", world.scheduler_pid())).unwrap();
    let mut words = status.split("VmHWM:").nth(1).unwrap().split_whitespace();
    let peak: u64 = words.next().unwrap().parse().unwrap();
    println!("{scenario}: {peak} kB");
    assert!(peak < PEAK_KB_MAX, "{scenario}: {peak} kB");
}

fn start(name: &str, flags: &[&str]) -> World {
    let mut world = World::new(name);
    world.flags.extend(flags.iter().map(|it| (*it).to_owned()));
    world.start_scheduler();
    world.wait_for_leader();
    world
}

/// Opens `count` connections that send `bytes` and read nothing.
fn stall(world: &World, count: usize, bytes: &[u8]) -> Vec<TcpStream> {
    let open = |_| {
        let mut stream = TcpStream::connect(("127.0.0.1", world.http_port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(bytes).unwrap();
        stream
    };
    (0..count).map(open).collect()
}

/// Returns the start of the response, if there is one.
fn peek_status(stream: &TcpStream) -> Option<[u8; 12]> {
    let mut start = [0; 12];
    stream.set_nonblocking(true).unwrap();
    (stream.peek(&mut start).ok()? == start.len()).then_some(start)
}

/// Checks that probes, and calls that are padded to each of `sizes`, succeed.
fn check_calls(world: &World, sizes: &[usize]) {
    assert_eq!(world.get("/health").unwrap().0, 200);
    for size in sizes {
        let response = world.post("/apibeta/getTierConfigs", &[], &vec![b' '; *size]);
        assert_eq!(response.unwrap().0, 200, "{size} bytes");
    }
}

/// Returns the routes whose methods have a body. A unit test compares the manual with the route table.
fn documented_routes() -> BTreeSet<String> {
    let page = aurora_testkit::repository().join("packaging/manual/http-routes.md");
    let page = fs::read_to_string(page).unwrap().replace('`', "");
    let mut routes = BTreeSet::new();
    for row in page.lines() {
        if let ["", methods, paths, ..] = row.split('|').map(str::trim).collect::<Vec<_>>()[..]
            && ["POST", "PUT", "PATCH", "DELETE"]
                .iter()
                .any(|it| methods.contains(it))
        {
            routes.extend(paths.split(", ").map(str::to_owned));
        }
    }
    routes
}

#[test]
fn anonymous_requests_to_every_route_take_bounded_memory() {
    let cases: Vec<Case> = api_cases().into_iter().chain(other_cases()).collect();
    let covered: BTreeSet<String> = cases.iter().map(|it| it.route.to_owned()).collect();
    assert_eq!(covered, documented_routes(), "add a case for each route");

    // An open scheduler does the most work for an anonymous request.
    let world = start("request-memory", &[]);
    for case in &cases {
        flood(&world, case, 2);
    }
    // JSON takes six bytes for each of these characters.
    let echoed = largest_job("\u{1}", "\u{1}".repeat(1 << 20));
    flood(&world, &case("/api", "POST /api", BINARY, &echoed), 2);

    let largest = job::create("largest", 4_000, true, &"x".repeat(1_000_000));
    let job::Outcome::Responded(response) = job::call(&world, &largest, None) else {
        panic!("no response");
    };
    assert!(job::is_ok(&response), "{response:?}");
}

#[test]
fn packaged_scheduler_responds_to_every_anonymous_request() {
    // Only the local socket identifies users, so a TCP client is anonymous.
    let world = start(
        "request-packaged",
        &["-protected_mode=true", "-public_reads=false"],
    );
    let (status, body) = world.post("/apibeta/snapshot", &[], b"").unwrap();
    assert!(status == 200 && String::from_utf8_lossy(&body).contains("AUTH_FAILED"));
    // Bodies that are rejected at their first bytes, because parsing 64 of each takes minutes in a debug build.
    let junk = vec![0xff; BODY_BYTES];
    let calls = [
        case("/api", "POST /api", BINARY, &junk),
        case("/apibeta/:method", "POST /apibeta/createJob", "", &junk),
    ];
    for case in calls.into_iter().chain(other_cases()) {
        let statuses = flood(&world, &case, CLIENTS);
        let is_rejected =
            |it: &String| it.starts_with("HTTP/1.1 4") || it.starts_with("HTTP/1.1 5");
        assert!(
            statuses.iter().all(is_rejected),
            "{}: {statuses:?}",
            case.route
        );
    }
    // Decoding would give 400.
    assert_eq!(world.post("/tasks", &[], &junk[..100_000]).unwrap().0, 403);
}

#[test]
fn dot_segments_do_not_change_the_limits_of_a_route() {
    let world = start("request-dots", &[]);
    for prefix in ["/api/..", "/api/%2e%2E", "/tasks\\..", "http://x/api/.."] {
        let head = format!(
            "POST {prefix}/scheduler/a/b/c HTTP/1.1\r\nHost: x\r\nContent-Length: {BODY_BYTES}\r\n\r\n"
        );
        let stream = stall(&world, 1, head.as_bytes()).remove(0);
        let status = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert!(status.starts_with("HTTP/1.1 413"), "{prefix}: {status}");
    }
    let response = world.post("/vars/../apibeta/getJobs", &[], &vec![b' '; 100_000]);
    assert_eq!(response.unwrap().0, 200);
}

#[test]
fn large_responses_wait_for_memory_and_evict_stalled_readers() {
    let world = start("response-memory", &[]);
    let Request::CreateJob(mut create) = job::create("large", 2, true, "true") else {
        panic!("another call");
    };
    let description = create.description.as_mut().unwrap();
    description.task_config.as_mut().unwrap().metadata = metadata("x");
    let created = job::call(&world, &Request::CreateJob(create), None);
    assert!(matches!(created, job::Outcome::Responded(it) if job::is_ok(&it)));
    let summary = GetConfigSummary {
        job: Some(job::key("large")),
    };
    let buffered = Request::GetConfigSummary(Box::new(summary));
    let query = Some(TaskQuery::default());
    let streamed = Request::GetTasksStatus(Box::new(GetTasksStatus { query }));
    for request in [buffered, streamed] {
        let body = message::encode_call(Protocol::Binary, 1, &request);
        let headers = format!(
            "{BINARY}Accept: application/vnd.apache.thrift.binary\r\nConnection: close\r\n"
        );
        let bytes = case("/api", "POST /api", &headers, &body).bytes;
        let read = |mut stream: &TcpStream| io::copy(&mut stream, &mut io::sink()).unwrap();
        let size = read(&stall(&world, 1, &bytes)[0]);
        assert!(size > 7_000_000, "{size}");

        // Several times more than the budget.
        let readers = stall(&world, 12, &bytes);
        thread::scope(|scope| {
            for stream in &readers {
                // The framing of a stream varies.
                scope.spawn(move || assert!(read(stream) > size - 10_000));
            }
        });

        // The budget fits at most five of them, so a sixth response proves an eviction.
        let stalled = stall(&world, 48, &bytes);
        let started = aurora_base::clock::now();
        wait("an eviction", || {
            stalled.iter().filter_map(peek_status).count() > 5
        });
        assert!(
            aurora_base::clock::now().since(started) < WRITE_TIMEOUT,
            "timeouts freed the memory"
        );
        check_calls(&world, &[0, 20_000]);
        check_peak(&world, request.name());
    }
}

#[test]
fn incomplete_requests_take_bounded_memory() {
    let world = start("request-incomplete", &[]);
    let padding = format!("Padding: {}\r\n", "x".repeat(32_000));
    let bytes = case("/api", "POST /api", &padding, &[0; 16 << 10]).bytes;
    // Just over the budget, and within the usual limit of 1,024 open files.
    let stalled = stall(&world, 750, &bytes[..bytes.len() - 384]);
    // A timeout would give 408.
    wait("an eviction", || {
        stalled
            .iter()
            .filter_map(peek_status)
            .any(|it| it == *b"HTTP/1.1 503")
    });
    check_calls(&world, &[0, 16 << 10, 20_000]);
    check_peak(&world, "incomplete requests");
}

#[test]
fn stalled_large_senders_do_not_block_smaller_calls() {
    let world = start("request-headers", &[]);
    let bytes = case("/api", "POST /api", "", &vec![0; 4 << 20]).bytes;
    let _heads = stall(&world, CLIENTS, &bytes[..bytes.len() - (4 << 20)]);
    check_calls(&world, &[20_000, BODY_BYTES]);
    let _started = stall(&world, CLIENTS, &bytes[..70_000]);
    check_calls(&world, &[20_000, 1 << 20]);
}

#[test]
fn stalled_anonymous_senders_do_not_delay_local_users() {
    if aurora_testkit::require_program("curl").is_none() {
        return;
    }
    let mut world = World::new("request-stall");
    let socket = world.path("socket").display().to_string();
    world.flags.push(format!("-local_socket={socket}"));
    world.start_scheduler();
    world.wait_for_leader();
    let head = case("/api", "POST /api", "", &vec![0; BODY_BYTES]).bytes;
    let _stalled = stall(&world, CLIENTS, &head[..70_000]);
    assert_eq!(world.post("/apibeta/getJobs", &[], b"{}").unwrap().0, 200);
    fs::write(world.path("body"), vec![b' '; BODY_BYTES]).unwrap();
    let output = Command::new("curl")
        .args(["-fsS", "--unix-socket", &socket, "--data-binary", "@body"])
        .arg("http://localhost/apibeta/getJobs")
        .current_dir(&world.dir)
        .output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", text(&output));
}
