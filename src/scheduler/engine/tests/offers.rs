//! Tests of drivers that report offers and tasks individually.

use super::super::timeouts::OFFER_INTERVAL;
use super::world::{World, config, create, key, total};
use aurora_model::{
    AgentId, AgentSession, MilliCpus, PortRange, Ports, Resources, ScheduleStatus as S, TaskState,
};
use aurora_protocol::driver::{AgentOffer, DriverEvent};
use aurora_testkit::agents;

fn offer(world: &mut World, total: Resources) {
    let offer = AgentOffer {
        session: AgentSession(0),
        total,
        ports: Ports(vec![PortRange {
            first: 100,
            last: 109,
        }]),
        ..agents::offer(AgentId::new("a"), "a")
    };
    let event = DriverEvent::AgentOffers(offer);
    world.engine.handle_driver(world.now, event);
    world.run_until_idle();
}

#[test]
fn offer_change_does_not_affect_running_tasks() {
    let mut world = World::new(1);
    world.agent_up("a");
    world.command(None, &create(config("j", |_| {}), 2));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    let none = Resources::default();
    offer(&mut world, none);
    assert_eq!(world.statuses(&key("j")), [S::Running, S::Running]);
    // No more tasks fit until the host offers resources again.
    world.command(None, &create(config("k", |_| {}), 1));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("k")), [S::Pending]);
    offer(&mut world, total());
    assert_ne!(world.statuses(&key("k")), [S::Pending]);
}

#[test]
fn offers_are_counted_only_while_driver_receives_host_events() {
    let mut world = World::new(1);
    world.agent_up("a");
    let counted = |world: &mut World| {
        let before = world.engine.counted("scheduler_resource_offers");
        world.pass(OFFER_INTERVAL * 2);
        world.run_until_idle();
        world.engine.counted("scheduler_resource_offers") - before
    };
    assert!(counted(&mut world) > 0);
    world.engine.set_receives_host_events(false);
    assert_eq!(counted(&mut world), 0);
    world.engine.set_receives_host_events(true);
    assert!(counted(&mut world) > 0);
}

#[test]
fn task_on_unreachable_host_is_partitioned_and_recovers() {
    let mut world = World::new(1);
    world.agent_up("a");
    let job = config("j", |config| {
        config.partition_policy = Some(aurora_model::PartitionPolicy {
            reschedule: false,
            delay_secs: 0,
        });
    });
    world.command(None, &create(job, 1));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    let task = world.tables().tasks().next().unwrap().id.clone();
    let agent = AgentId::new("a");
    let event = DriverEvent::TaskUnreachable {
        agent: agent.clone(),
        task: task.clone(),
        message: None,
    };
    world.engine.handle_driver(world.now, event);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Partitioned]);
    world.report(&agent, &task, TaskState::Running);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Running]);
    // The next driver receives the resources that the host's tasks hold.
    let known = world.engine.known_work();
    let held = known.tasks[0].needs[0];
    assert_eq!((known.tasks.len(), known.hosts.len()), (1, 1));
    assert!(held.cpus > MilliCpus(0));
}
