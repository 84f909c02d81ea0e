//! Metrics: the names from upstream's monitoring guide, their values, and the format of `/metrics`.

use super::metric_names;
use aurora_harness::job;
use aurora_harness::world::{AURORA, World, text, wait};
use aurora_testkit::skip;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns all numeric metrics by name.
fn vars(world: &World) -> BTreeMap<String, f64> {
    let (_, text) = world.get("/vars").unwrap();
    let pairs = text.lines().filter_map(|line| line.split_once(' '));
    pairs
        .filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?)))
        .collect()
}

/// Metrics used by the guide's alerts and by dashboards.
const GUIDE: &[&str] = &[
    "attribute_store_fetch_all_events",
    "attribute_store_fetch_all_events_per_sec",
    "attribute_store_fetch_all_nanos_per_event",
    "attribute_store_fetch_all_nanos_total",
    "attribute_store_fetch_all_nanos_total_per_sec",
    "attribute_store_fetch_one_events",
    "attribute_store_fetch_one_events_per_sec",
    "attribute_store_fetch_one_nanos_per_event",
    "attribute_store_fetch_one_nanos_total",
    "framework_registered",
    "http_500_responses_events",
    "jvm_uptime_secs",
    "process_cpu_cores_utilized",
    "scheduler_log_native_append_events",
    "scheduler_log_native_append_nanos_total",
    "scheduler_resource_offers",
    "system_load_avg",
    "task_store_LOST",
    "timed_out_tasks",
];

/// Other upstream metrics that exist from startup, one from each group.
const PRESENT: &[&str] = &[
    "cron_job_triggers",
    "cron_jobs_loaded",
    "empty_slots_small",
    "mem_storage_update_size",
    "offers_rescinded",
    "outstanding_offers",
    "preemptor_slot_search_attempts_for_prod",
    "process_open_fd_count",
    "quartz_scheduler_running",
    "reconciliation_explicit_runs",
    "reservation_cache_size",
    "resources_total_consumed_cpu_cores",
    "schedule_attempts_fired",
    "scheduled_task_penalty_ms_total",
    "scheduler_illegal_task_state_transitions",
    "scheduler_lifecycle_ACTIVE",
    "scheduler_log_entries_written",
    "scheduler_log_native_append_failures",
    "scheduler_log_native_append_nanos_per_event",
    "scheduler_log_un_snapshotted_transactions",
    "scheduling_veto_static",
    "sla_coordinator_attempts",
    "task_kill_retries",
    "task_store_PENDING",
    "tasks_pruned",
    "timeout_queue_size",
    "update_affinity_cache_size",
    "update_instance_transition_INSTANCE_UPDATED",
    "update_transition_ROLLED_FORWARD",
    "veto_evaluated_offers",
];

#[test]
fn monitoring_guide_metrics_exist_with_correct_values() {
    let mut world = World::new("statistics");
    world.start_scheduler();
    world.wait_for_leader();
    let alone = vars(&world);
    world.start_agent();
    wait("the agent's offer", || {
        vars(&world)["scheduler_resource_offers"] > alone["scheduler_resource_offers"]
    });
    let appended = alone["scheduler_log_native_append_events"];
    let outcome = job::call(
        &world,
        &job::create("watched", 2, true, "exec sleep 1000"),
        None,
    );
    assert!(matches!(outcome, job::Outcome::Responded(ref r) if job::is_ok(r)));
    wait("the tasks to run", || {
        vars(&world)["task_store_RUNNING"] == 2.0
    });
    let first = vars(&world);
    // The offer count of a healthy scheduler rises even if no host joins or leaves.
    wait(
        "the offer, uptime and consumption metrics to update",
        || {
            let now = vars(&world);
            now["scheduler_resource_offers"] > first["scheduler_resource_offers"]
                && now["jvm_uptime_secs"] > first["jvm_uptime_secs"]
                && now.contains_key("resources_total_consumed_cpu_cores")
                && now.contains_key("empty_slots_small")
        },
    );
    let now = vars(&world);
    for name in GUIDE.iter().chain(PRESENT) {
        assert!(now.contains_key(*name), "{name} is missing");
    }
    assert_eq!(now["framework_registered"], 1.0);
    assert_eq!(now["scheduler_lifecycle_ACTIVE"], 1.0);
    assert_eq!(now["task_store_LOST"], 0.0);
    assert_eq!(now["timed_out_tasks"], 0.0);
    assert_eq!(now["http_500_responses_events"], 0.0);
    assert!(now["scheduler_log_native_append_events"] > appended);
    let events = now["scheduler_log_native_append_events"];
    let nanos = now["scheduler_log_native_append_nanos_total"];
    assert!(nanos / events > 1_000.0, "{nanos} ns for {events} writes");
    check_metrics(&world);
    check_graphs(&world);
}

/// Checks the two graph links from the guide.
fn check_graphs(world: &World) {
    let rate = "rate(scheduler_log_native_append_nanos_total)%2Frate(scheduler_log_native_append_events)%2F1e6";
    for query in ["jvm_uptime_secs", rate] {
        let (status, page) = world.get(&format!("/graphview?query={query}")).unwrap();
        assert_eq!(status, 200, "{page}");
        assert!(page.contains("<polyline"), "{page}");
    }
}

/// Checks the rules of the Prometheus exposition format.
fn check_metrics(world: &World) {
    let (status, metrics) = world.get("/metrics").unwrap();
    assert_eq!(status, 200);
    assert!(metrics.ends_with('\n'));
    let mut types: BTreeMap<&str, &str> = BTreeMap::new();
    let mut helped = BTreeSet::new();
    let mut samples = BTreeSet::new();
    for line in metrics.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').unwrap();
            assert!(!help.is_empty() && helped.insert(name), "{line}");
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').unwrap();
            assert!(["counter", "gauge", "untyped"].contains(&kind), "{line}");
            assert!(types.insert(name, kind).is_none(), "{line}");
        } else {
            let (series, value) = line.rsplit_once(' ').unwrap();
            let name = series.split('{').next().unwrap();
            assert!(value.parse::<f64>().is_ok(), "{line}");
            assert!(samples.insert(series), "{line}: twice");
            let good = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
            assert!(name.chars().all(good) && !name.contains("__"), "{line}");
            assert!(helped.contains(name), "{line}: without help");
            let kind = types
                .get(name)
                .unwrap_or_else(|| panic!("{line}: missing type"));
            assert_eq!(
                *kind == "counter",
                name.ends_with("_total"),
                "{line}: {kind}"
            );
        }
    }
    assert!(samples.len() > 100, "{}", samples.len());
    promtool(world, &metrics);
}

/// Runs `promtool check metrics`, if it is installed.
pub(crate) fn promtool(world: &World, metrics: &str) {
    let file = world.path("metrics.txt");
    fs::write(&file, metrics).unwrap();
    let mut command = Command::new("promtool");
    command.args(["check", "metrics"]);
    command.stdin(Stdio::from(fs::File::open(&file).unwrap()));
    match command.output() {
        Ok(output) => {
            let printed = text(&output);
            assert!(
                output.status.success() && printed.trim().is_empty(),
                "{printed}"
            );
        }
        Err(error) => skip(format_args!("cannot run promtool: {error}")),
    }
}

#[test]
fn unregistered_mesos_scheduler_serves_until_registration_timeout() {
    let mut world = World::new("unregistered");
    let mut args = world.scheduler_args();
    args.push("-mesos_master_address=127.0.0.1:5050".to_owned());
    args.push("-max_registration_delay=20secs".to_owned());
    let mut child = world.spawn(Path::new(AURORA), "scheduler", &args);
    wait("the scheduler to wait", || {
        let known = world.get("/vars").map(|(_, text)| text);
        known
            .is_some_and(|text| text.contains("scheduler_lifecycle_LEADER_AWAITING_REGISTRATION 1"))
    });
    let now = vars(&world);
    assert_eq!(now["framework_registered"], 0.0);
    // Calls that need no driver are served.
    let outcome = job::call(&world, &job::create("waits", 1, true, "exec sleep 9"), None);
    assert!(matches!(outcome, job::Outcome::Responded(ref r) if job::is_ok(r)));
    // The embedded driver is disabled, so the agent cannot register.
    world.start_agent();
    wait("the scheduler to time out", || {
        assert_eq!(vars_or_none(&world, "outstanding_offers"), 0.0);
        child.try_wait().unwrap().is_some()
    });
    assert!(!child.wait().unwrap().success());
    let log = world.scheduler_log();
    let types = "Framework has not been registered within the tolerated delay.";
    assert!(log.contains(types), "{log}");
    assert!(log.contains("-mesos_master_address"), "{log}");
}

fn vars_or_none(world: &World, name: &str) -> f64 {
    let text = world.get("/vars").map(|(_, text)| text);
    let text = text.unwrap_or_default();
    let mut lines = text.lines().filter_map(|line| line.split_once(' '));
    let found = lines.find(|(known, _)| *known == name);
    found.map_or(0.0, |(_, value)| value.parse().unwrap())
}

/// Expands the placeholders and wildcards in a list of names.
fn listed(list: &str) -> Vec<String> {
    let role = job::key("x").role.unwrap();
    let mut text = list.replace("{role}", &role);
    for name in ["broken", "paid", "watched"] {
        text = text.replace(&format!("{{{name}}}"), &format!("{role}/devel/{name}"));
    }
    let mut names = Vec::new();
    for name in text.split_whitespace() {
        match name.strip_suffix('*') {
            None => names.push(name.to_owned()),
            Some(timed) => {
                names.extend(["events", "nanos_total"].map(|part| format!("{timed}_{part}")));
            }
        }
    }
    names
}

/// Makes a call in plain JSON that must succeed, and returns its result.
fn beta(world: &World, method: &str, args: &Value) -> Value {
    let body = serde_json::to_vec(args).unwrap();
    let (status, body) = world
        .post(&format!("/apibeta/{method}"), &[], &body)
        .unwrap();
    let response: Value = serde_json::from_slice(&body).unwrap();
    let good = status == 200 && response["responseCode"] == "OK";
    assert!(good, "{method}: {response}");
    response["result"].clone()
}

/// Returns a job as plain JSON, modified by `change`.
fn described(name: &str, instances: i32, line: &str, change: impl FnOnce(&mut Value)) -> Value {
    let aurora_thrift::service::Request::CreateJob(call) = job::create(name, instances, true, line)
    else {
        panic!("no job");
    };
    let bytes = aurora_thrift::protocol::plain_json::to_bytes(&call.description.unwrap());
    let mut job: Value = serde_json::from_slice(&bytes).unwrap();
    change(&mut job);
    json!({ "description": job })
}

const LINE: &str = "exec sleep 1000";

/// Exercises every operation that has a metric.
fn busy(world: &World) {
    let role = job::key("x").role.unwrap();
    let watched = json!({"role": role, "environment": "devel", "name": "watched"});
    let large = create_jobs(world, &role);
    update(world);
    run_cron_job(world);
    let task = query_tasks(world, &watched);
    query_jobs(world, &watched, &role);
    change_tasks(world, &watched, &task);
    run_admin_calls(world);
    let large = serde_json::to_vec(&large).unwrap();
    let (_, rejected) = world.post("/apibeta/createJob", &[], &large).unwrap();
    assert!(String::from_utf8_lossy(&rejected).contains("already exists"));
}

/// Creates jobs that run, fail and wait. Returns the request for the one that waits.
fn create_jobs(world: &World, role: &str) -> Value {
    beta(world, "createJob", &described("watched", 2, LINE, |_| {}));
    beta(
        world,
        "createJob",
        &described("broken", 1, "exit 1", |_| {}),
    );
    let too_large = json!([{"numCpus": 900.0}, {"ramMb": 1}, {"diskMb": 1}]);
    let large = described("large", 1, LINE, |job| {
        job["taskConfig"]["resources"] = too_large
    });
    beta(world, "createJob", &large);
    let quota = json!([{"numCpus": 9.0}, {"ramMb": 4096}, {"diskMb": 4096}]);
    let quota = json!({"ownerRole": role, "quota": {"resources": quota}});
    beta(world, "setQuota", &quota);
    let paid = described("paid", 1, LINE, |job| {
        job["taskConfig"]["tier"] = "preferred".into()
    });
    beta(world, "createJob", &paid);
    wait("tasks to run", || vars(world)["task_store_RUNNING"] >= 3.0);
    large
}

fn update(world: &World) {
    let mut config = described("watched", 2, LINE, |_| {})["description"]["taskConfig"].clone();
    config["priority"] = 5.into();
    let settings = json!({"updateGroupSize": 2, "minWaitInInstanceRunningMs": 1});
    let update = json!({"taskConfig": config, "instanceCount": 2, "settings": settings});
    beta(world, "startJobUpdate", &json!({ "request": update }));
    wait("the update", || {
        vars(world)["update_transition_ROLLED_FORWARD"] >= 1.0
    });
}

/// Starts a cron job twice, so that the runs collide.
fn run_cron_job(world: &World) {
    let nightly = described("nightly", 1, LINE, |job| {
        job["cronSchedule"] = "0 0 1 1 *".into();
        job["cronCollisionPolicy"] = "CANCEL_NEW".into();
        job["taskConfig"]["isService"] = false.into();
    });
    beta(world, "scheduleCronJob", &nightly);
    let job = json!({"job": nightly["description"]["key"]});
    beta(world, "startCronJob", &job);
    wait("the cron run", || {
        let query = json!({"query": {"jobKeys": [job["job"]]}});
        let found = beta(world, "getTasksStatus", &query);
        found["scheduleStatusResult"]["tasks"]
            .as_array()
            .is_some_and(|t| !t.is_empty())
    });
    beta(world, "startCronJob", &job);
}

/// Runs every kind of task query. Returns the ID of a running task.
fn query_tasks(world: &World, watched: &Value) -> Value {
    let of_job = json!({"query": {"jobKeys": [watched]}});
    let found = beta(world, "getTasksStatus", &of_job);
    let tasks = found["scheduleStatusResult"]["tasks"]
        .as_array()
        .unwrap()
        .clone();
    let running = tasks
        .iter()
        .find(|task| task["status"] == "RUNNING")
        .unwrap();
    let (id, host) = (
        &running["assignedTask"]["taskId"],
        &running["assignedTask"]["slaveHost"],
    );
    for query in [
        json!({"taskIds": [id]}),
        json!({"slaveHosts": [host]}),
        json!({}),
    ] {
        beta(world, "getTasksStatus", &json!({ "query": query }));
    }
    beta(world, "getTasksWithoutConfigs", &of_job);
    id.clone()
}

fn query_jobs(world: &World, watched: &Value, role: &str) {
    beta(
        world,
        "getPendingReason",
        &json!({"query": {"jobName": "large"}}),
    );
    beta(world, "getConfigSummary", &json!({ "job": watched }));
    for method in ["getRoleSummary", "getJobSummary", "getJobs"] {
        beta(world, method, &json!({}));
    }
    beta(
        world,
        "getJobUpdateSummaries",
        &json!({"jobUpdateQuery": {"role": role}}),
    );
    beta(
        world,
        "getJobUpdateDetails",
        &json!({"query": {"role": role}}),
    );
}

/// Loses, adds, restarts and kills instances.
fn change_tasks(world: &World, watched: &Value, id: &Value) {
    beta(
        world,
        "forceTaskState",
        &json!({"taskId": id, "status": "LOST"}),
    );
    wait("the lost task to run again", || {
        vars(world)["task_store_RUNNING"] >= 4.0
    });
    let first = json!({"jobKey": watched, "instanceId": 0});
    beta(world, "addInstances", &json!({"key": first, "count": 1}));
    wait("the new task to run", || {
        vars(world)["task_store_RUNNING"] >= 5.0
    });
    beta(
        world,
        "restartShards",
        &json!({"job": watched, "shardIds": [0]}),
    );
    beta(
        world,
        "killTasks",
        &json!({"job": watched, "instances": [2]}),
    );
    wait("the killed task to terminate", || {
        vars(world)["task_store_KILLED"] >= 1.0
    });
    beta(
        world,
        "pruneTasks",
        &json!({"query": {"statuses": ["KILLED"]}}),
    );
}

fn run_admin_calls(world: &World) {
    beta(
        world,
        "triggerExplicitTaskReconciliation",
        &json!({"settings": {"batchSize": 5}}),
    );
    beta(world, "triggerImplicitTaskReconciliation", &json!({}));
    beta(world, "performBackup", &json!({}));
    beta(world, "snapshot", &json!({}));
}

/// Puts the host into maintenance and reactivates it.
fn maintained(world: &World) {
    let hosts = json!({"hostNames": ["127.0.0.1"]});
    let policy = json!({"countSlaPolicy": {"count": 0, "durationSecs": 0}});
    let args = json!({"hosts": hosts, "defaultSlaPolicy": policy, "timeoutSecs": 600});
    for method in [
        "startMaintenance",
        "maintenanceStatus",
        "slaDrainHosts",
        "endMaintenance",
        "drainHosts",
    ] {
        let args = if method == "slaDrainHosts" {
            args.clone()
        } else {
            json!({ "hosts": hosts })
        };
        beta(world, method, &args);
    }
    beta(world, "endMaintenance", &json!({ "hosts": hosts }));
}

#[test]
fn every_upstream_metric_is_exported_or_explained() {
    let mut world = World::new("names");
    let mut args = world.scheduler_args();
    for flag in [
        "-async_slot_stat_update_interval=1secs",
        "-async_task_stat_update_interval=1secs",
        "-sla_stat_refresh_interval=1secs",
        "-initial_flapping_task_delay=1secs",
        "-max_flapping_task_delay=2secs",
    ] {
        args.push(flag.to_owned());
    }
    let mut scheduler = world.spawn(Path::new(AURORA), "scheduler", &args);
    world.wait_for_leader();
    let before = vars(&world);
    let mut args = world.agent_args();
    args.push("-attributes=rack:a".to_owned());
    world.start_agent_as(args);
    busy(&world);
    let moving = listed(metric_names::INCREASING);
    let still = |now: &BTreeMap<String, f64>| -> Vec<String> {
        let value = |all: &BTreeMap<String, f64>, name: &str| all.get(name).copied().unwrap_or(0.0);
        let still = moving
            .iter()
            .filter(|name| value(now, name) <= value(&before, name));
        still.cloned().collect()
    };
    let later = listed(
        "
        thrift_workload_startMaintenance thrift_workload_drainHosts thrift_workload_slaDrainHosts
        thrift_workload_maintenanceStatus thrift_workload_endMaintenance
    ",
    );
    // Check these first, because maintenance stops some of them.
    let mut left = Vec::new();
    let deadline = aurora_harness::world::now() + aurora_harness::world::WAIT_TIMEOUT;
    wait("the metrics to change", || {
        left = still(&vars(&world));
        left.retain(|name| !later.contains(name));
        left.is_empty() || aurora_harness::world::now() > deadline
    });
    assert!(left.is_empty(), "these metrics did not change: {left:?}");
    maintained(&world);
    wait("the host maintenance metrics", || {
        let now = vars(&world);
        later
            .iter()
            .all(|name| now.get(name).is_some_and(|value| *value > 0.0))
    });
    let (_, text) = world.get("/vars").unwrap();
    let there: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    let missing = listed(metric_names::PRESENT);
    let missing: Vec<&String> = missing
        .iter()
        .filter(|name| !there.contains(name.as_str()))
        .collect();
    assert!(missing.is_empty(), "missing: {missing:?}");
    for (absent, reason) in metric_names::ABSENT {
        for name in absent.split_whitespace() {
            assert!(
                !there.contains(name),
                "{name} is exported, although {reason}"
            );
        }
    }
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();
}
