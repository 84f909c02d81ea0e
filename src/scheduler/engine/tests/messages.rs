//! Tests that event messages and pending reasons match upstream's, since users and scripts search for them.

use super::updates::{pulse, settings, start, version};
use super::world::{World, config, create, key};
use crate::command::AdminCommand;
use crate::command::Command;
use aurora_model::{
    AgentId, Attribute, PartitionPolicy, ScheduleStatus as S, SlaPolicy, TaskConfig, TaskState,
    UpdateStatus,
};
use std::collections::BTreeSet;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// A world with one host and a running job.
fn running(change: impl FnOnce(&mut TaskConfig)) -> World {
    let mut world = World::new(3);
    world.agent_up("a");
    world.command(None, &create(config("j", change), 1));
    world.run_all();
    assert_eq!(world.statuses(&key("j")), [S::Running]);
    world
}

/// Asserts that a task of the job entered `status` with this message.
#[track_caller]
fn assert_event(world: &World, status: S, message: &str) {
    let tables = world.tables();
    let job = key("j");
    let events = tables
        .tasks_of_job(&job)
        .flat_map(|task| task.events.clone());
    let messages: BTreeSet<(S, String)> = events
        .map(|event| (event.status, event.message.unwrap_or_default().to_string()))
        .collect();
    assert!(
        messages.contains(&(status, message.to_owned())),
        "{message}: {messages:?}"
    );
}

#[test]
fn events_include_requesting_user_and_message() {
    let user = || "jane".to_owned();
    let mut world = running(|_| {});
    let shards = BTreeSet::from([0]);
    let restart = Command::RestartShards {
        job: key("j"),
        shards,
        user: user(),
    };
    world.command(None, &restart);
    world.run_all();
    assert_event(&world, S::Restarting, "Restarted by jane");
    assert_event(&world, S::Pending, "Rescheduled");
    let kill = Command::KillTasks {
        job: key("j"),
        instances: BTreeSet::new(),
        message: Some("too old".to_owned()),
        user: user(),
    };
    world.command(None, &kill);
    world.run_all();
    assert_event(&world, S::Killing, "Killed by jane.\ntoo old");
    let mut world = running(|_| {});
    let task = world
        .tables()
        .tasks_of_job(&key("j"))
        .next()
        .unwrap()
        .id
        .clone();
    let force = AdminCommand::ForceTaskState {
        task,
        status: S::Lost,
        user: user(),
    };
    world.command(None, &Command::Admin(force));
    world.run_all();
    assert_event(&world, S::Lost, "Transition forced by jane");
}

#[test]
fn creator_is_recorded_only_with_authentication() {
    let mut world = World::new(5);
    let first = |world: &World| {
        let (tables, job) = (world.tables(), key("j"));
        let tasks = tables.tasks_of_job(&job);
        let messages = tasks.map(|task| task.events[0].message.clone());
        messages.collect::<Vec<_>>()
    };
    let mut command = create(config("j", |_| {}), 1);
    world.command(None, &command);
    world.run_all();
    assert_eq!(first(&world), [None]);
    world = World::new(5);
    if let Command::CreateJob { user, .. } = &mut command {
        *user = "jane".to_owned();
    }
    world.command(None, &command);
    world.run_all();
    let add = Command::AddInstances {
        job: key("j"),
        instance: 0,
        count: 1,
        user: "jim".to_owned(),
    };
    world.command(None, &add);
    world.run_all();
    let messages = ["Created by jane", "Added by jim"].map(|it| Some(it.into()));
    assert_eq!(first(&world), messages);
}

#[test]
fn timeouts_and_penalties_have_messages() {
    let mut world = World::new(4);
    world.agent_up("a");
    world.command(None, &create(config("j", |_| {}), 1));
    for _ in 0..3 {
        world.pass(Duration::from_secs(1));
        world.turn();
        world.learn();
    }
    assert_eq!(world.statuses(&key("j")), [S::Assigned]);
    world.orders.clear();
    world.pass(6 * MINUTE);
    world.turn();
    world.learn();
    assert_event(&world, S::Lost, "Task timed out");
    let mut world = running(|_| {});
    for _ in 0..2 {
        world.transition_all(TaskState::Running, TaskState::Failed);
        world.run_all();
    }
    let tables = world.tables();
    let job = key("j");
    let mut tasks = tables.tasks_of_job(&job);
    let throttled = tasks.find(|task| task.status == S::Throttled).unwrap();
    let messages = throttled.events[0].message.as_deref().unwrap();
    let rest = messages
        .strip_prefix("Rescheduled, penalized for ")
        .unwrap();
    let (penalty, reason) = rest.split_once(" for flapping: ").unwrap();
    assert_eq!(reason, "it keeps exiting within 5 mins of its start");
    // The actual delay matches the message.
    let secs = penalty.strip_suffix(" secs").unwrap().parse().unwrap();
    assert!((30..=60).contains(&secs), "{messages}");
    let (id, end) = (
        throttled.id.clone(),
        throttled.events[0].at + Duration::from_secs(secs),
    );
    world.pass(end.since(world.now.wall) - Duration::from_millis(1));
    world.turn();
    assert!(
        world.appending.is_empty(),
        "{messages}: the task had already started"
    );
    world.pass(Duration::from_millis(1));
    world.run_all();
    assert_eq!(world.tables().task(&id).unwrap().status, S::Running);
}

#[test]
fn partitions_have_messages() {
    let mut world = running(|_| {});
    world.agent_down("a");
    world.pass(2 * MINUTE);
    world.run_until_idle();
    assert_event(&world, S::Lost, "Task partitioned for too long.");
    let stays = PartitionPolicy {
        reschedule: false,
        delay_secs: 0,
    };
    let mut world = running(|c| c.partition_policy = Some(stays));
    world.agent_down("a");
    world.pass(2 * MINUTE);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Partitioned]);
    world.command(None, &super::world::kill("j"));
    world.run_until_idle();
    let message = "Action performed on partitioned task, marking as LOST.";
    assert_event(&world, S::Lost, message);
}

#[test]
fn operator_actions_have_messages() {
    let mut world = running(|_| {});
    let drain = AdminCommand::DrainHosts {
        hosts: BTreeSet::from(["a".to_owned()]),
        default_policy: SlaPolicy::Percentage {
            milli_percent: 0,
            duration_secs: 0,
        },
        timeout_secs: 0,
    };
    world.command(None, &Command::Admin(drain));
    world.run_all();
    assert_event(&world, S::Draining, "Draining machine for maintenance.");
    let reasons = |world: &World| -> Vec<String> {
        let view = world.engine.view();
        view.pending
            .first()
            .map(|group| group.reasons.iter().map(ToString::to_string).collect())
            .unwrap_or_default()
    };
    // The only host is drained, and the one added later is dedicated to another role.
    assert_eq!(reasons(&world), ["Host drained for maintenance"]);
    world.agent_down("a");
    assert_eq!(reasons(&world), ["No host is connected"]);
    let mut world = World::new(5);
    let agent = world.agents.entry(AgentId::new("b")).or_default();
    agent.attributes = vec![Attribute {
        name: "dedicated".into(),
        values: BTreeSet::from(["ads/b".to_owned()]),
    }];
    world.agent_up("b");
    world.command(None, &create(config("j", |_| {}), 1));
    world.run_until_idle();
    assert_eq!(reasons(&world), ["Host is dedicated"]);
}

#[test]
fn update_actions_have_messages() {
    let mut world = running(|_| {});
    let mut coordinated = settings(1);
    coordinated.block_if_no_pulses_after_ms = 10_000;
    let update = world.started(&start(version("j", 1), 1, coordinated));
    world.submit(&pulse(&update));
    world.run_all();
    let kill = format!("Killed for job update {}", update.id);
    assert_event(&world, S::Killing, &kill);
    world.pass(11 * MINUTE);
    world.run_until_idle();
    let record = world.record(&update);
    let last = record.events().last().unwrap();
    assert_eq!(last.status, UpdateStatus::RollForwardAwaitingPulse);
    let message = "Pulses from external service have timed out.";
    assert_eq!(last.message.as_deref(), Some(message));
    let events: Vec<_> = record
        .events()
        .iter()
        .map(|e| (e.user.as_deref(), e.message.as_deref()))
        .collect();
    assert_eq!(events[0], (Some("jane"), Some("why")));
    let mut world = running(|_| {});
    let update = world.started(&start(version("j", 1), 1, settings(1)));
    world.run_all();
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.run_all();
    let record = world.record(&update);
    let mut events = record
        .events()
        .iter()
        .filter_map(|event| event.message.as_deref());
    let failure = "Latest failure: instance 0 exited.";
    assert!(
        events.any(|message| message == failure),
        "{:?}",
        record.events()
    );
}
