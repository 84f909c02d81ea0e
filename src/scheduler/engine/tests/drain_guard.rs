//! A drain keeps a task whose replacement could not start.

use super::builds::{building, end_build};
use super::maintenance::{drain, on};
use super::temporary::{cluster, hosts, join};
use super::world::{World, config, create, key, kill, total};
use aurora_model::{
    AgentId, AgentProfile, Attribute, Capability, Constraint, ConstraintKind, ScheduleStatus,
    TaskState,
};

/// Runs services on host `a`, each with 40 % of its CPU.
fn running(names: &[&str]) -> World {
    let mut world = cluster(&["a"]);
    names.iter().for_each(|it| add_service(&mut world, it));
    world
}

fn add_service(world: &mut World, name: &str) {
    let service = config(name, |it| {
        it.is_service = true;
        it.resources.cpus.0 = total().cpus.0 * 2 / 5;
    });
    world.submit(&create(service, 1));
    world.skip(1);
    world.run_all();
}

fn reconnect(world: &mut World, host: &str, change: impl FnOnce(&mut AgentProfile)) {
    change(&mut world.agents.get_mut(&AgentId::new(host)).unwrap().profile);
    world.agent_up(host);
}

fn join_with_probes(world: &mut World, host: &str) {
    join(world, host);
    reconnect(world, host, |it| {
        it.capabilities = it.capabilities.with(Capability::Probes)
    });
}

fn failure(world: &World, name: &str) -> String {
    failure_of(world, name, 0)
}

fn failure_of(world: &World, name: &str, instance: u32) -> String {
    let (tables, holds) = (world.tables(), world.engine.view().drain_holds);
    let hold = holds.of(
        &tables,
        tables.active_instance(&key(name), instance).unwrap(),
    );
    hold.and_then(|it| it.failure())
        .unwrap_or_default()
        .to_owned()
}

#[test]
fn two_jobs_do_not_count_on_the_same_room() {
    let mut world = running(&["j", "k"]);
    join(&mut world, "b");
    add_service(&mut world, "other");
    world.submit(&drain(&["a"], 3_600));
    world.skip(5);
    world.skip(5);
    assert_eq!((on(&world, "a"), on(&world, "b")), (1, 2));
    assert_eq!(
        failure(&world, "j") + &failure(&world, "k"),
        "Insufficient: CPU"
    );
    world.submit(&kill("other"));
    world.skip(5);
    world.skip(5);
    assert_eq!((on(&world, "a"), on(&world, "b")), (0, 2));
}

#[test]
fn missing_user_blocks_until_the_deadline() {
    let mut world = running(&["j"]);
    join(&mut world, "b");
    reconnect(&mut world, "b", |it| {
        it.missing_users = ["role".to_owned()].into()
    });
    world.submit(&drain(&["a"], 60));
    world.skip(5);
    assert!(failure(&world, "j").contains("User role does not exist on b"));
    world.skip(60);
    assert_eq!(world.member(0).status, ScheduleStatus::Pending);
}

#[test]
fn replacement_goes_to_the_host_whose_probe_succeeds() {
    for (good, bad) in [("b", "c"), ("c", "b")] {
        let mut world = running(&["j"]);
        join_with_probes(&mut world, "b");
        join_with_probes(&mut world, "c");
        world.submit(&drain(&["a"], 3_600));
        world.skip(1);
        end_build(&mut world, good, TaskState::Failed);
        end_build(&mut world, bad, TaskState::Failed);
        world.skip(60);
        assert!(failure(&world, "j").starts_with("on b: "));
        assert_eq!(building(&world, bad).len(), 1);
        end_build(&mut world, good, TaskState::Finished);
        world.skip(5);
        assert_eq!(hosts(&world, "j"), [good]);
    }
}

#[test]
fn job_with_an_instance_on_every_host_keeps_only_its_last() {
    let mut world = cluster(&[]);
    for host in ["a", "b"] {
        let attribute = Attribute {
            name: "host".into(),
            values: [host.to_owned()].into(),
        };
        world
            .agents
            .entry(AgentId::new(host))
            .or_default()
            .attributes = vec![attribute];
        join(&mut world, host);
    }
    let service = config("j", |it| {
        it.is_service = true;
        it.constraints.insert(Constraint {
            name: "host".into(),
            kind: ConstraintKind::Limit(1),
        });
    });
    world.submit(&create(service, 2));
    world.skip(1);
    world.run_all();
    for host in ["a", "b"] {
        world.submit(&drain(&[host], 3_600));
        world.skip(5);
        world.skip(5);
        assert_eq!((on(&world, "a"), on(&world, "b")), (0, 1));
    }
}

#[test]
fn failing_replacement_keeps_the_other_instance() {
    let mut world = cluster(&["a"]);
    world.submit(&create(config("j", |it| it.is_service = true), 2));
    world.skip(1);
    world.run_all();
    join(&mut world, "b");
    world.submit(&drain(&["a"], 3_600));
    for _ in 0..30 {
        world.skip(10);
        world.transition_all(TaskState::Starting, TaskState::Failed);
    }
    assert_eq!(on(&world, "a"), 1);
    assert!((failure(&world, "j") + &failure_of(&world, "j", 1)).contains("has failed on b"));
}
