//! Tests of the limits on launches, memory and disk space.

use super::world::{World, config, create, key, kill};
use aurora_model::{MilliCpus, ScheduleStatus as S, TaskConfig, TaskState};
use aurora_storage::ReplyCode;
use std::time::Duration;

fn tiny(name: &str) -> TaskConfig {
    config(name, |it| {
        (it.resources.cpus, it.resources.ports) = (MilliCpus(10), 0);
        it.port_names.clear();
    })
}

#[test]
fn slow_host_gets_more_tasks_only_as_it_starts_them() {
    let mut world = World::with(1, |it| {
        (it.max_launches_per_host, it.max_tasks_per_attempt) = (4, 2);
    });
    world.agent_up("a");
    world.command(None, &create(tiny("j"), 20));
    for _ in 0..50 {
        world.learn();
        world.pass(Duration::from_millis(100));
        world.turn();
    }
    assert_eq!(world.tables().count(S::Assigned), 4);
    assert_eq!(world.reasons(), ["Host a is still starting other tasks"]);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Starting; 20]);
}

#[test]
fn full_disk_rejects_new_jobs_but_not_kills() {
    let mut world = World::new(1);
    let run = |world: &mut World, command| {
        let token = world.command(None, &command);
        world.run_until_idle();
        world.replies[&token].as_ref().unwrap().code
    };
    assert_eq!(run(&mut world, create(tiny("j"), 1)), ReplyCode::Ok);
    world.engine.set_disk_full(true);
    assert_eq!(run(&mut world, create(tiny("k"), 1)), ReplyCode::Error);
    assert_eq!(run(&mut world, kill("j")), ReplyCode::Ok);
    world.engine.begin_snapshot();
    assert!(world.engine.leader.snapshot.is_none());
    world.engine.set_disk_full(false);
    assert_eq!(run(&mut world, create(tiny("k"), 1)), ReplyCode::Ok);
}

/// Runs 20 short tasks every five minutes with the default retention. The length of the engine's debug output stands in
/// for its memory, because it covers every table, index and timer.
#[test]
fn state_levels_off_over_many_short_tasks() {
    let hours = if std::env::var("AURORA_LONG").as_deref() == Ok("1") {
        75
    } else {
        6
    };
    let mut world = World::new(1);
    world.agent_up("a");
    let run_hour = |_| {
        for _ in 0..12 {
            world.command(None, &create(tiny("j"), 20));
            world.run_until_idle();
            world.transition_all(TaskState::Starting, TaskState::Running);
            world.transition_all(TaskState::Running, TaskState::Finished);
            world.pass(Duration::from_secs(297));
            world.run_until_idle();
        }
        format!("{:?}", world.engine).len()
    };
    let sizes: Vec<usize> = (0..hours).map(run_hour).collect();
    assert_eq!(world.started.len(), hours * 240);
    assert!(sizes[hours - 1] < sizes[1] + sizes[1] / 50, "{sizes:?}");
}
