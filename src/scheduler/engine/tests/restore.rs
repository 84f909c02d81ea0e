//! Tests that backup restores are atomic.

use super::world::{World, config, create, key};
use crate::command::{AdminCommand, Restored};
use crate::command::{Command, SubmitError};
use aurora_base::rng::Rng;
use aurora_model::AgentId;
use aurora_model::{ScheduleStatus as S, TaskState};
use aurora_protocol::driver::DriverEvent;
use aurora_storage::{Op, Tables};
use aurora_storage::{Reply, ReplyCode};
use std::collections::BTreeSet;
use std::sync::Arc;

const JOBS: u32 = 3;
const INSTANCES: u32 = 700;

/// The tables of a backup that spans several chunks.
fn staged() -> Arc<Tables> {
    let mut world = World::new(9);
    for job in 0..JOBS {
        let description = config(&format!("old-{job}"), |_| {});
        world.command(None, &create(description, INSTANCES));
    }
    world.run_until_idle();
    world.tables()
}

fn restore(tables: &Arc<Tables>) -> Command {
    Command::Admin(AdminCommand::Restore(Restored(Arc::clone(tables))))
}

/// A scheduler with a running job.
fn world(seed: u64) -> World {
    let mut world = World::new(seed);
    world.agent_up("a");
    world.command(None, &create(config("new", |_| {}), 2));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    world
}

fn task_ids(tables: &Tables) -> BTreeSet<String> {
    tables.tasks().map(|task| task.id.to_string()).collect()
}

#[test]
fn restore_replaces_all_state_and_replies_once_learned() {
    let staged = staged();
    let mut world = world(1);
    let before = world.tables();
    let token = world.command(Some("r 00000000"), &restore(&staged));
    while !world.appending.is_empty() {
        assert_eq!(world.replies.get(&token), None);
        assert!(!world.restored);
        assert_eq!(task_ids(&world.tables()), task_ids(&before));
        world.learn();
    }
    assert_eq!(world.replies.remove(&token), Some(Ok(Reply::ok())));
    assert!(world.restored);
    assert_eq!(task_ids(&world.tables()), task_ids(&staged));
    // Earlier entries are truncated. The next leader starts from the restored tables, including the cached reply.
    world.crash(0);
    assert_eq!(task_ids(&world.tables()), task_ids(&staged));
    assert!(world.tables().cached_reply("r 00000000").is_some());
    assert_eq!(world.statuses(&key("new")), []);
    let token = world.command(Some("r 00000000"), &create(config("new", |_| {}), 1));
    world.run_until_idle();
    assert_eq!(world.replies.remove(&token), Some(Ok(Reply::ok())));
    assert_eq!(
        world.statuses(&key("new")),
        [],
        "a retry must have no effect"
    );
}

#[test]
fn interrupted_restore_keeps_the_old_state() {
    let staged = staged();
    let mut rng = Rng::from_seed(4);
    let mut whole = 0;
    for learned in 0..8 {
        let mut world = world(2);
        let before = world.tables();
        let token = world.command(None, &restore(&staged));
        let chunks = world.appending.len();
        // Some chunks are learned by this leader, and some only by the next.
        let early = rng.index(learned + 1).min(chunks);
        for _ in 0..early {
            world.learn();
        }
        world.crash(learned - early);
        let expected = if learned >= chunks { &staged } else { &before };
        whole += usize::from(learned >= chunks);
        assert_eq!(task_ids(&world.tables()), task_ids(expected), "{learned}");
        if learned < chunks {
            assert_eq!(world.replies.get(&token), None);
            // The next leader continues with the old state, and the restore can be retried.
            world.agent_up("a");
            world.run_until_idle();
            assert_eq!(world.statuses(&key("new")), [S::Running, S::Running]);
            let token = world.command(None, &restore(&staged));
            while !world.appending.is_empty() {
                world.learn();
            }
            assert_eq!(world.replies.remove(&token), Some(Ok(Reply::ok())));
            world.crash(0);
            assert_eq!(task_ids(&world.tables()), task_ids(&staged));
        }
    }
    assert!((1..8).contains(&whole), "{whole}");
}

#[test]
fn commands_are_rejected_during_a_restore() {
    let staged = staged();
    let mut world = world(3);
    // In flight when the restore is requested, so it is learned first and then replaced.
    let earlier = world.command(None, &create(config("last", |_| {}), 1));
    let token = world.command(None, &restore(&staged));
    assert!(world.engine.is_full() && world.engine.is_restoring());
    let late = world.command(None, &create(config("late", |_| {}), 1));
    assert_eq!(
        world.replies.remove(&late),
        Some(Err(SubmitError::NotReady))
    );
    let second = world.command(None, &restore(&staged));
    assert_eq!(
        world.replies.remove(&second),
        Some(Err(SubmitError::NotReady))
    );
    world.agent_down("a");
    world.agent_up("a");
    world.run_until_idle();
    let earlier = world.replies.remove(&earlier).unwrap().unwrap();
    assert_eq!(earlier.code, ReplyCode::Ok);
    assert_eq!(world.replies.remove(&token), Some(Ok(Reply::ok())));
    assert_eq!(task_ids(&world.tables()), task_ids(&staged));
    assert_eq!(world.statuses(&key("last")), []);
}

#[test]
fn restore_cancels_a_snapshot_in_progress() {
    let staged = staged();
    let mut world = world(4);
    for job in 0..JOBS {
        world.command(
            None,
            &create(config(&format!("more-{job}"), |_| {}), INSTANCES),
        );
    }
    world.run_until_idle();
    let snapshot = world.command(None, &Command::Admin(AdminCommand::Snapshot));
    world.learn();
    let token = world.command(None, &restore(&staged));
    world.run_until_idle();
    assert_eq!(world.replies.remove(&snapshot), Some(Ok(Reply::ok())));
    assert_eq!(world.replies.remove(&token), Some(Ok(Reply::ok())));
    world.crash(0);
    assert_eq!(task_ids(&world.tables()), task_ids(&staged));
}

#[test]
fn restored_tables_keep_the_current_leader_address() {
    let mut staged = Tables::clone(&staged());
    let leader = |http: &str| aurora_storage::Leader {
        term: 3,
        http: http.into(),
        agents: "a:8083".into(),
    };
    staged.apply(&Op::SetLeader(leader("old:8081"))).unwrap();
    let staged = Arc::new(staged);
    let mut world = world(5);
    world.engine.announce(world.now, leader("new:8081"));
    world.run_until_idle();
    world.command(None, &restore(&staged));
    world.run_until_idle();
    assert_eq!(world.tables().leader().unwrap().http, "new:8081");
}

#[test]
fn unknown_tasks_keep_running_until_a_backup_is_restored() {
    let mut world = world(6);
    let backup = world.tables();
    // The log is lost, but the host and its tasks survive. One task started after the backup.
    world.command(None, &create(config("later", |_| {}), 1));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    world.log.clear();
    world.crash(0);
    world.agent_up("a");
    world.run_until_idle();
    let alive = |world: &World| {
        let tasks = world.agents.values().flat_map(|agent| agent.tasks.values());
        tasks.filter(|it| it.state == TaskState::Running).count()
    };
    assert_eq!(
        (alive(&world), world.engine.view().unknown_tasks.len()),
        (3, 3)
    );
    let rejected = world.command(None, &create(config("j", |_| {}), 1));
    world.run_until_idle();
    let rejected = world.replies.remove(&rejected).unwrap().unwrap();
    assert_eq!(rejected.code, ReplyCode::Error);
    assert!(
        rejected.messages[0].contains("scheduler_restore"),
        "{rejected:?}"
    );
    world.command(None, &restore(&backup));
    world.run_until_idle();
    world.crash(0);
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.statuses(&key("new")), [S::Running, S::Running]);
    // The task missing from the backup was killed, and the others were not restarted.
    assert_eq!(alive(&world), 2);
    assert!(world.started.values().all(|starts| starts.len() == 1));
}

#[test]
fn implicit_reconciliation_kills_unknown_tasks() {
    let mut world = world(7);
    world.log.clear();
    world.crash(0);
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.engine.view().unknown_tasks.len(), 2);
    world.command(None, &Command::Admin(AdminCommand::ReconcileImplicitly));
    let agent = world.agents.keys().next().unwrap().clone();
    let ids: Vec<_> = world.agents[&agent].tasks.keys().cloned().collect();
    for id in ids {
        world.report(&agent, &id, TaskState::Running);
    }
    world.run_until_idle();
    let mut tasks = world.agents[&agent].tasks.values();
    assert!(tasks.all(|it| it.state != TaskState::Running));
    assert_eq!(world.engine.view().unknown_tasks.len(), 0);
    let token = world.command(None, &create(config("j", |_| {}), 1));
    world.run_until_idle();
    assert_eq!(
        world.replies.remove(&token).unwrap().unwrap().code,
        ReplyCode::Ok
    );
}

#[test]
fn input_during_a_restore_writes_nothing() {
    let (staged, mut world) = (staged(), world(1));
    world.command(None, &restore(&staged));
    // Like the reply of an SLA coordinator, this bypasses the queue of commands.
    world.engine.keep_framework_id(world.now, "late".to_owned());
    world.turn();
    while !world.appending.is_empty() {
        world.learn();
    }
    world.crash(0);
    assert_eq!(task_ids(&world.tables()), task_ids(&staged));
    assert_eq!(world.tables().framework_id(), None);
}

#[test]
fn scheduler_without_agents_rejects_changes_while_its_own_follow_a_later_leader() {
    let mut world = world(1);
    let own = world.tables().hosts().next().unwrap().agent.clone();
    let mut count = 0;
    // Returns whether a change is accepted this long after the agent has shown a later term.
    let mut accepts = |world: &mut World, agent: &AgentId, secs| {
        world
            .engine
            .handle_driver(world.now, DriverEvent::Outranked(agent.clone()));
        world.now.mono = world.now.mono + std::time::Duration::from_secs(secs);
        count += 1;
        let token = world.command(None, &create(config(&format!("j{count}"), |_| {}), 1));
        world.run_until_idle();
        world.replies.remove(&token).unwrap().unwrap().code == ReplyCode::Ok
    };
    assert!(accepts(&mut world, &own, 5), "an agent is connected");
    world.agent_down("a");
    assert!(accepts(&mut world, &AgentId::new("stray"), 5));
    assert!(accepts(&mut world, &own, 0), "a failover may be under way");
    assert!(!accepts(&mut world, &own, 5));
    // Each retry extends the rejection, without a new grace period.
    for secs in [30, 30, 30, 0] {
        assert!(!accepts(&mut world, &own, secs));
    }
    assert!(world.engine.view().is_outranked);
    assert!(
        accepts(&mut world, &own, 60),
        "the agent has stopped trying"
    );
    assert!(!world.engine.view().is_outranked);
    assert!(!accepts(&mut world, &own, 5));
    world.agent_up("a");
    assert!(accepts(&mut world, &own, 5));
}
