//! Placement throughput on a large cluster.

use crate::cluster;
use crate::figures::{self, Report};
use crate::live::{Live, bench_dir, call};
use crate::world::{World, create, host, task};
use aurora_engine::EngineOptions;
use aurora_model::{JobConfiguration, ScheduleStatus};
use aurora_net::rt;
use aurora_thrift::convert::job_configuration_to_wire;
use aurora_thrift::service::{CreateJob, Request};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Tasks per operation, and tasks placed per attempt.
const TASKS: u64 = 10;
const PORTION: usize = 5;

fn hosts() -> u64 {
    figures::argument("hosts", 200_000)
}

/// A cluster with one percent siblings and one percent victims.
fn prefilled(hosts: u64) -> World {
    let mut world = World::new(hosts, PORTION);
    world.allow();
    let mut sibling = cluster::config("jmh", "sibling", task());
    (sibling.production, sibling.tier) = (true, Some("preferred".into()));
    world.place(sibling, (hosts / 100).max(1));
    world.place(
        cluster::config("jmh", "victim", task()),
        (hosts / 100).max(1),
    );
    world
}

/// Creates and places `tasks` tasks, ten at a time. Returns tasks per second.
fn fill(world: &mut World, tasks: u64, name: &str) -> f64 {
    let before = world.engine.tables().count(ScheduleStatus::Assigned);
    let start = figures::now();
    for operation in 0..tasks / TASKS {
        let config = cluster::config("jmh", &format!("{name}-{operation}"), task());
        world.command(&create(config, TASKS));
        // Each batch is delayed by one millisecond to collect more tasks.
        for _ in 0..TASKS.div_ceil(PORTION as u64) {
            world.pass(Duration::from_millis(1));
            world.engine.handle_timeout(world.now);
        }
        world.turn();
    }
    world.pass(Duration::from_millis(5));
    world.settle();
    let took = start.elapsed().as_secs_f64();
    let placed = world.engine.tables().count(ScheduleStatus::Assigned) - before;
    assert_eq!(
        placed,
        i64::try_from(tasks / TASKS * TASKS).unwrap(),
        "all tasks must be placed"
    );
    tasks as f64 / took
}

/// FillCluster in memory.
pub(crate) fn in_memory(report: &mut Report) {
    let hosts = hosts();
    let mut world = prefilled(hosts);
    let portion = (hosts / 10).min(20_000);
    let mut rates: Vec<f64> = (0..7)
        .map(|round| fill(&mut world, portion, &format!("fill-{round}")))
        .collect();
    report.figure(
        "fill_cluster_200k_hosts_tasks_per_s",
        figures::median(&mut rates),
        "tasks/s",
    );
}

/// FillCluster, interleaved with and without 100,000 unschedulable tasks of 1,000 jobs.
pub(crate) fn crowd(report: &mut Report) {
    let hosts = hosts().min(50_000);
    let mut without = prefilled(hosts);
    let mut with = prefilled(hosts);
    for number in 0..1_000 {
        let needs = cluster::amount(32_000, 1_024, 1_024);
        let config = cluster::config("jmh", &format!("crowd-{number}"), needs);
        with.command(&create(config, 100));
        with.turn();
    }
    // Run until each group has evaluated every host once.
    for _ in 0..100 {
        with.pass(Duration::from_millis(100));
        with.settle();
    }
    let waiting = with.engine.tables().count(ScheduleStatus::Pending);
    assert_eq!(waiting, 100_000, "all background tasks must stay pending");
    // Use many short runs, because the host's speed varies by more than the measured effect.
    let portion = (hosts / 100).max(TASKS);
    let mut costs = Vec::new();
    for round in 0..7 {
        let mut seconds = [0.0; 2];
        for turn in 0..5 {
            for (world, seconds) in [&mut without, &mut with].into_iter().zip(&mut seconds) {
                *seconds += portion as f64 / fill(world, portion, &format!("fill-{round}-{turn}"));
            }
        }
        costs.push((1.0 - seconds[0] / seconds[1]) * 100.0);
    }
    let cost = figures::median(&mut costs);
    report.figure("unschedulable_100k_cost_percent", cost, "%");
}

/// FillCluster with concurrent, encoded API calls and a durable log.
pub(crate) fn committed(report: &mut Report) {
    let hosts = hosts();
    let dir = bench_dir("placement");
    let options = EngineOptions {
        max_tasks_per_attempt: PORTION,
        max_launches_per_host: usize::MAX,
        ..EngineOptions::default()
    };
    let offers = (0..hosts).map(|n| cluster::offer(n, host())).collect();
    let live = Arc::new(Live::new(&dir.path().join("db"), options, offers, false));
    let portion = (hosts / 10).min(20_000);
    let mut rates: Vec<f64> = (0..5)
        .map(|round| fill_live(&live, portion, round))
        .collect();
    let name = "fill_cluster_200k_hosts_committed_tasks_per_s";
    report.figure(name, figures::median(&mut rates), "tasks/s");
    let held = crate::live::rss_mb();
    report.figure("fill_cluster_committed_rss_mb", held, "MB");
    let probe = crate::live::probe_ms(dir.path());
    report.figure("fill_cluster_fdatasync_probe_p50_ms", probe, "ms");
    Arc::into_inner(live).unwrap().stop();
}

fn fill_live(live: &Arc<Live>, tasks: u64, round: u64) -> f64 {
    const CALLERS: usize = 256;
    let before = live.handle.tables().count(ScheduleStatus::Assigned);
    let start = figures::now();
    rt::block_on(async {
        let mut requests = VecDeque::new();
        for operation in 0..tasks / TASKS {
            let config = cluster::config("jmh", &format!("fill-{round}-{operation}"), task());
            let live = Arc::clone(live);
            let calling = async move { create_live(&live, config).await };
            requests.push_back(rt::spawn("caller", calling));
            if requests.len() >= CALLERS
                && let Some(first) = requests.pop_front()
            {
                first.join().await;
            }
        }
        for caller in requests {
            caller.join().await;
        }
    });
    let wanted = before + i64::try_from(tasks / TASKS * TASKS).unwrap();
    live.wait_until(|live| live.handle.tables().count(ScheduleStatus::Assigned) >= wanted);
    tasks as f64 / start.elapsed().as_secs_f64()
}

async fn create_live(live: &Live, mut config: aurora_model::TaskConfig) {
    config.executor = Some(aurora_model::ExecutorConfig {
        name: Some("AuroraExecutor".to_owned()),
        data: Some("{}".to_owned()),
    });
    let job = JobConfiguration {
        key: config.job.clone(),
        owner: None,
        cron_schedule: None,
        cron_collision_policy: Default::default(),
        task: Arc::new(config),
        instance_count: u32::try_from(TASKS).unwrap(),
        cron_timezone: None,
    };
    let args = CreateJob {
        deployment: None,
        description: Some(job_configuration_to_wire(&job)),
    };
    call(&live.api, Request::CreateJob(Box::new(args))).await;
}
