//! Measured usage and labeled series, with the packaged alert rules and dashboard in a real Prometheus.

use super::statistics::promtool;
use crate::ensemble::failover::{Ensemble, page};
use aurora_harness::prometheus::Prometheus;
use aurora_harness::world::{World, role, text, wait};
use aurora_testkit::{repository, require_program};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

const JOBS: &str = r#"
def job(kind, name, cmdline, max_failures=1, **more):
  process = Process(name='run', cmdline=cmdline, max_failures=max_failures, min_duration=1)
  task = Task(processes=[process], finalization_wait=1, resources=Resources(cpu=0.5, ram=128*MB, disk=16*MB))
  return kind(cluster='local', role='ROLE', environment='devel', name=name, task=task, **more)

BUSY = '''exec python3 -c "
import time
held = b'x' * (48 << 20)
while True: sum(range(100000)); time.sleep(0.02)"'''

jobs = [
  job(Service, 'busy', 'head -c 1000000 /dev/zero > file; ' + BUSY),
  job(Service, 'looping', 'echo no database >&2; exit 1', max_failures=0),
  job(Service, 'exiting', 'exit 0'),
  job(Job, 'nightly', 'true', cron_schedule='0 3 1 1 *'),
]
"#;

fn rules() -> PathBuf {
    repository().join("packaging/prometheus/aurora.rules.yml")
}

fn succeed(world: &World, args: &[&str]) -> String {
    let output = world.client(args);
    assert!(output.status.success(), "{args:?}: {}", text(&output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Starts three schedulers, an agent and the jobs. Returns the index of a follower, which the client uses.
fn start(ensemble: &mut Ensemble) -> usize {
    (0..3).for_each(|index| ensemble.start(index));
    let follower = (ensemble.wait_for_leader() + 1) % 3;
    let mut args = ensemble.world.agent_args();
    args.retain(|it| !it.starts_with("-scheduler="));
    args.push(format!("-scheduler={}", ensemble.address(follower)));
    args.push("-disk_check_interval=1secs".to_owned());
    ensemble.world.start_agent_as(args);
    let (world, port) = (&ensemble.world, ensemble.members[follower].http);
    let clusters = format!(r#"[{{"name": "local", "scheduler_uri": "http://127.0.0.1:{port}"}}]"#);
    fs::write(world.path("clusters.json"), clusters).unwrap();
    let file = world.path("jobs.aurora").display().to_string();
    fs::write(&file, JOBS.replace("ROLE", &role())).unwrap();
    let key = |name| format!("local/{}/devel/{name}", role());
    for name in ["busy", "looping", "exiting"] {
        succeed(world, &["job", "create", &key(name), &file]);
    }
    succeed(world, &["cron", "schedule", &key("nightly"), &file]);
    succeed(world, &["cron", "start", &key("nightly")]);
    follower
}

fn check_status(world: &World) {
    wait("usage in aurora status", || {
        let jobs = succeed(world, &["status", "--json", "busy"]);
        let usage = &serde_json::from_str::<Value>(&jobs).unwrap()[0]["usage"];
        usage["cpus"].as_f64() > Some(0.0) && usage["memory_bytes"].as_u64() > Some(48 << 20)
    });
    let table = succeed(world, &["status", "busy"]);
    assert!(
        !table.contains("/0.5 ") && table.contains("MB/128MB "),
        "{table}"
    );
}

fn dashboard_queries() -> Vec<String> {
    let dashboard = fs::read(repository().join("packaging/grafana/aurora.json")).unwrap();
    let dashboard: Value = serde_json::from_slice(&dashboard).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.filter_map(|it| it["targets"].as_array()).flatten();
    targets
        .map(|it| it["expr"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn one_follower_feeds_the_dashboard_and_the_alerts() {
    let mut ensemble = Ensemble::new("metrics");
    let follower = start(&mut ensemble);
    let port = ensemble.members[follower].http;
    let config = format!(
        "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: ['{}']\n\
         scrape_configs: [{{job_name: aurora, static_configs: [{{targets: ['127.0.0.1:{port}']}}]}}]\n",
        rules().display()
    );
    let Some(prometheus) = Prometheus::start(&ensemble.world, &config) else {
        return;
    };
    let expect = |query: &str| wait(query, || !prometheus.query(query).is_empty());
    check_status(&ensemble.world);
    succeed(&ensemble.world, &["admin", "scheduler_backup_now", "local"]);
    for query in [
        "aurora_is_leader == 0 and aurora_cluster_metrics_up == 1",
        "aurora_job_instances_running{aurora_job='busy'} == 1",
        "aurora_job_disk_used_bytes{aurora_job='busy'} >= 1e6",
        "aurora_job_process_restarts_total{aurora_job='looping'} >= 2",
        "aurora_job_task_restarts_total{aurora_job='looping'} == 0",
        "aurora_job_task_restarts_total{aurora_job='exiting'} >= 1",
        "time() - aurora_cron_last_success_timestamp_seconds{aurora_job='nightly'} < 600",
        "time() - aurora_backup_last_success_timestamp_seconds < 600",
        "sum(aurora_member_up) == 3 and count(aurora_member_lag_entries) == 3",
        "aurora_agent_up{host='127.0.0.1'} == 1",
    ] {
        expect(query);
    }
    dashboard_queries().iter().for_each(|query| expect(query));
    promtool(&ensemble.world, &page(port, "/metrics").unwrap());
    let firing = |name: &str| {
        expect(&format!(
            "ALERTS{{alertname='{name}',alertstate='firing',severity!=''}}"
        ))
    };
    firing("AuroraCrashLoop");

    for index in (0..3).filter(|it| *it != follower) {
        ensemble.kill(index);
    }
    expect("aurora_has_leader == 0 and aurora_cluster_metrics_up == 0");
    expect("sum(aurora_member_up) == 1");
    firing("AuroraNoLeader");
}

#[test]
fn alert_rules_pass_promtool() {
    let Some(promtool) = require_program("promtool") else {
        return;
    };
    let output = Command::new(promtool)
        .args(["check", "rules"])
        .arg(rules())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
}
