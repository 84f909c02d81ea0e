//! Tests of wall-clock jumps, within a term and across failovers.

use super::cron::{all_finish, cron, cron_config, every_minute, minutes, ok, outcomes, schedule};
use super::updates::{settings, start, version, with_job};
use super::world::{World, config, create, key, kill};
use aurora_base::clock::Timestamp;
use aurora_model::{CronCollisionPolicy, ScheduleStatus as S, TaskState, UpdateStatus};
use std::time::Duration;

const HOUR: i64 = 3_600_000;

impl World {
    /// Steps the wall clock by `by` milliseconds.
    fn set_clock(&mut self, by: i64) {
        self.now.wall = Timestamp(self.now.wall.0 + by);
    }

    /// Advances time by `secs` seconds, ticking the engine as the event loop does.
    fn run_for(&mut self, secs: u64) {
        for _ in 0..secs {
            self.pass(Duration::from_secs(1));
            self.turn();
            self.learn();
        }
    }
}

/// Runs a scenario with and without a failover.
fn both(scenario: impl Fn(&dyn Fn(&mut World))) {
    scenario(&|_| {});
    scenario(&|world| {
        world.crash(0);
        world.agent_up("a");
    });
}

#[test]
fn backward_clock_step_does_not_delay_update() {
    both(|change| {
        let mut world = with_job(1);
        world.set_clock(HOUR);
        world.turn();
        let update = world.started(&start(version("j", 1), 1, settings(1)));
        world.run_all();
        assert_eq!(world.state(&update), UpdateStatus::RollingForward);
        world.set_clock(-HOUR);
        change(&mut world);
        world.run_for(30);
        assert_eq!(world.state(&update), UpdateStatus::RolledForward);
    });
}

#[test]
fn forward_clock_jump_does_not_count_as_uptime() {
    let mut world = with_job(1);
    let update = world.started(&start(version("j", 1), 1, settings(1)));
    world.run_all();
    world.set_clock(HOUR);
    world.run_for(5);
    assert_eq!(world.state(&update), UpdateStatus::RollingForward);
    world.run_for(20);
    assert_eq!(world.state(&update), UpdateStatus::RolledForward);
}

#[test]
fn events_use_the_corrected_clock() {
    let mut world = with_job(1);
    world.set_clock(-HOUR);
    world.turn();
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.learn();
    let tables = world.tables();
    let ended = tables
        .tasks_of_job(&key("j"))
        .find(|t| t.status == S::Failed);
    assert_eq!(ended.unwrap().last_event_at(), Some(world.now.wall));
    // A small step does not count as a jump, so events stay in order.
    world.run_all();
    world.set_clock(-5_000);
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.learn();
    for task in world.tables().tasks() {
        let order = task.events.windows(2).all(|pair| pair[0].at <= pair[1].at);
        assert!(order || task.events[0].at > world.now.wall + Duration::from_secs(60));
    }
}

#[test]
fn cron_resumes_immediately_after_backward_clock_step() {
    both(|change| {
        let mut world = every_minute(CronCollisionPolicy::KillExisting);
        minutes(&mut world, 3);
        all_finish(&mut world);
        let count = cron(&world).runs.len();
        world.set_clock(-2 * HOUR);
        change(&mut world);
        world.run_for(1);
        minutes(&mut world, 3);
        assert_eq!(cron(&world).runs.len(), count + 3);
        assert!(cron(&world).cursor <= world.now.wall);
    });
}

#[test]
fn small_backward_clock_step_repeats_no_run() {
    both(|change| {
        let mut world = every_minute(CronCollisionPolicy::KillExisting);
        world.run_for(60);
        let (cursor, count) = (cron(&world).cursor, cron(&world).runs.len());
        world.run_for(60 - world.now.wall.since(cursor).as_secs() + 2);
        assert_eq!(cron(&world).runs.len(), count + 1);
        let cursor = cron(&world).cursor;
        world.set_clock(-15_000);
        change(&mut world);
        world.run_for(30);
        assert_eq!(
            (cron(&world).cursor, cron(&world).runs.len()),
            (cursor, count + 1)
        );
        minutes(&mut world, 1);
        assert_eq!(cron(&world).cursor, cursor + Duration::from_secs(60));
    });
}

/// A job scheduled for 09:00, on a host whose clock shows `minute` past ten and is two hours ahead.
fn two_hours_ahead(minute: i64) -> World {
    let mut world = World::new(1);
    world.agent_up("a");
    let job = schedule(
        cron_config("j", |_| ()),
        "0 9 * * *",
        CronCollisionPolicy::KillExisting,
        1,
    );
    ok(&mut world, &job);
    // The simulation starts at 22:13:20.
    world.set_clock(12 * HOUR + minute * 60_000 - 800_000);
    world.crash(0);
    world.agent_up("a");
    world.run_for(5);
    assert_eq!(outcomes(&world), ["MISSED"]);
    world
}

#[test]
fn run_is_not_missed_after_boot_with_clock_ahead() {
    both(|change| {
        let mut world = two_hours_ahead(30);
        world.set_clock(-2 * HOUR);
        change(&mut world);
        minutes(&mut world, 20);
        assert_eq!(outcomes(&world), ["MISSED"]);
        minutes(&mut world, 12);
        assert_eq!(outcomes(&world), ["MISSED", "STARTED"]);
    });
    // If 09:00 passes before the clock is corrected, the run is caught up as after a period without a leader.
    both(|change| {
        let mut world = two_hours_ahead(50);
        world.run_for(900);
        world.set_clock(-2 * HOUR);
        change(&mut world);
        minutes(&mut world, 1);
        assert_eq!(outcomes(&world), ["MISSED", "STARTED"]);
    });
}

#[test]
fn cached_reply_survives_clock_jump_and_still_expires() {
    let mut world = World::new(5);
    world.agent_up("a");
    let submit = |world: &mut World| {
        let token = world.command(Some("id"), &create(config("j", |_| {}), 1));
        world.run_until_idle();
        world.replies[&token].clone().unwrap()
    };
    let first = submit(&mut world);
    world.set_clock(2 * HOUR);
    world.run_for(120);
    assert_eq!(submit(&mut world), first);
    world.set_clock(-2 * HOUR);
    world.run_for(120);
    assert_eq!(submit(&mut world), first);
    world.run_for(17 * 60);
    assert_eq!(world.tables().cached_replies().count(), 0);
}

#[test]
fn history_survives_suspend_and_future_dated_tasks_expire() {
    let mut world = with_job(1);
    let ended = |world: &World| world.tables().ended().count();
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.run_all();
    world.set_clock(200 * HOUR);
    world.run_for(200);
    assert_eq!(ended(&world), 1);
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.run_all();
    world.set_clock(-400 * 24 * HOUR);
    world.run_for(100);
    assert_eq!(ended(&world), 2);
    world.command(None, &kill("j"));
    world.run_all();
    for _ in 0..=7 * 24 {
        world.pass(Duration::from_secs(3_600));
        world.run_for(2);
    }
    world.run_for(100);
    assert_eq!(ended(&world), 0);
}
