//! A drain of a service that deploys side by side.

use super::guarded_updates::guarded;
use super::maintenance::{drain, mode};
use super::process_failures::{DATA, fail_in};
use super::readiness::exposed;
use super::temporary::{cluster, hosts, join};
use super::updates::{settings, start, version};
use super::world::{World, config, key, kill};
use crate::command::Command;
use aurora_model::{
    AgentId, MaintenanceMode, ProbeResult, ScheduleStatus as S, ScheduledTask, TaskConfig,
    TaskReport, TaskState, TaskTraffic, Traffic, UpdateSettings,
};
use aurora_policy::update::RECONNECT_GRACE;
use aurora_protocol::driver::{DriverCommand, DriverEvent};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const WATCH: Duration = Duration::from_secs(20);

/// A service on host `a`, beside the empty host `b`.
fn deployed(overlap: bool, instances: u32) -> World {
    deployed_with(config("j", |it| it.is_service = true), overlap, instances)
}

fn deployed_with(config: TaskConfig, overlap: bool, instances: u32) -> World {
    let mut world = cluster(&["a"]);
    let settings = UpdateSettings {
        overlap,
        ..settings(2)
    };
    world.started(&start(config, instances, settings));
    world.run_all();
    wait(&mut world, WATCH);
    assert!(world.tables().updates().active().next().is_none());
    join(&mut world, "b");
    world
}

fn draining(instances: u32) -> World {
    let mut world = deployed(true, instances);
    world.submit(&drain(&["a"], 3_600));
    world.run_until_idle();
    assert_eq!(replacements(&world), [S::Starting]);
    world
}

fn wait(world: &mut World, time: Duration) {
    world.pass(time);
    world.run_until_idle();
}

fn failure(world: &World) -> String {
    let (tables, holds) = (world.tables(), world.engine.view().drain_holds);
    let hold = holds.of(&tables, tables.active_instance(&key("j"), 0).unwrap());
    hold.unwrap().failure().unwrap().to_owned()
}

fn replacements(world: &World) -> Vec<S> {
    world
        .tables()
        .secondary_tasks(&key("j"))
        .map(|it| it.status)
        .collect()
}

#[test]
fn instances_move_one_at_a_time_after_their_watch() {
    let mut world = draining(2);
    for left in [2, 1] {
        wait(&mut world, Duration::from_secs(200));
        world.run_all();
        assert_eq!(replacements(&world), [S::Running]);
        assert_eq!(
            hosts(&world, "j").iter().filter(|it| *it == "a").count(),
            left
        );
        wait(&mut world, WATCH);
    }
    assert_eq!(hosts(&world, "j"), ["b", "b"]);
    assert_eq!(mode(&world, "a"), MaintenanceMode::Drained);
}

#[test]
fn task_stops_first_without_overlap_if_forced_and_while_a_downgrade_is_possible() {
    for (overlap, timeout_secs, level) in [(false, 3_600, 10), (true, 0, 10), (true, 3_600, 9)] {
        let mut world = deployed(overlap, 1);
        world.engine.set_level(level);
        world.submit(&drain(&["a"], timeout_secs));
        world.run_until_idle();
        assert_eq!(world.statuses(&key("j")), [S::Starting, S::Killed]);
    }
}

#[test]
fn failing_replacement_keeps_the_old_task_until_the_drain_is_forced() {
    let mut world = draining(1);
    world.transition_all(TaskState::Starting, TaskState::Failed);
    world.run_until_idle();
    assert!(failure(&world).contains("has failed on b"));
    world.submit(&drain(&["a"], 0));
    world.run_all();
    assert_eq!(hosts(&world, "j"), ["b"]);
    assert_eq!(replacements(&world), []);
}

#[test]
fn replacement_takes_over_if_the_old_task_ends() {
    let mut world = draining(1);
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Starting, S::Failed]);
    assert_eq!(replacements(&world), []);
}

#[test]
fn kill_of_the_job_ends_the_replacement_too() {
    let mut world = draining(1);
    let restart = Command::RestartShards {
        job: key("j"),
        shards: BTreeSet::from([0]),
        user: "u".into(),
    };
    assert!(world.submit(&restart).messages[0].contains("Wait for the drain"));
    world.submit(&kill("j"));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Killed, S::Killed]);
}

#[test]
fn old_task_stays_while_its_replacement_finds_no_host() {
    let mut world = deployed(true, 1);
    // The forecast counts on this host, but placement skips it.
    let event = DriverEvent::AgentDisconnected(AgentId::new("b"));
    world.engine.handle_driver(world.now, event);
    world.submit(&drain(&["a"], 3_600));
    world.run_until_idle();
    wait(&mut world, Duration::from_secs(120));
    assert_eq!(hosts(&world, "j"), ["a"]);
    assert_eq!(replacements(&world), [S::Pending]);
    assert_eq!(failure(&world), "its replacement has found no host");
}

#[test]
fn replacement_of_an_http_service_is_on_trial() {
    let mut config = exposed(8000, 0);
    config.runtime.expose[0].is_http = true;
    config.job = key("j");
    let mut world = deployed_with(config, true, 1);
    world.submit(&drain(&["a"], 3_600));
    for _ in 0..20 {
        world.pass(Duration::from_millis(100));
        world.turn();
        world.learn();
    }
    let trials = world.orders.iter().filter_map(|it| match it {
        DriverCommand::Launch { order, .. } => Some(order.is_on_trial),
        _ => None,
    });
    assert_eq!(Vec::from_iter(trials), [true]);
}

#[test]
fn replacement_does_not_take_over_while_its_process_keeps_failing() {
    let mut config = config("j", |it| it.is_service = true);
    config.executor.as_mut().unwrap().data = Some(DATA.into());
    let mut world = deployed_with(config, true, 1);
    world.submit(&drain(&["a"], 3_600));
    world.run_all();
    let new = world
        .tables()
        .secondary_tasks(&key("j"))
        .next()
        .cloned()
        .unwrap();
    for streak in 1..6 {
        fail_in(&mut world, &new, "main", streak);
        world.started(&start(
            version(&format!("other{streak}"), 1),
            1,
            settings(1),
        ));
        wait(&mut world, WATCH / 2);
        assert_eq!(hosts(&world, "j"), ["a"]);
    }
    wait(&mut world, WATCH);
    assert_eq!(hosts(&world, "j"), ["b"]);
}

#[test]
fn replacement_does_not_take_over_on_a_host_that_has_just_disconnected() {
    let mut world = draining(1);
    world.run_all();
    let event = DriverEvent::AgentDisconnected(AgentId::new("b"));
    world.engine.handle_driver(world.now, event);
    wait(&mut world, WATCH);
    assert_eq!(hosts(&world, "j"), ["a"]);
    join(&mut world, "b");
    wait(&mut world, WATCH);
    assert_eq!(hosts(&world, "j"), ["b"]);
}

/// Drains a site whose probe has got status 200, until the replacement has reported `status`.
fn watched_site(status: u16) -> (World, [Arc<ScheduledTask>; 2]) {
    let mut config = exposed(8000, 0);
    config.runtime.expose[0].is_http = true;
    config.job = key("j");
    config.executor.as_mut().unwrap().data = Some(DATA.into());
    let mut world = cluster(&["a"]);
    let settings = UpdateSettings {
        overlap: true,
        switch: true,
        ..guarded(1)
    };
    let update = world.started(&start(config, 1, settings));
    world.conclude(&update);
    join(&mut world, "b");
    world.submit(&drain(&["a"], 3_600));
    world.run_all();
    let tables = world.tables();
    let old = tables.active_instance(&key("j"), 0).unwrap();
    let tasks = [old, tables.secondary_tasks(&key("j")).next().unwrap()].map(Arc::clone);
    for (task, status) in tasks.iter().zip([200, status]) {
        let report = TaskReport {
            probe_result: Some(ProbeResult {
                status,
                is_loop: false,
            }),
            ..TaskReport::new(task.id.clone(), 99, TaskState::Running, world.now.wall)
        };
        world.engine.record_probe_result(&report);
    }
    (world, tasks)
}

/// The hosts of the backends that are no fallbacks, and whether the requests are watched.
fn routed(world: &mut World) -> (String, bool) {
    let route = &world.engine.poll_routes().unwrap().routes[0];
    let backends = route.backends.iter().filter(|it| !it.is_fallback);
    (backends.map(|it| &*it.host).collect(), route.is_watched)
}

/// Reports 100 responses for each task, of which this many are errors.
fn serve(world: &mut World, tasks: &[Arc<ScheduledTask>], errors: [u64; 2]) {
    let counts = tasks.iter().zip(errors).map(|(task, errors)| {
        let traffic = Traffic {
            responses: 100,
            errors,
            ..Traffic::default()
        };
        TaskTraffic {
            task: task.id.clone(),
            port: 8000,
            traffic,
            total: traffic,
            examples: Vec::new(),
            has_responded: true,
        }
    });
    world
        .engine
        .record_traffic(world.now, AgentId::new("a"), counts.collect());
}

#[test]
fn replacement_whose_process_keeps_failing_loses_the_traffic() {
    for (errors, rounds, reason) in [(50, 1, "failed 50 of 100"), (0, 12, "not ready after")] {
        let (mut world, tasks) = watched_site(200);
        for streak in 1..=rounds {
            fail_in(&mut world, &tasks[1], "main", streak);
            serve(&mut world, &tasks, [0, errors]);
            wait(&mut world, WATCH / 2);
        }
        assert_eq!(routed(&mut world), ("a".to_owned(), false));
        assert!(failure(&world).contains(reason), "{}", failure(&world));
    }
}

#[test]
fn replacement_that_crashes_under_traffic_is_not_tried_again() {
    let (mut world, [_, new]) = watched_site(200);
    join(&mut world, "c");
    world.report(&AgentId::new("b"), &new.id, TaskState::Failed);
    for _ in 0..3 {
        wait(&mut world, WATCH);
        world.run_all();
    }
    assert_eq!(routed(&mut world), ("a".to_owned(), false));
    assert!(failure(&world).contains("on b, the new task has crashed"));
    world.submit(&drain(&["a"], 3_600));
    world.run_all();
    wait(&mut world, WATCH);
    assert_eq!(hosts(&world, "j"), ["c"]);
}

#[test]
fn handover_waits_for_a_host_that_has_stopped_reporting_requests() {
    let (mut world, tasks) = watched_site(200);
    wait(&mut world, WATCH / 2);
    serve(&mut world, &tasks, [0, 0]);
    wait(&mut world, WATCH / 2);
    assert_eq!(hosts(&world, "j"), ["a"]);
    wait(&mut world, RECONNECT_GRACE);
    assert_eq!(hosts(&world, "j"), ["b"]);
}

#[test]
fn replacement_does_not_take_over_on_a_host_that_has_died_unnoticed() {
    let (mut world, _) = watched_site(200);
    world
        .engine
        .record_traffic(world.now, AgentId::new("b"), Vec::new());
    wait(&mut world, WATCH + Duration::from_secs(1));
    assert_eq!(hosts(&world, "j"), ["a"]);
    world
        .engine
        .record_traffic(world.now, AgentId::new("b"), Vec::new());
    wait(&mut world, Duration::from_secs(1));
    assert_eq!(hosts(&world, "j"), ["b"]);
}

#[test]
fn replacement_gets_the_traffic_and_is_rejected_if_it_serves_worse() {
    for (status, errors, rejection) in [
        (200, [0, 0], None),
        (200, [50, 50], None),
        (
            200,
            [0, 50],
            Some("on b, the new task failed 50 of 100 requests"),
        ),
        (
            404,
            [0, 0],
            Some("on b, the probe gets status 404, but got 200 before"),
        ),
    ] {
        let (mut world, tasks) = watched_site(status);
        assert_eq!(routed(&mut world), ("b".to_owned(), true));
        serve(&mut world, &tasks, errors);
        wait(&mut world, WATCH);
        wait(&mut world, RECONNECT_GRACE);
        let Some(rejection) = rejection else {
            assert_eq!(routed(&mut world), ("b".to_owned(), false));
            assert_eq!(mode(&world, "a"), MaintenanceMode::Drained);
            continue;
        };
        assert_eq!(routed(&mut world), ("a".to_owned(), false));
        assert_eq!(replacements(&world), []);
        assert!(failure(&world).contains(rejection), "{}", failure(&world));
        join(&mut world, "c");
        world.submit(&drain(&["a"], 3_600));
        world.run_all();
        wait(&mut world, WATCH);
        assert_eq!(hosts(&world, "j"), ["c"]);
    }
}
