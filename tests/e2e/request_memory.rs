//! Concurrent anonymous requests of the maximum size leave the scheduler small and responsive.

use crate::job;
use crate::world::{World, text};
use aurora_thrift::api::{Metadata, TaskConfig};
use aurora_thrift::service::{PopulateJobConfig, Request};
use aurora_thrift::{Protocol, message};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

const CLIENTS: usize = 64;
const BODY_BYTES: usize = 8 << 20;
const PEAK_KB_MAX: u64 = 250_000;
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

/// Fills the request with metadata, and the executor data with `data`.
fn largest_job(letter: &str, data: String) -> Vec<u8> {
    populate(|task| {
        let entry = |index: usize| Metadata {
            key: Some(index.to_string()),
            value: Some(letter.repeat(16 << 10)),
        };
        task.metadata = (0..440).map(entry).collect();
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
/// memory.
fn flood(world: &World, case: &Case, count: usize) {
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
        let next = |_| finished.recv_timeout(Duration::from_secs(120));
        let statuses = (0..count).map(next).collect();
        let health = world.get("/health").map(|it| it.0);
        for stream in &streams {
            stream.shutdown(Shutdown::Both).unwrap_or_default();
        }
        assert_eq!(health, Some(200), "{}", case.route);
        statuses
    });
    let status = fs::read_to_string(format!("/proc/{}/status", world.scheduler_pid())).unwrap();
    let peak = status
        .split("VmHWM:")
        .nth(1)
        .unwrap()
        .split_whitespace()
        .next();
    let peak: u64 = peak.unwrap().parse().unwrap();
    let summary = format!("{}: {peak} kB after {statuses:?}", case.route);
    println!("{summary}");
    assert!(
        peak < PEAK_KB_MAX && statuses.iter().all(Result::is_ok),
        "{summary}"
    );
}

/// Returns the routes whose methods have a body. A unit test compares the manual with the route table.
fn documented_routes() -> BTreeSet<String> {
    let page = aurora_testkit::repository().join("packaging/manual/http-api.md");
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
    let mut world = World::new("request-memory");
    world.start_scheduler();
    world.wait_for_leader();
    for case in &cases {
        flood(&world, case, 2);
    }
    // JSON takes six bytes for each of these characters.
    let echoed = largest_job("\u{1}", "\u{1}".repeat(1 << 20));
    flood(&world, &case("/api", "POST /api", BINARY, &echoed), 1);

    let largest = job::create("largest", 4_000, true, &"x".repeat(1_000_000));
    let job::Outcome::Responded(response) = job::call(&world, &largest, None) else {
        panic!("no response");
    };
    assert!(job::is_ok(&response), "{response:?}");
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
    let stall = |_| {
        let mut stream = TcpStream::connect(("127.0.0.1", world.http_port)).unwrap();
        stream.write_all(&head[..1_000]).unwrap();
        stream
    };
    let _stalled: Vec<TcpStream> = (0..CLIENTS).map(stall).collect();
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
