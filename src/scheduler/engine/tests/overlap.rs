//! Updates that start each new task before they stop the old one.

use super::maintenance::drain;
use super::readiness::exposed;
use super::updates::{change, settings, start};
use super::world::{World, create, key};
use crate::command::{AdminCommand, Command, UpdateChange};
use aurora_model::{
    AgentId, Attribute, Capability, Constraint, ConstraintKind, DataDirectory, JobKey, MilliCpus,
    Resources, ScheduleStatus as T, ScheduledTask, TaskConfig, TaskId, TaskState,
    UpdateFailureCause, UpdateKey, UpdateSettings, UpdateStatus as S, UpdateStrategy,
};
use aurora_protocol::driver::DriverEvent;
use aurora_protocol::routes::BlockedPort;
use aurora_storage::Tables;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const OLD: i32 = 0;
const NEW: i32 = 1;

/// A service with one instance on host `a`, and an update of it.
struct Rollout {
    world: World,
    update: UpdateKey,
    old: TaskId,
    backends: Vec<TaskId>,
}

/// Returns a configuration whose priority is its version.
fn web(version: i32, cpus: i64) -> TaskConfig {
    let mut config = exposed(8000, version);
    config.resources.cpus = MilliCpus(cpus);
    config
}

fn other_job(cpus: i64) -> TaskConfig {
    let mut config = web(9, cpus);
    (config.job, config.runtime.expose) = (key("other"), Vec::new());
    config
}

fn add_host(world: &mut World, name: &str) {
    let agent = world.agents.entry(AgentId::new(name)).or_default();
    let capabilities = [Capability::Runtime];
    agent.profile.capabilities = capabilities.into_iter().collect();
    agent.attributes = vec![Attribute {
        name: "host".to_owned(),
        values: BTreeSet::from([name.to_owned()]),
    }];
    world.agent_up(name);
}

impl Rollout {
    fn with_room() -> Self {
        Self::of(web(OLD, 500), web(NEW, 500), |_| {})
    }

    fn of(old: TaskConfig, new: TaskConfig, prepare: impl FnOnce(&mut World)) -> Self {
        Self::with_settings(old, new, prepare, settings(1))
    }

    fn guarded(new: TaskConfig, max_failed_instances: i32) -> Self {
        let settings = UpdateSettings {
            guarded: Some(true),
            max_failed_instances,
            ..settings(1)
        };
        Self::with_settings(web(OLD, 500), new, |_| {}, settings)
    }

    fn with_settings(
        old: TaskConfig,
        new: TaskConfig,
        prepare: impl FnOnce(&mut World),
        settings: UpdateSettings,
    ) -> Self {
        let mut world = World::new(1);
        add_host(&mut world, "a");
        prepare(&mut world);
        world.submit(&create(old, 1));
        world.run_all();
        world.pass(Duration::from_secs(60));
        let old = world.tables().active_instance(&key("web"), 0).cloned();
        let settings = UpdateSettings {
            overlap: true,
            ..settings
        };
        let update = world.started(&start(new, 1, settings));
        let mut rollout = Self {
            world,
            update,
            old: old.unwrap().id.clone(),
            backends: Vec::new(),
        };
        rollout.wait(0);
        rollout
    }

    /// Lets at least `secs` pass.
    fn wait(&mut self, secs: u64) {
        self.world.pass(Duration::from_secs(secs));
        self.world.run_until_idle();
        if let Some(table) = self.world.engine.poll_routes() {
            let backends = table.routes.iter().flat_map(|route| &route.backends);
            self.backends = backends.map(|it| it.task.clone()).collect();
        }
    }

    /// The version and state of the active tasks, starting with the one that represents the instance.
    fn tasks(&self) -> Vec<(i32, T)> {
        let (tables, job) = (self.world.tables(), key("web"));
        let active = tables.tasks_of_job(&job).filter(|it| it.status.is_active());
        active.map(|it| (it.config.priority, it.status)).collect()
    }

    fn replacement(&self) -> Arc<ScheduledTask> {
        let tables = self.world.tables();
        tables.secondary_tasks(&key("web")).next().cloned().unwrap()
    }

    fn report(&mut self, task: &TaskId, state: TaskState) {
        let agent = self.world.tables().task(task).unwrap().agent.clone();
        self.world.report(&agent.unwrap(), task, state);
        self.wait(0);
    }

    fn start_replacement(&mut self) -> TaskId {
        let new = self.replacement().id.clone();
        self.report(&new, TaskState::Running);
        new
    }

    fn change(&mut self, to: UpdateChange) {
        self.world.submit(&change(&self.update, to));
        self.wait(0);
    }

    fn state(&self) -> S {
        self.world.state(&self.update)
    }

    #[track_caller]
    fn assert_old_task_is_untouched(&self) {
        let tables = self.world.tables();
        let old = tables.active_instance(&key("web"), 0).unwrap();
        assert_eq!((&old.id, old.status), (&self.old, T::Running));
        assert_eq!(self.backends, std::slice::from_ref(&self.old));
    }
}

/// Checks that an instance has at most one replacement, and only while an update with `overlap` is active.
pub(super) fn check_secondary_tasks(tables: &Tables, job: &JobKey) {
    let update = tables.updates().active_of(job);
    let is_allowed = update.is_some_and(|it| it.update().settings.overlap);
    let mut instances = BTreeSet::new();
    for task in tables
        .secondary_tasks(job)
        .filter(|it| it.status != T::Killing)
    {
        assert!(is_allowed && instances.insert(task.instance), "{task:?}");
        assert!(tables.active_instance(job, task.instance).is_some());
    }
    let active = tables.tasks_of_job(job).filter(|it| it.status.is_active());
    let primary = active.filter(|it| !it.is_secondary).count();
    assert_eq!(primary, tables.active_tasks_of_job(job).count());
}

#[test]
fn traffic_moves_after_the_watch_and_update_awaits_the_old_task() {
    let mut rollout = Rollout::with_room();
    assert_eq!(rollout.tasks(), [(OLD, T::Running), (NEW, T::Starting)]);
    let new = rollout.start_replacement();
    rollout.wait(10);
    rollout.assert_old_task_is_untouched();

    let agent = rollout.world.agents.values_mut().next().unwrap();
    agent.stopping = Some(BTreeSet::new());
    rollout.wait(10);
    assert_eq!(rollout.tasks(), [(NEW, T::Running), (OLD, T::Killing)]);
    assert_eq!(rollout.backends, [new]);
    assert_eq!(rollout.state(), S::RollingForward);
    rollout.report(&rollout.old.clone(), TaskState::Killed);
    assert_eq!(rollout.tasks(), [(NEW, T::Running)]);
    assert_eq!(rollout.state(), S::RolledForward);
}

#[test]
fn failed_replacement_rolls_back_without_touching_the_old_task() {
    for has_run in [false, true] {
        let mut rollout = Rollout::with_room();
        let new = rollout.replacement().id.clone();
        if has_run {
            rollout.start_replacement();
        }
        rollout.report(&new, TaskState::Failed);
        assert_eq!(rollout.state(), S::RolledBack);
        assert_eq!(rollout.tasks().len(), 1);
        rollout.assert_old_task_is_untouched();
    }
}

#[test]
fn deadline_applies_to_the_replacement() {
    use UpdateFailureCause::{NotReady, Unplaceable};
    for (cpus, cause) in [(500, NotReady), (5_000, Unplaceable)] {
        let mut rollout = Rollout::guarded(web(NEW, cpus), 0);
        rollout.wait(300);
        assert_eq!(rollout.state(), S::RolledBack);
        let record = rollout.world.record(&rollout.update);
        let failure = record.events().iter().find_map(|it| it.failure.as_ref());
        assert_eq!(failure.map(|it| it.cause), Some(cause));
        assert_eq!(rollout.tasks().len(), 1);
        rollout.assert_old_task_is_untouched();
    }
}

#[test]
fn tolerated_failure_leaves_the_old_task() {
    let mut rollout = Rollout::guarded(web(NEW, 500), 1);
    rollout.wait(300);
    assert_eq!(rollout.state(), S::RolledForward);
    assert_eq!(rollout.tasks(), [(OLD, T::Running)]);
}

#[test]
fn rollback_fails_if_the_previous_version_fits_nowhere() {
    let old = web(OLD, 3_000);
    let settings = UpdateSettings {
        guarded: Some(true),
        ..settings(1)
    };
    let mut rollout = Rollout::with_settings(old, web(NEW, 500), |_| {}, settings);
    rollout.start_replacement();
    let agent = rollout.world.agents.values_mut().next().unwrap();
    agent.stopping = Some(BTreeSet::new());
    rollout.wait(20);
    rollout.change(UpdateChange::Pause);
    rollout.report(&rollout.old.clone(), TaskState::Killed);
    let agent = rollout.world.agents.values_mut().next().unwrap();
    agent.profile.missing_users.insert("role".into());
    rollout.world.agent_up("a");
    rollout.change(UpdateChange::Rollback);
    rollout.wait(10);
    assert_eq!(rollout.state(), S::Failed);
    assert_eq!(rollout.tasks(), [(NEW, T::Running)]);
}

#[test]
fn replacement_that_fails_its_checks_does_not_take_over() {
    let mut rollout = Rollout::with_room();
    let new = rollout.start_replacement();
    let mut report = rollout.world.agents[&AgentId::new("a")].tasks[&new].clone();
    (report.sequence, report.is_unready) = (report.sequence + 1, true);
    rollout.world.deliver_report(report.clone());
    rollout.wait(0);
    rollout.wait(30);
    rollout.assert_old_task_is_untouched();
    (report.sequence, report.is_unready) = (report.sequence + 1, false);
    rollout.world.deliver_report(report);
    rollout.wait(0);
    assert_eq!(rollout.backends, [new]);
}

#[test]
fn abort_and_rollback_kill_the_replacement() {
    for (to, is_paused) in [UpdateChange::Abort, UpdateChange::Rollback]
        .into_iter()
        .flat_map(|to| [(to, false), (to, true)])
    {
        let mut rollout = Rollout::with_room();
        rollout.start_replacement();
        if is_paused {
            rollout.change(UpdateChange::Pause);
        }
        rollout.change(to);
        assert_eq!(rollout.tasks().len(), 1, "{to:?}");
        assert!(!rollout.state().is_active());
        rollout.assert_old_task_is_untouched();
    }
}

#[test]
fn pause_delays_the_handover() {
    let mut rollout = Rollout::with_room();
    let new = rollout.start_replacement();
    rollout.change(UpdateChange::Pause);
    rollout.wait(60);
    rollout.assert_old_task_is_untouched();
    rollout.change(UpdateChange::Resume);
    assert_eq!(rollout.backends, [new]);
}

#[test]
fn rollback_after_the_handover_overlaps_without_a_watch() {
    let mut rollout = Rollout::with_room();
    rollout.start_replacement();
    let agent = rollout.world.agents.values_mut().next().unwrap();
    agent.stopping = Some(BTreeSet::new());
    rollout.wait(20);
    rollout.change(UpdateChange::Rollback);
    rollout.report(&rollout.old.clone(), TaskState::Killed);
    assert_eq!(rollout.tasks(), [(NEW, T::Running), (OLD, T::Starting)]);
    let restored = rollout.start_replacement();
    assert_eq!(rollout.backends, [restored]);
}

#[test]
fn new_leader_continues_with_the_same_replacement() {
    let mut rollout = Rollout::with_room();
    let new = rollout.start_replacement();
    rollout.world.engine.begin_snapshot();
    rollout.wait(0);
    rollout.world.crash(0);
    rollout.wait(20);
    let tasks = rollout.tasks();
    assert_eq!(tasks, [(OLD, T::Running), (NEW, T::Running)], "no agent");
    rollout.world.agent_up("a");
    rollout.wait(0);
    assert_eq!(rollout.backends, [new]);
    assert_eq!(rollout.state(), S::RolledForward);
}

#[test]
fn old_task_that_dies_is_restarted_until_the_replacement_runs() {
    let mut rollout = Rollout::with_room();
    rollout.report(&rollout.old.clone(), TaskState::Failed);
    assert_eq!(rollout.tasks(), [(OLD, T::Starting), (NEW, T::Starting)]);
    let new = rollout.start_replacement();
    assert_eq!(rollout.tasks(), [(NEW, T::Running)]);
    assert_eq!(rollout.backends, [new]);
    assert_eq!(rollout.state(), S::RollingForward, "the watch continues");
}

#[test]
fn old_task_is_restarted_after_both_were_lost_with_their_host() {
    let settings = UpdateSettings {
        max_per_instance_failures: 1,
        ..settings(1)
    };
    let mut rollout = Rollout::with_settings(web(OLD, 500), web(NEW, 500), |_| {}, settings);
    rollout.world.agent_down("a");
    (0..10).for_each(|_| rollout.wait(60));
    assert_eq!(rollout.tasks(), [(OLD, T::Pending), (NEW, T::Pending)]);
    rollout.world.pass(Duration::from_secs(1));
    add_host(&mut rollout.world, "b");
    rollout.wait(0);
    assert_eq!(rollout.tasks(), [(OLD, T::Starting), (NEW, T::Starting)]);
}

#[test]
fn replacement_that_waited_for_a_host_is_placed_before_the_old_task_stops() {
    let mut world = World::new(1);
    add_host(&mut world, "a");
    world.submit(&create(web(OLD, 500), 1));
    world.run_all();
    world.agent_down("a");
    let settings = UpdateSettings {
        overlap: true,
        ..settings(1)
    };
    world.started(&start(web(NEW, 500), 1, settings));
    world.pass(Duration::from_secs(60));
    world.run_until_idle();
    world.pass(Duration::from_secs(1));
    world.agent_up("a");
    world.run_until_idle();
    assert_eq!(world.statuses(&key("web")), [T::Running, T::Starting]);
}

#[test]
fn drain_moves_both_tasks() {
    let mut rollout = Rollout::with_room();
    add_host(&mut rollout.world, "b");
    rollout.world.submit(&drain(&["a"], 0));
    for _ in 0..4 {
        rollout.world.run_all();
        assert!(rollout.tasks().len() <= 2, "{:?}", rollout.tasks());
        rollout.wait(60);
    }
    assert_eq!(rollout.tasks(), [(NEW, T::Running)]);
    assert_eq!(rollout.state(), S::RolledForward);
}

#[test]
fn old_task_stops_first_if_it_is_in_the_way() {
    let changed = |change: fn(&mut TaskConfig)| {
        [OLD, NEW].map(|version| {
            let mut config = web(version, 500);
            change(&mut config);
            config
        })
    };
    let cases = [
        changed(|it| it.resources.cpus = MilliCpus(2_500)),
        changed(|it| it.runtime.expose[0].target = Some(80)),
        changed(|it| (it.production, it.tier) = (true, Some("preferred".into()))),
        changed(|it| {
            let (name, kind) = ("host".to_owned(), ConstraintKind::Limit(1));
            it.constraints.insert(Constraint { name, kind });
        }),
    ];
    for (case, [old, new]) in cases.into_iter().enumerate() {
        let quota = old.resources;
        let mut rollout = Rollout::of(old, new, |world| set_quota(world, quota));
        rollout.wait(0);
        assert_eq!(rollout.tasks(), [(NEW, T::Starting)], "case {case}");
    }
}

#[test]
fn old_task_that_makes_room_keeps_its_route_on_an_unreachable_host() {
    let mut rollout = Rollout::of(web(OLD, 2_500), web(NEW, 2_500), |world| {
        world.agents.values_mut().next().unwrap().stopping = Some(BTreeSet::new());
    });
    rollout.wait(2);
    assert_eq!(rollout.tasks(), [(NEW, T::Pending), (OLD, T::Killing)]);
    rollout.world.agent_down("a");
    rollout.wait(0);
    assert_eq!(rollout.backends, [rollout.old]);
}

#[test]
fn down_instance_waits_for_the_room_that_a_replacement_took() {
    let mut world = World::new(1);
    add_host(&mut world, "a");
    world.submit(&create(web(OLD, 1_500), 2));
    world.run_all();
    let down = world.tables().active_instance(&key("web"), 1).cloned();
    world.report(&AgentId::new("a"), &down.unwrap().id, TaskState::Failed);
    world.run_until_idle();
    let settings = UpdateSettings {
        guarded: Some(true),
        overlap: true,
        ..settings(2)
    };
    // With a higher priority, the new task could preempt.
    let update = world.started(&start(web(OLD, 1_600), 2, settings));
    for _ in 0..60 {
        world.run_all();
        world.pass(Duration::from_secs(1));
    }
    assert_eq!(world.state(&update), S::RolledForward);
}

#[test]
fn task_makes_room_only_when_the_current_batch_allows_it() {
    let mut world = World::new(1);
    add_host(&mut world, "a");
    world.submit(&create(web(OLD, 1_200), 3));
    world.run_all();
    world.run_all();
    let member = |world: &World, instance| {
        world
            .tables()
            .active_instance(&key("web"), instance)
            .cloned()
            .unwrap()
    };
    let settings = UpdateSettings {
        guarded: Some(true),
        progress_deadline_secs: Some(100),
        overlap: true,
        strategy: UpdateStrategy::VariableBatch {
            group_sizes: vec![1, 5],
            autopause: false,
        },
        ..settings(1)
    };
    let (old, other) = (member(&world, 0), member(&world, 2));
    let update = world.started(&start(web(OLD, 1_300), 3, settings));
    world.turn();
    world.set_task_unready(&other, true);
    for _ in 0..10 {
        world.skip(1);
    }
    assert_eq!(member(&world, 0), old);
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
}

#[test]
fn service_does_not_move_to_a_port_that_no_host_can_open() {
    for (blocked, end) in [(8020, S::RolledBack), (8021, S::RolledForward)] {
        let mut new = web(NEW, 500);
        new.runtime.expose[0].port = 8020;
        let mut world = World::new(1);
        add_host(&mut world, "a");
        world.submit(&create(web(OLD, 500), 1));
        world.run_all();
        let update = world.started(&start(new, 1, super::guarded_updates::guarded(1)));
        world.turn();
        let (agent, reason) = (AgentId::new("a"), "in use".to_owned());
        let ports = vec![BlockedPort {
            is_open: false,
            port: blocked,
            reason,
        }];
        world
            .engine
            .handle_driver(world.now, DriverEvent::BlockedPorts { agent, ports });
        assert_eq!(world.conclude(&update).0, end);
        let is_kept = world.tables().tasks_of_job(&key("web")).count() == 1;
        let message = world.record(&update).events()[1].message.clone();
        let names_port =
            message.is_some_and(|it| it.contains("port 8020, on which no host can listen"));
        assert_eq!([is_kept, names_port], [end == S::RolledBack; 2]);
    }
}

fn set_quota(world: &mut World, quota: Resources) {
    let role = "role".to_owned();
    world.submit(&Command::Admin(AdminCommand::SetQuota { role, quota }));
}

#[test]
fn task_with_data_stops_first() {
    let mut new = web(NEW, 500);
    let (name, path) = ("db".to_owned(), None);
    new.runtime.data = vec![DataDirectory {
        name,
        path,
        of: None,
        link: None,
    }];
    let rollout = Rollout::of(web(OLD, 500), new, |_| {});
    assert!(matches!(rollout.tasks()[..], [(NEW, _)]));
}

#[test]
fn old_task_keeps_running_if_stopping_it_would_not_help() {
    let mut rollout = Rollout::of(web(OLD, 500), web(NEW, 3_000), |world| {
        world.submit(&create(other_job(2_000), 1));
    });
    for _ in 0..5 {
        rollout.wait(120);
    }
    assert_eq!(rollout.tasks(), [(OLD, T::Running), (NEW, T::Pending)]);
    rollout.assert_old_task_is_untouched();
}

#[test]
fn replacement_does_not_preempt() {
    // Only the old task itself could be a victim, since it has the lower priority.
    let mut world = World::with(1, |options| {
        options.preemption_delay = Duration::ZERO;
        options.preemption_interval = Duration::from_millis(100);
        options.preemption_initial_delay = Some(Duration::ZERO);
    });
    add_host(&mut world, "a");
    world.submit(&create(web(OLD, 2_500), 1));
    world.run_all();
    let settings = UpdateSettings {
        overlap: true,
        ..settings(1)
    };
    world.started(&start(web(NEW, 2_500), 1, settings));
    world.run_all();
    let mut changed = world.changes.iter().flat_map(|it| &it.after);
    assert!(changed.all(|task| task.status != T::Preempting));
}
