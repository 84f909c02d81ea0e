//! Tests of the backoff for hosts that lose tasks.

use super::updates::{settings, start, version, with_job};
use super::world::{World, config, create, key};
use crate::command::Command;
use aurora_model::{
    AgentId, Container, Image, ScheduleStatus as S, TaskConfig, TaskState, UpdateStatus,
};
use aurora_protocol::driver::DriverCommand;
use aurora_storage::Reply;
use std::collections::BTreeSet;
use std::time::Duration;

/// Advances time while host `a` loses every launched task, as with a full disk. Every `but`-th task starts and then
/// fails to write its output. Returns the number of tasks affected.
fn lose_on_a(world: &mut World, secs: u64, but: usize) -> usize {
    let mut lost = 0;
    for _ in 0..secs * 10 {
        world.learn();
        while let Some(at) = world.orders.iter().position(
            |order| matches!(order, DriverCommand::Launch { agent, .. } if agent.as_str() == "a"),
        ) {
            let Some(DriverCommand::Launch { agent, order, .. }) = world.orders.remove(at) else {
                panic!("expected a launch");
            };
            lost += 1;
            let end = match lost % but {
                0 => TaskState::Failed,
                _ => TaskState::Lost,
            };
            world.report(&agent, &order.task, end);
        }
        world.deliver();
        world.pass(Duration::from_millis(100));
        world.turn();
        let b = AgentId::new("b");
        if let Some(fake) = world.agents.get(&b) {
            let starting = fake
                .tasks
                .values()
                .filter(|it| it.state == TaskState::Starting);
            let starting: Vec<_> = starting.map(|it| it.task.clone()).collect();
            for task in starting {
                world.report(&b, &task, TaskState::Running);
            }
        }
    }
    lost
}

#[test]
fn failing_host_is_avoided_while_another_has_capacity() {
    let mut world = World::new(2);
    world.agent_up("a");
    world.agent_up("b");
    for name in ["j", "k", "l"] {
        world.command(None, &create(config(name, |_| {}), 2));
    }
    let lost = lose_on_a(&mut world, 15, 4);
    assert!((1..=12).contains(&lost), "{lost}");
    for name in ["j", "k", "l"] {
        let tables = world.tables();
        let job = key(name);
        let mut active = tables.active_tasks_of_job(&job);
        assert!(active.all(|t| t.status == S::Running && t.host.as_deref() == Some("b")));
        // The tasks were not at fault, so none is throttled.
        let mut all = tables.tasks_of_job(&job).flat_map(|task| &task.events);
        assert!(all.all(|event| event.status != S::Throttled));
    }
}

#[test]
fn only_host_is_retried_with_backoff_until_repaired() {
    let mut world = World::new(2);
    world.agent_up("a");
    world.command(None, &create(config("j", |_| {}), 1));
    let (first, then) = (
        lose_on_a(&mut world, 60, usize::MAX),
        lose_on_a(&mut world, 600, usize::MAX),
    );
    assert!(
        (3..=14).contains(&first) && (8..=16).contains(&then),
        "{first} {then}"
    );
    let reason = "Host a is paused: it lost the last task started on it";
    assert_eq!(world.reasons(), [reason]);
    // Another job's task may be placed, since the first job may be at fault.
    world.command(None, &create(version("k", 1), 1));
    world.run_all();
    assert_eq!(world.statuses(&key("k")), [S::Running]);
    for _ in 0..70 {
        world.pass(Duration::from_secs(1));
        world.turn();
        world.run_until_idle();
    }
    world.run_all();
    let tables = world.tables();
    let job = key("j");
    assert!(
        tables
            .active_tasks_of_job(&job)
            .all(|task| task.status == S::Running)
    );
    assert!(world.engine.view().pending.is_empty());
}

/// A job with a throttled instance.
fn throttled() -> World {
    let mut world = with_job(1);
    for _ in 0..2 {
        world.transition_all(TaskState::Running, TaskState::Failed);
        world.run_all();
    }
    assert_eq!(world.tables().count(S::Throttled), 1);
    world
}

#[test]
fn restart_clears_the_penalty() {
    let mut world = throttled();
    let restart = Command::RestartShards {
        job: key("j"),
        shards: BTreeSet::from([0]),
        user: "jane".into(),
    };
    assert_eq!(world.submit(&restart), Reply::ok());
    world.run_all();
    assert_eq!(world.tables().count(S::Running), 1);
}

#[test]
fn new_configuration_starts_without_the_old_penalty() {
    let mut world = throttled();
    let update = world.started(&start(version("j", 1), 1, settings(1)));
    world.run_all();
    assert_eq!(world.tables().count(S::Running), 1);
    world.pass(Duration::from_secs(21));
    world.turn();
    world.run_until_idle();
    assert_eq!(world.state(&update), UpdateStatus::RolledForward);
}

#[test]
fn update_fails_if_instance_keeps_exiting_while_watched() {
    for end in [TaskState::Failed, TaskState::Lost, TaskState::Killed] {
        let mut world = with_job(1);
        let mut settings = settings(1);
        settings.max_per_instance_failures = 2;
        let update = world.started(&start(version("j", 1), 1, settings));
        for _ in 0..3 {
            assert_eq!(
                world.state(&update),
                UpdateStatus::RollingForward,
                "{end:?}"
            );
            for _ in 0..100 {
                world.run_all();
                if world.tables().count(S::Running) == 1 {
                    break;
                }
            }
            world.transition_all(TaskState::Running, end);
            world.learn();
            world.learn();
        }
        world.run_until_idle();
        assert_eq!(world.state(&update), UpdateStatus::RollingBack, "{end:?}");
    }
}

#[test]
fn unschedulable_update_reports_the_reason() {
    let mut world = with_job(1);
    let big = config("j", |c| c.resources.ram_mb = 1 << 20);
    let update = world.started(&start(big, 1, settings(1)));
    for _ in 0..40 {
        world.run_until_idle();
    }
    let record = world.record(&update);
    let messages = record.instance_events().iter();
    let messages: Vec<&str> = messages
        .filter_map(|event| event.message.as_deref())
        .collect();
    assert_eq!(messages, ["Waiting for a host: Insufficient: RAM"]);
}

#[test]
fn unsupported_image_never_runs_directly_on_the_host() {
    let mut world = World::new(2);
    world.agent_up("a");
    let appc = |c: &mut TaskConfig| {
        c.container = Container::Mesos {
            image: Some(Image::Appc {
                name: "debian".into(),
                image_id: "1".into(),
            }),
            volumes: Vec::new(),
        };
    };
    world.command(None, &create(config("j", appc), 1));
    world.run_all();
    assert_eq!(world.statuses(&key("j")), [S::Pending]);
    let reason = "AppC images are not supported by aurora";
    assert_eq!(world.reasons(), [reason]);
    assert!(world.started.is_empty());
}
