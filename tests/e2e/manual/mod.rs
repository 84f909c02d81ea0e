//! Runs the code blocks of the README and the guides, and checks the effects that they describe.
//!
//! `tests/deployment` runs the tutorial, which needs installed packages.

mod reader;

use aurora_harness::job::{id_of, job_of, status_of, tasks_with_retries};
use aurora_harness::world::{AURORA, World, exchange, role, wait};
use aurora_testkit::require_program;
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use reader::Reader;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;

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

/// The job's row in `aurora status`.
fn status(reader: &Reader, job: &str) -> Value {
    reader.json(&format!("status {job}"))[0].clone()
}

fn has_problem(reader: &Reader, job: &str, kind: &str) -> bool {
    let status = status(reader, job);
    let problems = status["problems"].as_array().unwrap();
    problems.iter().any(|problem| problem["kind"] == kind)
}

/// The response to a GET of the exposed port.
fn fetch(reader: &Reader, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.0\r\n\r\n");
    let (_, _, body) = exchange(reader.exposed_port, request.as_bytes()).unwrap();
    String::from_utf8(body).unwrap()
}

/// Deploys the example of `deploy.md`, which several guides build on, and opens `page`.
fn with_example(page: &str) -> Reader {
    let mut reader = Reader::with_cluster("deploy.md");
    reader.step("aurora deploy app.aurora");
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
    assert_eq!(running(&reader, "web").len(), 2);
}

#[test]
fn first_job_runs_on_a_manually_started_cluster() {
    let mut reader = Reader::new(World::uninitialized("manual"));
    reader.open("first-job.md");
    reader.step("aurora log initialize");
    reader.step("aurora scheduler");
    reader.world.wait_for_leader();
    reader.step("aurora agent");
    reader.step("aurora job create");
    assert_eq!(running(&reader, "clock").len(), 1);
    wait("the task's output", || {
        !reader.run("aurora task logs clock").is_empty()
    });
    reader.step("aurora job restart");
    wait("both tasks to be killed", || {
        tasks(&reader, "clock", ScheduleStatus::Killed).len() == 2
    });
    reader.finish();
}

#[test]
fn job_files_guide_binds_values_and_converts_to_json() {
    let mut reader = Reader::with_cluster("job-files.md");
    let expanded = "echo Hi from devel";
    assert!(reader.step("job inspect").contains(expanded));
    assert!(tasks_with_retries(&reader.world).is_empty());
    reader.step("--read-json");
    assert!(reader.read("hello.json").contains(expanded));
    reader.finish();
}

#[test]
fn deploy_guide_plans_and_applies_a_change() {
    let mut reader = Reader::with_cluster("deploy.md");
    reader.step("aurora deploy app.aurora");
    assert_eq!(fetch(&reader, "/"), "Hello\n");
    let before = running(&reader, "web");
    reader.step("--dry-run");
    assert_eq!(running(&reader, "web"), before);
    reader.step("aurora deploy app.aurora");
    assert_eq!(fetch(&reader, "/"), "Welcome\n");
    assert_eq!(running(&reader, "web").len(), 3);
    assert_eq!(tasks(&reader, "migrate", ScheduleStatus::Finished).len(), 1);
    reader.finish();
}

#[test]
fn versions_guide_reverts_scales_stops_and_starts() {
    let mut reader = with_example("versions.md");
    reader.run("sed -i s/Hello/Welcome/ app.aurora; aurora deploy app.aurora");
    assert!(reader.step("aurora status").contains("devel/web"));
    assert_eq!(reader.step("job versions").lines().count(), 3);
    reader.step("job revert");
    assert_eq!(fetch(&reader, "/"), "Hello\n");
    for (command, instances) in [("job scale", 1), ("job stop", 0), ("job start", 1)] {
        reader.step(command);
        assert_eq!(running(&reader, "web").len(), instances, "{command}");
    }
    reader.finish();
}

/// Number of running `worker` tasks of a version.
fn workers(reader: &Reader, version: u32) -> usize {
    let command = format!("test {version} != broken");
    let tasks = tasks(reader, "worker", ScheduleStatus::Running);
    let matches = |task: &&ScheduledTask| format!("{task:?}").contains(&command);
    tasks.iter().filter(matches).count()
}

fn update(reader: &Reader) -> Value {
    reader.json("update info local/$USER/devel/worker")
}

fn wait_for_update(reader: &Reader, state: &str) {
    wait(state, || update(reader)["status"] == state);
}

#[test]
fn rolling_updates_guide_updates_pauses_and_rolls_back() {
    let mut reader = Reader::with_cluster("rolling-updates.md");
    reader.step("version=2");
    assert_eq!(workers(&reader, 2), 4);
    reader.step_with_status("version=broken", 4);
    assert_eq!(update(&reader)["status"], "ROLLED_BACK");
    assert_eq!(workers(&reader, 2), 4);
    assert!(reader.step("update pause").contains("ROLL_FORWARD_PAUSED"));
    reader.step("update rollback");
    assert_eq!(update(&reader)["status"], "ROLLED_BACK");
    assert_eq!(workers(&reader, 2), 4);
}

#[test]
fn rolling_updates_guide_waits_for_canary_pulse_and_sla() {
    if require_program("curl").is_none() {
        return;
    }
    let flags = [
        "-sla_aware_kill_non_prod=true",
        "-min_required_instances_for_sla_check=4",
    ];
    let mut reader = Reader::with_scheduler("rolling-updates.md", &flags);
    reader.start_agent(&[]);
    let first = reader.skip("job create");
    reader.run(first.lines().next().unwrap());
    // The previous test covers these.
    for block in ["version=broken", "update pause", "update rollback"] {
        reader.skip(block);
    }

    reader.step("canary.aurora");
    wait_for_update(&reader, "ROLL_FORWARD_PAUSED");
    assert_eq!((workers(&reader, 1), workers(&reader, 4)), (3, 1));
    reader.step("update resume");
    wait_for_update(&reader, "ROLLED_FORWARD");
    assert_eq!(workers(&reader, 4), 4);

    reader.step("gated.aurora");
    assert_eq!(update(&reader)["status"], "ROLL_FORWARD_AWAITING_PULSE");
    let response: Value = serde_json::from_str(&reader.step("pulseJobUpdate")).unwrap();
    assert_eq!(response["result"]["pulseJobUpdateResult"]["status"], "OK");
    wait_for_update(&reader, "ROLLED_FORWARD");

    reader.step("sla.aurora");
    wait("the SLA check", || {
        update(&reader).to_string().contains("Checking SLA")
    });
    reader.step("update abort");
    assert_eq!(update(&reader)["status"], "ABORTED");
    assert_eq!(workers(&reader, 5), 4);
    reader.finish();
}

#[test]
fn health_checks_guide_replaces_a_task_and_snoozes_a_check() {
    let mut reader = Reader::with_cluster("health-checks.md");
    reader.step("aurora deploy api.aurora");
    let first = running(&reader, "api");
    reader.step("rm health");
    wait("a replacement", || {
        !running(&reader, "api").is_subset(&first)
    });
    assert!(reader.step("job history").contains("Failed health check"));

    reader.step("aurora deploy queue.aurora");
    let first = running(&reader, "queue");
    reader.run("aurora task exec queue -- rm heartbeat");
    wait("a failed check", || {
        has_problem(&reader, "queue", "unready")
    });
    reader.step(".healthchecksnooze");
    wait("readiness", || !has_problem(&reader, "queue", "unready"));
    assert_eq!(running(&reader, "queue"), first);
    reader.finish();
}

#[test]
fn cron_guide_schedules_runs_and_removes_a_job() {
    let mut reader = Reader::with_cluster("cron.md");
    let show = |reader: &Reader| reader.json("cron show local/$USER/devel/report");
    reader.step("cron schedule");
    assert_eq!(show(&reader)["timezone"], "Europe/Berlin");
    reader.step("cron start");
    wait("the run", || {
        !tasks(&reader, "report", ScheduleStatus::Finished).is_empty()
    });
    let output = reader.step("cron history");
    assert!(output.contains("FINISHED") && output.contains("report of"));
    reader.step("job stop");
    assert_eq!(show(&reader)["next_run"], Value::Null);
    reader.step("job start");
    assert!(show(&reader)["next_run"].is_number());
    reader.step("cron deschedule");
    assert_eq!(reader.json("status"), json!([]));
    reader.finish();
}

#[test]
fn quotas_guide_admits_a_preferred_job_that_preempts() {
    let flags = [
        "-preemption_delay=1ms",
        "-preemption_slot_search_initial_delay=1ms",
        "-preemption_slot_search_interval=200ms",
    ];
    let mut reader = Reader::with_scheduler("quotas.md", &flags);
    reader.start_agent(&["-resources=cpus:2;mem:1024;disk:1024"]);
    reader.step_with_status("aurora deploy billing.aurora", 10);

    // The same job in the default tier needs no quota, and fills the host.
    reader.run(
        "sed \"s/, tier='preferred'//; s/billing/filler/; s/cpu=0.5/cpu=0.9/\" billing.aurora > filler.aurora
         aurora deploy filler.aurora",
    );
    reader.step("set_quota");
    assert_eq!(running(&reader, "billing").len(), 2);
    assert!(running(&reader, "filler").len() < 2);
    let history = reader.json("job history local/$USER/prod/filler");
    let runs = history.as_array().unwrap();
    assert!(runs.iter().any(|run| run["cause"] == "PREEMPTION"));

    reader.run("! aurora job scale billing 3");
    reader.step("increase_quota");
    assert_eq!(running(&reader, "billing").len(), 3);
    reader.finish();
}

#[test]
fn constraints_guide_limits_and_dedicates_hosts() {
    let mut reader = Reader::with_scheduler("constraints.md", &[]);
    let agent_flag = |expected| {
        let mut lines = include_str!("../../../packaging/manual/constraints.md").lines();
        let flag = lines.find(|it| it.starts_with("-attributes=") && it.contains(expected));
        flag.unwrap().replace("alice", &role())
    };
    let attributes = agent_flag("disk:ssd");
    reader.start_agent(&[&attributes]);
    reader.step("cache.aurora");
    wait("the limit to apply", || {
        let problems = status(&reader, "cache")["problems"].to_string();
        problems.contains("Limit not satisfied: host") && running(&reader, "cache").len() == 1
    });

    // The second host has an SSD too, so only its dedication keeps the pending instance away.
    let attributes = agent_flag("dedicated") + ";disk:ssd";
    let args = reader.agent_args(&[
        &attributes,
        "-hostname=localhost",
        "-observer_port=-1",
        &format!("-work_dir={}", reader.world.path("dedicated").display()),
    ]);
    let mut agent = reader.world.spawn(Path::new(AURORA), "dedicated", &args);
    reader.step("db.aurora");
    let db = tasks(&reader, "db", ScheduleStatus::Running).remove(0);
    assert_eq!(db.assigned_task.unwrap().slave_host.unwrap(), "localhost");
    assert_eq!(tasks(&reader, "cache", ScheduleStatus::Pending).len(), 1);
    reader.finish();
    agent.kill().unwrap();
    agent.wait().unwrap();
}

#[test]
fn files_guide_runs_an_uploaded_script() {
    let mut reader = Reader::with_cluster("files.md");
    let output = reader.step("aurora deploy");
    assert!(output.contains("Hello from an uploaded script"), "{output}");
    assert!(reader.step("--list-files").contains("app/greet.sh"));
    reader.finish();
}

#[test]
fn secrets_guide_injects_and_rotates_a_secret() {
    let mut reader = Reader::with_cluster("secrets.md");
    let mut values = BTreeSet::new();
    for block in ["secret set", "secret list"] {
        let output = reader.step(block);
        let value = reader.run("aurora task exec login -- printenv PGPASSWORD");
        assert_eq!(value, reader.read("password"));
        assert!(!output.contains(value.trim()));
        assert!(values.insert(value));
    }
    reader.finish();
}

#[test]
fn build_guide_provides_the_output() {
    let mut reader = Reader::with_cluster("build.md");
    reader.step("aurora deploy");
    assert!(
        reader
            .run("aurora logs --no-names words")
            .contains("apple\npear\n")
    );
    reader.finish();
}

#[test]
fn data_guide_keeps_and_removes_a_directory() {
    let mut reader = Reader::with_cluster("data.md");
    reader.step("aurora deploy");
    wait("both start times", || {
        reader.run("aurora task logs journal").lines().count() == 2
    });
    let directory = format!("agent-data/{}/devel/journal/0/log", role());
    assert!(reader.world.path(&directory).exists());
    reader.step("data remove");
    assert!(!reader.world.path(&directory).exists());
    assert_eq!(reader.json("data list"), json!([]));
    // Needs rsync between two hosts.
    reader.skip("data move");
    reader.finish();
}

#[test]
fn expose_guide_balances_across_instances() {
    if require_program("curl").is_none() {
        return;
    }
    let mut reader = Reader::with_cluster("expose.md");
    reader.step("curl");
    let ids: BTreeSet<String> = (0..4).map(|_| fetch(&reader, "/id")).collect();
    assert_eq!(Vec::from_iter(ids), ["0\n", "1\n"]);
    reader.finish();
}

#[test]
fn discovery_guide_lists_an_announced_task() {
    if require_program("curl").is_none() {
        return;
    }
    let mut reader = Reader::with_cluster("discovery.md");
    reader.step("job create");
    let task = tasks(&reader, "catalog", ScheduleStatus::Running).remove(0);
    let port = task.assigned_task.unwrap().assigned_ports["http"];
    assert!(reader.step("/endpoints").contains(&port.to_string()));
    reader.finish();
}

#[test]
fn logs_guide_selects_instances_and_streams() {
    let mut reader = with_example("logs.md");
    let lines = |output: String| output.matches("Serving HTTP").count();
    assert_eq!(lines(reader.step("task logs web")), 2);
    assert_eq!(lines(reader.step("--timestamps")), 1);
    reader.finish();
}

#[test]
fn exec_guide_runs_commands_and_copies_files() {
    let mut reader = with_example("exec.md");
    assert_eq!(reader.step("task exec"), "Hello\nBack soon\n");
    assert!(reader.step("aurora run").contains("instance 0\n"));
    reader.step("task cp");
    assert_eq!(reader.read("sandbox/notice.txt"), "Back soon\n");
    let copy = reader.run("aurora task exec web/1 -- cat copy.html");
    assert_eq!(copy, "Hello\n");
    assert!(reader.run("tar tzf logs.tar.gz").contains("main/0/stdout"));
    reader.finish();
}

#[test]
fn client_guide_plans_an_update_and_lists_history() {
    let mut reader = with_example("client.md");
    let before = running(&reader, "web");
    assert!(reader.step("job plan").contains("task.resources.ram"));
    assert_eq!(running(&reader, "web"), before);
    assert!(reader.step("job history").contains("FINISHED"));
    // Needs an SSH server.
    reader.skip("task ssh");
    let jobs: Vec<String> = serde_json::from_str(&reader.step("job list")).unwrap();
    assert!(jobs.contains(&format!("local/{}/devel/web", role())));
    reader.finish();
}

#[test]
fn hooks_guide_blocks_a_kill_and_an_update() {
    let mut reader = Reader::with_cluster("hooks.md");
    reader.step_with_status("job killall", 1);
    assert_eq!(running(&reader, "guarded").len(), 1);
    reader.step("--skip-hooks");
    assert!(running(&reader, "guarded").is_empty());
    reader.step_with_status("update start", 4);
    assert_eq!(reader.json("update list local"), json!([]));
    reader.finish();
}

#[test]
fn maintenance_guide_drains_and_activates_a_host() {
    let mut reader = with_example("maintenance.md");
    for (command, instances) in [
        ("host drain", 0),
        ("host activate", 2),
        ("sla_host_drain", 0),
        ("host_status", 0),
        ("host_activate", 2),
    ] {
        let block = reader.skip(command);
        reader.run(&format!("HOST=127.0.0.1\n{block}"));
        wait(command, || running(&reader, "web").len() == instances);
    }
    let before = running(&reader, "web");
    let block = reader.skip("host_drain");
    reader.run(&format!("HOST=127.0.0.1\n{block}"));
    wait("both instances to be replaced", || {
        running(&reader, "web").difference(&before).count() == 2
    });
    reader.finish();
}
