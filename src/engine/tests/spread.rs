//! Tests of the spreading of a job's instances.

use super::world::{World, config, create, key};
use aurora_model::{AgentId, TaskState};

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
