//! Cases of a failed deploy that the simulation does not produce.

use super::guarded_updates::guarded;
use super::per_host::{deployed, per_host};
use super::updates::start;
use super::world::{World, config, key};
use crate::command::{Command, DeployCommand, DeployFailure, UndoCommand};
use aurora_model::{JobKey, TaskConfig};
use aurora_storage::{Application, DeployedChange, ReplyCode};
use std::collections::BTreeMap;
use std::time::Duration;

const ID: &str = "release";

fn command(config: TaskConfig) -> DeployCommand {
    DeployCommand {
        job: key("j"),
        revision: None,
        application: Some(Application {
            name: "shop".to_owned(),
            ..Application::default()
        }),
        replaces_data: false,
        id: Some(ID.to_owned()),
        update_settings: None,
        change: Some(start(config, 1, guarded(1))),
        message: None,
        siblings: Vec::new(),
        remaining: Vec::new(),
    }
}

fn deploy(world: &mut World, config: TaskConfig) {
    let reply = world.submit(&Command::Deploy(Box::new(command(config))));
    assert_eq!(reply.code, ReplyCode::Ok, "{reply:?}");
}

fn undo(world: &mut World, rejections: BTreeMap<JobKey, String>) {
    let failure = DeployFailure {
        job: key("other"),
        is_unchanged: false,
        changed: vec![key("j")],
        has_run_batch: false,
    };
    let reply = world.submit(&Command::Undo(Box::new(UndoCommand {
        id: ID.to_owned(),
        jobs: vec![key("other"), key("j")],
        failure: Some(failure),
        rejections,
        user: "jane".to_owned(),
    })));
    assert_eq!(reply.code, ReplyCode::Ok, "{reply:?}");
}

fn last_change(world: &World) -> DeployedChange {
    let tables = world.tables();
    let record = tables.stored_record(&key("j")).unwrap();
    record.last_change().unwrap().clone()
}

#[test]
fn caller_without_permission_does_not_end_a_deploy() {
    let mut world = deployed(per_host(1));
    deploy(&mut world, per_host(2));
    undo(&mut world, [(key("j"), "denied".to_owned())].into());
    assert!(!last_change(&world).is_superseded);
    undo(&mut world, BTreeMap::new());
    assert!(last_change(&world).is_superseded);
}

#[test]
fn deploy_is_running_until_its_last_job_or_until_it_is_abandoned() {
    let mut world = World::new(1);
    world.agent_up("a");
    let change = |world: &mut World, name: &str, remaining: Vec<JobKey>| {
        world.submit(&Command::Deploy(Box::new(DeployCommand {
            job: key(name),
            siblings: vec![key("first"), key("last")],
            remaining,
            ..command(config(name, |_| {}))
        })));
    };
    let is_running = |world: &World, later: u64| {
        let began = world
            .tables()
            .stored_record(&key("first"))
            .unwrap()
            .last_change()
            .unwrap()
            .at;
        world
            .tables()
            .has_running_deploy(began + Duration::from_secs(later), Duration::from_secs(60))
    };
    change(&mut world, "first", vec![key("last")]);
    assert!(is_running(&world, 1) && !is_running(&world, 61));
    change(&mut world, "last", Vec::new());
    world.run_all();
    assert!(!is_running(&world, 1));
}
