//! Readiness, the stop sequence and timeouts.

use super::*;

const PORT: u16 = 31_000;
const SECOND: Duration = Duration::from_secs(1);

fn exposed() -> TaskDefinition {
    let port = PortPolicy {
        name: "http".to_owned(),
        number: PORT,
        drain: 10 * SECOND,
    };
    TaskDefinition {
        exposed: ExposedPorts {
            ports: vec![port],
            ready_timeout: 5 * SECOND,
            is_outage: false,
        },
        ..task(vec![process("main")])
    }
}

fn running(definition: TaskDefinition) -> World {
    let mut world = World::new(definition);
    world.complete_check(0, None);
    assert_eq!(world.reports[1].0, TaskState::Running);
    world
}

/// Runs until the task terminates, and returns the elapsed time.
fn time_to_end(world: &mut World) -> Duration {
    let start = world.now;
    while world.tick() {}
    assert!(world.is_over);
    world.now - start
}

fn last_message(world: &World) -> &str {
    world.reports.last().unwrap().1.as_deref().unwrap()
}

#[test]
fn health_check_starts_when_the_ports_are_ready() {
    let mut definition = exposed();
    definition.checks = vec![check(10, 0, 1)];
    let mut world = World::new(definition);
    let start = world.now;
    assert_eq!(world.open, [CheckId(1)].into());
    world.complete_check(1, Some("refused"));
    world.tick();
    assert_eq!(world.now - start, Duration::from_millis(10));
    world.complete_check(1, None);
    assert_eq!(
        (world.reports.len(), &world.open),
        (1, &[CheckId(0)].into())
    );
    world.complete_check(0, None);
    assert_eq!(world.reports[1].0, TaskState::Running);
    assert_eq!(world.supervisor.deadline(), Some(world.now + SECOND));
}

#[test]
fn task_that_never_becomes_ready_fails_with_the_last_error() {
    let mut world = World::new(exposed());
    let start = world.now;
    while !world.is_over {
        world.complete_check(0, Some("refused"));
        world.tick();
    }
    assert_eq!(world.end(), TaskState::Failed);
    assert_eq!((world.now - start, world.has_left), (5 * SECOND, false));
    let expected = "within 5s (ready_timeout_secs). Port 'http' is not ready: refused";
    assert!(last_message(&world).ends_with(expected));
}

#[test]
fn readiness_tolerates_one_failure_and_never_kills() {
    let mut world = running(exposed());
    let mut probe = |failure| {
        world.tick();
        world.complete_check(0, failure);
        world.readiness.len()
    };
    assert_eq!([Some("slow"), None, Some("slow")].map(&mut probe), [0; 3]);
    assert_eq!([Some("down"); 500].map(&mut probe), [1; 500]);
    probe(None);
    let down = Some("Port 'http' is not ready: down".to_owned());
    assert_eq!(
        (world.readiness, world.reports.len()),
        (vec![down, None], 2)
    );
}

#[test]
fn failing_health_check_makes_task_unready_until_recovery() {
    let mut definition = task(vec![process("main")]);
    definition.checks = vec![check(1, 40, 2)];
    let mut world = World::new(definition);
    let changes = [None, None, Some("sick"), None, None].map(|failure| {
        world.complete_check(0, failure);
        world.tick();
        world.readiness.len()
    });
    assert_eq!(changes, [0, 0, 1, 1, 2]);
}

#[test]
fn failure_is_tolerated_only_while_the_task_runs_and_its_ports_are_ready() {
    let mut definition = exposed();
    definition.checks = vec![check(1, 3, 1)];
    let mut world = World::new(definition);
    world.complete_check(1, None);
    world.complete_check(0, None);
    let (sick, down) = (Some("sick"), Some("down"));
    for (health, port, is_tolerated) in [
        (None, None, false),
        (sick, down, true),
        (sick, down, false),
        (sick, None, true),
        (sick, None, false),
    ] {
        world.tick();
        world.complete_check(1, port);
        world.complete_check(0, health);
        assert_eq!(world.supervisor.is_failure_tolerated(), is_tolerated);
    }
    assert!(world.has_left);
}

#[test]
fn stop_waits_for_routes_then_for_connections_up_to_the_drain_time() {
    let mut idle = running(exposed());
    idle.kill();
    assert!(idle.has_left && idle.runs() == [0]);
    assert_eq!(time_to_end(&mut idle), Duration::from_millis(300));

    let mut busy = running(exposed());
    busy.connected.insert(PORT);
    busy.kill();
    assert_eq!(time_to_end(&mut busy), 10 * SECOND);
    assert_eq!(busy.end(), TaskState::Killed);

    let mut finishing = running(exposed());
    finishing.connected.insert(PORT);
    finishing.kill();
    (0..5).for_each(|_| assert!(finishing.tick()));
    finishing.connected.clear();
    assert!(time_to_end(&mut finishing) < SECOND / 10);
}

#[test]
fn announced_task_deregisters_before_shutdown_endpoint_is_called() {
    let mut definition = task(vec![process("main")]);
    definition.is_announced = true;
    definition.lifecycle = Some(Lifecycle {
        graceful_wait: SECOND,
        shutdown_wait: SECOND,
    });
    let mut world = World::new(definition);
    let start = world.now;
    world.supervisor.fail(start, "over its limit".to_owned());
    world.settle();
    assert!(world.has_left && world.posts.is_empty());
    world.tick();
    assert_eq!(
        (world.now - start, world.posts),
        (SECOND, vec![Endpoint::Quit])
    );
}

#[test]
fn failed_sidecar_drains_the_server_and_an_exit_ends_the_drain() {
    let mut definition = exposed();
    definition.processes.push(process("sidecar"));
    let mut world = running(definition);
    world.connected.insert(PORT);
    world.exit(1, Exit::Code(3));
    world.tick();
    assert!(world.has_left && world.runs() == [0]);
    world.exit(0, Exit::Code(0));
    assert_eq!(world.end(), TaskState::Failed);
    assert!(last_message(&world).contains("'sidecar' failed"));
}

#[test]
fn timeout_stops_the_task_and_runs_final_processes() {
    let mut cleanup = process("cleanup");
    cleanup.is_final = true;
    let mut definition = task(vec![process("main"), cleanup]);
    definition.timeout = Some(30 * SECOND);
    let mut world = World::new(definition);
    let start = world.now;
    world.tick();
    assert_eq!((world.now - start, world.runs()), (30 * SECOND, vec![1]));
    world.exit(1, Exit::Code(0));
    assert_eq!(world.end(), TaskState::Failed);
    assert_eq!(
        last_message(&world),
        "Task timed out after 30s (timeout_secs)."
    );
}

/// Completes the open probe of the port with a status, and waits for the next. Returns the time until the next probe.
fn answer(world: &mut World, status: Option<u16>) -> Duration {
    let failure = status
        .is_none_or(|it| it >= 500)
        .then(|| "failed".to_owned());
    let failure = world
        .supervisor
        .record_probe_status(world.now, CheckId(0), status, failure);
    world.complete_check(0, failure.as_deref());
    let start = world.now;
    while world.open.is_empty() && world.tick() {}
    world.now - start
}

#[test]
fn rate_limit_repeats_the_result_of_the_last_other_status() {
    for (earlier, is_running) in [(None, true), (Some(503), false)] {
        let mut definition = exposed();
        definition.exposed.ready_timeout = 60 * SECOND;
        let mut world = World::new(definition);
        answer(&mut world, earlier);
        assert_eq!(answer(&mut world, Some(429)), 5 * SECOND);
        assert_eq!(
            world.reports.last().unwrap().0 == TaskState::Running,
            is_running
        );
    }
}

#[test]
fn status_500_fails_a_task_after_ten_seconds_only_in_an_outage() {
    for (is_outage, status, expected_secs) in [
        (true, Some(500), 10),
        (true, Some(503), 60),
        (true, None, 60),
        (false, Some(500), 60),
    ] {
        let mut definition = exposed();
        definition.exposed.ready_timeout = 60 * SECOND;
        definition.exposed.is_outage = is_outage;
        let mut world = World::new(definition);
        let start = world.now;
        while !world.open.is_empty() {
            answer(&mut world, status);
        }
        assert!(world.is_over);
        assert_eq!(
            (world.now - start).as_secs(),
            expected_secs,
            "{is_outage} {status:?}"
        );
    }
}
