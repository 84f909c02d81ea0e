//! Job versions, and the commands that revert, scale, stop, start and remove a job.

use super::cron::{cron_config, minutes, schedule};
use super::updates::{settings, start, version, with_job};
use super::world::{World, create, key, kill};
use crate::command::{Command, DeployCommand, JobAction, JobCommand, UpdateChange, UpdateCommand};
use aurora_base::clock::Timestamp;
use aurora_model::{
    AgentId, CronCollisionPolicy, CronOutcome, ExposedPort, MilliCpus, TaskState, UpdateStatus,
};
use aurora_storage::backup::{Decoder, Encoder, Header};
use aurora_storage::{
    Application, JobRecord, JobState, Op, Reply, ReplyCode, VersionOp, VersionOutcome as Outcome,
};
use std::sync::Arc;
use std::time::Duration;

const WEEK: Duration = Duration::from_secs(7 * 86_400);

fn request(world: &mut World, action: JobAction) -> Reply {
    let (job, user) = (key("j"), "jane".to_owned());
    world.submit(&Command::Job(JobCommand { job, action, user }))
}

fn control(world: &mut World, action: JobAction) -> String {
    let reply = request(world, action);
    assert_eq!(reply.code, ReplyCode::Ok, "{reply:?}");
    settle(world);
    reply.messages.concat()
}

/// Runs until no update is active. Tasks with a configuration version of 100 or more fail.
fn settle(world: &mut World) {
    loop {
        world.run_until_idle();
        for task in world.tables().active_tasks_of_job(&key("j")) {
            if task.config.resources.cpus >= MilliCpus(200) && task.config.is_service {
                world.report(&AgentId::new("a"), &task.id, TaskState::Failed);
            }
        }
        world.run_all();
        if world.tables().updates().active_of(&key("j")).is_none() {
            return;
        }
        world.pass(Duration::from_secs(50));
    }
}

fn deploy(world: &mut World, config: i64, count: u32) {
    world.started(&start(version("j", config), count, settings(3)));
    settle(world);
}

fn record(world: &World) -> Arc<JobRecord> {
    world.tables().job_record(&key("j")).unwrap()
}

fn numbers(world: &World) -> Vec<u32> {
    record(world)
        .versions()
        .iter()
        .map(|it| it.number)
        .collect()
}

/// The active instances, each with the argument of [`version`] that it runs.
fn running(world: &World) -> Vec<(u32, i64)> {
    let tables = world.tables();
    let job = key("j");
    let tasks = tables.active_tasks_of_job(&job);
    tasks
        .map(|it| (it.instance, it.config.resources.cpus.0 - 100))
        .collect()
}

/// Advances time until all history has expired.
fn prune(world: &mut World) {
    for _ in 0..3 {
        world.pass(WEEK);
        world.run_until_idle();
    }
}

fn run_batch(world: &mut World, count: u32) {
    world.submit(&create(cron_config("j", |_| {}), count));
    world.run_all();
}

fn end_instance(world: &mut World, instance: u32, state: TaskState) {
    let tables = world.tables();
    let task = tables.active_instance(&key("j"), instance).unwrap();
    world.report(&AgentId::new("a"), &task.id, state);
    world.run_until_idle();
}

#[test]
fn restart_replaces_one_task_at_a_time_and_keeps_the_version() {
    let mut world = with_job(1);
    deploy(&mut world, 1, 3);
    for _ in 0..2 {
        let before = world.tables();
        let survivors = |world: &World| {
            let (tables, job) = (world.tables(), key("j"));
            let tasks = tables.active_tasks_of_job(&job);
            tasks.filter(|it| before.task(&it.id) == Some(*it)).count()
        };
        assert_eq!(request(&mut world, JobAction::Restart).code, ReplyCode::Ok);
        world.run_until_idle();
        assert_eq!(survivors(&world), 2);
        let repeated = request(&mut world, JobAction::Restart);
        assert_eq!(repeated.code, ReplyCode::JobUpdatingError);
        world.crash(0);
        world.agent_up("a");
        settle(&mut world);
        assert_eq!(survivors(&world), 0);
    }
    assert_eq!(running(&world), [(0, 1), (1, 1), (2, 1)]);
    assert_eq!(numbers(&world), [1, 2]);
    let unchanged = world.submit(&start(version("j", 1), 3, settings(3)));
    assert_eq!(unchanged.messages, ["Job is unchanged by proposed update."]);
    control(&mut world, JobAction::Stop);
    let stopped = request(&mut world, JobAction::Restart);
    assert_eq!(stopped.code, ReplyCode::InvalidRequest);
}

#[test]
fn failed_restart_leaves_the_other_instances_alone() {
    let mut world = with_job(1);
    deploy(&mut world, 1, 3);
    request(&mut world, JobAction::Restart);
    world.run_until_idle();
    end_instance(&mut world, 0, TaskState::Failed);
    settle(&mut world);
    let (tables, job) = (world.tables(), key("j"));
    let ids = tables
        .active_tasks_of_job(&job)
        .map(|it| it.config.restart_id);
    assert_eq!(Vec::from_iter(ids), [1, 0, 0]);
}

#[test]
fn failed_deploys_keep_the_good_versions() {
    let mut world = with_job(1);
    deploy(&mut world, 1, 1);
    for bad in 100..112 {
        deploy(&mut world, bad, 1);
    }
    world.crash(0);
    let expected: Vec<u32> = [1, 2].into_iter().chain(5..=14).collect();
    assert_eq!(numbers(&world), expected);
    let record = record(&world);
    assert_eq!(
        (record.current().number, running(&world)),
        (2, vec![(0, 1)])
    );
    assert_eq!(record.current().outcome, Outcome::Deployed);
    assert_eq!(record.current().settings, Some(settings(3)));
    assert_eq!(record.newest().outcome, Outcome::RolledBack);
    let tables = world.tables();
    assert!(
        tables
            .referenced_configs()
            .any(|it| **it == version("j", 0))
    );
    assert!(
        !tables
            .referenced_configs()
            .any(|it| **it == version("j", 100))
    );
}

#[test]
fn revert_keeps_the_instances_and_fails_without_a_change() {
    let mut world = with_job(1);
    deploy(&mut world, 1, 3);
    let mut kill = kill("j");
    if let Command::KillTasks { instances, .. } = &mut kill {
        instances.insert(1);
    }
    world.submit(&kill);
    world.run_until_idle();
    let first = request(&mut world, JobAction::Revert(None));
    assert!(first.result.is_some());
    assert_eq!(
        request(&mut world, JobAction::Revert(None)).result,
        first.result
    );
    settle(&mut world);
    for (version, text) in [(None, "already reverted"), (Some(1), "already has")] {
        let reply = request(&mut world, JobAction::Revert(version));
        assert_eq!(reply.code, ReplyCode::InvalidRequest);
        assert!(reply.messages[0].contains(text), "{reply:?}");
    }
    assert_eq!(running(&world), [(0, 0), (2, 0)]);
    assert_eq!(
        (numbers(&world), record(&world).current().reverts_to),
        (vec![1, 2, 3], 1)
    );
    control(&mut world, JobAction::Revert(Some(2)));
    assert_eq!(running(&world), [(0, 1), (2, 1)]);
    let missing = request(&mut world, JobAction::Revert(Some(9)));
    assert!(
        missing.messages[0].ends_with("are 1, 2, 3, 4."),
        "{missing:?}"
    );
}

#[test]
fn scale_stop_and_start_add_no_version_and_survive_pruning() {
    let mut world = with_job(2);
    for (action, count) in [
        (JobAction::Scale(4), 4),
        (JobAction::Scale(0), 0),
        (JobAction::Scale(3), 3),
        (JobAction::Stop, 0),
        (JobAction::Start, 3),
        (JobAction::Stop, 0),
        (JobAction::Scale(1), 0),
        (JobAction::Start, 1),
    ] {
        for _ in 0..2 {
            control(&mut world, action);
            prune(&mut world);
            assert_eq!(running(&world).len(), count, "{action:?}");
        }
    }
    deploy(&mut world, 0, 2);
    assert_eq!(numbers(&world), [1]);
    world.submit(&kill("j"));
    prune(&mut world);
    assert!(world.tables().is_blank());
}

#[test]
fn stop_aborts_an_update_and_start_runs_the_version_before_it() {
    let mut world = with_job(2);
    let update = world.started(&start(version("j", 1), 3, settings(1)));
    world.run_all();
    assert_eq!(
        request(&mut world, JobAction::Scale(1)).code,
        ReplyCode::JobUpdatingError
    );
    control(&mut world, JobAction::Stop);
    assert_eq!(
        (world.state(&update), running(&world)),
        (UpdateStatus::Aborted, vec![])
    );
    deploy(&mut world, 100, 1);
    assert!(
        world.tables().is_stopped(&record(&world)),
        "a rollback returns to stopped"
    );
    control(&mut world, JobAction::Start);
    assert_eq!(running(&world), [(0, 0), (1, 0)]);
}

#[test]
fn cron_job_is_suspended_reverted_and_resumed() {
    let mut world = World::new(1);
    world.agent_up("a");
    for text in ["* * * * *", "0 3 * * *"] {
        let policy = CronCollisionPolicy::KillExisting;
        world.submit(&schedule(cron_config("j", |_| {}), text, policy, 1));
    }
    control(&mut world, JobAction::Scale(2));
    control(&mut world, JobAction::Revert(None));
    minutes(&mut world, 1);
    assert_eq!((running(&world).len(), numbers(&world)), (2, vec![1, 2, 3]));
    control(&mut world, JobAction::Stop);
    prune(&mut world);
    assert_eq!(world.tables().task_count(), 2, "only the last run stays");
    let started = world.now.wall;
    control(&mut world, JobAction::Start);
    minutes(&mut world, 1);
    let runs = world.tables().cron_job(&key("j")).unwrap().runs.clone();
    assert_eq!(runs[0].outcome, CronOutcome::Cancelled);
    assert!(
        runs[1].at > started,
        "missed runs must not be caught up: {runs:?}"
    );
    assert!(runs.iter().all(|run| run.outcome.name() != "MISSED"));
    assert_eq!(running(&world).len(), 2);
    control(&mut world, JobAction::Stop);
    let (job, user) = (key("j"), "jane".to_owned());
    world.submit(&Command::DescheduleCronJob { job, user });
    prune(&mut world);
    assert!(world.tables().is_blank());
}

#[test]
fn revert_keeps_the_other_ports_closed_unless_one_was_made_public_since() {
    let game = ExposedPort {
        name: "game".to_owned(),
        port: 7777,
        is_public: true,
        check: None,
        uses_proxy_protocol: false,
        users: Vec::new(),
        drain_secs: 0,
        target: Some(7777),
        is_http: false,
    };
    let private = ExposedPort {
        is_public: false,
        ..game.clone()
    };
    for (expose, expected) in [
        (Vec::new(), true),
        (vec![private], true),
        (vec![game], false),
    ] {
        let mut world = World::new(1);
        for (text, is_closed, expose) in [
            ("0 2 * * *", false, Vec::new()),
            ("0 3 * * *", true, expose),
        ] {
            let config = cron_config("j", |it| {
                it.runtime.isolation = Some(Default::default());
                (it.runtime.closes_other_ports, it.runtime.expose) = (is_closed, expose.clone());
            });
            world.submit(&schedule(
                config,
                text,
                CronCollisionPolicy::KillExisting,
                1,
            ));
        }
        control(&mut world, JobAction::Revert(None));
        assert_eq!(numbers(&world), [1, 2, 3]);
        let tables = world.tables();
        let reverted = &tables.cron_job(&key("j")).unwrap().job.task;
        assert_eq!(reverted.runtime.closes_other_ports, expected);
    }
}

#[test]
fn batch_outcome_survives_pruning() {
    for (first, outcome) in [
        (TaskState::Finished, Outcome::Succeeded),
        (TaskState::Failed, Outcome::Failed),
    ] {
        let mut world = World::new(1);
        world.agent_up("a");
        run_batch(&mut world, 2);
        end_instance(&mut world, 0, first);
        prune(&mut world);
        end_instance(&mut world, 1, TaskState::Finished);
        assert_eq!(record(&world).current().outcome, outcome);
        prune(&mut world);
        let kept = world.tables().job_record(&key("j"));
        assert_eq!(kept.is_some(), outcome == Outcome::Succeeded);
    }
}

#[test]
fn stopped_batch_job_resumes_its_unfinished_instances() {
    let mut world = World::new(1);
    world.agent_up("a");
    run_batch(&mut world, 2);
    end_instance(&mut world, 0, TaskState::Finished);
    control(&mut world, JobAction::Stop);
    control(&mut world, JobAction::Start);
    assert_eq!(running(&world).len(), 1);
    end_instance(&mut world, 1, TaskState::Finished);
    assert!(control(&mut world, JobAction::Start).contains("already succeeded"));
}

/// Leaves the job as a log below feature level 3 has it.
fn remove_record(world: &mut World) {
    let op = Op::Version(VersionOp::Remove { job: key("j") });
    world.engine.run_step(world.now, |step| step.apply(op));
    world.run_until_idle();
    assert_eq!(world.tables().stored_records().count(), 0);
}

#[test]
fn jobs_from_below_level_3_have_implied_versions() {
    let mut world = World::new(1);
    world.agent_up("a");
    world.submit(&create(version("j", 0), 1));
    deploy(&mut world, 1, 1);
    control(&mut world, JobAction::Scale(2));
    control(&mut world, JobAction::Revert(None));
    assert_eq!(running(&world), [(0, 0), (1, 0)]);
    remove_record(&mut world);
    deploy(&mut world, 2, 2);
    assert_eq!(numbers(&world), [1, 2, 3]);
    control(&mut world, JobAction::Revert(None));
    assert_eq!(running(&world), [(0, 0), (1, 0)]);
}

#[test]
fn batch_success_from_below_level_3_is_stored_before_pruning() {
    let mut world = World::new(1);
    world.agent_up("a");
    run_batch(&mut world, 1);
    end_instance(&mut world, 0, TaskState::Finished);
    remove_record(&mut world);
    world.pass(Duration::from_secs(3_600));
    world.run_until_idle();
    prune(&mut world);
    assert_eq!(world.tables().task_count(), 0);
    assert_eq!(record(&world).current().outcome, Outcome::Succeeded);
}

#[test]
fn backup_holds_versions_and_state() {
    let mut world = with_job(2);
    deploy(&mut world, 100, 2);
    world.submit(&planned(&world, None));
    assert!(record(&world).application().is_some());
    control(&mut world, JobAction::Stop);
    assert!(matches!(record(&world).state(), JobState::Stopped { .. }));
    let header = Header::of(&world.tables(), "test", Timestamp(0));
    let mut decoder = Decoder::new();
    for bytes in Encoder::new(header, world.tables()) {
        decoder.take(&bytes).unwrap();
    }
    let restored = decoder.finish().unwrap().tables;
    assert_eq!(restored.job_record(&key("j")), Some(record(&world)));
}

/// Returns a step of a deploy that is based on the job's current state.
fn planned(world: &World, change: Option<Command>) -> Command {
    Command::Deploy(Box::new(DeployCommand {
        job: key("j"),
        revision: Some(world.tables().revision(&key("j"))),
        application: Some(Application {
            name: "shop".to_owned(),
            is_explicit: true,
            replaced_data: Default::default(),
            succeeded_at: None,
            replaced_at: None,
            pending: None,
            confirmations: 0,
            confirmed_at: None,
            last_change: None,
        }),
        replaces_data: false,
        change,
        id: None,
        update_settings: None,
        message: None,
        siblings: Vec::new(),
        remaining: Vec::new(),
    }))
}

#[test]
fn deploy_is_rejected_after_any_change_that_its_plan_did_not_see() {
    let changes: [fn(&mut World); 6] = [
        |world| deploy(world, 2, 2),
        |world| deploy(world, 1, 1),
        |world| drop(control(world, JobAction::Revert(None))),
        |world| drop(control(world, JobAction::Scale(3))),
        |world| drop(control(world, JobAction::Stop)),
        |world| drop(control(world, JobAction::Remove)),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut world = World::new(1);
        world.agent_up("a");
        deploy(&mut world, 0, 2);
        deploy(&mut world, 1, 2);
        let update = || Some(start(version("j", 9), 2, settings(2)));
        let stale = planned(&world, update());
        change(&mut world);
        assert_eq!(
            world.submit(&stale).code,
            ReplyCode::InvalidRequest,
            "{index}"
        );
        assert!(record(&world).application().is_none());
        assert_eq!(world.submit(&planned(&world, update())).code, ReplyCode::Ok);
        assert!(record(&world).application().is_some());
    }
}

#[test]
fn revision_survives_restarts_failovers_and_the_end_of_a_rollback() {
    let mut world = with_job(2);
    let update = world.started(&start(version("j", 1), 3, settings(3)));
    world.run_until_idle();
    world.run_all();
    world.submit(&Command::Update(UpdateCommand::Change {
        key: update.clone(),
        change: UpdateChange::Rollback,
        message: None,
        user: "jane".to_owned(),
    }));
    assert_eq!(world.state(&update), UpdateStatus::RollingBack);
    let revision = world.tables().revision(&key("j"));
    settle(&mut world);
    end_instance(&mut world, 0, TaskState::Failed);
    world.crash(0);
    assert_eq!(world.tables().revision(&key("j")), revision);
}

#[test]
fn batch_job_does_not_run_again_under_a_plan_from_before_its_success() {
    let mut world = World::new(1);
    world.agent_up("a");
    run_batch(&mut world, 1);
    end_instance(&mut world, 0, TaskState::Failed);
    let stale = planned(&world, Some(create(cron_config("j", |_| {}), 1)));
    run_batch(&mut world, 1);
    end_instance(&mut world, 0, TaskState::Finished);
    assert_eq!(world.submit(&stale).code, ReplyCode::InvalidRequest);
}

#[test]
fn job_is_removed_in_any_state() {
    let states: [fn(&mut World); 6] = [
        |world| deploy(world, 1, 2),
        |world| drop(world.started(&start(version("j", 1), 2, settings(1)))),
        |world| deploy(world, 100, 1),
        |world| run_batch(world, 1),
        |world| {
            run_batch(world, 1);
            end_instance(world, 0, TaskState::Finished);
        },
        |world| {
            let policy = CronCollisionPolicy::KillExisting;
            world.submit(&schedule(cron_config("j", |_| {}), "* * * * *", policy, 1));
            minutes(world, 1);
        },
    ];
    for (index, state) in states.into_iter().enumerate() {
        for is_stopped in [false, true] {
            let mut world = World::new(1);
            world.agent_up("a");
            state(&mut world);
            world.submit(&planned(&world, None));
            if is_stopped {
                control(&mut world, JobAction::Stop);
            }
            control(&mut world, JobAction::Remove);
            let record = record(&world);
            assert_eq!(
                (record.state(), record.application()),
                (&JobState::Killed, None)
            );
            assert!(
                record.current().job.task.is_service
                    || record.current().job.cron_schedule.is_some()
                    || !record.current().is_good
            );
            prune(&mut world);
            assert!(world.tables().is_blank(), "{index}");
        }
    }
}

#[test]
fn job_is_stopped_on_a_full_disk() {
    let mut world = with_job(2);
    world.engine.set_disk_full(true);
    control(&mut world, JobAction::Stop);
    assert_eq!(running(&world), vec![]);
}
