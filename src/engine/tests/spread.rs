//! Tests of the spreading of a job's instances.

use super::updates::{settings, start, version};
use super::world::{World, config, create, key};
use aurora_model::{AgentId, TaskState, UpdateSettings, UpdateStatus};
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
