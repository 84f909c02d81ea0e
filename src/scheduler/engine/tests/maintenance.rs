//! Tests of host maintenance.

use super::world::{World, config, create, kill};
use crate::command::Command;
use crate::command::{AdminCommand, SlaDecision, SlaReply};
use aurora_model::{
    AgentId, MaintenanceMode, ScheduleStatus as S, SlaPolicy, TaskConfig, TaskState,
};
use aurora_protocol::driver::DriverEvent;
use std::collections::BTreeSet;
use std::time::Duration;

fn hosts(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

pub(super) fn drain(names: &[&str], timeout_secs: i64) -> Command {
    Command::Admin(AdminCommand::DrainHosts {
        hosts: hosts(names),
        default_policy: SlaPolicy::Percentage {
            milli_percent: 0,
            duration_secs: 0,
        },
        timeout_secs,
    })
}

fn end(names: &[&str]) -> Command {
    Command::Admin(AdminCommand::EndMaintenance {
        hosts: hosts(names),
    })
}

pub(super) fn mode(world: &World, host: &str) -> MaintenanceMode {
    world.tables().host(host).unwrap().mode
}

/// Returns the number of tasks that hold resources on the host.
pub(super) fn on(world: &World, host: &str) -> usize {
    let tables = world.tables();
    let tasks = tables.tasks_on_host(host);
    tasks.filter(|task| task.status.is_assigned()).count()
}

/// A world with two hosts and a job that runs on one of them.
fn world(instances: u32, change: impl FnOnce(&mut TaskConfig)) -> World {
    let mut world = World::with(1, |options| options.sla.min_instances = 2);
    world.agent_up("a");
    let config = config("j", change);
    world.command(None, &create(config, instances));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    world.agent_up("b");
    world.run_until_idle();
    assert_eq!(on(&world, "a"), instances as usize);
    world
}

pub(super) fn run_all(world: &mut World) {
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
}

#[test]
fn drain_moves_tasks_and_host_can_be_reactivated() {
    let mut world = world(3, |_| {});
    world.command(None, &drain(&["a", "unknown"], 0));
    world.learn();
    assert_eq!(mode(&world, "a"), MaintenanceMode::Draining);
    for moved in 1..=3 {
        // The replacement is not running yet, so the next instance stays.
        world.pass(Duration::from_secs(20));
        world.run_until_idle();
        assert_eq!((on(&world, "a"), on(&world, "b")), (3 - moved, moved));
        world.transition_all(TaskState::Starting, TaskState::Running);
    }
    world.run_until_idle();
    assert_eq!(mode(&world, "a"), MaintenanceMode::Drained);
    assert!(world.tables().maintenance("a").is_none());
    assert!(world.tables().host("unknown").is_none());
    // No other host is available.
    world.command(None, &drain(&["b"], 0));
    run_all(&mut world);
    let waiting = world.tables().count(S::Pending);
    assert_eq!((on(&world, "a"), on(&world, "b"), waiting), (0, 0, 3));
    world.command(None, &end(&["a"]));
    run_all(&mut world);
    assert_eq!(
        (mode(&world, "a"), on(&world, "a")),
        (MaintenanceMode::None, 3)
    );
}

#[test]
fn stuck_replacement_delays_drain_only_until_timeout() {
    let mut world = world(3, |_| {});
    world.command(None, &drain(&["a"], 300));
    for (secs, left) in [(0, 2), (170, 2), (10, 1), (100, 1), (10, 0)] {
        world.pass(Duration::from_secs(secs));
        world.run_until_idle();
        assert_eq!(on(&world, "a"), left, "after {secs} more seconds");
    }
}

#[test]
fn drain_pacing_survives_failover() {
    let mut world = world(3, |_| {});
    world.command(None, &drain(&["a"], 0));
    world.run_until_idle();
    world.crash(usize::MAX);
    world.agent_up("a");
    world.agent_up("b");
    world.run_until_idle();
    run_all(&mut world);
    assert_eq!((on(&world, "a"), on(&world, "b")), (1, 2));
}

#[test]
fn empty_host_drains_immediately_and_stays_drained_on_reconnect() {
    let mut world = world(1, |_| {});
    world.command(None, &drain(&["b"], 3_600));
    world.learn();
    assert_eq!(mode(&world, "b"), MaintenanceMode::Drained);
    world.agent_down("b");
    world.agent_up("b");
    world.run_until_idle();
    assert_eq!(mode(&world, "b"), MaintenanceMode::Drained);
    let crowd = create(config("k", |_| {}), 20);
    world.command(None, &crowd);
    world.run_until_idle();
    assert_eq!(on(&world, "b"), 0);
}

#[test]
fn sla_policy_blocks_drain_until_satisfied_or_timed_out() {
    let with_sla = |c: &mut TaskConfig| {
        c.production = true;
        c.tier = Some("preferred".into());
        c.constraints.clear();
        c.sla_policy = Some(SlaPolicy::Count {
            count: 3,
            duration_secs: 120,
        });
    };
    let quota = Command::Admin(AdminCommand::SetQuota {
        role: "role".into(),
        quota: super::world::total().times(10),
    });
    let mut world = World::with(1, |options| options.sla.min_instances = 2);
    world.command(None, &quota);
    world.agent_up("a");
    world.command(None, &create(config("j", with_sla), 4));
    run_all(&mut world);
    world.agent_up("b");
    world.command(None, &drain(&["a"], 3_600));
    world.run_until_idle();
    // None has been up for long enough.
    assert_eq!(
        (on(&world, "a"), mode(&world, "a")),
        (4, MaintenanceMode::Draining)
    );
    world.pass(Duration::from_secs(130));
    let mut left = 4;
    while left > 0 {
        run_all(&mut world);
        assert_eq!(on(&world, "a"), left - 1, "only one task at a time");
        left -= 1;
        world.pass(Duration::from_secs(130));
    }
    run_all(&mut world);
    assert_eq!(mode(&world, "a"), MaintenanceMode::Drained);

    world.command(None, &end(&["a"]));
    world.run_until_idle();
    world.command(None, &drain(&["b"], 300));
    world.agent_down("a");
    world.run_until_idle();
    world.pass(Duration::from_secs(301));
    world.run_until_idle();
    assert_eq!((on(&world, "a"), on(&world, "b")), (0, 0));
}

fn coordinated(c: &mut TaskConfig) {
    c.sla_policy = Some(SlaPolicy::Coordinator {
        url: "http://c/".into(),
        status_key: "ok".into(),
    });
}

fn respond(world: &mut World, decision: SlaDecision) -> AgentId {
    let query = world.sla_requests.pop_front().unwrap();
    assert!(
        world.sla_requests.is_empty(),
        "only one query at a time per coordinator"
    );
    let task = query.task.id.clone();
    let responded = SlaReply { task, decision };
    world.engine.handle_sla_reply(world.now, &responded);
    world.turn();
    run_all(world);
    query.task.agent.clone().unwrap()
}

#[test]
fn coordinator_is_queried_per_task_and_retried_at_next_poll() {
    let mut world = world(3, coordinated);
    world.command(None, &drain(&["a"], 3_600));
    world.run_until_idle();
    let starved = |world: &World| {
        let of = |instance| {
            let name = format!("sla_coordinator_lock_starvation_cluster/role/prod/j/{instance}");
            world
                .engine
                .view()
                .counters
                .get(&name)
                .map_or(0, |it| it.unsigned_abs())
        };
        let all = world.engine.counted("sla_coordinator_lock_starvation");
        assert_eq!((0..3).map(of).sum::<u64>(), all);
        all
    };
    assert_eq!(starved(&world), 2);
    respond(&mut world, SlaDecision::Denied);
    respond(&mut world, SlaDecision::Granted);
    respond(&mut world, SlaDecision::Unreachable);
    assert_eq!(starved(&world), 2, "each waiting task must be counted once");
    let names = world.engine.view().counters.into_keys();
    let errors = names.filter(|it| it.starts_with("sla_coordinator_errors_cluster/role/prod/j/"));
    assert_eq!(errors.count(), 1);
    assert!(world.sla_requests.is_empty());
    assert_eq!(on(&world, "a"), 2);
    world.pass(Duration::from_secs(61));
    world.run_until_idle();
    assert_eq!(starved(&world), 3);
    respond(&mut world, SlaDecision::Granted);
    respond(&mut world, SlaDecision::Granted);
    assert_eq!(
        (on(&world, "a"), mode(&world, "a")),
        (0, MaintenanceMode::Drained)
    );
}

#[test]
fn late_coordinator_response_is_ignored_after_maintenance_ends() {
    let mut world = world(1, coordinated);
    world.command(None, &drain(&["a"], 3_600));
    world.run_until_idle();
    world.command(None, &end(&["a"]));
    world.run_until_idle();
    respond(&mut world, SlaDecision::Granted);
    assert_eq!(on(&world, "a"), 1);
    assert_eq!(world.tables().count(S::Running), 1);
}

#[test]
fn drain_survives_failover_and_completes_on_kill() {
    let mut world = world(2, coordinated);
    world.command(None, &drain(&["a"], 3_600));
    world.run_until_idle();
    world.crash(usize::MAX);
    world.sla_requests.clear();
    world.agent_up("a");
    world.agent_up("b");
    world.run_until_idle();
    assert_eq!(mode(&world, "a"), MaintenanceMode::Draining);
    world.pass(Duration::from_secs(61));
    world.run_until_idle();
    respond(&mut world, SlaDecision::Granted);
    world.command(None, &kill("j"));
    world.run_until_idle();
    assert_eq!(mode(&world, "a"), MaintenanceMode::Drained);
}

#[test]
fn host_scheduled_for_maintenance_is_a_last_resort() {
    let mut world = world(1, |_| {});
    let start = Command::Admin(AdminCommand::StartMaintenance {
        hosts: hosts(&["a"]),
    });
    world.command(None, &start);
    world.command(None, &create(config("k", |_| {}), 10));
    run_all(&mut world);
    assert_eq!(mode(&world, "a"), MaintenanceMode::Scheduled);
    assert_eq!((on(&world, "a"), on(&world, "b")), (3, 8));
}

#[test]
fn host_is_drained_before_announced_unavailability() {
    let mut world = world(2, |_| {});
    let announce = |world: &mut World, from| {
        let host = "a".to_owned();
        let event = DriverEvent::Unavailable { host, from };
        world.engine.handle_driver(world.now, event);
        world.run_until_idle();
    };
    let leaves = world.now.wall + Duration::from_secs(600);
    announce(&mut world, Some(leaves));
    assert_eq!(mode(&world, "a"), MaintenanceMode::Scheduled);
    world.pass(Duration::from_secs(200));
    run_all(&mut world);
    assert_eq!(on(&world, "a"), 2);
    // By default, hosts are drained six minutes in advance.
    world.pass(Duration::from_secs(60));
    run_all(&mut world);
    run_all(&mut world);
    assert_eq!((on(&world, "a"), on(&world, "b")), (0, 2));
    assert_eq!(mode(&world, "a"), MaintenanceMode::Drained);
    announce(&mut world, None);
    assert_eq!(mode(&world, "a"), MaintenanceMode::None);
}
