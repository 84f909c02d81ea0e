//! Tests of the spreading of a job's instances.

use super::updates::{settings, start, version};
use super::world::{World, config, create, key};
use crate::timeouts;
use aurora_model::{
    AgentId, AgentState, ScheduledTask, TaskConfig, TaskState, UpdateSettings, UpdateStatus,
};
use std::time::Duration;

fn hosts(world: &World) -> Vec<String> {
    let (tables, job) = (world.tables(), key("j"));
    let tasks = tables.active_tasks_of_job(&job);
    let mut hosts: Vec<_> = tasks
        .filter_map(|it| Some(it.host.as_ref()?.to_string()))
        .collect();
    hosts.sort();
    hosts
}

#[test]
fn replacement_avoids_the_hosts_of_other_instances() {
    for expected in [&["a", "b"][..], &["a", "a", "b", "b"]] {
        let mut world = World::new(1);
        world.agent_up("a");
        world.agent_up("b");
        world.submit(&create(config("j", |_| {}), expected.len() as u32));
        for instance in [0, 1] {
            world.run_all();
            let task = world
                .tables()
                .active_instance(&key("j"), instance)
                .cloned()
                .unwrap();
            world.report(task.agent.as_ref().unwrap(), &task.id, TaskState::Killed);
            world.run_all();
            assert_eq!(hosts(&world), expected);
        }
    }
}

#[test]
fn constraint_wins_over_spreading() {
    let mut world = World::new(1);
    let dedicated = aurora_model::Attribute {
        name: "dedicated".into(),
        values: ["other".to_owned()].into(),
    };
    world
        .agents
        .entry(AgentId::new("b"))
        .or_default()
        .attributes = vec![dedicated];
    world.agent_up("a");
    world.agent_up("b");
    world.submit(&create(config("j", |_| {}), 2));
    world.run_all();
    assert_eq!(hosts(&world), ["a", "a"]);
    assert!(!can_spread(&world));
}

#[test]
fn instances_stay_apart_during_an_update_with_overlap() {
    let mut world = World::new(1);
    for name in ["a", "b", "c"] {
        world.agent_up(name);
    }
    world.submit(&create(version("j", 0), 3));
    world.run_all();
    // Moves the rotation of hosts away from the order of the instances.
    world.submit(&create(config("other", |_| {}), 1));
    world.run_all();
    let settings = UpdateSettings {
        overlap: true,
        ..settings(1)
    };
    let update = world.started(&start(version("j", 1), 3, settings));
    for _ in 0..12 {
        world.run_all();
        assert_eq!(hosts(&world), ["a", "b", "c"]);
        world.pass(Duration::from_secs(22));
    }
    assert_eq!(world.state(&update), UpdateStatus::RolledForward);
}

/// Runs three instances on three hosts, which then shut down one after another.
fn after_shutdown_of_all_hosts() -> World {
    let mut world = World::new(1);
    for name in ["a", "b", "c"] {
        world.agent_up(name);
    }
    world.submit(&create(config("j", |_| {}), 3));
    world.run_all();
    world.pass(Duration::from_secs(600));
    for name in ["a", "b", "c"] {
        shut_down(&mut world, name);
    }
    world.pass(Duration::from_secs(600));
    world.run_all();
    assert_eq!(hosts(&world), [""; 0]);
    world
}

fn shut_down(world: &mut World, name: &str) {
    let agent = AgentId::new(name);
    world.agents.get_mut(&agent).unwrap().profile.state = AgentState::Draining;
    world.agent_up(name);
    for task in world.tables().tasks_on_agent(&agent) {
        world.report(&agent, &task.id, TaskState::Killed);
    }
    world.run_all();
    world.agent_down(name);
    world.agents.get_mut(&agent).unwrap().profile.state = AgentState::Ready;
}

fn can_spread(world: &World) -> bool {
    let tables = world.tables();
    let task = tables.active_instance(&key("j"), 0).unwrap();
    world.engine.forecast().can_spread(task)
}

#[test]
fn instances_wait_for_the_other_hosts_after_a_cold_start() {
    for has_new_leader in [false, true] {
        let mut world = after_shutdown_of_all_hosts();
        if has_new_leader {
            world.crash(0);
        }
        for (count, name) in ["a", "b", "c"].into_iter().enumerate() {
            world.agent_up(name);
            world.run_all();
            assert_eq!(hosts(&world), ["a", "b", "c"][..=count]);
            if name != "c" {
                assert!(world.reasons()[0].contains("hosts to return"));
            }
            world.pass(Duration::from_secs(15));
        }
    }
}

#[test]
fn instances_share_a_host_if_the_others_stay_down() {
    let mut world = after_shutdown_of_all_hosts();
    world.agent_up("b");
    world.run_all();
    world.pass(timeouts::HOST_BOOT_WAIT);
    world.run_all();
    assert_eq!(hosts(&world), ["b", "b", "b"]);
    assert!(!can_spread(&world));
    world.agent_up("a");
    assert!(can_spread(&world));
    let mut task = ScheduledTask::clone(world.tables().active_instance(&key("j"), 0).unwrap());
    let mut config = TaskConfig::clone(&task.config);
    config.runtime.isolation = Some(aurora_model::Isolation {
        paths: vec!["/srv/uploads".to_owned()],
    });
    task.config = config.into();
    assert!(!world.engine.forecast().can_spread(&task));
}

#[test]
fn shutdown_of_one_host_does_not_delay_a_service_that_still_runs() {
    let mut world = World::new(1);
    world.agent_up("a");
    world.agent_up("b");
    world.submit(&create(config("j", |_| {}), 2));
    world.run_all();
    shut_down(&mut world, "a");
    world.pass(Duration::from_secs(5));
    world.run_all();
    assert_eq!(hosts(&world), ["b", "b"]);
}
