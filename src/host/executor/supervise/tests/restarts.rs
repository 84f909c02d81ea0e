//! Tasks that go down instead of terminating.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn service(processes: Vec<Process>) -> TaskDefinition {
    TaskDefinition {
        may_restart: true,
        ..task(processes)
    }
}

/// Allows the restart of a task that is down, and returns its delay in seconds.
fn restart(world: &mut World) -> u64 {
    assert_eq!((world.supervisor.deadline(), world.is_over), (None, false));
    let since = world.now;
    world.supervisor.allow_restart();
    assert!(world.tick());
    (world.now - since).as_secs()
}

#[test]
fn delay_doubles_until_a_long_run_or_a_batch_of_work() {
    let mut world = World::new(service(vec![process("main")]));
    let mut run = |secs: u32, exit| {
        world.now = world.now + secs * SECOND;
        world.exit(0, exit);
        (restart(&mut world), world.downs.pop().unwrap().is_some())
    };
    for delay in [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300] {
        assert_eq!(run(299, Exit::Code(1)), (delay, true));
    }
    assert_eq!(run(300, Exit::Signal(11)), (1, true));
    assert_eq!(run(9, Exit::Code(0)), (2, true));
    assert_eq!(run(10, Exit::Code(0)), (1, false));
    assert_eq!(world.running.first().unwrap().number, 14);
}

#[test]
fn failed_check_stops_everything_before_the_whole_plan_starts_over() {
    let mut definition = service(vec![process("setup"), process("main")]);
    definition.orders = vec![names(&["setup", "main"])];
    definition.checks = vec![check(10, 0, 1)];
    let mut world = World::new(definition);
    world.exit(0, Exit::Code(0));
    world.complete_check(0, None);
    world.orphans = 1;
    world.tick();
    world.complete_check(0, Some("hung"));
    while world.tick() {}
    assert_eq!(world.downs, [Some("main".to_owned())]);
    restart(&mut world);
    assert_eq!((world.runs(), world.reports.len()), (vec![0], 2));
    world.complete_check(0, None);
    assert_eq!(world.reports[2].0, TaskState::Running);
}

#[test]
fn task_that_is_down_ends_with_the_outcome_of_its_crash() {
    let acknowledge = |world: &mut World| {
        world.supervisor.end_if_down();
        world.settle();
    };
    for end in [acknowledge, World::kill] {
        let mut world = World::new(service(vec![process("main")]));
        acknowledge(&mut world);
        world.exit(0, Exit::Code(3));
        world.supervisor.allow_restart();
        end(&mut world);
        assert_eq!((world.end(), world.starts.len()), (TaskState::Failed, 1));
        assert_eq!(world.supervisor.exit(), Some(aurora_model::Exit::Status(3)));
    }
}

#[test]
fn task_terminates_if_it_never_ran_or_was_killed_or_has_a_stuck_process() {
    let mut unhealthy = service(vec![process("main")]);
    unhealthy.checks = vec![check(10, 0, 1)];
    let never_ran = World::new(unhealthy);
    let [mut killed, mut stuck] = [(); 2].map(|()| World::new(service(vec![process("main")])));
    killed.orphans = 1;
    (stuck.orphans, stuck.is_hanging) = (1, true);
    for (mut world, is_killed) in [(never_ran, false), (killed, true), (stuck, false)] {
        world.exit(0, Exit::Code(1));
        if is_killed {
            world.kill();
        }
        while world.tick() {}
        assert!(world.is_over && world.downs.is_empty());
    }
}

#[test]
fn loss_is_no_crash() {
    let mut world = World::new(service(vec![process("main")]));
    world
        .supervisor
        .mark_lost(world.now, "The host ran out of memory.".to_owned());
    world.exit(0, Exit::Signal(9));
    while world.tick() {}
    assert_eq!(world.downs, [None]);
}
