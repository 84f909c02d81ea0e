//! Tests of history pruning.

use super::cron::{cron_config, minutes, ok, schedule, start};
use super::world::{World, config, create, key};
use crate::command::AdminCommand;
use crate::command::{Command, JobAction, JobCommand};
use aurora_model::{CronCollisionPolicy, ScheduleStatus as S, TaskId, TaskState};
use std::time::Duration;

#[test]
fn excess_history_is_found_in_batches_of_jobs() {
    let mut world = World::with(31, |options| options.history_per_job = 1);
    world.agent_up("a");
    // Jobs with one, two and three terminal tasks, which is zero, one and two over the limit.
    for job in 0..9 {
        for _ in 0..1 + job % 3 {
            let config = config(&format!("j{job}"), |c| c.is_service = false);
            world.command(None, &create(config, 1));
            world.run_until_idle();
            world.transition_all(TaskState::Starting, TaskState::Finished);
            world.run_until_idle();
        }
    }
    let share = |world: &mut World, jobs: usize| -> Vec<String> {
        let (now, mut prune) = (world.now, Vec::new());
        world.engine.add_too_many(now, &mut prune, jobs);
        let names = prune.iter().map(|task| task.job().name().to_owned());
        names.collect()
    };
    assert!(
        share(&mut world, 100).is_empty(),
        "the tasks terminated too recently to be pruned"
    );
    world.pass(Duration::from_secs(3_700));
    assert_eq!(share(&mut world, 4), ["j1", "j2", "j2"]);
    assert_eq!(share(&mut world, 4), ["j4", "j5", "j5", "j7"]);
    assert_eq!(share(&mut world, 4), ["j8", "j8"]);
    assert_eq!(
        share(&mut world, 4),
        ["j1", "j2", "j2"],
        "the scan must restart"
    );
}

#[test]
fn pruning_keeps_up_with_terminating_tasks() {
    let mut world = World::with(22, |options| options.history_per_job = 0);
    world.agent_up("a");
    // Enough tasks for several steps. They terminate without ever running.
    let tasks = 3_500;
    world.command(
        None,
        &create(config("j", |c| c.resources.ram_mb = 1 << 30), tasks),
    );
    world.run_until_idle();
    let ids: Vec<TaskId> = {
        let tables = world.tables();
        tables.tasks().map(|task| task.id.clone()).collect()
    };
    for id in &ids {
        // Force the transitions, as an operator would.
        for status in [S::Assigned, S::Killing, S::Killed] {
            let force = AdminCommand::ForceTaskState {
                task: id.clone(),
                status,
                user: "jane".to_owned(),
            };
            let token = world.next_token + 1;
            world.next_token = token;
            world
                .engine
                .handle_command(world.now, token, None, &Command::Admin(force));
        }
        while !world.appending.is_empty() {
            world.learn();
        }
        world.turn();
    }
    world.run_until_idle();
    assert_eq!(world.tables().count(S::Killed), i64::from(tasks));
    world.pass(Duration::from_secs(61 * 60));
    world.turn();
    for _ in 0..5 {
        world.run_until_idle();
        world.pass(Duration::from_secs(1));
        world.turn();
    }
    world.run_until_idle();
    assert_eq!(world.tables().task_count(), 0);
}

const HOUR: Duration = Duration::from_secs(3_600);

fn run_once(world: &mut World, job: &str, end: TaskState) {
    world.command(None, &create(config(job, |c| c.is_service = false), 1));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, end);
    world.run_until_idle();
    world.pass(Duration::from_secs(1));
}

/// Returns the states of the terminal tasks that remain after `time`, oldest first.
fn history_after(world: &mut World, time: Duration) -> Vec<S> {
    world.pass(time);
    world.run_until_idle();
    let tables = world.tables();
    let tasks = tables.ended().map(|(_, id)| tables.task(id).unwrap());
    tasks.map(|task| task.status).collect()
}

#[test]
fn failure_outlives_later_successes_for_a_week() {
    let mut world = World::with(32, |options| options.history_per_job = 2);
    world.agent_up("a");
    run_once(&mut world, "j", TaskState::Failed);
    assert_eq!(history_after(&mut world, 2 * HOUR), [S::Failed]);
    for _ in 0..4 {
        run_once(&mut world, "j", TaskState::Finished);
    }
    // Only the failure is past its minimum retention.
    assert_eq!(history_after(&mut world, HOUR / 2).len(), 5);
    assert_eq!(
        history_after(&mut world, 6 * 24 * HOUR),
        [S::Failed, S::Finished]
    );
    assert_eq!(history_after(&mut world, 24 * HOUR), []);
}

#[test]
fn last_result_outlives_earlier_failures() {
    let mut world = World::with(33, |options| options.history_per_job = 2);
    world.agent_up("a");
    for end in [TaskState::Failed, TaskState::Failed, TaskState::Finished] {
        run_once(&mut world, "j", end);
    }
    assert_eq!(
        history_after(&mut world, 2 * HOUR),
        [S::Failed, S::Finished]
    );
}

#[test]
fn old_history_of_many_jobs_is_bounded() {
    let mut world = World::with(34, |options| options.history_old_max = Some(2));
    world.agent_up("a");
    run_once(&mut world, "failing", TaskState::Failed);
    for job in ["a", "b", "c"] {
        run_once(&mut world, job, TaskState::Finished);
    }
    assert_eq!(history_after(&mut world, 47 * HOUR).len(), 4);
    assert_eq!(
        history_after(&mut world, 2 * HOUR),
        [S::Failed, S::Finished]
    );
}

#[test]
fn successful_retry_is_kept_with_its_failed_attempt() {
    let mut world = World::with(35, |options| options.history_per_job = 3);
    world.agent_up("a");
    let retried = config("j", |c| (c.is_service, c.max_task_failures) = (false, 2));
    world.command(None, &create(retried, 1));
    for end in [TaskState::Failed, TaskState::Finished] {
        history_after(&mut world, Duration::from_secs(60));
        world.transition_all(TaskState::Starting, end);
    }
    history_after(&mut world, Duration::from_secs(1));
    for _ in 0..3 {
        run_once(&mut world, "j", TaskState::Finished);
    }
    assert_eq!(
        history_after(&mut world, 2 * HOUR),
        [S::Failed, S::Finished, S::Finished]
    );
    let tables = world.tables();
    let (_, second) = tables.ended().nth(1).unwrap();
    assert!(tables.task(second).unwrap().ancestor.is_some());
}

#[test]
fn last_run_of_a_cron_job_outlives_the_retention_until_the_job_is_removed() {
    let mut world = World::new(33);
    world.agent_up("a");
    let policy = CronCollisionPolicy::KillExisting;
    let monthly = schedule(cron_config("j", |_| {}), "0 0 29 2 *", policy, 2);
    ok(&mut world, &monthly);
    let unscheduled = create(cron_config("once", |_| {}), 1);
    for (command, end) in [
        (start("j"), TaskState::Finished),
        (unscheduled, TaskState::Finished),
        (start("j"), TaskState::Failed),
    ] {
        minutes(&mut world, 1);
        world.command(None, &command);
        world.run_until_idle();
        world.transition_all(TaskState::Starting, end);
        world.run_until_idle();
    }
    world.pass(Duration::from_secs(30 * 86_400));
    minutes(&mut world, 2);
    assert_eq!(world.statuses(&key("j")), [S::Failed, S::Failed]);
    assert_eq!(world.tables().task_count(), 2);
    assert_eq!(world.tables().last_runs().count(), 2);
    let remove = Command::Job(JobCommand {
        job: key("j"),
        action: JobAction::Remove,
        user: "u".to_owned(),
    });
    world.command(None, &remove);
    minutes(&mut world, 2);
    assert_eq!(world.tables().task_count(), 0);
}
