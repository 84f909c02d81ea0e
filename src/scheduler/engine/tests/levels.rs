//! Event details, agent capabilities, feature levels and file times.

use super::cron::{cron_config, schedule};
use super::world::{World, config, create, key, kill};
use crate::command::{AdminCommand, Command, Restored};
use aurora_base::version::feature_level;
use aurora_model::{
    AgentId, AgentState, Bundle, Capabilities, Cause, Container, CronCollisionPolicy,
    ScheduleStatus as S, TaskState,
};
use aurora_storage::{ReplyCode, Tables};
use std::sync::Arc;

#[test]
fn events_keep_their_cause_and_actor_across_a_failover() {
    let mut world = World::new(1);
    world.agent_up("a");
    world.submit(&create(config("j", |_| {}), 1));
    world.run_until_idle();
    world.transition_all(TaskState::Starting, TaskState::Running);
    let mut kill = kill("j");
    if let Command::KillTasks { user, .. } = &mut kill {
        *user = "someone".into();
    }
    world.submit(&kill);
    world.run_until_idle();
    world.crash(0);
    let tables = world.tables();
    let events = &tables.tasks().next().unwrap().events;
    let event = |status| events.iter().find(|it| it.status == status).unwrap();
    assert_eq!(event(S::Killing).cause, Some(Cause::Kill));
    assert_eq!(event(S::Killing).actor.as_deref(), Some("someone"));
    for (status, cause) in [
        (S::Pending, Cause::CreateJob),
        (S::Killed, Cause::AgentReport),
    ] {
        assert_eq!(event(status).cause, Some(cause));
    }
}

#[test]
fn task_waits_for_an_agent_with_its_capability() {
    let mut world = World::new(2);
    world.agent_up("a");
    let docker = config("j", |config| {
        config.container = Container::Docker {
            image: "image".to_owned(),
            parameters: Vec::new(),
        };
    });
    world.submit(&create(docker, 1));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Pending]);
    let reason = world.engine.view().pending[0].reasons[0].to_string();
    assert!(reason.starts_with("Agent cannot run Docker"), "{reason}");
    let capable = world.agents.entry(AgentId::new("b")).or_default();
    capable.profile.capabilities = Capabilities::CONTAINERS;
    world.agent_up("b");
    world.run_until_idle();
    let agents: Vec<_> = world.started.values().flatten().collect();
    assert_eq!(agents, [&AgentId::new("b")]);
}

#[test]
fn agent_that_is_not_ready_keeps_its_tasks_and_gets_no_more() {
    for state in [
        AgentState::Draining,
        AgentState::DiskPressure("full".into()),
    ] {
        let mut world = World::new(3);
        world.agent_up("a");
        world.submit(&create(config("old", |_| {}), 1));
        world.run_until_idle();
        world.transition_all(TaskState::Starting, TaskState::Running);
        let mut set_state = |state| {
            world
                .agents
                .entry(AgentId::new("a"))
                .or_default()
                .profile
                .state = state;
            world.agent_up("a");
            world.submit(&create(config("new", |_| {}), 1));
            world.run_until_idle();
            ["old", "new"].map(|job| world.statuses(&key(job))[0])
        };
        assert_eq!(set_state(state), [S::Running, S::Pending]);
        assert_eq!(set_state(AgentState::Ready), [S::Running, S::Starting]);
    }
}

#[test]
fn backup_above_feature_level_is_rejected_with_remedy() {
    let mut backup = Tables::default();
    backup.set_level(feature_level());
    let restore = Command::Admin(AdminCommand::Restore(Restored(Arc::new(backup))));
    let mut world = World::new(4);
    let mut restore_at = |level| {
        world.engine.set_level(level);
        let token = world.command(None, &restore);
        world.run_until_idle();
        (
            world.replies.remove(&token).unwrap().unwrap(),
            world.restored,
        )
    };
    let (reply, is_restored) = restore_at(feature_level() - 1);
    assert_eq!(
        (reply.code, is_restored),
        (ReplyCode::InvalidRequest, false)
    );
    assert!(
        reply.messages[0].contains("aurora-log raise-level"),
        "{reply:?}"
    );
    assert!(restore_at(feature_level()).1);
}

#[test]
fn schedule_that_level_9_cannot_read_is_stored_only_above_it() {
    let mut world = World::new(4);
    let mut submit = |level, text| {
        world.engine.set_level(level);
        let config = cron_config("j", |_| ());
        let command = schedule(config, text, CronCollisionPolicy::CancelNew, 1);
        let token = world.command(None, &command);
        world.run_until_idle();
        let reply = world.replies.remove(&token).unwrap().unwrap();
        let cron = world.tables().cron_job(&key("j")).cloned();
        (reply, cron.unwrap().job.cron_schedule.clone().unwrap())
    };
    assert_eq!(submit(9, "0 0 * * 0").1, "0 0 * * 0");
    let (reply, stored) = submit(9, "0 0 * * 7");
    assert!(reply.messages[0].contains("raise-level"), "{reply:?}");
    assert_eq!(stored, "0 0 * * 0");
    assert_eq!(submit(10, "0 0 * * 7").1, "0 0 * * 7");
}

#[test]
fn file_times_increase_within_a_second() {
    let mut world = World::new(1);
    let start = world.now.wall;
    let times = ["a", "a", "b", "a"].map(|content| {
        world.now.wall = start;
        let bundle = Bundle {
            digest: content.repeat(64),
            modified_secs: u64::MAX,
            ..Bundle::default()
        };
        let config = cron_config("j", |it| it.runtime.files = vec![bundle]);
        let reply = world.submit(&schedule(
            config,
            "0 3 * * *",
            CronCollisionPolicy::KillExisting,
            1,
        ));
        assert_eq!(reply.code, ReplyCode::Ok, "{reply:?}");
        world.run_until_idle();
        world
            .tables()
            .cron_job(&key("j"))
            .unwrap()
            .job
            .task
            .runtime
            .files[0]
            .modified_secs
    });
    assert_eq!(times, [0, 0, 1, 2].map(|it| times[0] + it));
}
