//! Tests of host selection: revocable resources and host ranking.

use super::world::{World, config, create, key, kill};
use crate::EngineOptions;
use aurora_model::{
    AgentId, Attribute, Constraint, ConstraintKind, MilliCpus, ScheduleStatus as S, TaskConfig,
};
use aurora_policy::placement::OfferOrder;
use aurora_protocol::driver::DriverCommand;
use std::collections::BTreeSet;

fn sized(name: &str, tier: &str, cpus: i64) -> TaskConfig {
    config(name, |c| {
        c.resources.cpus = MilliCpus(cpus);
        c.tier = Some(tier.to_owned());
        c.port_names.clear();
        c.resources.ports = 0;
    })
}

/// A world with a four-core host that offers two more cores as revocable.
fn with_revocable(change: impl FnOnce(&mut EngineOptions)) -> World {
    let mut world = World::with(5, change);
    let agent = world.agents.entry(AgentId::new("a")).or_default();
    agent.profile.revocable.cpus = MilliCpus(2_000);
    agent.profile.revocable.ram_mb = 100;
    world.agent_up("a");
    world
}

fn count(world: &World, name: &str, status: S) -> usize {
    let statuses = world.statuses(&key(name));
    statuses.into_iter().filter(|s| *s == status).count()
}

fn reasons(world: &World, name: &str) -> Vec<String> {
    let view = world.engine.view();
    let mut groups = view.pending.iter();
    let group = groups.find(|group| group.config.job == key(name));
    group
        .map(|g| g.reasons.iter().map(ToString::to_string).collect())
        .unwrap_or_default()
}

#[test]
fn vetoes_are_counted_per_resource_and_aggregates_per_host() {
    let mut world = World::new(6);
    for name in ["a", "b"] {
        world.agent_up(name);
    }
    // The task exceeds two resources on each host, and each host vetoes it once.
    let huge = config("huge", |c| {
        (c.resources.cpus, c.resources.ram_mb) = (MilliCpus(1_000_000), 1 << 30);
    });
    world.command(None, &create(huge, 1));
    world.run_all();
    assert_eq!(reasons(&world, "huge").len(), 2);
    let counted = |name| world.engine.counted(&format!("scheduling_veto_{name}"));
    assert_eq!(counted("insufficient_resources"), 4);
    assert_eq!((counted("static"), counted("dynamic")), (2, 0));
}

#[test]
fn view_is_a_snapshot_of_the_hosts() {
    let mut world = World::new(6);
    world.agent_up("a");
    let before = world.engine.view();
    world.command(None, &create(sized("one", "preemptible", 990), 1));
    world.run_all();
    world.agent_down("a");
    for (view, connected, cpus) in [(before, 1, 4_000), (world.engine.view(), 0, 3_000)] {
        assert_eq!(view.agents.connected(), connected);
        assert_eq!(usize::from(view.agents[0].connected), connected);
        assert_eq!(view.agents[0].free.cpus, MilliCpus(cpus));
    }
}

#[test]
fn vetoed_group_counts_attempts_until_a_host_joins() {
    let mut world = World::new(6);
    world.agent_up("a");
    world.command(None, &create(sized("large", "preemptible", 2_990), 2));
    world.run_all();
    let before = world.engine.counted("schedule_attempts_no_match");
    world.pass(std::time::Duration::from_secs(61));
    world.turn();
    assert_eq!(
        world.engine.counted("schedule_attempts_no_match"),
        before + 1
    );
    assert_eq!(reasons(&world, "large"), ["Insufficient: CPU"]);
    world.agent_up("b");
    world.pass(std::time::Duration::from_secs(61));
    world.run_all();
    assert_eq!(count(&world, "large", S::Running), 2);
}

#[test]
fn only_revocable_tiers_use_revocable_resources() {
    let mut world = with_revocable(|options| options.revocable.receive = true);
    world.command(None, &create(sized("firm", "preemptible", 990), 5));
    world.run_all();
    // There are four non-revocable cores, so the fifth task does not fit although two revocable cores are idle.
    assert_eq!(count(&world, "firm", S::Running), 4);
    assert_eq!(reasons(&world, "firm"), ["Insufficient: CPU"]);
    world.command(None, &create(sized("spare", "revocable", 990), 3));
    world.run_all();
    assert_eq!(count(&world, "spare", S::Running), 2);
    assert_eq!(reasons(&world, "spare"), ["Insufficient: CPU"]);
    // Memory is not revocable, so it comes from the host's regular share.
    let left = &world.engine.view().agents[0].free;
    assert_eq!(left.cpus, MilliCpus(0));
    assert_eq!(left.ram_mb, 4_096 - 6 * 108);
}

#[test]
fn reduced_revocable_offer_preempts_newest_task_first() {
    let mut world = with_revocable(|options| options.revocable.receive = true);
    world.command(None, &create(sized("firm", "preemptible", 1_990), 2));
    for name in ["first", "second"] {
        world.command(None, &create(sized(name, "revocable", 990), 1));
        world.run_all();
        world.pass(std::time::Duration::from_secs(1));
    }
    assert_eq!(count(&world, "second", S::Running), 1);
    let lend = |world: &mut World, milli_cpus| {
        let agent = world.agents.get_mut(&AgentId::new("a")).unwrap();
        agent.profile.revocable.cpus = MilliCpus(milli_cpus);
        world.agent_up("a");
        while !world.appending.is_empty() {
            world.learn();
        }
    };
    lend(&mut world, 1000);
    assert_eq!(count(&world, "first", S::Running), 1);
    assert_eq!(count(&world, "second", S::Preempting), 1);
    let task = |world: &World, name: &str, status: S| {
        let tables = world.tables();
        let key = key(name);
        let mut tasks = tables.tasks_of_job(&key);
        tasks.find(|task| task.status == status).cloned().unwrap()
    };
    let taken = task(&world, "second", S::Preempting);
    let last = taken.events.last().unwrap();
    let reason = "Its host has reclaimed revocable resources.";
    assert_eq!(last.message.as_deref(), Some(reason));
    // Restored revocable resources are used again, and non-revocable tasks were never affected.
    lend(&mut world, 2000);
    world.run_all();
    assert_eq!(
        count(&world, "second", S::Pending) + count(&world, "second", S::Running),
        1
    );
    assert_eq!(count(&world, "firm", S::Running), 2);
    // Without any revocable resources, all revocable tasks are preempted.
    lend(&mut world, 0);
    assert_eq!(count(&world, "first", S::Preempting), 1);
    assert_eq!(count(&world, "firm", S::Running), 2);
}

#[test]
fn launch_orders_mark_revocable_tasks() {
    let mut world = with_revocable(|options| options.revocable.receive = true);
    world.command(None, &create(sized("firm", "preemptible", 990), 1));
    world.command(None, &create(sized("spare", "revocable", 990), 1));
    for _ in 0..5 {
        world.pass(std::time::Duration::from_millis(50));
        world.turn();
        while !world.appending.is_empty() {
            world.learn();
        }
    }
    let orders = world.orders.iter().filter_map(|command| match command {
        DriverCommand::Launch { order, .. } => Some(order),
        _ => None,
    });
    let orders: Vec<_> = orders.collect();
    let lent = |name: &str| {
        let mut orders = orders.iter();
        let order = orders.find(|order| order.job == key(name)).unwrap();
        order.is_revocable
    };
    assert!(lent("spare"));
    assert!(!lent("firm"));
}

#[test]
fn memory_can_be_revocable() {
    let mut world = with_revocable(|options| {
        options.revocable.receive = true;
        options.revocable.ram = true;
    });
    world.command(None, &create(sized("spare", "revocable", 100), 2));
    world.run_all();
    // The host offers 100 MB, and each task needs all of it before the executor overhead.
    assert_eq!(count(&world, "spare", S::Running), 0);
    assert_eq!(reasons(&world, "spare"), ["Insufficient: RAM"]);
    let small = config("small", |c| {
        *c = sized("small", "revocable", 100);
        c.resources.ram_mb = 40;
    });
    world.command(None, &create(small, 3));
    world.run_all();
    assert_eq!(count(&world, "small", S::Running), 2);
    assert_eq!(world.engine.view().agents[0].free.ram_mb, 4_096);
}

#[test]
fn revocable_tiers_stay_pending_without_revocable_resources() {
    let mut world = with_revocable(|_| {});
    world.command(None, &create(sized("spare", "revocable", 990), 1));
    world.run_all();
    assert_eq!(count(&world, "spare", S::Pending), 1);
    assert_eq!(reasons(&world, "spare"), ["Insufficient: CPU"]);
    // If CPU is not revocable, they share the regular CPU instead.
    let mut world = with_revocable(|options| options.revocable.cpus = false);
    world.command(None, &create(sized("spare", "revocable", 990), 1));
    world.run_all();
    assert_eq!(count(&world, "spare", S::Running), 1);
}

#[test]
fn preempting_revocable_tasks_frees_no_regular_cpu() {
    let mut world = with_revocable(|options| options.revocable.receive = true);
    world.command(None, &create(sized("spare", "revocable", 990), 2));
    world.command(None, &create(sized("firm", "preemptible", 1_990), 2));
    world.run_all();
    assert_eq!(count(&world, "firm", S::Running), 2);
    let quota = super::world::total().times(10);
    let role = "role".to_owned();
    let set = crate::command::AdminCommand::SetQuota { role, quota };
    world.command(None, &crate::command::Command::Admin(set));
    let mut high = sized("high", "preferred", 1_000);
    high.production = true;
    world.command(None, &create(high, 1));
    world.run_all();
    world.pass(std::time::Duration::from_secs(400));
    world.run_all();
    world.pass(std::time::Duration::from_secs(100));
    world.run_all();
    assert_eq!(count(&world, "high", S::Running), 1);
    assert_eq!(
        count(&world, "spare", S::Running),
        2,
        "preempting these tasks would not help"
    );
    assert_eq!(count(&world, "firm", S::Running), 1);
}

#[test]
fn production_tasks_preempt_revocable_tasks_for_memory() {
    let mut world = with_revocable(|options| options.revocable.receive = true);
    let spare = config("spare", |c| {
        *c = sized("spare", "revocable", 100);
        c.resources.ram_mb = 1_500;
    });
    world.command(None, &create(spare, 2));
    world.run_all();
    assert_eq!(count(&world, "spare", S::Running), 2);
    let quota = super::world::total().times(10);
    let role = "role".to_owned();
    let set = crate::command::AdminCommand::SetQuota { role, quota };
    world.command(None, &crate::command::Command::Admin(set));
    let high = config("high", |c| {
        *c = sized("high", "preferred", 1_000);
        c.production = true;
        c.resources.ram_mb = 2_000;
    });
    world.command(None, &create(high, 1));
    world.run_all();
    assert_eq!(reasons(&world, "high"), ["Insufficient: RAM"]);
    world.pass(std::time::Duration::from_secs(400));
    world.run_all();
    world.pass(std::time::Duration::from_secs(100));
    world.run_all();
    assert_eq!(count(&world, "high", S::Running), 1);
    assert_eq!(
        count(&world, "spare", S::Running),
        1,
        "one victim is sufficient"
    );
}

#[test]
fn offer_order_packs_and_round_robin_spreads() {
    for (order, hosts) in [(vec![OfferOrder::Cpu], 1), (Vec::new(), 3)] {
        let mut world = World::with(5, |options| options.offer_order = order);
        for name in ["a", "b", "c"] {
            world.agent_up(name);
        }
        world.command(None, &create(sized("j", "preemptible", 990), 4));
        world.run_all();
        let tables = world.tables();
        let job = key("j");
        let placed = tables.active_tasks_of_job(&job);
        let used: BTreeSet<_> = placed.filter_map(|task| task.agent.clone()).collect();
        assert_eq!(used.len(), hosts);
    }
}

#[test]
fn limit_released_on_one_host_applies_to_the_others() {
    let mut world = World::new(5);
    for name in ["a", "b", "c"] {
        let agent = world.agents.entry(AgentId::new(name)).or_default();
        agent.attributes = vec![Attribute {
            name: "rack".into(),
            values: BTreeSet::from(["one".to_owned()]),
        }];
        world.agent_up(name);
    }
    let mut one_a_rack = sized("j", "preemptible", 100);
    one_a_rack.constraints.insert(Constraint {
        name: "rack".into(),
        kind: ConstraintKind::Limit(1),
    });
    world.command(None, &create(one_a_rack, 2));
    world.run_all();
    assert_eq!(count(&world, "j", S::Running), 1);
    assert_eq!(reasons(&world, "j"), ["Limit not satisfied: rack"]);
    // The placed task's host disconnects; the other hosts do not change.
    let tables = world.tables();
    let held: Vec<String> = tables.loaded_agents().map(ToString::to_string).collect();
    world.agent_down(&held[0]);
    world.pass(std::time::Duration::from_secs(80));
    world.run_all();
    assert_eq!(count(&world, "j", S::Lost), 1);
    assert_eq!(count(&world, "j", S::Running), 1);
    assert_eq!(count(&world, "j", S::Pending), 1);
}

#[test]
fn launch_is_dropped_if_it_is_outdated_before_it_is_polled() {
    let launches = |interfere: fn(&mut World)| {
        let mut world = World::new(1);
        world.agent_up("a");
        world.command(None, &create(config("j", |_| {}), 1));
        while !world.appending.is_empty() && count(&world, "j", S::Pending) == 0 {
            world.learn();
        }
        world.pass(std::time::Duration::from_secs(1));
        world.turn();
        while let Some((ticket, payload)) = world.appending.pop_front() {
            world.position += 1;
            let learned = world
                .engine
                .handle_learned(world.position, Some(ticket), &payload);
            learned.unwrap();
        }
        assert_eq!(count(&world, "j", S::Assigned), 1);
        interfere(&mut world);
        world.turn();
        let orders = world.orders.iter();
        orders
            .filter(|it| matches!(it, DriverCommand::Launch { .. }))
            .count()
    };
    assert_eq!(launches(|_| {}), 1);
    assert_eq!(launches(|world| _ = world.command(None, &kill("j"))), 0);
    assert_eq!(launches(|world| world.engine.step_down()), 0);
}
