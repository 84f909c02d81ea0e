//! Tests of the prediction whether a job fits, and of the amounts of pending tasks.

use super::maintenance::drain;
use super::world::{World, config, create, key, total};
use crate::view::Remedy;
use aurora_model::{
    AgentId, Attribute, Capability, Constraint, ConstraintKind, DataDirectory, TaskConfig,
};
use std::time::Duration;

/// A service that needs this share of a host's memory.
fn sized(name: &str, percent: i64) -> TaskConfig {
    config(name, |it| {
        it.resources.ram_mb = total().ram_mb * percent / 100
    })
}

fn with_data(name: &str, percent: i64) -> TaskConfig {
    let mut config = sized(name, percent);
    config.runtime.data = vec![DataDirectory {
        name: "d".into(),
        path: None,
        of: None,
        link: None,
    }];
    config
}

fn with_hosts(names: &[&str]) -> World {
    let mut world = World::new(1);
    for name in names {
        let profile = &mut world.agents.entry(AgentId::new(name)).or_default().profile;
        profile.capabilities = [Capability::Runtime].into_iter().collect();
        world.agent_up(name);
    }
    world.pass(Duration::from_secs(60));
    world
}

fn run(world: &mut World, config: TaskConfig) {
    world.submit(&create(config, 1));
    world.run_all();
}

fn misfit(world: &mut World, config: &TaskConfig, count: u32) -> Option<(Remedy, String)> {
    world.turn();
    world.engine.view().forecast.unwrap().misfit(config, count)
}

fn remedy(world: &mut World, config: &TaskConfig, count: u32) -> Remedy {
    misfit(world, config, count).map_or(Remedy::Nothing, |it| it.0)
}

#[test]
fn own_tasks_make_room_but_other_services_do_not() {
    let mut world = with_hosts(&["a"]);
    run(&mut world, sized("j", 60));
    assert_eq!(remedy(&mut world, &sized("j", 90), 1), Remedy::Nothing);
    assert_eq!(remedy(&mut world, &sized("j", 101), 1), Remedy::OtherHosts);
    assert_eq!(
        remedy(&mut world, &sized("k", 60), 1),
        Remedy::StoppingServices
    );
    let mut urgent = sized("k", 60);
    urgent.priority = 1;
    assert_eq!(remedy(&mut world, &urgent, 1), Remedy::Nothing);
}

#[test]
fn all_instances_of_a_service_must_fit_together() {
    let mut world = with_hosts(&["a", "b"]);
    let mut job = sized("j", 40);
    assert_eq!(remedy(&mut world, &job, 4), Remedy::Nothing);
    let (_, reason) = misfit(&mut world, &job, 5).unwrap();
    assert!(
        reason.starts_with("has room for only 4 of 5 instances: Insufficient: RAM ("),
        "{reason}"
    );
    job.is_service = false;
    assert_eq!(remedy(&mut world, &job, 5), Remedy::Nothing);
    job.is_service = true;
    let (name, kind) = ("rack".to_owned(), ConstraintKind::Limit(1));
    job.constraints.insert(Constraint { name, kind });
    let (remedy, reason) = misfit(&mut world, &job, 1).unwrap();
    assert_eq!(
        reason,
        "does not fit on any host: Constraint not satisfied: rack"
    );
    assert_eq!(remedy, Remedy::OtherHosts);
}

#[test]
fn job_with_crossing_limits_is_not_rejected() {
    let mut world = with_hosts(&[]);
    let mut job = sized("j", 10);
    // Hosts b and c can take an instance each, but not if a has one.
    for (host, rack, zone) in [("a", "1", "1"), ("b", "1", "2"), ("c", "2", "1")] {
        for (name, value) in [("rack", rack), ("zone", zone)] {
            let (name, values) = (name.to_owned(), [value.to_owned()].into());
            let kind = ConstraintKind::Limit(1);
            job.constraints.insert(Constraint {
                name: name.clone(),
                kind,
            });
            let agent = world.agents.entry(AgentId::new(host)).or_default();
            agent.attributes.push(Attribute { name, values });
        }
        world.agent_up(host);
    }
    assert!(remedy(&mut world, &job, 2) <= Remedy::Waiting);
}

#[test]
fn absent_hosts_and_batch_jobs_are_temporary() {
    let mut world = with_hosts(&["a"]);
    let job = sized("j", 60);
    run(
        &mut world,
        TaskConfig {
            is_service: false,
            ..sized("batch", 60)
        },
    );
    assert_eq!(remedy(&mut world, &job, 1), Remedy::Waiting);
    world.agent_up("b");
    world.submit(&drain(&["b"], 0));
    assert_eq!(remedy(&mut world, &job, 2), Remedy::Waiting);
    world.agent_down("b");
    world.pass(Duration::from_secs(40));
    assert_eq!(remedy(&mut world, &job, 2), Remedy::Waiting);
    assert_eq!(remedy(&mut world, &job, 3), Remedy::OtherHosts);
    // A new leader knows the size of no host.
    world.crash(0);
    assert_eq!(remedy(&mut world, &job, 3), Remedy::Nothing);
    world.agent_up("a");
    world.pass(Duration::from_secs(40));
    assert_eq!(remedy(&mut world, &job, 3), Remedy::Waiting);
}

#[test]
fn instance_with_data_must_fit_on_its_host() {
    let mut world = with_hosts(&["a"]);
    run(&mut world, with_data("j", 10));
    run(&mut world, sized("other", 60));
    world.agent_up("b");
    assert_eq!(remedy(&mut world, &sized("j", 60), 1), Remedy::Nothing);
    let (remedy, reason) = misfit(&mut world, &with_data("j", 60), 1).unwrap();
    assert!(
        reason.starts_with("does not fit on host a, which has the data of instance 0"),
        "{reason}"
    );
    assert_eq!(remedy, Remedy::StoppingServices);
    let mut backup = with_data("backup", 60);
    backup.runtime.data[0].of = Some("j".into());
    let (_, reason) = misfit(&mut world, &backup, 1).unwrap();
    assert!(reason.starts_with("does not fit on host a"), "{reason}");
}

#[test]
fn pending_reason_has_amounts_after_the_upstream_text() {
    let mut world = with_hosts(&["a"]);
    run(&mut world, with_data("pinned", 10));
    world.submit(&super::world::kill("pinned"));
    world.run_all();
    run(&mut world, with_data("pinned", 200));
    run(&mut world, sized("j", 200));
    let (view, tables) = (world.engine.view(), world.tables());
    let task = |name| tables.active_instance(&key(name), 0).unwrap();
    let reasons = view.pending_reasons();
    assert_eq!(reasons.without_amounts(task("j")), "Insufficient: RAM");
    for name in ["j", "pinned"] {
        let reason = reasons.of(task(name));
        assert!(
            reason.contains("Insufficient: RAM (") && reason.contains(" requested, at most "),
            "{reason}"
        );
    }
}
