//! Runs the code blocks of the README and the guides, and checks the effects that they describe.
//!
//! `tests/deployment` runs the blocks that need installed packages.

mod apache;
mod reader;
mod sequence;

use aurora_harness::job::{id_of, job_of, status_of, tasks_with_retries};
use aurora_harness::world::{exchange, role, wait};
use aurora_testkit::require_program;
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use reader::Reader;
use serde_json::json;
use std::collections::BTreeSet;

fn tasks(reader: &Reader, job: &str, status: ScheduleStatus) -> Vec<ScheduledTask> {
    let mut tasks = tasks_with_retries(&reader.world);
    tasks.retain(|task| job_of(task) == job && status_of(task) == status);
    tasks
}

/// IDs of a job's running tasks.
fn running(reader: &Reader, job: &str) -> BTreeSet<String> {
    let tasks = tasks(reader, job, ScheduleStatus::Running);
    tasks.iter().map(id_of).collect()
}

/// The response to a GET of the exposed port.
fn fetch(reader: &Reader, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.0\r\n\r\n");
    let (_, _, body) = exchange(reader.exposed_port, request.as_bytes()).unwrap();
    String::from_utf8(body).unwrap()
}

/// Deploys the example of `deploy.md`, and opens `page`.
fn with_example(page: &str) -> Reader {
    let mut reader = Reader::with_cluster("deploy.md");
    reader.step("aurora deploy");
    reader.open(page);
    reader
}

#[test]
fn readme_example_serves_requests() {
    if require_program("curl").is_none() {
        return;
    }
    let mut reader = Reader::with_cluster("../../README.md");
    reader.skip("quickstart");
    assert!(reader.step("aurora deploy").ends_with("\nHello\n"));
    assert_eq!(running(&reader, "welcome").len(), 2);
}

#[test]
fn deploy_guide_changes_reverts_and_removes_an_application() {
    if require_program("caddy").is_none() {
        return;
    }
    let mut reader = Reader::with_cluster("deploy.md");
    reader.step("aurora deploy");
    assert_eq!(fetch(&reader, "/"), "Hello\n");
    let before = running(&reader, "blog");
    reader.step("--dry-run");
    assert_eq!(running(&reader, "blog"), before);
    reader.step("aurora deploy");
    assert_eq!(fetch(&reader, "/"), "Welcome\n");
    assert_eq!(running(&reader, "blog").len(), 3);
    assert_eq!(tasks(&reader, "prepare", ScheduleStatus::Finished).len(), 1);
    assert!(reader.step("aurora status").contains("2 (current)"));
    reader.step("aurora revert");
    wait("the way back", || fetch(&reader, "/") == "Hello\n");
    reader.step("aurora scale");
    assert_eq!(running(&reader, "blog").len(), 1);
    reader.step("aurora remove");
    assert!(running(&reader, "blog").is_empty());
    assert!(!reader.run("aurora status").contains("blog"));
    reader.finish();
}

#[test]
fn updates_guide_rolls_back_replaces_a_task_and_pauses_a_canary() {
    if require_program("caddy").is_none() {
        return;
    }
    let mut reader = Reader::with_cluster("updates.md");
    reader.step("version=1");
    let first = running(&reader, "api");
    reader.step_with_status("version=broken", 4);
    assert_eq!(running(&reader, "api"), first);

    reader.step("rm heartbeat");
    wait("a failure", || {
        !tasks(&reader, "queue", ScheduleStatus::Failed).is_empty()
    });
    assert!(reader.step("job history").contains("Failed health check"));

    let versions = |reader: &Reader| BTreeSet::from_iter((0..4).map(|_| fetch(reader, "/version")));
    reader.step("canary.aurora");
    wait_for_update(&reader, "api", "ROLL_FORWARD_PAUSED");
    wait("both versions", || versions(&reader).len() == 2);
    reader.step("update resume");
    wait_for_update(&reader, "api", "ROLLED_FORWARD");
    wait("the switch", || {
        Vec::from_iter(versions(&reader)) == ["2\n"]
    });
    reader.finish();
}

fn wait_for_update(reader: &Reader, job: &str, state: &str) {
    wait(state, || {
        reader.json(&format!("update info {job}"))["status"] == state
    });
}

#[test]
fn cron_guide_schedules_and_runs_a_job() {
    let mut reader = Reader::with_cluster("cron.md");
    assert!(reader.step("cron start").contains("Europe/Berlin"));
    wait("the run", || {
        !tasks(&reader, "report", ScheduleStatus::Finished).is_empty()
    });
    let output = reader.step("cron history");
    assert!(output.contains("FINISHED") && output.contains("report of"));
    reader.finish();
}

#[test]
fn placement_guide_limits_instances_and_admits_a_job_with_quota() {
    let mut reader = Reader::with_scheduler("placement.md", &[]);
    let page = include_str!("../../../packaging/manual/placement.md");
    let attributes = page.lines().find(|it| it.starts_with("-attributes="));
    reader.start_agent(&[attributes.unwrap(), "-resources=cpus:2;mem:1024;disk:1024"]);
    reader.step("cache.aurora");
    assert_eq!(running(&reader, "cache").len(), 1);
    let rejection = reader.run("! aurora scale cache 2 2>&1");
    assert!(
        rejection.contains("Limit not satisfied: host"),
        "{rejection}"
    );
    reader.step_with_status("aurora deploy billing.aurora", 10);
    reader.step("set_quota");
    assert_eq!(running(&reader, "billing").len(), 2);
    reader.finish();
}

#[test]
fn files_guide_runs_an_uploaded_script_and_a_build() {
    let mut reader = Reader::with_cluster("files.md");
    let output = reader.step("aurora deploy");
    assert!(output.contains("Hello from an uploaded script"), "{output}");
    assert!(reader.step("--list-files").contains("app/greet.sh"));
    reader.step("words.aurora");
    assert!(
        reader
            .run("aurora logs --no-names words")
            .contains("apple\npear\n")
    );
    assert!(reader.step("--rebuild").contains("rebuild"));
    reader.finish();
}

#[test]
fn secrets_guide_injects_and_rotates_a_secret() {
    let mut reader = Reader::with_cluster("secrets.md");
    let mut values = BTreeSet::new();
    for block in ["secret set", "secret list"] {
        let output = reader.step(block);
        let value = reader.run("aurora task exec login -- printenv PGPASSWORD");
        assert_eq!(value, reader.read("login-password"));
        assert!(!output.contains(value.trim()));
        assert!(values.insert(value));
    }
    reader.finish();
}

#[test]
fn data_guide_keeps_restores_and_removes_a_directory() {
    let mut reader = Reader::with_cluster("data.md");
    let starts = |reader: &Reader| reader.run("aurora logs journal").lines().count();
    reader.step("aurora deploy");
    wait("both start times", || starts(&reader) == 2);
    reader.step("tar c");
    let directory = reader
        .world
        .path(&format!("agent-data/{}/prod/journal/0/log", role()));
    std::fs::remove_file(directory.join("starts")).unwrap();
    reader.step("tar x");
    wait("the restored start times", || starts(&reader) == 3);
    reader.step("data remove");
    assert!(!directory.exists());
    assert_eq!(reader.json("data list"), json!([]));
    reader.finish();
}

#[test]
fn kept_directory_guide_updates_one_file_and_keeps_another() {
    let mut reader = Reader::with_cluster("kept-directory.md");
    let output = reader.step("aurora deploy");
    let last = Vec::from_iter(output.lines().rev().take(3));
    assert_eq!(last[2], "Second", "{output}");

    reader
        .run("echo new > app.db; aurora exec pages -- sh -c 'echo old | tee app.db > app.db-wal'");
    reader.step("app.db");
    assert_eq!(
        reader.run("aurora run pages -- sh -c 'cat app.db* ~/saved.*/*'"),
        "new\nold\nold\n"
    );
    reader.finish();
}

#[test]
fn expose_guide_balances_across_instances() {
    if require_program("curl").is_none() || require_program("caddy").is_none() {
        return;
    }
    let mut reader = Reader::with_cluster("expose.md");
    let output = reader.step("curl");
    let ids = BTreeSet::from_iter(output.lines().rev().take(2));
    assert_eq!(Vec::from_iter(ids), ["0", "1"]);
}

const ROOMS_SERVER: &str = "new (require('socket.io').Server)(+process.env.PORT).on('connection', \
                            (socket) => socket.on('echo', (text, answer) => answer(text)));";

/// Whether each of several Socket.IO clients, created by `connect`, gets its answers.
fn are_clients_served(reader: &Reader, connect: &str) -> bool {
    let port = reader.exposed_port;
    let program = format!(
        "const {{ io }} = require('socket.io-client'); const url = 'http://localhost:{port}';
         async function talk() {{
           {connect}
           socket.on('connect_error', () => process.exit(3)).on('disconnect', () => process.exit(3));
           for (let round = 0; round < 10; round++) await socket.emitWithAck('echo', 'hello');
         }}
         Promise.all(Array.from({{ length: 8 }}, talk)).then(() => process.exit(0));"
    );
    std::fs::write(reader.home.join("client.js"), program).unwrap();
    let status = reader.run("node client.js && echo served || test $? = 3");
    status == "served\n"
}

#[test]
fn expose_guide_serves_socket_io_with_one_instance_or_only_websockets() {
    let modules = std::env::var("AURORA_SOCKET_IO").unwrap_or_default();
    if !std::path::Path::new(&modules).join("socket.io").exists() {
        return aurora_testkit::skip("needs --install to download Socket.IO");
    }
    let mut reader = Reader::with_cluster("expose.md");
    reader.skip("curl");
    std::fs::write(reader.home.join("rooms.js"), ROOMS_SERVER).unwrap();
    reader.run(&format!("cp -r '{modules}' node_modules"));
    reader.step("aurora deploy");
    let polling = "const socket = io(url, { forceNew: true });";
    assert!(are_clients_served(&reader, polling));
    reader.step("aurora scale");
    assert!(!are_clients_served(&reader, polling));
    let page = include_str!("../../../packaging/manual/expose.md");
    let documented = page.lines().find(|it| it.starts_with("const socket"));
    assert!(are_clients_served(&reader, documented.unwrap()));
    reader.finish();
}

#[test]
fn tasks_guide_reads_logs_runs_commands_and_copies_files() {
    if require_program("caddy").is_none() {
        return;
    }
    let mut reader = Reader::with_cluster("tasks.md");
    reader.step("aurora deploy");
    let lines = |output: String| output.matches("Hello").count();
    assert_eq!(lines(reader.step("logs demo")), 2);
    assert_eq!(lines(reader.step("--timestamps")), 1);
    assert_eq!(reader.step("aurora exec"), "Hello\nBack soon\n");
    assert!(reader.step("aurora run").contains("instance 0\n"));
    reader.step("task cp");
    assert_eq!(reader.read("files/notice.txt"), "Back soon\n");
    assert_eq!(reader.run("aurora exec demo/1 -- cat copy.html"), "Hello\n");
    assert!(reader.run("tar tzf logs.tar.gz").contains("main/0/stdout"));
    assert!(reader.step("job history").contains("KILLED"));
    reader.finish();
}

/// Runs the next block for the only host, and waits until `web` has this many instances.
fn maintain(reader: &mut Reader, command: &str, instances: usize) {
    let block = reader.skip(command);
    reader.run(&format!("HOST=127.0.0.1\n{block}"));
    wait(command, || running(reader, "blog").len() == instances);
}

#[test]
fn hosts_guide_drains_and_activates_a_host() {
    if require_program("caddy").is_none() {
        return;
    }
    let mut reader = with_example("hosts.md");
    assert!(reader.step("host list").contains("leader"));
    maintain(&mut reader, "host drain", 0);
    maintain(&mut reader, "host activate", 2);
    reader.finish();
}

#[test]
fn monitoring_guide_checks_the_cluster() {
    let mut reader = Reader::with_cluster("monitoring.md");
    // The test host itself may have a warning, such as a full disk.
    let block = reader.skip("aurora doctor");
    let output = reader.run(&format!("{} || test $? = 1", block.trim()));
    assert!(
        output.contains("OK") || output.contains("WARNING"),
        "{output}"
    );
    reader.finish();
}
