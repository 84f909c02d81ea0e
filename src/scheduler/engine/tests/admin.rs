//! Tests of operator commands.

use super::world::{World, config, create, key, kill, total};
use crate::EngineOptions;
use crate::command::AdminCommand;
use crate::command::Command;
use aurora_model::{ScheduleStatus as S, TaskId, TaskState};
use aurora_protocol::driver::DriverCommand;
use aurora_storage::TaskQuery;
use aurora_storage::{ClusterBackup, Reply, ReplyCode};
use std::collections::BTreeSet;

pub(super) fn order(world: &mut World, order: AdminCommand) -> Reply {
    let token = world.command(None, &Command::Admin(order));
    world.run_until_idle();
    world.replies.remove(&token).unwrap().unwrap()
}

fn world() -> World {
    let mut world = World::new(1);
    world.agent_up("a");
    world.command(None, &create(config("j", |_| {}), 2));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    world
}

fn ids(world: &World) -> Vec<TaskId> {
    let tables = world.tables();
    tables.tasks().map(|task| task.id.clone()).collect()
}

#[test]
fn quota_below_consumption_is_rejected() {
    let mut world = world();
    let set = |quota| AdminCommand::SetQuota {
        role: "role".into(),
        quota,
    };
    assert_eq!(order(&mut world, set(total())), Reply::ok());
    let production = config("p", |c| {
        c.production = true;
        c.tier = Some("preferred".into());
    });
    world.command(None, &create(production, 2));
    world.run_until_idle();
    let mut small = total();
    small.cpus.0 = 979;
    let reply = order(&mut world, set(small));
    assert_eq!(reply.code, ReplyCode::InvalidRequest);
    let response = &reply.messages[0];
    assert!(
        response.contains("CPUS=0.979") && response.contains("is less then current prod"),
        "{response}"
    );
    assert_eq!(world.tables().quota("role"), Some(total()));
}

#[test]
fn forced_state_requires_a_legal_transition() {
    let mut world = world();
    let task = ids(&world)[0].clone();
    let force = |task: &TaskId, status| AdminCommand::ForceTaskState {
        task: task.clone(),
        status,
        user: "jane".into(),
    };
    assert_eq!(order(&mut world, force(&task, S::Pending)), Reply::ok());
    assert_eq!(world.tables().task(&task).unwrap().status, S::Running);
    assert_eq!(order(&mut world, force(&task, S::Lost)), Reply::ok());
    let tables = world.tables();
    let lost = tables.task(&task).unwrap();
    assert_eq!(lost.status, S::Lost);
    let reason = lost.events.last().unwrap().message.as_deref();
    assert_eq!(reason, Some("Transition forced by jane"));
    assert_eq!(
        order(&mut world, force(&TaskId::new("x"), S::Lost)),
        Reply::ok()
    );
}

#[test]
fn only_terminal_tasks_are_pruned() {
    let mut world = world();
    world.command(None, &kill("j"));
    world.run_until_idle();
    world.command(None, &create(config("k", |_| {}), 1));
    world.run_until_idle();
    let prune = |query| AdminCommand::PruneTasks { query };
    let active = TaskQuery {
        statuses: BTreeSet::from([S::Running, S::Killed]),
        ..TaskQuery::default()
    };
    let reply = order(&mut world, prune(active));
    assert_eq!(reply.code, ReplyCode::Error);
    assert_eq!(
        reply.messages,
        ["Tasks in non-terminal state cannot be pruned."]
    );
    let one = TaskQuery {
        limit: 1,
        offset: 5,
        ..TaskQuery::of_job(&key("j"))
    };
    assert_eq!(order(&mut world, prune(one)), Reply::ok());
    assert_eq!(world.statuses(&key("j")), [S::Killed]);
    assert_eq!(order(&mut world, prune(TaskQuery::default())), Reply::ok());
    assert_eq!(ids(&world).len(), 1);
}

#[test]
fn snapshot_command_replies_on_completion() {
    let mut world = world();
    let before = world.log.len();
    let token = world.command(None, &Command::Admin(AdminCommand::Snapshot));
    assert!(!world.replies.contains_key(&token));
    world.run_until_idle();
    assert_eq!(world.replies.remove(&token), Some(Ok(Reply::ok())));
    // The entries that the snapshot covers have been truncated.
    assert!(world.log.len() < before);
    let tasks = ids(&world);
    world.crash(0);
    assert_eq!(ids(&world), tasks);
}

/// Returns the number of tasks in each reconciliation order.
fn batch_sizes(world: &mut World) -> Vec<usize> {
    world.turn();
    let tasks = world.orders.drain(..).map(|order| match order {
        DriverCommand::Reconcile { tasks, .. } => tasks.len(),
        other => panic!("{other:?}"),
    });
    tasks.collect()
}

#[test]
fn explicit_reconciliation_is_batched_and_implicit_names_no_tasks() {
    let mut world = world();
    let reconcile = |world: &mut World, command| {
        let command = Command::Admin(command);
        world.engine.handle_command(world.now, 900, None, &command);
        let asked = batch_sizes(world);
        world.replies.remove(&900).unwrap().unwrap();
        asked
    };
    let explicitly = |batch| AdminCommand::ReconcileExplicitly { batch };
    assert_eq!(reconcile(&mut world, explicitly(None)), [2]);
    assert_eq!(
        reconcile(&mut world, AdminCommand::ReconcileImplicitly),
        [0]
    );
    assert_eq!(reconcile(&mut world, explicitly(Some(1))), [1]);
    let pause = EngineOptions::default().reconcile_batch_delay;
    world.pass(pause / 2);
    assert!(batch_sizes(&mut world).is_empty());
    world.pass(pause / 2);
    assert_eq!(batch_sizes(&mut world), [1]);
    world.pass(pause);
    assert!(batch_sizes(&mut world).is_empty());
}

#[test]
fn result_of_a_scheduled_backup_does_not_reject_a_request() {
    let mut world = World::new(1);
    let mut replace = |old: &ClusterBackup, new: &ClusterBackup| {
        let (old, new) = (old.clone().into(), new.clone().into());
        order(&mut world, AdminCommand::ReplaceClusterBackup { old, new }).code
    };
    let blank = ClusterBackup::default();
    let read = ClusterBackup {
        series: 1,
        ..ClusterBackup::default()
    };
    let failed = ClusterBackup {
        failure: Some("full".to_owned()),
        ..read.clone()
    };
    assert_eq!(replace(&blank, &failed), ReplyCode::Ok);
    assert_eq!(replace(&read, &read), ReplyCode::Ok);
    assert_eq!(replace(&blank, &read), ReplyCode::Error);
    assert_eq!(world.tables().cluster_backup().failure, failed.failure);
}
