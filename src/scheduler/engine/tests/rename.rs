//! Agents that reconnect under another host name.

use super::maintenance::{drain, mode, on, run_all};
use super::world::{World, config, create, key};
use aurora_model::{
    AgentId, Attribute, Constraint, ConstraintKind, MaintenanceMode as M, ScheduleStatus as S,
    SlaPolicy, TaskConfig,
};
use std::time::Duration;

/// Restarts an agent with this host name.
fn connect(world: &mut World, agent: &str, host: &str) {
    world.agent_down(agent);
    let fake = world.agents.entry(AgentId::new(agent)).or_default();
    fake.session += 1;
    fake.host = Some(host.to_owned());
    fake.attributes = vec![Attribute {
        name: "host".into(),
        values: [host.to_owned()].into(),
    }];
    world.agent_up(agent);
    world.run_until_idle();
}

/// A job of two instances, and agent `a` on host `old`.
fn cluster(change: impl FnOnce(&mut TaskConfig)) -> World {
    let mut world = World::with(1, |options| {
        options.sla.min_instances = 2;
        options.sla.for_non_production = true;
    });
    connect(&mut world, "a", "old");
    world.submit(&create(config("j", change), 2));
    run_all(&mut world);
    world
}

#[test]
fn tasks_count_for_limits_and_drains_under_the_new_name() {
    let mut world = cluster(|config| {
        config.constraints.insert(Constraint {
            name: "host".into(),
            kind: ConstraintKind::Limit(1),
        });
    });
    connect(&mut world, "a", "new");
    assert_eq!(world.statuses(&key("j")), [S::Running, S::Pending]);
    let change = world.changes.last().unwrap().clone();
    let (before, after) = (change.before.unwrap(), change.after.unwrap());
    assert_eq!(after.host.as_deref(), Some("new"));
    assert_eq!(after.last_event_at(), before.last_event_at(), "uptime");
    world.submit(&drain(&["old"], 0));
    world.run_until_idle();
    assert_eq!(on(&world, "new"), 1);
    assert_eq!(world.tables().host("old"), None);
    world.submit(&drain(&["new"], 0));
    world.run_until_idle();
    assert_eq!((on(&world, "new"), mode(&world, "new")), (0, M::Drained));
}

#[test]
fn drain_in_progress_keeps_its_deadline() {
    let mut world = cluster(|config| {
        config.sla_policy = Some(SlaPolicy::Count {
            count: 2,
            duration_secs: 3_600,
        });
    });
    world.submit(&drain(&["old"], 600));
    world.pass(Duration::from_secs(500));
    world.run_until_idle();
    connect(&mut world, "a", "new");
    assert_eq!((on(&world, "new"), mode(&world, "new")), (2, M::Draining));
    assert!(world.tables().maintenance("old").is_none());
    world.pass(Duration::from_secs(200));
    world.run_until_idle();
    assert_eq!((on(&world, "new"), mode(&world, "new")), (0, M::Drained));
}

#[test]
fn drained_host_stays_drained_through_renames_and_failovers() {
    let mut world = cluster(|_| {});
    world.submit(&drain(&["old"], 0));
    world.run_until_idle();
    for name in ["new", "new", "old", "third"] {
        world.crash(0);
        connect(&mut world, "a", name);
        assert_eq!((on(&world, name), mode(&world, name)), (0, M::Drained));
        assert_eq!(
            world
                .tables()
                .hosts()
                .filter(|it| it.mode != M::None)
                .count(),
            1
        );
    }
    connect(&mut world, "b", "old");
    assert_eq!(on(&world, "old"), 2);
}

#[test]
fn renamed_host_does_not_inherit_the_drain_of_a_retired_one() {
    let mut world = cluster(|_| {});
    connect(&mut world, "b", "new");
    world.submit(&drain(&["new"], 0));
    world.agent_down("b");
    connect(&mut world, "a", "new");
    assert_eq!((on(&world, "new"), mode(&world, "new")), (2, M::None));
}

#[test]
fn hosts_can_swap_names() {
    for order in [[("a", "new"), ("b", "old")], [("b", "old"), ("a", "new")]] {
        let mut world = cluster(|_| {});
        connect(&mut world, "b", "new");
        world.submit(&drain(&["new"], 0));
        world.crash(0);
        for (agent, host) in order {
            connect(&mut world, agent, host);
        }
        assert_eq!((on(&world, "new"), mode(&world, "new")), (2, M::None));
        assert_eq!((on(&world, "old"), mode(&world, "old")), (0, M::Drained));
    }
}

#[test]
fn lost_tasks_are_reinstated_under_the_new_name() {
    let mut world = cluster(|_| {});
    world.agent_down("a");
    world.pass(world.options.unreachable_agent_grace);
    world.run_until_idle();
    connect(&mut world, "a", "new");
    assert_eq!((on(&world, "new"), world.started.len()), (2, 2));
}
