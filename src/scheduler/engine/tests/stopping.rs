//! Tests of `stop_timeout_secs`.

use super::maintenance::drain;
use super::updates::{settings, start};
use super::world::{World, config, create, key, kill};
use crate::command::Command;
use aurora_model::{
    AgentId, Capability, InstanceRange, ScheduleStatus as S, TaskConfig, UpdateSettings,
    UpdateStatus,
};
use std::time::Duration;

fn worker(priority: i32) -> TaskConfig {
    config("j", |it| {
        it.runtime.stop_timeout_secs = 3_600;
        it.priority = priority;
    })
}

fn with_workers(count: u32) -> World {
    let mut world = World::with(1, |it| it.update_affinity = Some(Duration::from_secs(180)));
    let profile = &mut world.agents.entry(AgentId::new("a")).or_default().profile;
    profile.capabilities = [Capability::Runtime].into_iter().collect();
    world.agent_up("a");
    world.submit(&create(worker(0), count));
    world.run_all();
    world
}

/// Lets time pass while no task exits.
fn linger(world: &mut World, minutes: u64) {
    for _ in 0..minutes {
        world.pass(Duration::from_secs(60));
        world.turn();
        world.learn();
        world.orders.clear();
    }
}

#[test]
fn stopping_task_is_lost_only_after_its_stop_timeout() {
    for (command, status) in [(kill("j"), S::Killing), (drain(&["a"], 0), S::Draining)] {
        let mut world = with_workers(1);
        world.command(None, &command);
        linger(&mut world, 64);
        assert_eq!(world.statuses(&key("j")), [status]);
        linger(&mut world, 3);
        assert!(world.statuses(&key("j")).contains(&S::Lost));
    }
}

#[test]
fn update_affinity_outlasts_the_stop_timeout() {
    let mut world = with_workers(1);
    world.command(None, &start(worker(1), 1, settings(1)));
    linger(&mut world, 60);
    assert_eq!(
        world.engine.view().counters["update_affinity_cache_size"],
        1
    );
}

#[test]
fn progress_deadline_does_not_expire_while_a_task_stops() {
    // The task is stopped by the update itself, or by a restart that blocks the update.
    for is_restarted in [false, true] {
        let mut world = with_workers(2);
        if is_restarted {
            let (job, shards, user) = (key("j"), [1].into(), "user".to_owned());
            world.command(None, &Command::RestartShards { job, shards, user });
        }
        let settings = UpdateSettings {
            guarded: Some(true),
            progress_deadline_secs: Some(100),
            only: InstanceRange::of([0]),
            ..settings(1)
        };
        world.command(None, &start(worker(1), 2, settings));
        linger(&mut world, 60);
        let tables = world.tables();
        let status = tables.updates().active_of(&key("j")).map(|it| it.status());
        assert_eq!(status, Some(UpdateStatus::RollingForward), "{is_restarted}");
    }
}
