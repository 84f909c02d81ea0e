//! Tests of updates, kills and restarts while hosts are partitioned, drained or reconnecting.

use super::updates::{change, settings, start, version};
use super::world::{World, config, create, key, kill};
use crate::command::AdminCommand;
use crate::command::Command;
use crate::command::UpdateChange;
use aurora_model::{
    AgentId, Attribute, JobUpdate, PartitionPolicy, ScheduleStatus as S, TaskConfig, TaskId,
    TaskState, UpdateStatus as U,
};
use std::collections::BTreeSet;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Creates a world with these hosts and a running job.
fn running(hosts: &[&str], config: TaskConfig, instances: u32) -> World {
    let mut world = World::new(21);
    for name in hosts {
        world.agent_up(name);
    }
    world.command(None, &create(config, instances));
    world.run_all();
    let up = vec![S::Running; instances as usize];
    assert_eq!(world.statuses(&key("j")), up);
    world
}

/// Returns the agent and id of the job's only active task.
fn placement(world: &World) -> (AgentId, TaskId) {
    let tables = world.tables();
    let job = key("j");
    let mut tasks = tables.active_tasks_of_job(&job);
    let task = tasks.next().unwrap();
    (task.agent.clone().unwrap(), task.id.clone())
}

fn active(world: &World) -> Vec<S> {
    let tables = world.tables();
    let job = key("j");
    let tasks = tables.active_tasks_of_job(&job);
    tasks.map(|task| task.status).collect()
}

/// Advances time until an update can complete.
fn end(world: &mut World) {
    for _ in 0..6 {
        world.run_all();
        world.pass(Duration::from_secs(30));
        world.turn();
    }
    world.run_until_idle();
}

/// Drains a host immediately, ignoring SLA policies.
fn drain(world: &mut World, host: &str) {
    let drain = AdminCommand::DrainHosts {
        hosts: BTreeSet::from([host.to_owned()]),
        default_policy: aurora_model::SlaPolicy::Percentage {
            milli_percent: 0,
            duration_secs: 0,
        },
        timeout_secs: 0,
    };
    world.command(None, &Command::Admin(drain));
}

#[test]
fn lost_and_failed_tasks_are_counted_once() {
    let mut world = World::new(20);
    let racked = world.agents.entry(AgentId::new("a")).or_default();
    racked.attributes = vec![Attribute {
        name: "rack".into(),
        values: BTreeSet::from(["r*1".to_owned()]),
    }];
    world.agent_up("a");
    world.command(None, &create(config("j", |_| {}), 1));
    world.run_all();
    let (_, task) = placement(&world);
    let lose = AdminCommand::ForceTaskState {
        task,
        status: S::Lost,
        user: "jane".to_owned(),
    };
    world.command(None, &Command::Admin(lose));
    world.run_all();
    assert_eq!(world.engine.view().counters["tasks_LOST_role/prod/j"], 1);
    assert_eq!(world.engine.counted("tasks_lost_rack_r_1"), 1);
    world.transition_all(TaskState::Running, TaskState::Failed);
    world.run_all();
    assert_eq!(world.engine.view().counters["tasks_FAILED_role/prod/j"], 1);
    // Via PARTITIONED: a restarting task that becomes partitioned is lost in the same step.
    world.pass(20 * MINUTE);
    world.run_all();
    let (_, task) = placement(&world);
    for status in [S::Restarting, S::Partitioned] {
        let force = AdminCommand::ForceTaskState {
            task: task.clone(),
            status,
            user: "jane".to_owned(),
        };
        world.command(None, &Command::Admin(force));
    }
    world.run_until_idle();
    assert_eq!(world.engine.view().counters["tasks_LOST_role/prod/j"], 2);
}

#[test]
fn update_waits_until_partitioned_host_returns_or_is_lost() {
    let may_move = |reschedule| {
        config("j", |c| {
            c.partition_policy = Some(PartitionPolicy {
                reschedule,
                delay_secs: 600,
            });
        })
    };
    let newer = |reschedule| TaskConfig {
        priority: 7,
        ..may_move(reschedule)
    };
    for comes_back in [true, false] {
        let mut world = running(&["a", "b"], may_move(true), 1);
        world.pass(MINUTE);
        let update = world.started(&start(newer(true), 1, settings(1)));
        world.run_all();
        assert_eq!(world.state(&update), U::RollingForward);
        let (agent, cut_off) = placement(&world);
        world.agent_down(agent.as_str());
        world.pass(2 * MINUTE);
        world.turn();
        world.run_until_idle();
        assert_eq!(active(&world), [S::Partitioned]);
        assert_eq!(world.state(&update), U::RollingForward);
        if comes_back {
            world.agent_up(agent.as_str());
        } else {
            world.pass(11 * MINUTE);
            world.turn();
        }
        end(&mut world);
        // A lost task counts as an instance failure, and none is tolerated here.
        let expected = if comes_back {
            U::RolledForward
        } else {
            U::RolledBack
        };
        assert_eq!(world.state(&update), expected);
        assert_eq!(active(&world), [S::Running]);
        let (_, now) = placement(&world);
        assert_eq!(now == cut_off, comes_back);
        // The lost task must not keep running on its old host.
        world.agent_up(agent.as_str());
        world.run_all();
        let alive = world.agents.values().flat_map(|agent| agent.tasks.values());
        let alive = alive.filter(|report| !report.state.is_terminal()).count();
        assert_eq!(alive, 1);
    }
}

/// Disconnects an agent until its tasks count as partitioned.
fn cut_off(world: &mut World, agent: &AgentId) {
    world.agent_down(agent.as_str());
    world.pass(2 * MINUTE);
    world.turn();
}

/// Whether the agent still runs the task.
fn runs(world: &World, agent: &AgentId, task: &TaskId) -> bool {
    let report = world.agents[agent].tasks.get(task);
    report.is_some_and(|report| !report.state.is_terminal())
}

#[test]
fn update_replaces_partitioned_instance_immediately() {
    // This holds even if the partition policy forbids rescheduling.
    let stays = config("j", |c| {
        c.partition_policy = Some(PartitionPolicy {
            reschedule: false,
            delay_secs: 0,
        });
    });
    let newer = TaskConfig {
        priority: 7,
        ..stays.clone()
    };
    let mut world = running(&["a", "b"], stays, 1);
    let (agent, old) = placement(&world);
    cut_off(&mut world, &agent);
    world.run_until_idle();
    assert_eq!(active(&world), [S::Partitioned]);
    let update = world.started(&start(newer, 1, settings(1)));
    end(&mut world);
    assert_eq!(world.state(&update), U::RolledForward);
    let tables = world.tables();
    let lost = tables.task(&old).unwrap();
    assert_eq!(lost.status, S::Lost);
    let reason = "Action performed on partitioned task, marking as LOST.";
    assert_eq!(lost.events.last().unwrap().message.as_deref(), Some(reason));
    world.agent_up(agent.as_str());
    world.run_all();
    assert!(!runs(&world, &agent, &old));
    assert_eq!(active(&world), [S::Running]);
}

#[test]
fn update_recreates_a_job_that_is_being_killed() {
    let mut world = running(&["a"], version("j", 0), 3);
    world.command(None, &kill("j"));
    world.learn();
    assert_eq!(active(&world), [S::Killing; 3]);
    let update = world.started(&start(version("j", 1), 3, settings(3)));
    end(&mut world);
    assert_eq!(world.state(&update), U::RolledForward);
    assert_eq!(active(&world), [S::Running; 3]);
    assert!(kills_of_updates(&world, &world.record(&update).update().clone()).is_empty());
}

/// The tasks that an update has killed.
fn kills_of_updates(world: &World, update: &JobUpdate) -> Vec<TaskId> {
    let reason = format!("Killed for job update {}", update.key.id);
    let tables = world.tables();
    let job = key("j");
    let tasks = tables.tasks_of_job(&job);
    let killed = tasks.filter(|task| {
        let mut events = task.events.iter();
        events.any(|event| event.message.as_deref() == Some(&reason))
    });
    killed.map(|task| task.id.clone()).collect()
}

#[test]
fn reconnecting_agent_must_kill_replaced_tasks() {
    let mut world = running(&["a", "b"], config("j", |_| {}), 1);
    let (agent, old) = placement(&world);
    cut_off(&mut world, &agent);
    world.run_all();
    // Without a policy, the task is immediately lost and rescheduled.
    assert_eq!(active(&world), [S::Running]);
    assert!(placement(&world).0 != agent);
    // The agent stays disconnected until the task has been pruned.
    world.pass(Duration::from_secs(8 * 24 * 3_600));
    world.turn();
    world.run_until_idle();
    assert!(world.tables().task(&old).is_none());
    // The agent kept running throughout, and last connected to a previous leader.
    world.crash(0);
    world.agent_up(agent.as_str());
    world.run_all();
    assert!(!runs(&world, &agent, &old));
    assert_eq!(active(&world), [S::Running]);
    assert_eq!(world.started[&old].len(), 1);
}

#[test]
fn restarts_during_a_drain_lose_no_instance() {
    let mut world = running(&["a"], config("j", |_| {}), 4);
    world.agent_up("b");
    drain(&mut world, "a");
    world.turn();
    for _ in 0..3 {
        let restart = Command::RestartShards {
            job: key("j"),
            shards: BTreeSet::from([0, 1, 2, 3]),
            user: "jane".to_owned(),
        };
        world.command(None, &restart);
        world.learn();
        world.deliver();
    }
    end(&mut world);
    assert_eq!(active(&world), [S::Running; 4]);
    let tables = world.tables();
    assert_eq!(
        tables.host("a").unwrap().mode,
        aurora_model::MaintenanceMode::Drained
    );
    let job = key("j");
    let tasks = tables.active_tasks_of_job(&job);
    let instances: BTreeSet<u32> = tasks.map(|task| task.instance).collect();
    assert_eq!(instances.len(), 4);
}

#[test]
fn abort_during_a_drain_still_reschedules_drained_tasks() {
    let mut world = running(&["a", "b"], version("j", 0), 4);
    world.pass(MINUTE);
    let update = world.started(&start(version("j", 1), 4, settings(2)));
    world.run_until_idle();
    drain(&mut world, "a");
    world.learn();
    let reply = world.submit(&change(&update, UpdateChange::Abort));
    assert!(reply.messages.is_empty(), "{reply:?}");
    end(&mut world);
    assert_eq!(world.state(&update), U::Aborted);
    assert_eq!(active(&world), [S::Running; 4]);
}
