//! Guarded updates to a version whose processes fail while its tasks keep running.

use super::guarded_updates::guarded;
use super::updates::{change, start, version, with_job};
use super::world::World;
use crate::command::UpdateChange;
use aurora_model::{
    ScheduleStatus as T, ScheduledTask, UpdateFailureCause as Cause, UpdateKey, UpdateSettings,
    UpdateStatus as S,
};
use aurora_protocol::driver::DriverEvent;
use aurora_protocol::usage::ProcessFailure;

pub(super) const DATA: &str = r#"{"task": {"constraints": [{"order": ["setup", "main"]}], "processes": [
    {"name": "main", "max_failures": 0}, {"name": "setup", "max_failures": 0}, {"name": "limited", "max_failures": 9},
    {"name": "helper", "max_failures": 0, "ephemeral": true}]}}"#;

fn update(world: &mut World, count: u32, settings: UpdateSettings) -> UpdateKey {
    let mut config = version("j", 1);
    config.executor.as_mut().unwrap().data = Some(DATA.into());
    let update = world.started(&start(config, count, settings));
    world.run_all();
    update
}

fn fail(world: &mut World, instance: u32, process: &str, streak: u32) {
    let task = world.member(instance);
    fail_in(world, &task, process, streak);
}

pub(super) fn fail_in(world: &mut World, task: &ScheduledTask, process: &str, streak: u32) {
    let failure = ProcessFailure {
        process: process.to_owned(),
        streak,
        at: world.now.wall,
        exit: None,
        restarted_at: None,
        ran_secs: None,
        task_crashes: 0,
    };
    report(world, task, failure);
}

fn report(world: &mut World, task: &ScheduledTask, failure: ProcessFailure) {
    let (agent, failures) = (
        task.agent.clone().unwrap(),
        vec![(task.id.clone(), failure)],
    );
    let event = DriverEvent::ProcessFailures { agent, failures };
    world.engine.handle_driver(world.now, event);
    world.run_until_idle();
}

#[test]
fn version_with_a_looping_process_is_no_target_of_a_revert() {
    for (process, streak, age_secs, is_good) in [
        ("main", 3, 0, false),
        ("main", 2, 0, true),
        ("main", 3, 90, true),
        ("helper", 3, 0, true),
    ] {
        let mut world = with_job(1);
        let first = update(&mut world, 1, guarded(1));
        world.conclude(&first);
        fail(&mut world, 0, process, streak);
        world.skip(age_secs);
        let second = world.started(&start(version("j", 2), 1, guarded(1)));
        assert_eq!(world.conclude(&second).0, S::RolledForward);
        let record = world.tables().job_record(&second.job).unwrap();
        let target = record.previous_good().unwrap().number;
        assert_eq!(target == 2, is_good, "{process} {streak} {age_secs}");
    }
}

#[test]
fn endless_loop_of_a_main_process_fails_an_update() {
    let failed = (S::RolledBack, vec![(Cause::CrashLoop, 0)]);
    let succeeded = (S::RolledForward, vec![]);
    for (process, delay, expected) in [
        ("main", 0, &failed),
        // Instance 0 is already done.
        ("main", 20, &failed),
        ("helper", 0, &succeeded),
        ("setup", 0, &succeeded),
        ("limited", 0, &succeeded),
    ] {
        let mut world = with_job(2);
        let update = update(&mut world, 2, guarded(1));
        world.skip(delay);
        fail(&mut world, 0, process, 3);
        assert_eq!(&world.conclude(&update), expected, "{process} {delay}");
    }
}

#[test]
fn creation_tolerates_a_loop() {
    let mut world = World::new(1);
    world.agent_up("a");
    let update = update(&mut world, 1, guarded(1));
    fail(&mut world, 0, "main", 3);
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
}

#[test]
fn finished_instance_is_watched_again_after_a_failure() {
    let mut world = with_job(2);
    let update = update(&mut world, 2, guarded(1));
    world.skip(20);
    world.run_all();
    world.skip(10);
    fail(&mut world, 0, "main", 1);
    world.skip(10);
    assert_eq!(world.state(&update), S::RollingForward);
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
}

#[test]
fn one_failure_late_in_a_long_watch_does_not_exceed_the_deadline() {
    let mut world = with_job(1);
    let settings = UpdateSettings {
        min_wait_in_running_ms: 200_000,
        ..guarded(1)
    };
    let update = update(&mut world, 1, settings);
    world.skip(180);
    fail(&mut world, 0, "main", 1);
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
}

#[test]
fn endless_retries_of_a_setup_process_exceed_the_deadline() {
    let mut world = with_job(1);
    let update = update(&mut world, 1, guarded(1));
    for streak in 1..=14 {
        fail(&mut world, 0, "setup", streak);
        world.skip(5);
    }
    assert_eq!(
        world.conclude(&update),
        (S::RolledBack, vec![(Cause::NotReady, 0)])
    );
}

#[test]
fn loop_during_a_pause_counts() {
    let mut world = with_job(2);
    let untouched = world.member(1);
    let update = update(&mut world, 2, guarded(1));
    world.submit(&change(&update, UpdateChange::Pause));
    world.skip(60);
    fail(&mut world, 0, "main", 3);
    world.submit(&change(&update, UpdateChange::Resume));
    assert_eq!(
        world.conclude(&update),
        (S::RolledBack, vec![(Cause::CrashLoop, 0)])
    );
    assert_eq!(world.member(1), untouched);
}

#[test]
fn rollback_keeps_the_batch_size_if_a_process_fails_everywhere() {
    let mut world = with_job(3);
    let update = update(&mut world, 3, guarded(1));
    for _ in 0..2 {
        world.skip(20);
        world.run_all();
    }
    for (instance, streak) in [(0, 2), (1, 2), (2, 3)] {
        fail(&mut world, instance, "main", streak);
    }
    assert_eq!(world.state(&update), S::RollingBack);
    assert_eq!(
        world.members(),
        [(1, T::Running), (1, T::Running), (0, T::Starting)]
    );
}

#[test]
fn failed_process_is_stored() {
    let mut world = with_job(1);
    let task = world.member(0);
    let (agent, state) = (task.agent.clone().unwrap(), aurora_model::TaskState::Failed);
    let mut report = aurora_testkit::tasks::report(task.id.clone(), 99, state, world.now.wall);
    report.failed_process = Some("main".to_owned());
    world
        .engine
        .handle_driver(world.now, DriverEvent::Status { agent, report });
    world.run_until_idle();
    let tables = world.tables();
    let event = tables.task(&task.id).unwrap().events.last().unwrap();
    assert_eq!(
        (event.status, event.failed_process.as_deref()),
        (T::Failed, Some("main"))
    );
}

#[test]
fn crashes_without_a_leader_count_only_against_the_update_that_started_the_task() {
    for is_older in [false, true] {
        let mut world = with_job(1);
        let switch = || UpdateSettings {
            overlap: true,
            switch: true,
            ..guarded(2)
        };
        let mut key = update(&mut world, 1, switch());
        if is_older {
            // It takes over the first update, with that one's task.
            world.skip(1);
            key = update(&mut world, 2, switch());
        }
        let (task, at) = (world.member(0), world.now.wall);
        let failure = ProcessFailure {
            process: "main".to_owned(),
            streak: 1,
            at,
            exit: None,
            restarted_at: Some(at),
            ran_secs: None,
            task_crashes: 3,
        };
        report(&mut world, &task, failure);
        assert_eq!(world.conclude(&key).0 == S::RolledForward, is_older);
    }
}
