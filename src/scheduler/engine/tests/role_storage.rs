//! The limit on the secrets and job versions of a role.

use super::updates::{settings, start};
use super::world::{World, config, create, key};
use crate::command::{Command, JobAction, JobCommand, SecretCommand};
use aurora_model::{JobKey, TaskConfig};
use aurora_storage::ReplyCode;
use aurora_storage::secrets::{SecretId, StoredSecret};
use std::sync::Arc;

#[track_caller]
fn accept(world: &mut World, command: &Command) {
    let reply = world.submit(command);
    assert_eq!(reply.code, ReplyCode::Ok, "{reply:?}");
}

#[track_caller]
fn reject(world: &mut World, command: &Command) {
    let message = world.submit(command).messages.concat();
    assert!(message.contains("its share is 8"), "{message}");
}

fn set(role: &str, environment: &str, version: u64, bytes: usize) -> Command {
    Command::Secret(SecretCommand::Set(Arc::new(StoredSecret {
        id: SecretId::new(role, environment, "db"),
        version,
        sealed: vec![0; bytes],
        at: Default::default(),
        user: "jane".into(),
    })))
}

#[test]
fn secrets_are_limited_per_role_across_environments() {
    let world = &mut World::with(1, |it| it.max_role_storage = 8 << 10);
    accept(world, &set("a", "one", 1, 50));
    accept(world, &set("a", "two", 1, 50));
    reject(world, &set("a", "three", 1, 50));
    accept(world, &set("b", "one", 1, 50));
    accept(world, &set("a", "one", 2, 10_000));
    reject(world, &set("a", "two", 2, 10_000));
    let id = SecretId::new("a", "one", "db");
    accept(world, &Command::Secret(SecretCommand::Remove(id)));
    accept(world, &set("a", "three", 1, 50));
}

fn job(role: &str, name: &str, bytes: usize) -> TaskConfig {
    config(name, |it| {
        it.job = JobKey::new(role, "prod", name).unwrap();
        it.is_service = true;
        it.runtime.env.insert("A".into(), "x".repeat(bytes));
    })
}

#[test]
fn versions_are_limited_per_role_and_removal_frees_them() {
    let world = &mut World::with(1, |it| it.max_role_storage = 8 << 10);
    accept(world, &create(job("role", "a", 5_000), 1));
    reject(world, &create(job("role", "b", 5_000), 1));
    accept(world, &create(job("other", "a", 5_000), 1));
    reject(world, &start(job("other", "a", 12_000), 1, settings(1)));
    accept(world, &start(job("other", "a", 6_000), 1, settings(1)));
    let removal = JobCommand {
        job: key("a"),
        action: JobAction::Remove,
        user: "jane".into(),
    };
    accept(world, &Command::Job(removal));
    world.engine.prune_versions(world.now);
    world.run_until_idle();
    assert_eq!(world.tables().version_bytes("role"), 0);
    accept(world, &create(job("role", "b", 5_000), 1));
}
