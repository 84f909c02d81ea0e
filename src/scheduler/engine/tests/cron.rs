//! Scenario tests of cron jobs.

use super::world::{World, config, create, key, kill};
use crate::command::Command;
use aurora_base::clock::Timestamp;
use aurora_model::{
    Capability, CronCollisionPolicy as Policy, CronJob, CronOutcome, DataDirectory,
    JobConfiguration, Metadata, ScheduleStatus as S, TaskConfig, TaskState,
};
use aurora_storage::{Reply, ReplyCode};
use std::sync::Arc;
use std::time::Duration;

/// The first full minute after the simulation starts at 22:13:20 GMT.
pub(super) const FIRST_MINUTE: Timestamp = Timestamp(1_700_000_040_000);

pub(super) fn cron_config(name: &str, change: impl FnOnce(&mut TaskConfig)) -> TaskConfig {
    config(name, |config| {
        config.is_service = false;
        change(config);
    })
}

pub(super) fn schedule(config: TaskConfig, text: &str, policy: Policy, count: u32) -> Command {
    Command::ScheduleCronJob {
        job: JobConfiguration {
            key: config.job.clone(),
            owner: None,
            cron_schedule: Some(text.to_owned()),
            cron_collision_policy: policy,
            task: Arc::new(config),
            instance_count: count,
            cron_timezone: None,
        },
        replace: false,
        user: "u".into(),
    }
}

pub(super) fn start(name: &str) -> Command {
    Command::StartCronJob {
        job: key(name),
        user: "u".into(),
    }
}

fn submit(world: &mut World, command: &Command) -> Reply {
    let token = world.command(None, command);
    world.run_until_idle();
    world.replies[&token].clone().unwrap()
}

pub(super) fn ok(world: &mut World, command: &Command) {
    assert_eq!(submit(world, command), Reply::ok());
}

pub(super) fn minutes(world: &mut World, minutes: u64) {
    for _ in 0..minutes {
        world.pass(Duration::from_secs(60));
        world.turn();
        world.run_until_idle();
    }
}

pub(super) fn cron(world: &World) -> Arc<CronJob> {
    Arc::clone(world.tables().cron_job(&key("j")).unwrap())
}

pub(super) fn outcomes(world: &World) -> Vec<&'static str> {
    cron(world).runs.iter().map(|r| r.outcome.name()).collect()
}

pub(super) fn every_minute(policy: Policy) -> World {
    let mut world = World::new(1);
    world.agent_up("a");
    let job = schedule(cron_config("j", |_| ()), "* * * * *", policy, 2);
    ok(&mut world, &job);
    world
}

fn all_run(world: &mut World) {
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
}

pub(super) fn all_finish(world: &mut World) {
    all_run(world);
    world.transition_all(TaskState::Running, TaskState::Finished);
    world.run_until_idle();
}

#[test]
fn job_runs_on_schedule_and_its_outcome_is_recorded() {
    let mut world = every_minute(Policy::KillExisting);
    let deadline = world.engine.deadline();
    let wait = FIRST_MINUTE.since(world.now.wall);
    assert!(
        deadline <= world.now.mono + wait,
        "the next wakeup is too late"
    );
    world.pass(wait - Duration::from_millis(1));
    world.turn();
    assert!(world.appending.is_empty(), "too early");
    world.pass(Duration::from_millis(1));
    world.turn();
    world.run_until_idle();
    assert_eq!(cron(&world).cursor, FIRST_MINUTE);
    assert_eq!(world.statuses(&key("j")), [S::Starting, S::Starting]);
    assert_eq!(outcomes(&world), ["STARTED"]);
    all_finish(&mut world);
    assert_eq!(outcomes(&world), ["FINISHED"]);
    minutes(&mut world, 1);
    all_run(&mut world);
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.run_until_idle();
    assert_eq!(outcomes(&world), ["FINISHED", "FAILED"]);
    let run = cron(&world).runs[1].clone();
    assert_eq!(run.at, FIRST_MINUTE + Duration::from_secs(60));
    assert!(matches!(run.outcome, CronOutcome::Ended { failed: 2, .. }));
}

#[test]
fn decision_cursor_and_tasks_share_one_entry() {
    let mut world = every_minute(Policy::KillExisting);
    world.pass(FIRST_MINUTE.since(world.now.wall));
    world.turn();
    assert_eq!(world.appending.len(), 1);
    // The entry is lost with its leader, so the next leader makes the decision.
    world.crash(0);
    world.run_until_idle();
    assert_eq!(outcomes(&world), ["STARTED"]);
    assert_eq!(world.tables().tasks_of_job(&key("j")).count(), 2);
    world.crash(0);
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(outcomes(&world), ["STARTED"]);
    assert_eq!(world.tables().tasks_of_job(&key("j")).count(), 2);
}

#[test]
fn kill_existing_waits_for_old_run_across_failover() {
    let mut world = every_minute(Policy::KillExisting);
    minutes(&mut world, 1);
    all_run(&mut world);
    world.agent_down("a");
    minutes(&mut world, 1);
    assert_eq!(outcomes(&world), ["STARTED", "WAITING"]);
    assert_eq!(world.statuses(&key("j")), [S::Killing, S::Killing]);
    let old = world
        .tables()
        .tasks_of_job(&key("j"))
        .next()
        .cloned()
        .unwrap();
    let reason = old.events.last().and_then(|e| e.message.clone());
    assert_eq!(reason.as_deref(), Some("Killed by cronScheduler"));
    // A third run does not overtake the waiting one.
    let reply = submit(&mut world, &start("j"));
    assert!(
        reply.messages[0].contains("waiting for the previous one"),
        "{reply:?}"
    );
    assert_eq!(outcomes(&world), ["STARTED", "WAITING", "OVERTAKEN"]);
    world.crash(0);
    world.run_until_idle();
    world.agent_up("a");
    world.run_until_idle();
    world.pass(Duration::from_secs(20));
    world.turn();
    world.run_until_idle();
    // The next leader found the waiting run in the log and started it.
    assert!(cron(&world).waiting().is_none());
    let started = matches!(
        outcomes(&world)[..],
        ["FAILED", "STARTED" | "FAILED", "OVERTAKEN", ..]
    );
    assert!(started, "{:?}", outcomes(&world));
}

#[test]
fn pending_run_is_replaced_immediately() {
    let mut world = World::new(1);
    let job = schedule(
        cron_config("j", |_| ()),
        "* * * * *",
        Policy::KillExisting,
        2,
    );
    ok(&mut world, &job);
    minutes(&mut world, 2);
    // There is no host, so the first run's tasks were pending and have been deleted.
    assert_eq!(outcomes(&world), ["FAILED", "STARTED"]);
    assert_eq!(world.statuses(&key("j")), [S::Pending, S::Pending]);
}

#[test]
fn cancel_new_keeps_the_old_run() {
    let mut world = every_minute(Policy::CancelNew);
    minutes(&mut world, 1);
    all_run(&mut world);
    minutes(&mut world, 1);
    assert_eq!(outcomes(&world), ["STARTED", "CANCELLED"]);
    assert_eq!(world.statuses(&key("j")), [S::Running, S::Running]);
    let reply = submit(&mut world, &start("j"));
    assert_eq!(reply.code, ReplyCode::Ok);
    assert!(reply.messages[0].contains("CANCEL_NEW"), "{reply:?}");
}

#[test]
fn manual_run_does_not_move_the_cursor() {
    let mut world = every_minute(Policy::KillExisting);
    let before = cron(&world).cursor;
    ok(&mut world, &start("j"));
    assert_eq!(outcomes(&world), ["STARTED"]);
    assert_eq!(cron(&world).cursor, before);
    let reply = submit(&mut world, &start("other"));
    let message = "Failed to start cron job - No cron job found for role/prod/other.";
    assert_eq!(reply, Reply::invalid(message));
}

#[test]
fn one_run_catches_up_within_the_window() {
    let mut world = every_minute(Policy::KillExisting);
    let lead = |world: &mut World, minutes: u64| {
        world.pass(Duration::from_secs(60 * minutes));
        world.crash(0);
        world.agent_up("a");
        world.run_until_idle();
    };
    lead(&mut world, 10);
    assert_eq!(outcomes(&world), ["MISSED", "STARTED"]);
    let missed = &cron(&world).runs[0];
    let nine = CronOutcome::Missed {
        first: FIRST_MINUTE,
        count: 9,
    };
    assert_eq!(missed.outcome, nine);
    all_finish(&mut world);
    // A job with its own catch-up window.
    let daily = |window: &str| {
        let metadata = Metadata {
            key: "cron_catch_up_window".into(),
            value: window.into(),
        };
        let config = cron_config("d", |config| config.metadata.extend([metadata]));
        schedule(config, "0 0 * * *", Policy::KillExisting, 1)
    };
    ok(&mut world, &daily("3hrs"));
    let reply = submit(&mut world, &daily("soon"));
    assert_eq!(reply.code, ReplyCode::InvalidRequest);
    assert!(
        reply.messages[0].starts_with("Metadata cron_catch_up_window:"),
        "{reply:?}"
    );
    // From 22:24 to 02:24, and then to 05:24 on the following day.
    let runs = |world: &World| -> Vec<&str> {
        let tables = world.tables();
        let runs = &tables.cron_job(&key("d")).unwrap().runs;
        runs.iter().map(|run| run.outcome.name()).collect()
    };
    lead(&mut world, 4 * 60);
    assert_eq!(runs(&world), ["STARTED"]);
    lead(&mut world, 27 * 60);
    assert_eq!(runs(&world), ["STARTED", "MISSED"]);
}

#[test]
fn new_schedule_resets_cursor_and_equivalent_one_keeps_it() {
    let mut world = every_minute(Policy::CancelNew);
    minutes(&mut world, 1);
    let old = cron(&world);
    let change = |text, count| schedule(cron_config("j", |_| ()), text, Policy::CancelNew, count);
    ok(&mut world, &change("0-59 * * * *", 1));
    let same = cron(&world);
    assert_eq!(
        (same.version, same.cursor, &same.runs),
        (old.version, old.cursor, &old.runs)
    );
    assert_eq!(same.job.instance_count, 1);
    ok(&mut world, &change("0 * * * *", 1));
    let new = cron(&world);
    assert!(new.version > old.version && new.cursor > old.cursor);
    // A job that is removed and recreated gets yet another version.
    let gone = Command::DescheduleCronJob {
        job: key("j"),
        user: "u".into(),
    };
    ok(&mut world, &gone);
    let reply = submit(&mut world, &gone);
    assert_eq!(
        reply,
        Reply::with(ReplyCode::Ok, "Job role/prod/j is not scheduled with cron")
    );
    minutes(&mut world, 1);
    let reply = submit(&mut world, &change("0 * * * *", 1));
    assert_eq!(reply, Reply::invalid("Job role/prod/j already exists"));
    ok(&mut world, &kill("j"));
    world.pass(Duration::from_secs(20));
    world.turn();
    world.run_until_idle();
    ok(&mut world, &change("0 * * * *", 1));
    assert!(cron(&world).version > new.version);
}

#[test]
fn job_keeps_its_original_zone_across_leaders() {
    let mut world = World::new(1);
    world.options.cron_zone = "Asia/Kolkata".into();
    world.crash(0);
    world.agent_up("a");
    // 22:13 GMT is 03:43 in Kolkata.
    let job = schedule(cron_config("j", |_| ()), "45 3 * * *", Policy::CancelNew, 1);
    ok(&mut world, &job);
    world.options.cron_zone = "GMT".into();
    world.crash(0);
    world.agent_up("a");
    ok(&mut world, &job);
    assert_eq!(&*cron(&world).zone, "Asia/Kolkata");
    minutes(&mut world, 2);
    assert_eq!(outcomes(&world), ["STARTED"]);
}

#[test]
fn cron_jobs_that_upstream_rejects_are_rejected() {
    let mut world = World::new(1);
    let job = |text: &str| schedule(cron_config("j", |_| ()), text, Policy::CancelNew, 1);
    let replace = |text: &str| match job(text) {
        Command::ScheduleCronJob { job, user, .. } => {
            let replace = true;
            Command::ScheduleCronJob { job, replace, user }
        }
        other => other,
    };
    for (command, message) in [
        (replace("* * * * *"), "No cron job found for role/prod/j."),
        (job(""), "Job role/prod/j has an empty cron schedule."),
        (job("@reboot"), "Invalid cron schedule: @reboot"),
        (
            schedule(cron_config("j", |_| ()), "* * * * *", Policy::RunOverlap, 1),
            "The RUN_OVERLAP collision policy has been removed (AURORA-38).",
        ),
        (
            schedule(
                cron_config("j", |_| ()),
                "* * * * *",
                Policy::CancelNew,
                4_001,
            ),
            "Instance count must be between 1 and 4000 inclusive.",
        ),
        (
            schedule(
                cron_config("j", |c| c.production = true),
                "* * * * *",
                Policy::CancelNew,
                1,
            ),
            "Insufficient resource quota: CPU quota exceeded by 0.49 core(s); \
             RAM quota exceeded by 100.00 MB; disk quota exceeded by 10.00 MB",
        ),
    ] {
        let mut reply = submit(&mut world, &command);
        reply.messages.truncate(1);
        assert_eq!(reply, Reply::invalid(message));
        assert!(world.tables().cron_jobs().next().is_none());
    }
    ok(&mut world, &job("* * * * *"));
    ok(&mut world, &replace("*/2 * * * *"));
    let reply = submit(&mut world, &create(config("j", |_| ()), 1));
    assert_eq!(reply, Reply::invalid("Job role/prod/j already exists"));
}

#[test]
fn job_time_zone_applies_until_removed() {
    let nightly = |zone: Option<&str>| {
        let mut command = schedule(
            cron_config("j", |_| {}),
            "15 23 * * *",
            Policy::KillExisting,
            1,
        );
        if let Command::ScheduleCronJob { job, .. } = &mut command {
            job.cron_timezone = zone.map(str::to_owned);
        }
        command
    };
    let mut world = World::new(1);
    ok(&mut world, &nightly(None));
    ok(&mut world, &nightly(Some("europe/berlin")));
    assert_eq!(&*cron(&world).zone, "Europe/Berlin");
    // 22:15 GMT.
    minutes(&mut world, 2);
    assert_eq!(outcomes(&world), ["STARTED"]);
    let reply = submit(&mut world, &nightly(Some("Mars/Olympus")));
    assert!(
        reply.messages[0].starts_with("cron_timezone: 'Mars/Olympus'"),
        "{reply:?}"
    );
    ok(&mut world, &nightly(None));
    assert_eq!(cron(&world).zone, world.options.cron_zone);
}

#[test]
fn backup_is_caught_up_and_retried() {
    let mut world = World::new(1);
    let agent = world
        .agents
        .entry(aurora_model::AgentId::new("a"))
        .or_default();
    agent.profile.capabilities = [
        Capability::Runtime,
        Capability::Recovery,
        Capability::DataIdentity,
    ]
    .into_iter()
    .collect();
    world.agent_up("a");
    let directory =
        |of: Option<&str>| vec![DataDirectory::new("d".into(), None, of.map(Into::into))];
    submit(
        &mut world,
        &create(config("db", |it| it.runtime.data = directory(None)), 1),
    );
    super::maintenance::run_all(&mut world);
    let backup = cron_config("j", |it| {
        (it.runtime.data, it.runtime.backup) = (directory(Some("db")), Some(Box::default()))
    });
    ok(
        &mut world,
        &schedule(backup, "0 0 * * *", Policy::CancelNew, 1),
    );
    world.pass(Duration::from_secs(9 * 3_600));
    world.crash(0);
    world.agent_up("a");
    world.run_until_idle();
    let mut failures = Vec::new();
    for minute in 0..120 {
        let task = world.tables().active_instance(&key("j"), 0).cloned();
        if let Some((task, Some(agent))) = task.as_ref().map(|it| (it, &it.agent)) {
            world.report(agent, &task.id, TaskState::Failed);
            world.run_until_idle();
            failures.push(minute);
        }
        minutes(&mut world, 1);
    }
    assert!(
        matches!(failures[..], [0, 1, 2, 6, 21, 75..85]),
        "{failures:?}"
    );
    assert_eq!(outcomes(&world), ["FAILED"]);
}
