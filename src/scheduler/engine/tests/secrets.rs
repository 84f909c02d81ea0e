//! Secrets: version resolution, retention, and tasks that lack one.

use super::builds::building;
use super::temporary::join;
use super::updates::{change, settings, start};
use super::world::{World, config, create, key, kill};
use crate::command::{
    Command, JobAction, JobCommand, SecretCommand, TemporaryCommand, TemporaryKind, UpdateChange,
};
use aurora_model::{
    Build, Capability, InstanceRange, ScheduleStatus, SecretRef, TaskConfig, TaskState,
};
use aurora_protocol::driver::DriverCommand;
use aurora_storage::secrets::{SecretCipher, SecretId, StoredSecret};
use aurora_storage::{Reply, ReplyCode};
use std::sync::Arc;
use std::time::Duration;

fn id() -> SecretId {
    SecretId::new("role", "prod", "db")
}

fn world() -> World {
    let cipher = Some(Arc::new(SecretCipher::new(&[1; 32])));
    let mut world = World::with(1, |options| options.secret_cipher = cipher);
    let agent = world
        .agents
        .entry(aurora_model::AgentId::new("a"))
        .or_default();
    agent.profile.capabilities = agent.profile.capabilities.with(Capability::Runtime);
    world.agent_up("a");
    world
}

/// Sets a version, encrypted with the key that consists of `key_byte`.
fn set(version: u64, value: &str, key_byte: u8) -> Command {
    let cipher = SecretCipher::new(&[key_byte; 32]);
    Command::Secret(SecretCommand::Set(Arc::new(StoredSecret {
        id: id(),
        version,
        sealed: cipher.seal(&id(), version, value.as_bytes(), [0; 12]),
        at: Default::default(),
        user: "jane".into(),
    })))
}

fn web() -> TaskConfig {
    let (name, version) = ("db".to_owned(), 0);
    config("web", |it| {
        drop(
            it.runtime
                .secrets
                .insert("PW".into(), SecretRef { name, version }),
        )
    })
}

/// Runs until idle, and returns the secret values of the launch orders sent meanwhile.
fn launched(world: &mut World) -> Vec<String> {
    let mut values = Vec::new();
    for _ in 0..100 {
        while !world.appending.is_empty() || !world.orders.is_empty() {
            world.learn();
            if let Some(DriverCommand::Launch { order, .. }) = world.orders.front() {
                values.push(String::from_utf8(order.secret_values["PW"].0.clone()).unwrap());
            }
            world.deliver();
        }
        world.pass(Duration::from_millis(50));
        world.turn();
    }
    world.transition_all(TaskState::Starting, TaskState::Running);
    values
}

fn kept_after_pruning(world: &mut World) -> Vec<u64> {
    world.engine.prune_secrets(world.now);
    world.run_until_idle();
    let tables = world.tables();
    tables
        .secrets()
        .versions(&id())
        .iter()
        .map(|it| it.version)
        .collect()
}

#[test]
fn submissions_need_a_readable_secret() {
    let mut world = world();
    for command in [create(web(), 1), start(web(), 1, settings(1))] {
        let expected =
            "Secret role/prod/db is not set; run: aurora secret set cluster/role/prod/db";
        assert_eq!(world.submit(&command).messages, [expected]);
    }
    world.submit(&set(1, "foreign", 2));
    assert!(world.submit(&create(web(), 1)).messages[0].contains("cannot be decrypted"));
    assert_eq!(world.submit(&set(1, "stale", 1)).code, ReplyCode::Error);
}

#[test]
fn old_version_is_kept_for_a_rollback_and_a_start() {
    let mut world = world();
    world.submit(&set(1, "one", 1));
    world.submit(&create(web(), 1));
    assert_eq!(launched(&mut world), ["one"]);
    world.submit(&set(2, "unused", 1));
    world.submit(&set(3, "three", 1));
    assert_eq!(kept_after_pruning(&mut world), [1, 3]);
    let update = world.started(&start(web(), 1, settings(1)));
    assert_eq!(launched(&mut world), ["three"]);
    assert_eq!(
        kept_after_pruning(&mut world),
        [1, 3],
        "the update is active"
    );
    world.submit(&change(&update, UpdateChange::Rollback));
    assert_eq!(launched(&mut world), ["one"]);
    world.pass(Duration::from_secs(30));
    world.run_until_idle();
    let remove = Command::Secret(SecretCommand::Remove(id()));
    assert!(world.submit(&remove).messages[0].contains("is used by role/prod/web"));
    assert_eq!(world.submit(&kill("web")).code, ReplyCode::Ok);
    world.run_until_idle();
    assert_eq!(
        kept_after_pruning(&mut world),
        [1, 3],
        "the job can be started"
    );
    assert_eq!(world.submit(&remove).code, ReplyCode::Ok);
    assert!(kept_after_pruning(&mut world).is_empty());
}

#[test]
fn reconnected_agent_gets_the_secrets_of_starting_tasks_only() {
    let mut world = world();
    world.submit(&set(1, "one", 1));
    world.submit(&create(web(), 1));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("web")), [ScheduleStatus::Starting]);
    world.agent_down("a");
    world.agent_up("a");
    assert_eq!(launched(&mut world), ["one"]);

    world.agent_down("a");
    world.agent_up("a");
    assert!(launched(&mut world).is_empty());
    assert_eq!(world.statuses(&key("web")), [ScheduleStatus::Running]);
}

#[test]
fn task_waits_for_an_unreadable_secret_until_it_is_set_again() {
    let mut world = world();
    world.submit(&set(1, "one", 1));
    world.submit(&create(web(), 1));
    world.options.secret_cipher = Some(Arc::new(SecretCipher::new(&[2; 32])));
    world.crash(0);
    world.agent_up("a");
    assert!(launched(&mut world).is_empty());
    assert_eq!(world.statuses(&key("web")), [ScheduleStatus::Pending]);
    assert!(world.reasons()[0].ends_with("aurora secret set cluster/role/prod/db"));
    world.submit(&set(2, "again", 2));
    assert_eq!(launched(&mut world), ["again"]);
}

const TWO_DAYS: Duration = Duration::from_secs(2 * 86_400);

fn action(action: JobAction) -> Command {
    let (job, user) = (key("web"), "jane".to_owned());
    Command::Job(JobCommand { job, action, user })
}

fn accepted(world: &mut World, command: &Command) -> Reply {
    let reply = world.submit(command);
    assert_eq!(reply.code, ReplyCode::Ok, "{reply:?}");
    reply
}

/// Returns a world whose service runs with the value `one`.
fn deployed() -> World {
    let mut world = world();
    world.submit(&set(1, "one", 1));
    world.submit(&create(web(), 1));
    assert_eq!(launched(&mut world), ["one"]);
    world
}

#[test]
fn idle_job_starts_with_its_deployed_value() {
    for (end, begin) in [
        (action(JobAction::Stop), JobAction::Start),
        (action(JobAction::Scale(0)), JobAction::Scale(1)),
        (kill("web"), JobAction::Start),
    ] {
        let mut world = deployed();
        accepted(&mut world, &end);
        world.run_until_idle();
        world.submit(&set(2, "undeployed", 1));
        world.crash(0);
        world.agent_up("a");
        if end != kill("web") {
            world.pass(TWO_DAYS);
        }
        assert_eq!(kept_after_pruning(&mut world), [1, 2]);
        accepted(&mut world, &action(begin));
        assert_eq!(launched(&mut world), ["one"], "{end:?}");
    }
}

#[test]
fn start_without_the_deployed_value_needs_the_new_one_to_be_applied() {
    let mut world = world();
    world.submit(&set(1, "first", 1));
    world.submit(&set(2, "second", 1));
    world.submit(&create(web(), 1));
    world.run_until_idle();
    accepted(&mut world, &kill("web"));
    world.run_until_idle();
    accepted(&mut world, &Command::Secret(SecretCommand::Remove(id())));
    world.submit(&set(1, "other", 1));
    let rejection = world.submit(&action(JobAction::Start));
    assert!(rejection.messages[0].ends_with("aurora restart --new-secrets cluster/role/prod/web"));
    accepted(&mut world, &action(JobAction::ApplySecrets));
    accepted(&mut world, &action(JobAction::Start));
    assert_eq!(launched(&mut world), ["other"]);
}

#[test]
fn new_secrets_do_not_start_a_stopped_job_and_can_be_reverted_for_a_day() {
    for is_late in [false, true] {
        let mut world = deployed();
        accepted(&mut world, &action(JobAction::Stop));
        world.submit(&set(2, "two", 1));
        for message in ["was not started", "Nothing was changed"] {
            assert!(
                accepted(&mut world, &action(JobAction::ApplySecrets)).messages[0]
                    .contains(message)
            );
        }
        assert!(launched(&mut world).is_empty());
        assert_eq!(
            world
                .tables()
                .job_record(&key("web"))
                .unwrap()
                .current()
                .number,
            2
        );
        if is_late {
            world.pass(TWO_DAYS);
        }
        kept_after_pruning(&mut world);
        let reply = world.submit(&action(JobAction::Revert(None)));
        assert_eq!(
            reply.messages[0].contains("no longer stored"),
            is_late,
            "{reply:?}"
        );
        accepted(&mut world, &action(JobAction::Start));
        assert_eq!(launched(&mut world), [if is_late { "two" } else { "one" }]);
    }
}

#[test]
fn new_secrets_do_not_complete_a_canary() {
    let mut world = deployed();
    let mut changed = web();
    changed.priority += 1;
    let mut canary = settings(1);
    canary.only = InstanceRange::of([1]);
    world.started(&start(changed, 2, canary));
    while world.tables().updates().active_of(&key("web")).is_some() {
        launched(&mut world);
    }
    world.submit(&set(2, "two", 1));
    assert!(
        world.submit(&action(JobAction::ApplySecrets)).messages[0].contains("different versions")
    );
}

#[test]
fn builds_of_a_deployed_version_get_its_value() {
    let mut world = world();
    let mut config = web();
    config.runtime.named_secrets = vec![config.runtime.secrets["PW"].clone()];
    config.runtime.build = Some(Build {
        command: "install".to_owned(),
        env: [("TOKEN".to_owned(), "{{secret[db]}}".to_owned())].into(),
        ..Build::default()
    });
    world.submit(&set(1, "one", 1));
    accepted(&mut world, &create(config, 1));
    world.skip(1);
    world.run_all();
    world.submit(&set(2, "undeployed", 1));
    // A new host builds by itself, and a revert requests a build.
    join(&mut world, "b");
    world.skip(61);
    let job = world
        .tables()
        .job_record(&key("web"))
        .unwrap()
        .current()
        .job
        .clone();
    let requested = TemporaryCommand {
        key: key("web-build-1"),
        kind: TemporaryKind::Build(job),
        user: "jane".to_owned(),
    };
    accepted(&mut world, &Command::Temporary(Box::new(requested)));
    let builds = building(&world, "b");
    let versions = builds
        .iter()
        .map(|it| it.config.runtime.named_secrets[0].version);
    assert_eq!(Vec::from_iter(versions), [1, 1]);
}
