//! Tests of how a new leader resumes the tasks of large tables.

use super::world::{World, config, create, kill};
use aurora_base::clock::Instant;

/// Tasks per job. Three such jobs exceed one scan batch.
const EACH: u32 = 4_000;

fn waiting(world: &World) -> usize {
    let groups = world.engine.leader.pending.iter();
    groups.map(|(_, group)| group.tasks.len()).sum()
}

/// A world with three pending jobs, just after a failover.
fn after_failover() -> World {
    let mut world = World::new(1);
    for job in ["a", "b", "c"] {
        world.command(None, &create(config(job, |_| {}), EACH));
        while !world.appending.is_empty() {
            world.learn();
        }
    }
    assert_eq!(waiting(&world), 3 * EACH as usize);
    world.crash(0);
    world
}

fn settle(world: &mut World) {
    for _ in 0..10 {
        world.turn();
        if world.engine.leader.resuming.is_none() {
            return;
        }
        assert_eq!(
            world.engine.deadline(),
            Instant::ZERO,
            "the scan must continue immediately"
        );
    }
    panic!("the scan did not finish");
}

#[test]
fn new_leader_queues_all_pending_tasks_in_batches() {
    let mut world = after_failover();
    let first = waiting(&world);
    assert!(0 < first && first < 3 * EACH as usize, "{first}");
    settle(&mut world);
    assert_eq!(waiting(&world), 3 * EACH as usize);
    assert_ne!(world.engine.deadline(), Instant::ZERO);
}

#[test]
fn changes_during_the_scan_are_preserved() {
    let mut world = after_failover();
    // The first job has been scanned, and the last has not.
    for job in ["c", "a"] {
        world.command(None, &kill(job));
    }
    world.command(None, &create(config("c", |_| {}), 10));
    settle(&mut world);
    while !world.appending.is_empty() {
        world.learn();
    }
    assert_eq!(waiting(&world), EACH as usize + 10);
}

#[test]
fn stepping_down_cancels_the_scan() {
    let mut world = after_failover();
    world.engine.handle_discarded();
    assert!(world.engine.leader.resuming.is_none());
    world.engine.handle_leading(world.now).unwrap();
    settle(&mut world);
    assert_eq!(waiting(&world), 3 * EACH as usize);
}
