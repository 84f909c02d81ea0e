//! Tests of task change notifications.

use super::world::{World, config, create, key};
use aurora_model::{ScheduleStatus, ScheduledTask, TaskState};
use std::sync::Arc;

#[test]
fn task_changes_are_published_once_after_commit() {
    let mut world = World::new(1);
    world.agent_up("host");
    world.command(None, &create(config("web", |_| {}), 1));
    assert!(world.changes.is_empty(), "nothing is committed yet");
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    let status = |task: &Option<Arc<ScheduledTask>>| task.as_ref().map(|task| task.status);
    let reported = world.changes.iter();
    let reported: Vec<_> = reported
        .map(|it| (status(&it.before), status(&it.after)))
        .collect();
    use ScheduleStatus::{Assigned, Pending, Running, Starting};
    let steps = [
        None,
        Some(Pending),
        Some(Assigned),
        Some(Starting),
        Some(Running),
    ];
    let expected: Vec<_> = steps.windows(2).map(|it| (it[0], it[1])).collect();
    assert_eq!(reported, expected);
    assert_eq!(world.statuses(&key("web")), [Running]);
    let before = world.changes.len();
    world.crash(0);
    world.run_until_idle();
    assert_eq!(
        world.changes.len(),
        before,
        "a new leader must not republish changes"
    );
}
