//! Placement of a service that has failed on some hosts.

use super::temporary::{cluster, hosts};
use super::world::{World, config, create, key};
use aurora_model::TaskState;
use std::time::Duration;

/// A service with one instance on each of two hosts.
fn spread() -> World {
    let mut world = cluster(&["a", "b"]);
    world.submit(&create(config("j", |it| it.is_service = true), 2));
    world.run_all();
    assert_eq!(hosts(&world, "j"), ["a", "b"]);
    world
}

fn fail(world: &mut World, instances: &[u32]) {
    for instance in instances {
        let task = world
            .tables()
            .active_instance(&key("j"), *instance)
            .cloned()
            .unwrap();
        world.report(task.agent.as_ref().unwrap(), &task.id, TaskState::Failed);
    }
    world.pass(Duration::from_secs(300));
    world.run_all();
}

#[test]
fn instance_joins_another_only_after_a_repeated_failure() {
    let mut world = spread();
    fail(&mut world, &[1]);
    assert_eq!(hosts(&world, "j"), ["a", "b"]);
    fail(&mut world, &[1]);
    assert_eq!(hosts(&world, "j"), ["a", "a"]);
}

#[test]
fn failures_after_a_stable_run_do_not_count_against_a_host() {
    let mut world = spread();
    for _ in 0..3 {
        world.pass(Duration::from_secs(60));
        fail(&mut world, &[1]);
        assert_eq!(hosts(&world, "j"), ["a", "b"]);
    }
}

#[test]
fn service_that_failed_everywhere_stays_spread() {
    let mut world = spread();
    for _ in 0..4 {
        fail(&mut world, &[0, 1]);
        let hosts = hosts(&world, "j");
        assert_ne!(hosts[0], hosts[1]);
    }
}

#[test]
fn hosts_take_turns_if_the_instance_has_failed_on_all() {
    let mut world = spread();
    let mut tried = Vec::new();
    for _ in 0..7 {
        fail(&mut world, &[1]);
        tried.push(hosts(&world, "j").remove(1));
    }
    assert_eq!(tried, ["b", "a", "a", "b", "a", "b", "a"]);
}
