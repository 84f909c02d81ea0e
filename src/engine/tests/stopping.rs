//! Tests of `stop_timeout_secs`.

use super::maintenance::drain;
use super::updates::{settings, start};
use super::world::{World, config, create, key, kill};
use aurora_model::{AgentId, Capability, ScheduleStatus as S, TaskConfig};
use std::time::Duration;

fn worker(priority: i32) -> TaskConfig {
    config("j", |it| {
        it.runtime.stop_timeout_secs = 3_600;
        it.priority = priority;
    })
}

fn with_worker() -> World {
    let mut world = World::with(1, |it| it.update_affinity = Some(Duration::from_secs(180)));
    let profile = &mut world.agents.entry(AgentId::new("a")).or_default().profile;
    profile.capabilities = [Capability::Runtime, Capability::StopTimeout]
        .into_iter()
        .collect();
    world.agent_up("a");
    world.submit(&create(worker(0), 1));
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
        let mut world = with_worker();
        world.command(None, &command);
        linger(&mut world, 64);
        assert_eq!(world.statuses(&key("j")), [status]);
        linger(&mut world, 3);
        assert!(world.statuses(&key("j")).contains(&S::Lost));
    }
}

#[test]
fn update_affinity_outlasts_the_stop_timeout() {
    let mut world = with_worker();
    world.command(None, &start(worker(1), 1, settings(1)));
    linger(&mut world, 60);
    assert_eq!(
        world.engine.view().counters["update_affinity_cache_size"],
        1
    );
}

#[test]
fn agent_that_would_ignore_the_stop_timeout_is_not_used() {
    let mut world = World::new(1);
    let profile = &mut world.agents.entry(AgentId::new("a")).or_default().profile;
    profile.capabilities = [Capability::Runtime].into_iter().collect();
    world.agent_up("a");
    world.submit(&create(worker(0), 1));
    world.run_until_idle();
    assert_eq!(world.reasons(), [Capability::StopTimeout.missing_reason()]);
}
