//! Secrets: version resolution, retention, and tasks that lack one.

use super::updates::{change, settings, start};
use super::world::{World, config, create, key, kill};
use crate::command::{Command, SecretCommand, UpdateChange};
use aurora_model::{Capability, ScheduleStatus, SecretRef, TaskConfig, TaskState};
use aurora_protocol::driver::DriverCommand;
use aurora_storage::ReplyCode;
use aurora_storage::secrets::{SecretCipher, SecretId, StoredSecret};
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
fn old_version_is_kept_for_rollback_and_dropped_afterwards() {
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
    assert_eq!(kept_after_pruning(&mut world), [3]);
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
