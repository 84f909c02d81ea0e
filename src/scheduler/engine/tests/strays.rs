//! Agents that return with tasks that were declared LOST.

use super::maintenance::{drain, run_all};
use super::updates::{settings, start, version};
use super::world::{World, config, create, key, kill};
use crate::command::AdminCommand;
use crate::command::Command;
use aurora_model::{AgentId, MilliCpus, ScheduleStatus as S, TaskId, TaskState};
use aurora_protocol::driver::DriverEvent;
use aurora_storage::VersionOutcome;
use std::collections::BTreeSet;
use std::time::Duration;

/// A running task of job `j` on agent `a`, which has just disconnected and is slow to stop tasks.
fn disconnected() -> (World, TaskId) {
    let mut world = World::new(1);
    world.agent_up("a");
    world.submit(&create(config("j", |_| {}), 1));
    run_all(&mut world);
    world.agents.get_mut(&AgentId::new("a")).unwrap().stopping = Some(BTreeSet::new());
    world.agent_down("a");
    let task = world.started.keys().next().unwrap().clone();
    (world, task)
}

fn pass_grace(world: &mut World) {
    world.pass(world.options.unreachable_agent_grace);
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Pending, S::Lost]);
}

fn lost() -> (World, TaskId) {
    let (mut world, task) = disconnected();
    pass_grace(&mut world);
    (world, task)
}

fn is_stopping(world: &World, task: &TaskId) -> bool {
    let stopping = &world.agents[&AgentId::new("a")].stopping;
    stopping.as_ref().unwrap().contains(task)
}

fn restart() -> Command {
    Command::RestartShards {
        job: key("j"),
        shards: BTreeSet::from([0]),
        user: "jane".into(),
    }
}

fn assert_kept(mut world: World, task: &TaskId) {
    for _ in 0..2 {
        world.agent_up("a");
        world.run_until_idle();
        assert_eq!(world.statuses(&key("j")), [S::Running]);
        assert_eq!(world.tables().tasks_on_agent(&AgentId::new("a")).count(), 1);
        assert_eq!(world.started.len(), 1);
        assert!(!is_stopping(&world, task));
        world.crash(0);
    }
}

/// Checks that nothing starts until `task` has exited, before and after a failover.
fn assert_stopped_first(mut world: World, task: &TaskId) {
    let started = world.started.len();
    for is_failover in [false, true] {
        if is_failover {
            world.crash(0);
        }
        world.agent_up("a");
        world.run_until_idle();
        world.pass(Duration::from_secs(60));
        world.run_until_idle();
        assert!(is_stopping(&world, task));
        assert_eq!(world.started.len(), started);
    }
    world.report(&AgentId::new("a"), task, TaskState::Killed);
    world.run_until_idle();
    assert_eq!(world.started.len(), started + 1);
}

#[test]
fn healthy_task_is_kept_if_its_replacement_was_never_placed() {
    let (world, task) = lost();
    assert_kept(world, &task);
}

#[test]
fn healthy_task_is_kept_by_a_new_leader() {
    let (mut world, task) = lost();
    world.crash(0);
    assert_kept(world, &task);
}

#[test]
fn kill_that_waits_for_the_log_spares_a_reinstated_task() {
    let (mut world, task) = disconnected();
    world.pass(world.options.unreachable_agent_grace);
    world.turn();
    assert_eq!(world.engine.head.task(&task).unwrap().status, S::Lost);
    assert_kept(world, &task);
}

#[test]
fn task_is_stopped_first_if_a_replacement_ran_elsewhere() {
    let (mut world, task) = lost();
    world.agent_up("b");
    run_all(&mut world);
    world.submit(&drain(&["b"], 0));
    world.run_until_idle();
    assert_stopped_first(world, &task);
}

#[test]
fn task_that_is_not_healthy_yet_is_stopped_first() {
    let (mut world, task) = lost();
    world.report(&AgentId::new("a"), &task, TaskState::Starting);
    assert_stopped_first(world, &task);
}

#[test]
fn task_of_a_recreated_job_is_stopped_first() {
    let (mut world, task) = lost();
    world.submit(&kill("j"));
    world.submit(&create(config("j", |_| {}), 1));
    world.agent_up("a");
    let reasons = world.reasons();
    assert_eq!(reasons, ["Host a is still stopping a lost task"]);
    assert_stopped_first(world, &task);
}

#[test]
fn task_of_an_updated_job_is_stopped_first() {
    let (mut world, task) = lost();
    world.started(&start(version("j", 2), 1, settings(1)));
    world.run_until_idle();
    assert_stopped_first(world, &task);
}

#[test]
fn restart_during_or_after_the_grace_period_is_honored() {
    let (mut world, task) = disconnected();
    world.submit(&restart());
    pass_grace(&mut world);
    assert_stopped_first(world, &task);

    let (mut world, task) = lost();
    world.submit(&restart());
    assert_stopped_first(world, &task);
}

#[test]
fn pruned_task_is_stopped_first() {
    let (mut world, task) = lost();
    let query = Default::default();
    world.submit(&Command::Admin(AdminCommand::PruneTasks { query }));
    assert!(world.tables().task(&task).is_none());
    assert_stopped_first(world, &task);
}

#[test]
fn task_is_not_kept_on_a_drained_host() {
    let (mut world, task) = lost();
    world.submit(&drain(&["a"], 0));
    world.agent_up("a");
    world.run_until_idle();
    assert!(is_stopping(&world, &task));
    assert_eq!(world.statuses(&key("j")), [S::Pending, S::Lost]);
}

#[test]
fn other_jobs_cannot_use_resources_of_stray_tasks() {
    let (mut world, task) = lost();
    world.submit(&kill("j"));
    world.agent_up("a");
    let half = config("k", |it| it.resources.cpus = MilliCpus(1_900));
    world.submit(&create(half, 2));
    world.run_until_idle();
    assert_eq!(world.tables().count(S::Starting), 1);
    assert_stopped_first(world, &task);
}

#[test]
fn result_of_a_lost_run_is_accepted_even_on_a_drained_host() {
    for (state, status, outcome) in [
        (TaskState::Finished, S::Finished, VersionOutcome::Succeeded),
        (TaskState::Failed, S::Failed, VersionOutcome::Failed),
    ] {
        let mut world = World::new(1);
        world.agent_up("a");
        world.submit(&create(
            config("j", |it| (it.is_service, it.max_task_failures) = (false, 1)),
            1,
        ));
        run_all(&mut world);
        world.agent_down("a");
        world.transition_all(TaskState::Running, state);
        pass_grace(&mut world);
        // The replacement goes to a host that is cut off too.
        world.agent_up("b");
        world.pass(Duration::from_secs(60));
        world.turn();
        world.agent_down("b");
        world.pass(world.options.unreachable_agent_grace);
        world.run_until_idle();
        assert_eq!(world.statuses(&key("j")), [S::Pending, S::Lost, S::Lost]);
        world.submit(&drain(&["a"], 0));
        world.agent_up("a");
        world.agent_up("b");
        world.run_until_idle();
        assert_eq!(world.statuses(&key("j")), [S::Lost, status]);
        assert_eq!(world.started.len(), 1);
        let record = world
            .tables()
            .job_record(&key("j"))
            .unwrap()
            .current()
            .outcome;
        assert_eq!(record, outcome);
    }
}

#[test]
fn agent_that_has_just_disconnected_gets_no_task_until_it_is_back() {
    let mut world = World::new(1);
    world.agent_up("a");
    let event = DriverEvent::AgentDisconnected(AgentId::new("a"));
    world.engine.handle_driver(world.now, event);
    world.submit(&create(config("j", |_| {}), 1));
    world.pass(Duration::from_secs(5));
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Pending]);
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.statuses(&key("j")), [S::Starting]);
}
