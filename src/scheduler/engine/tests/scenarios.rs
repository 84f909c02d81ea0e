//! Scenario tests of the engine.

use super::world::{World, config, create, key, kill};
use crate::command::{Command, SubmitError};
use aurora_base::clock::Timestamp;
use aurora_model::{
    AgentId, Attribute, Constraint, ConstraintKind, PartitionPolicy, ScheduleStatus as S, TaskState,
};
use aurora_protocol::driver::{DriverCommand, DriverEvent};
use aurora_storage::{Reply, ReplyCode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

fn running(world: &mut World, name: &str, instances: u32) {
    world.command(None, &create(config(name, |_| ()), instances));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    assert_eq!(
        world.statuses(&key(name)),
        vec![S::Running; instances as usize]
    );
}

/// The reply to creating job `j`.
fn created(count: u32) -> Reply {
    let message = format!("{count} new tasks pending for job {}", key("j"));
    Reply::with(ReplyCode::Ok, message)
}

#[test]
fn job_runs_only_after_its_entry_is_learned() {
    let mut world = World::new(1);
    world.agent_up("a");
    world.run_until_idle();
    let token = world.command(None, &create(config("j", |_| ()), 2));
    assert!(world.replies.is_empty() && world.tables().tasks().next().is_none());
    world.learn();
    assert_eq!(world.replies[&token], Ok(created(2)));
    assert_eq!(world.statuses(&key("j")), [S::Pending, S::Pending]);
    world.pass(Duration::from_millis(2));
    world.turn();
    assert!(
        world.orders.is_empty(),
        "launched before the assignment was learned"
    );
    world.learn();
    assert_eq!(world.orders.len(), 2);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Starting, S::Starting]);
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Running, S::Running]);
}

#[test]
fn rejections_match_upstream_and_change_nothing() {
    let mut world = World::new(1);
    world.agent_up("a");
    running(&mut world, "j", 2);
    let version = world.tables().version();
    let user = || "u".to_owned();
    let add = |instance, count| Command::AddInstances {
        job: key("j"),
        instance,
        count,
        user: user(),
    };
    let shards = BTreeSet::from([0, 7]);
    let (job, user) = (key("j"), user());
    let commands = [
        (
            create(config("j", |_| ()), 1),
            "Job role/prod/j already exists",
        ),
        (
            create(config("k", |_| ()), 0),
            "Instance count must be between 1 and 4000 inclusive.",
        ),
        (
            create(config("k", |_| ()), 4001),
            "Instance count must be between 1 and 4000 inclusive.",
        ),
        (
            create(config("k", |c| c.production = true), 2),
            "Insufficient resource quota: CPU quota exceeded by 0.98 core(s); \
             RAM quota exceeded by 200.00 MB; disk quota exceeded by 20.00 MB",
        ),
        (add(0, 0), "Instance count must be positive."),
        (add(5, 1), "No active task found for a given instance ID."),
        (
            add(0, 3999),
            "Instance count must be between 1 and 4000 inclusive.",
        ),
        (
            Command::RestartShards { job, shards, user },
            "Not all requested shards are active.",
        ),
        (kill("nothing"), "No tasks to kill."),
    ];
    for (command, message) in commands {
        let token = world.command(None, &command);
        let reply = world.replies[&token].clone().unwrap();
        assert_eq!(reply.messages[0], message);
        let code = match message {
            "No tasks to kill." => ReplyCode::Ok,
            _ => ReplyCode::InvalidRequest,
        };
        assert_eq!(reply.code, code, "{message}");
    }
    assert!(world.appending.is_empty());
    assert_eq!(world.tables().version(), version);
}

#[test]
fn retry_gets_the_original_reply_even_while_in_flight() {
    let mut world = World::new(2);
    let first = world.command(Some("id"), &create(config("j", |_| ()), 1));
    let again = world.command(Some("id"), &create(config("j", |_| ()), 1));
    assert!(world.replies.is_empty());
    world.learn();
    assert_eq!(world.replies[&first], Ok(created(1)));
    assert_eq!(world.replies[&again], Ok(created(1)));
    let rejected = world.command(Some("other"), &create(config("j", |_| ()), 1));
    world.learn();
    world.crash(0);
    for (id, token) in [("id", first), ("other", rejected)] {
        let later = world.command(Some(id), &create(config("j", |_| ()), 1));
        world.learn();
        assert_eq!(world.replies[&later], world.replies[&token]);
    }
    world.pass(Duration::from_secs(17 * 60));
    world.turn();
    world.run_until_idle();
    assert_eq!(world.tables().cached_replies().count(), 0);
}

#[test]
fn kill_terminates_running_tasks_and_deletes_pending_ones() {
    let mut world = World::new(3);
    let token = world.command(None, &create(config("j", |_| ()), 1));
    world.command(None, &kill("j"));
    world.run_until_idle();
    assert!(world.replies[&token].is_ok());
    assert_eq!(world.statuses(&key("j")), []);
    world.agent_up("a");
    running(&mut world, "k", 1);
    world.command(None, &kill("k"));
    world.learn();
    assert_eq!(world.statuses(&key("k")), [S::Killing]);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("k")), [S::Killed]);
    let events: Vec<_> = world.tables().tasks().next().unwrap().events.clone();
    assert_eq!(
        events.iter().map(|e| e.status).collect::<Vec<_>>(),
        [
            S::Pending,
            S::Assigned,
            S::Starting,
            S::Running,
            S::Killing,
            S::Killed
        ]
    );
    assert_eq!(events[4].message.as_deref(), Some("Killed by UNSECURE"));
}

#[test]
fn service_restarts_immediately_once_then_is_throttled() {
    let mut world = World::new(4);
    world.agent_up("a");
    running(&mut world, "j", 1);
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.run_until_idle();
    assert_eq!(world.tables().count(S::Running), 1);
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.run_until_idle();
    assert_eq!(world.tables().count(S::Throttled), 1);
    world.pass(Duration::from_secs(125));
    world.run_until_idle();
    assert_eq!(world.tables().count(S::Starting), 1);
    let tables = world.tables();
    let last = tables.active_instance(&key("j"), 0).unwrap();
    assert_eq!(last.failure_count, 2);
    assert!(
        last.events[0]
            .message
            .as_ref()
            .unwrap()
            .contains("for flapping")
    );
}

#[test]
fn batch_task_is_retried_up_to_its_failure_limit() {
    let mut world = World::new(5);
    world.agent_up("a");
    let batch = config("j", |c| {
        c.is_service = false;
        c.max_task_failures = 2;
    });
    world.command(None, &create(batch, 1));
    for _ in 0..2 {
        world.run_until_idle();
        world.transition_all(TaskState::Starting, TaskState::Failed);
    }
    world.pass(Duration::from_secs(600));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Failed, S::Failed]);
}

#[test]
fn restarted_shards_get_new_task_ids() {
    let mut world = World::new(6);
    world.agent_up("a");
    running(&mut world, "j", 2);
    let shards = BTreeSet::from([1]);
    let (job, user) = (key("j"), "u".to_owned());
    world.command(None, &Command::RestartShards { job, shards, user });
    world.run_until_idle();
    let tables = world.tables();
    let new = tables.active_instance(&key("j"), 1).unwrap();
    let old = tables.task(new.ancestor.as_ref().unwrap()).unwrap();
    assert_eq!((new.status, old.status), (S::Starting, S::Killed));
}

#[test]
fn added_instances_follow_the_highest_id() {
    let mut world = World::new(6);
    world.agent_up("a");
    running(&mut world, "j", 2);
    let command = Command::AddInstances {
        job: key("j"),
        instance: 0,
        count: 2,
        user: "u".into(),
    };
    world.command(None, &command);
    world.run_until_idle();
    let tables = world.tables();
    let instances: Vec<u32> = tables
        .active_tasks_of_job(&key("j"))
        .map(|t| t.instance)
        .collect();
    assert_eq!(instances, [0, 1, 2, 3]);
}

#[test]
fn limit_holds_within_a_batch() {
    let mut world = World::new(7);
    for name in ["a", "b", "c"] {
        let agent = world.agents.entry(AgentId::new(name)).or_default();
        let rack = if name == "c" { "r2" } else { "r1" };
        agent.attributes = vec![Attribute {
            name: "rack".into(),
            values: BTreeSet::from([rack.to_owned()]),
        }];
        world.agent_up(name);
    }
    let limited = config("j", |c| {
        c.constraints.insert(Constraint {
            name: "rack".into(),
            kind: ConstraintKind::Limit(1),
        });
    });
    world.command(None, &create(limited, 3));
    world.run_until_idle();
    let tables = world.tables();
    let mut racks: BTreeMap<bool, u32> = BTreeMap::new();
    for task in tables.tasks().filter(|t| t.status.is_assigned()) {
        *racks.entry(task.host.as_deref() == Some("c")).or_default() += 1;
    }
    assert_eq!(racks, BTreeMap::from([(false, 1), (true, 1)]));
    let waiting = tables.tasks().find(|t| t.status == S::Pending).unwrap();
    assert_eq!(
        world.engine.view().pending_reason(waiting),
        "Limit not satisfied: rack"
    );
}

#[test]
fn pending_task_has_a_reason_and_uses_freed_capacity() {
    let mut world = World::new(8);
    world.agent_up("a");
    running(&mut world, "full", 8);
    world.command(None, &create(config("j", |_| ()), 1));
    world.run_until_idle();
    let tables = world.tables();
    let waiting = tables.tasks().find(|t| t.status == S::Pending).unwrap();
    assert_eq!(
        world.engine.view().pending_reason(waiting),
        "Insufficient: CPU"
    );
    world.agent_up("b");
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Starting]);
}

#[test]
fn freed_capacity_is_used_within_seconds() {
    let mut world = World::new(8);
    world.agent_up("a");
    running(&mut world, "full", 8);
    world.command(None, &create(config("j", |_| ()), 1));
    for _ in 0..200 {
        world.run_until_idle();
    }
    assert_eq!(world.statuses(&key("j")), [S::Pending]);
    world.command(None, &kill("full"));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Starting]);
}

#[test]
fn agent_keeps_its_tasks_only_within_the_grace_period() {
    let mut world = World::new(9);
    world.agent_up("a");
    running(&mut world, "j", 1);
    world.agent_down("a");
    world.pass(Duration::from_secs(70));
    world.turn();
    world.agent_up("a");
    world.pass(Duration::from_secs(70));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Running]);
    world.agent_down("a");
    world.agent_up("b");
    world.pass(Duration::from_secs(80));
    world.run_until_idle();
    let statuses = world.statuses(&key("j"));
    assert!(
        statuses.contains(&S::Lost) && statuses.contains(&S::Starting),
        "{statuses:?}"
    );
    // The host reconnects and is ordered to kill the task that now runs elsewhere.
    world.agent_up("a");
    world.run_until_idle();
    let a = &world.agents[&AgentId::new("a")];
    assert!(a.tasks.values().all(|r| r.state.is_terminal()), "{a:?}");
}

#[test]
fn non_reschedulable_task_waits_for_its_host() {
    let mut world = World::new(9);
    world.agent_up("a");
    let staying = config("j", |c| {
        c.partition_policy = Some(PartitionPolicy {
            reschedule: false,
            delay_secs: 0,
        });
    });
    world.command(None, &create(staying, 1));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    world.agent_down("a");
    world.pass(Duration::from_secs(3_000));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Partitioned]);
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Running]);
}

#[test]
fn lost_launch_is_resent_to_the_new_session() {
    let mut world = World::new(10);
    world.agent_up("a");
    world.run_until_idle();
    world.command(None, &create(config("j", |_| ()), 1));
    world.learn();
    world.pass(Duration::from_millis(2));
    world.turn();
    world.learn();
    assert!(matches!(world.orders[0], DriverCommand::Launch { .. }));
    world.orders.clear();
    world.agent_down("a");
    world.agents.get_mut(&AgentId::new("a")).unwrap().session += 1;
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Starting]);
}

#[test]
fn kills_are_retried_and_stuck_tasks_time_out() {
    let mut world = World::new(11);
    world.agent_up("a");
    running(&mut world, "j", 1);
    world.command(None, &kill("j"));
    world.learn();
    world.orders.clear();
    world.pass(Duration::from_secs(31));
    world.turn();
    assert_eq!(world.orders.len(), 1, "{:?}", world.orders);
    world.orders.clear();
    for _ in 0..30 {
        world.pass(Duration::from_secs(10));
        world.turn();
        world.learn();
        world.orders.clear();
    }
    assert_eq!(world.statuses(&key("j")), [S::Lost]);
    assert_eq!(world.engine.view().counters["timed_out_tasks"], 1);
}

#[test]
fn history_is_pruned_over_time() {
    let mut world = World::new(12);
    world.options.history_per_job = 2;
    world.crash(0);
    world.agent_up("a");
    for _ in 0..4 {
        world.command(None, &create(config("j", |c| c.is_service = false), 1));
        world.run_until_idle();
        world.transition_all(TaskState::Starting, TaskState::Finished);
        world.run_until_idle();
    }
    assert_eq!(world.tables().count(S::Finished), 4);
    world.pass(Duration::from_secs(3_700));
    world.run_until_idle();
    assert_eq!(world.tables().count(S::Finished), 2);
    world.pass(Duration::from_secs(8 * 24 * 3_600));
    world.run_until_idle();
    assert_eq!(world.tables().task_count(), 0);
    assert_eq!(world.tables().jobs().count(), 0);
}

#[test]
fn discarded_commands_are_unknown_and_unproposed_ones_not_ready() {
    let mut world = World::new(13);
    let sent = world.command(None, &create(config("j", |_| ()), 1));
    world.next_token += 1;
    let held = world.next_token;
    let command = create(config("k", |_| ()), 1);
    world.engine.handle_command(world.now, held, None, &command);
    world.engine.handle_discarded();
    world.turn();
    assert_eq!(world.replies[&sent], Err(SubmitError::Unknown));
    assert_eq!(world.replies[&held], Err(SubmitError::NotReady));
    let late = world.command(None, &command);
    assert_eq!(world.replies[&late], Err(SubmitError::NotReady));
    // The entry is learned under another leader; then this scheduler leads again.
    let (_, payload) = world.appending.pop_front().unwrap();
    world.engine.handle_learned(1, None, &payload).unwrap();
    world.engine.handle_leading(world.now).unwrap();
    assert_eq!(world.statuses(&key("j")), [S::Pending]);
    assert_eq!(world.statuses(&key("k")), []);
}

#[test]
fn log_truncated_after_snapshot_yields_the_same_tables() {
    let mut world = World::new(14);
    for i in 0..700 {
        world.command(None, &create(config(&format!("j{i}"), |_| ()), 1));
        world.learn();
    }
    world.command(Some("id"), &kill("j5"));
    world.learn();
    let before = world.log.len();
    world.engine.begin_snapshot();
    world.turn();
    world.command(None, &create(config("between", |_| ()), 1));
    while !world.appending.is_empty() {
        world.learn();
    }
    assert!(
        world.log.len() < before && world.log.len() >= 3,
        "{}",
        world.log.len()
    );
    let old = world.tables();
    world.crash(0);
    let new = world.tables();
    assert!(old.tasks().eq(new.tasks()));
    assert!(old.cached_replies().eq(new.cached_replies()));
    assert_eq!(old.version(), new.version());
    assert_eq!(new.task_count(), 700);
}

#[test]
fn incomplete_snapshot_is_ignored() {
    let mut world = World::new(15);
    for i in 0..700 {
        world.command(None, &create(config(&format!("j{i}"), |_| ()), 1));
        world.learn();
    }
    world.engine.begin_snapshot();
    world.turn();
    world.learn();
    world.crash(0);
    assert_eq!(world.tables().task_count(), 700);
    assert!(world.now.wall > Timestamp(0));
}

#[test]
fn command_in_a_full_batch_never_gets_not_ready() {
    let mut world = World::new(7);
    let data = "x".repeat(3 << 20);
    let large = config("large", |c| {
        c.executor.as_mut().unwrap().data = Some(data);
    });
    let command = create(large, 1);
    // The command fills a batch and is proposed immediately. The term then ends within the same turn.
    world.engine.handle_command(world.now, 99, None, &command);
    world.engine.handle_discarded();
    world.turn();
    assert_eq!(world.appending.len(), 1, "the command was in flight");
    assert_eq!(world.replies[&99], Err(SubmitError::Unknown));
}

#[test]
fn foreign_entry_fails_all_waiting_commands() {
    let mut world = World::new(7);
    let token = world.command(None, &create(config("mine", |_| {}), 1));
    let (ticket, payload) = world.appending.pop_front().unwrap();
    world
        .engine
        .handle_learned(1, Some(ticket + 1_000), &payload)
        .unwrap();
    world.turn();
    assert!(!world.engine.is_leading());
    assert_eq!(world.replies[&token], Err(SubmitError::Unknown));
}

#[test]
fn reused_request_id_is_rejected() {
    let mut world = World::new(3);
    let first = world.command(Some("id 00000001"), &create(config("a", |_| ()), 1));
    let other = world.command(Some("id 00000002"), &create(config("b", |_| ()), 1));
    let longer = world.command(
        Some("id 00000002 00000003"),
        &create(config("c", |_| ()), 1),
    );
    let again = world.command(Some("id 00000001"), &create(config("a", |_| ()), 1));
    world.learn();
    world.learn();
    for token in [first, longer] {
        let response = world.replies[&token].as_ref().unwrap();
        assert_eq!(response.code, ReplyCode::Ok, "{response:?}");
    }
    assert_eq!(world.replies[&again], world.replies[&first]);
    let response = world.replies[&other].as_ref().unwrap();
    assert_eq!(response.code, ReplyCode::InvalidRequest);
    assert!(
        response.messages[0].contains("different request"),
        "{response:?}"
    );
    assert_eq!(
        world.tables().task_count(),
        2,
        "the rejected request must have no effect"
    );
}

#[test]
fn start_of_the_executor_ends_the_progress_message() {
    let mut world = World::new(1);
    world.agent_up("a");
    world.command(None, &create(config("j", |_| ()), 1));
    world.run_until_idle();
    let agent = AgentId::new("a");
    let mut report = world.agents[&agent].tasks.values().next().unwrap().clone();
    for message in [Some("Pulling image."), None, None] {
        report.sequence += 1;
        report.message = message.map(str::to_owned);
        let (agent, report) = (agent.clone(), report.clone());
        world
            .engine
            .handle_driver(world.now, DriverEvent::Status { agent, report });
        world.run_until_idle();
    }
    let tables = world.tables();
    let events = tables.task(&report.task).unwrap().events.iter();
    let starting = events.filter(|it| it.status == S::Starting);
    let messages = Vec::from_iter(starting.map(|it| it.message.as_deref()));
    assert_eq!(messages, [None, Some("Pulling image."), None]);
}
