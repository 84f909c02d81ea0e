//! Tests of the behavior that deploys rely on: missing role users, forecasts, and penalties during a rollback.

use super::updates::{change, settings, start, version, with_job};
use super::world::{World, config, create, key, kill, total};
use crate::command::UpdateChange;
use aurora_model::{
    AgentId, AgentSession, Cause, PortRange, Ports, ScheduleStatus as S, TaskConfig, TaskState,
    UpdateStatus,
};
use aurora_protocol::driver::{AgentOffer, DriverEvent};
use aurora_storage::ReplyCode;
use aurora_testkit::agents;
use std::time::Duration;

impl World {
    /// Reconnects an agent with or without the test jobs' user. Orders in flight are dropped.
    fn set_user(&mut self, host: &str, exists: bool) {
        self.agent_down(host);
        let agent = self.agents.get_mut(&AgentId::new(host)).unwrap();
        let role = key("j").role().to_owned();
        agent.profile.missing_users = (!exists).then_some(role).into_iter().collect();
        self.agent_up(host);
    }

    /// Runs the engine without delivering orders.
    fn place(&mut self) {
        for _ in 0..5 {
            self.pass(Duration::from_millis(10));
            self.turn();
            self.learn();
        }
    }

    pub(super) fn will_place(&mut self, name: &str) -> bool {
        self.turn();
        let (tables, job) = (self.tables(), key(name));
        let task = tables.active_instance(&job, 0).unwrap();
        assert_eq!(task.status, S::Pending);
        self.engine.view().forecast.unwrap().will_place(task)
    }
}

/// A task that needs most of a host.
fn large(name: &str, priority: i32) -> TaskConfig {
    config(name, |it| {
        it.resources.ram_mb = total().ram_mb * 3 / 4;
        it.priority = priority;
    })
}

#[test]
fn port_withdrawn_before_the_launch_does_not_fail_the_update() {
    let mut world = World::new(1);
    world.agent_up("a");
    let mut task = version("j", 1);
    task.port_names.insert("http".to_owned());
    task.resources.ports = 1;
    let update = world.started(&start(task, 1, settings(1)));
    world.place();
    world.agent_down("a");
    let (first, last) = (200, 200);
    let offer = AgentOffer {
        session: AgentSession(world.agents[&AgentId::new("a")].session),
        total: total(),
        ports: Ports(vec![PortRange { first, last }]),
        ..agents::offer(AgentId::new("a"), "a")
    };
    let tasks = Vec::new();
    let event = DriverEvent::AgentUp { offer, tasks };
    world.engine.handle_driver(world.now, event);
    world.place();
    assert_eq!(world.state(&update), UpdateStatus::RollingForward);
    let tables = world.tables();
    let replacement = tables.active_instance(&key("j"), 0).unwrap();
    assert_eq!(replacement.ports["http"], 200);
    let lost = tables.task(replacement.ancestor.as_ref().unwrap()).unwrap();
    assert_eq!(lost.events.last().unwrap().cause, Some(Cause::PortConflict));
}

#[test]
fn missing_user_moves_the_task_without_failing_the_update() {
    let mut world = World::new(1);
    world.agent_up("a");
    let update = world.started(&start(version("j", 1), 1, settings(1)));
    world.place();
    assert_eq!(world.statuses(&key("j")), [S::Assigned]);
    world.set_user("a", false);
    world.run_until_idle();
    assert_eq!(world.state(&update), UpdateStatus::RollingForward);
    let reasons = world.reasons();
    assert!(
        reasons.len() == 1 && reasons[0].contains("on a: run \"sudo useradd"),
        "{reasons:?}"
    );
    let (tables, job) = (world.tables(), key("j"));
    let skipped = tables
        .tasks_of_job(&job)
        .find(|it| it.status == S::Lost)
        .unwrap();
    assert_eq!(
        skipped.events.last().unwrap().cause,
        Some(Cause::MissingUser)
    );
    // A new leader recounts the failures.
    world.crash(0);
    world.agent_up("a");
    world.run_until_idle();
    assert!(!world.will_place("j"));
    world.set_user("a", true);
    world.run_all();
    world.pass(Duration::from_secs(20));
    world.run_until_idle();
    assert_eq!(world.state(&update), UpdateStatus::RolledForward);
}

#[test]
fn stopping_tasks_and_preemption_are_temporary_reasons() {
    let mut world = World::new(1);
    world.agent_up("a");
    world.submit(&create(large("old", 0), 1));
    world.run_all();
    world.submit(&create(large("equal", 0), 1));
    world.submit(&create(large("urgent", 1), 1));
    assert!(!world.will_place("equal"));
    assert!(world.will_place("urgent"));
    world.submit(&kill("old"));
    assert!(world.will_place("equal"));
}

#[test]
fn disconnected_agent_is_a_temporary_reason_until_timeout() {
    let mut world = with_job(1);
    world.agent_up("b");
    world.pass(Duration::from_secs(60));
    world.agent_down("a");
    world.agent_down("b");
    world.submit(&create(large("new", 0), 1));
    assert!(world.will_place("new"));
    world.pass(Duration::from_secs(31));
    assert!(!world.will_place("new"));
    world.crash(0);
    assert!(world.will_place("new"));
}

#[test]
fn dry_run_rejects_the_same_jobs_as_submission() {
    let world = with_job(1);
    let forecast = world.engine.view().forecast.unwrap();
    let code = |command| forecast.dry_run(world.now, &world.tables(), &command).code;
    assert_eq!(code(create(version("k", 0), 1)), ReplyCode::Ok);
    assert_ne!(code(create(version("k", 0), 1_000_000)), ReplyCode::Ok);
    assert_ne!(code(create(version("j", 0), 1)), ReplyCode::Ok);
}

#[test]
fn rollback_ignores_an_earlier_penalty() {
    let mut world = with_job(2);
    let job = key("j");
    for _ in 0..2 {
        world.run_all();
        let task = world.tables().active_instance(&job, 1).cloned().unwrap();
        world.report(&AgentId::new("a"), &task.id, TaskState::Failed);
        world.run_until_idle();
    }
    let status = |world: &World| world.tables().active_instance(&job, 1).unwrap().status;
    assert_eq!(status(&world), S::Throttled);
    let update = world.started(&start(version("j", 1), 2, settings(1)));
    world.run_all();
    world.submit(&change(&update, UpdateChange::Rollback));
    world.place();
    assert_ne!(status(&world), S::Throttled);
}
