use super::*;
use aurora_access::fixture::{basic, basic_header};
use aurora_executor::checkpoint::{
    Header, ProcessEvent, ProcessRecord, Record, TaskRecord, TaskStateRecord,
};
use aurora_executor::paths;
use aurora_net::http1::{Body, Headers, Method, Peer, Version};
use aurora_protocol::observer::{ObserverCall, ObserverReply, ObserverRequest};
use aurora_protocol::order::{Identity, Order};
use aurora_protocol::task_calls::TaskResponse;
use aurora_testkit::{TempDir, temp_dir};
use futures_lite::AsyncReadExt;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

const DATA: &str = r#"{"task": {"name": "web", "processes": [
    {"name": "run <it>", "cmdline": "echo '<b>'"}, {"name": "later", "cmdline": "true"}]}}"#;

fn order(id: &str) -> Order {
    Order {
        task: id.to_owned(),
        role: "www".to_owned(),
        environment: "prod".to_owned(),
        job: "web".to_owned(),
        instance: 3,
        executor: "AuroraExecutor".to_owned(),
        data: DATA.to_owned(),
        cpus_milli: 500,
        ram_mb: 64,
        disk_mb: 32,
        ports: vec![("http".to_owned(), 31000)],
        hostname: "h1".to_owned(),
        identity: Identity {
            user: "www".to_owned(),
            uid: 33,
            gid: 33,
            groups: Vec::new(),
            home: "/".to_owned(),
            is_switched: false,
        },
        kill_wait_ms: 1,
        taken_at_ms: 1_700_000_000_000,
        ..Order::default()
    }
}

fn process(run: u32, event: ProcessEvent) -> Record {
    Record::Process(ProcessRecord {
        process: "run <it>".to_owned(),
        run,
        event,
        at_ms: 1_700_000_001_500,
    })
}

fn state(sequence: u64, state: TaskStateRecord) -> Record {
    Record::Task(TaskRecord {
        sequence,
        state,
        message: Some("<script>".to_owned()),
        at_ms: 1_700_000_002_000,
        exit: None,
        failed_process: None,
        is_down: false,
    })
}

fn add_task(work_dir: &Path, id: &str, last: TaskStateRecord) {
    let dir = work_dir.join("tasks").join(id);
    let logs = dir.join(paths::SANDBOX).join(".logs/run <it>/1");
    fs::create_dir_all(&logs).unwrap();
    fs::write(logs.join("stdout"), "a<b\n&\u{e4}\n").unwrap();
    fs::write(dir.join("secret"), "secret").unwrap();
    std::os::unix::fs::symlink("../secret", dir.join(paths::SANDBOX).join("link")).unwrap();
    fs::write(dir.join(paths::ORDER), order(id).encode()).unwrap();
    let running = ProcessEvent::Running {
        pid: 7,
        start_ticks: 1,
    };
    let header = Header {
        task: id.to_owned(),
        pid: 5,
        start_ticks: 1,
        boot_id: "b".to_owned(),
        at_ms: 1,
    };
    let records = [
        Record::Header(header),
        state(1, TaskStateRecord::Starting),
        process(0, running.clone()),
        process(0, ProcessEvent::Failed { return_code: 2 }),
        process(1, running),
        state(2, last),
    ];
    let mut bytes = Vec::new();
    records.iter().for_each(|r| r.encode(&mut bytes));
    // Truncated in the middle of a record, as after a crash.
    bytes.extend_from_slice(&[9, 0, 0]);
    fs::write(dir.join(paths::CHECKPOINT), bytes).unwrap();
}

fn observer(temp: &TempDir) -> Observer {
    let work_dir = temp.path().join("agent");
    add_task(&work_dir, "t1", TaskStateRecord::Running);
    add_task(&work_dir, "t2", TaskStateRecord::Failed);
    fs::create_dir_all(work_dir.join("tasks/broken")).unwrap();
    fs::write(work_dir.join("tasks/broken/order"), "junk").unwrap();
    Observer::new(work_dir, "h1".to_owned(), SessionStatus::default())
}

fn get(observer: &Observer, target: &str) -> (u16, String) {
    get_as(observer, target, Headers::default())
}

fn get_as(observer: &Observer, target: &str, headers: Headers) -> (u16, String) {
    let request = Request {
        method: Method::Get,
        target: target.to_owned(),
        version: Version::Http11,
        headers,
        body: Vec::new(),
        peer: Peer::default(),
        upload: None,
        disconnect: Default::default(),
    };
    rt::block_on(async {
        let HandlerOutcome::Reply(response) = observer.handle(request).await else {
            panic!("an answer");
        };
        let mut body = Vec::new();
        match response.body {
            Body::Bytes(bytes) => body = bytes,
            Body::Stream(mut stream) => drop(stream.read_to_end(&mut body).await.unwrap()),
        }
        (response.status, String::from_utf8(body).unwrap())
    })
}

fn get_json(observer: &Observer, target: &str) -> Value {
    let (status, body) = get(observer, target);
    assert_eq!(status, 200, "{target}");
    serde_json::from_str(&body).unwrap()
}

#[test]
fn pages_show_tasks_and_escape_their_markup() {
    let temp = temp_dir("pages");
    let observer = observer(&temp);
    for target in [
        "/",
        "/main",
        "/main/active/0/5",
        "/task/t1",
        "/task/t1/",
        "/process/t1/run%20%3Cit%3E",
        "/browse/t1",
        "/browse/t1/.logs",
        "/file/t1/.logs/run%20%3Cit%3E/1/stdout",
        "/logs/t1/run%20%3Cit%3E/-1/stdout",
    ] {
        let (status, body) = get(&observer, target);
        assert_eq!(status, 200, "{target}");
        assert!(body.contains("t1") || target.contains("browse"), "{target}");
        for bad in ["<b>", "<it>", "<script>"] {
            assert!(!body.contains(bad), "{target}: {bad}");
        }
    }
    let (_, body) = get(&observer, "/task/t1");
    assert!(body.contains("/logs/t1/run%20%3Cit%3E/1/stdout"), "{body}");
    assert_eq!(get(&observer, "/health"), (200, "OK".to_owned()));
    assert_eq!(get(&observer, "/assets/tail.js").0, 200);
}

#[test]
fn json_matches_upstream_format() {
    let temp = temp_dir("pages");
    let observer = observer(&temp);
    assert_eq!(
        get_json(&observer, "/j/task_id_count"),
        json!({"active": 1, "finished": 1, "all": 2})
    );
    let page = get_json(&observer, "/j/task_ids/finished");
    assert_eq!(page["tasks"][0]["task_id"], "t2");
    assert_eq!((&page["task_count"], &page["num"]), (&json!(1), &json!(1)));
    let task = &get_json(&observer, "/j/task?task_id=t1,t2")["t1"];
    assert_eq!(
        (&task["state"], &task["ports"]),
        (&json!("ACTIVE"), &json!({"http": 31000}))
    );
    assert_eq!(task["processes"]["running"], json!(["run <it>"]));
    assert_eq!(task["processes"]["waiting"], json!(["later"]));
    assert_eq!(
        get_json(&observer, "/j/process/t1/run%20%3Cit%3E/0"),
        json!({
            "process_name": "run <it>", "process_run": 0, "state": "FAILED",
            "start_time": 1_700_000_001.5, "stop_time": 1_700_000_001.5, "return_code": 2,
        })
    );
    assert_eq!(get_json(&observer, "/j/process/t1/none"), json!({}));
    let latest = get_json(&observer, "/j/processes?task_id=t1");
    assert_eq!(latest["t1"]["run <it>"]["process_run"], 1);
    assert_eq!(get_json(&observer, "/rawtask/t1")["name"], "web");
    assert_eq!(get(&observer, "/j/task/none").0, 404);
}

#[test]
fn usage_is_shown_only_for_running_tasks() {
    let temp = temp_dir("pages");
    let observer = observer(&temp);
    let work_dir = observer.inner.work_dir();
    let own = i32::try_from(std::process::id()).unwrap();
    let start_ticks = aurora_executor::os::proc::stat(own).unwrap().start_ticks;
    let mut bytes = Vec::new();
    let header = Header {
        task: "t1".to_owned(),
        pid: own,
        start_ticks,
        boot_id: aurora_executor::os::proc::boot_id(),
        at_ms: 1,
    };
    let running = ProcessEvent::Running {
        pid: own,
        start_ticks,
    };
    for record in [Record::Header(header), process(0, running)] {
        record.encode(&mut bytes);
    }
    fs::write(work_dir.join("tasks/t1").join(paths::CHECKPOINT), bytes).unwrap();
    let run = get_json(&observer, "/j/process/t1/run%20%3Cit%3E");
    assert!(run["used"]["rss"].as_u64().unwrap() > 0, "{run}");
    let task = &get_json(&observer, "/j/task/t1")["t1"];
    assert!(task["resource_consumption"]["cpu"].is_number(), "{task}");
    let page = get_json(&observer, "/j/task_ids");
    for name in [
        "cpu", "ram", "disk", "rss", "vms", "user", "system", "threads",
    ] {
        assert!(page["tasks"][0][name].is_number(), "{name}: {page}");
    }
    assert_eq!(page["tasks"][1]["task_id"], "t1", "{page}");
    assert!(page["tasks"][1]["disk"].as_u64().unwrap() > 0, "{page}");
    let (status, threads) = get(&observer, "/threads");
    let own = format!("{own} ");
    assert_eq!(status, 200);
    assert!(
        threads.lines().any(|line| line.starts_with(&own)),
        "{threads}"
    );
    assert!(threads.lines().count() > 2, "{threads}");
    let (status, profile) = get(&observer, "/profile");
    assert_eq!(status, 200);
    assert!(profile.lines().count() > 2, "{profile}");
    let ended = &get_json(&observer, "/j/task/t2")["t2"];
    assert_eq!(ended["resource_consumption"]["rss"], 0);
}

#[test]
fn standalone_observer_finds_work_dir_under_root() {
    let temp = temp_dir("alone");
    let work_dir = observer(&temp).inner.work_dir();
    let root = temp.path().join("root");
    let alone = Observer::standalone(root.clone(), "h1".to_owned());
    assert_eq!(get_json(&alone, "/j/task_id_count")["all"], 0);
    // The work directory may be created after the observer starts.
    fs::create_dir_all(root.join("lib")).unwrap();
    fs::rename(&work_dir, root.join("lib/agent")).unwrap();
    fs::write(root.join("lib/agent/agent_id"), "id").unwrap();
    assert_eq!(get_json(&alone, "/j/task_id_count")["all"], 2);
    assert_eq!(get(&alone, "/task/t1").0, 200);
    let (_, metrics) = get(&alone, "/metrics");
    assert!(metrics.contains(" gauge\naurora_observer_tasks_all 2\n"));
    assert_eq!(get(&alone, "/vars/agent_connected").0, 404);
    let (_, page) = get(&alone, "/");
    assert!(page.contains("lib/agent"), "{page}");
}

#[test]
fn files_are_read_in_parts() {
    let temp = temp_dir("pages");
    let observer = observer(&temp);
    let file = "/filedata/t1/.logs/run%20%3Cit%3E/1/stdout";
    let size = get_json(&observer, &format!("{file}?offset=-1&length=5"));
    assert_eq!(size, json!({"offset": 8, "length": 0, "data": ""}));
    let part = get_json(&observer, &format!("{file}?offset=0&length=3"));
    assert_eq!(part, json!({"offset": 0, "length": 3, "data": "a&lt;b"}));
    let rest = get_json(
        &observer,
        "/logdata/t1/run%20%3Cit%3E/-1/stdout?offset=3&length=-1",
    );
    assert_eq!(rest["data"], "\n&amp;\u{e4}\n");
    assert_eq!(get_json(&observer, "/filedata/t1/none?offset=0"), json!({}));
    assert_eq!(get_json(&observer, "/filedata/t1/link?offset=0"), json!({}));
    let (status, body) = get(&observer, "/download/t1/.logs/run%20%3Cit%3E/1/stdout");
    assert_eq!((status, body.as_str()), (200, "a<b\n&\u{e4}\n"));
}

#[test]
fn nothing_outside_the_sandbox_is_served() {
    let temp = temp_dir("pages");
    let observer = observer(&temp);
    for target in [
        "/task/none",
        "/task/broken",
        "/task/..",
        "/browse/t1/..",
        "/browse/t1/%2e%2e",
        "/download/t1/..%2fsecret",
        "/download/t1/link",
        "/file/t1/%2Fetc%2Fpasswd",
        "/download/..%2f..",
        "/logs/t1/..%2f..%2f../1/stdout",
        "/logs/t1/run%20%3Cit%3E/9x/stdout",
        "/logs/t1/run%20%3Cit%3E/1/other",
        "/main/some",
        "/main/all/x",
        "/main/all/1/2/3",
        "/assets/..%2fmod.rs",
        "/j",
        "/x",
        "/j/process/t1/run%20%3Cit%3E/x",
    ] {
        assert_eq!(get(&observer, target).0, 404, "{target}");
    }
    assert_eq!(get(&observer, "/%zz").0, 400);
    assert_eq!(get(&observer, "/filedata/t1/x?offset=q").0, 400);
}

#[test]
fn authenticated_output_is_restricted_to_the_role() {
    let (temp, other) = (temp_dir("pages"), temp_dir("pages"));
    let protected = |temp, reads| observer(temp).with_access(basic(reads));
    let get_with = |observer: &Observer, target: &str, user: &str| {
        let text = format!("Authorization{}", basic_header(user));
        let headers = Headers::from_parts(text.clone(), vec![(0..13, 13..text.len())]);
        get_as(observer, target, headers).0
    };
    let observer = protected(&temp, true);
    let output = "/logs/t1/run%20%3Cit%3E/-1/stdout";
    for target in [
        "/",
        "/j/task_ids",
        "/vars",
        "/metrics",
        "/task/t1",
        output,
        "/download/t1/.logs",
    ] {
        assert_eq!(get(&observer, target).0, 401, "{target}");
    }
    assert_eq!(get(&observer, "/health").0, 200);
    assert_eq!(get_with(&observer, "/", "steve:password"), 200);
    for target in [
        output,
        "/browse/t1",
        "/filedata/t1/.logs",
        "/rawtask/t1",
        "//file/t1/link",
        "/j/task/t1",
        "/j/task?task_id=t1",
        "/j/processes?task_id=t1",
        "/j/process/t1/later",
    ] {
        assert_eq!(
            get_with(&observer, target, "steve:password"),
            403,
            "{target}"
        );
    }
    assert_eq!(get_with(&observer, output, "sally:apple"), 200);
    assert_eq!(get_with(&observer, "/j/task/t1", "sally:apple"), 200);
    assert_eq!(get(&protected(&other, false), output).0, 200);
}

#[test]
fn tasks_of_a_mesos_agent_are_found_in_its_layout() {
    let temp = temp_dir("mesos");
    let root = temp.path().to_owned();
    let runs = root.join("slaves/S0/frameworks/F/executors/thermos-t1/runs");
    add_task(&runs, "t1", TaskStateRecord::Running);
    fs::create_dir(root.join("meta")).unwrap();
    // Mesos points to the latest run with a symlink.
    std::os::unix::fs::symlink("tasks/t1", runs.join("latest")).unwrap();
    let observer = Observer::standalone(root.clone(), "h1".to_owned());
    let work_dir = observer.inner.work_dir();
    assert_eq!(work_dir, root);
    assert_eq!(tasks::all(&work_dir).len(), 1);
    assert!(tasks::one(&work_dir, "t1").is_some());
    assert!(tasks::one(&work_dir, "1").is_none());
}

fn relayed(temp: &TempDir, task: &str, request: ObserverRequest) -> ObserverReply {
    let (relay, task) = (Relay::new(temp.path().join("agent")), task.to_owned());
    match rt::block_on(relay.serve(ObserverCall { task, request })).0 {
        TaskResponse::Observed(reply) => reply,
        other => panic!("{other:?}"),
    }
}

fn relayed_get(temp: &TempDir, route: &str, path: &str, query: &str) -> ObserverReply {
    let [route, path, query] = [route, path, query].map(str::to_owned);
    relayed(temp, "t1", ObserverRequest::Get { route, path, query })
}

#[test]
fn slow_pages_of_one_role_block_no_other() {
    let temp = temp_dir("relay");
    observer(&temp);
    let other = Order {
        role: "other".to_owned(),
        ..order("t2")
    };
    fs::write(
        temp.path().join("agent/tasks/t2").join(paths::ORDER),
        other.encode(),
    )
    .unwrap();
    let relay = Relay::new(temp.path().join("agent"));
    let permits = ["t1", "t1", "t1", "t1", "t2"].map(|task| {
        let (task, request) = (task.to_owned(), ObserverRequest::Identify);
        rt::block_on(relay.serve(ObserverCall { task, request })).1
    });
    assert!(permits.iter().all(Option::is_some));
}

#[test]
fn relay_is_confined_to_the_named_task() {
    let temp = temp_dir("relay");
    observer(&temp);
    let log = relayed_get(&temp, "logs", "run%20%3Cit%3E/-1/stdout", "");
    assert!(matches!(log, ObserverReply::Page(it) if it.has_tail && it.html.contains("a&lt;b")));
    for (route, path) in [
        ("main", ""),
        ("j", "task/t2"),
        ("file", "link"),
        ("browse", "..%2F..%2Ft2"),
    ] {
        let reply = relayed_get(&temp, route, path, "");
        assert_eq!(reply, ObserverReply::NotFound, "{route} {path}");
    }
    let unknown = relayed(&temp, "../tasks/t1", ObserverRequest::Identify);
    assert_eq!(unknown, ObserverReply::NoSandbox);
}

#[test]
fn relayed_read_follows_a_rotated_file_and_rejects_a_replaced_one() {
    let temp = temp_dir("relay");
    observer(&temp);
    let sandbox = temp.path().join("agent/tasks/t1").join(paths::SANDBOX);
    let read = |inode, offset| {
        let path = "log".to_owned();
        relayed(
            &temp,
            "t1",
            ObserverRequest::Read {
                path,
                inode,
                offset,
            },
        )
    };
    fs::write(sandbox.join("log"), "first").unwrap();
    let ObserverReply::Chunk(first) = read(None, 0) else {
        panic!("no chunk");
    };
    fs::rename(sandbox.join("log"), sandbox.join("log.1")).unwrap();
    fs::write(sandbox.join("log"), "second").unwrap();
    assert!(matches!(read(Some(first.inode), 2), ObserverReply::Chunk(it) if it.bytes == b"rst"));
    fs::remove_file(sandbox.join("log.1")).unwrap();
    assert_eq!(read(Some(first.inode), 2), ObserverReply::NotFound);
}

#[test]
fn large_directories_are_paginated() {
    let temp = temp_dir("relay");
    observer(&temp);
    let directory = temp
        .path()
        .join("agent/tasks/t1")
        .join(paths::SANDBOX)
        .join("many");
    fs::create_dir(&directory).unwrap();
    for number in 0..1001 {
        fs::write(directory.join(format!("f{number:04}")), "").unwrap();
    }
    let page = |query| match relayed_get(&temp, "browse", "many", query) {
        ObserverReply::Page(page) => page.html,
        other => panic!("{other:?}"),
    };
    assert!(page("").contains("?from=1000") && !page("").contains("f1000"));
    assert!(page("from=1000").contains("f1000") && !page("from=1000").contains("f0999"));
}

#[test]
fn recent_runs_replace_the_oldest_of_the_checkpoint() {
    let temp = temp_dir("observe-recent");
    let observer = observer(&temp);
    let mut bytes = Vec::new();
    (500..600).for_each(|run| process(run, ProcessEvent::Success).encode(&mut bytes));
    let directory = temp.path().join("agent/tasks/t1");
    fs::write(directory.join(paths::RECENT_RUNS), bytes).unwrap();
    let has_run = |run: u32| {
        let (_, body) = get(&observer, &format!("/j/process/t1/run%20%3Cit%3E/{run}"));
        body.contains("process_run")
    };
    assert!(has_run(500) && has_run(599) && !has_run(1));
}
