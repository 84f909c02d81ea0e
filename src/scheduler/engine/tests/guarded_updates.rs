//! Guarded updates and progress deadlines. The scheduler simulation combines these rules with random faults.

use super::updates::{change, settings, start, version, with_job};
use super::world::{World, create, key};
use crate::command::{Command, JobAction, JobCommand, UpdateChange};
use aurora_model::{
    AgentId, AgentState, Capability, DataDirectory, MilliCpus, ScheduleStatus as T, ScheduledTask,
    TaskConfig, TaskState, UpdateFailureCause as Cause, UpdateKey, UpdateSettings,
    UpdateStatus as S, UpdateStrategy,
};
use aurora_protocol::driver::DriverEvent;
use std::sync::Arc;
use std::time::Duration;

pub(super) fn guarded(batch_size: i32) -> UpdateSettings {
    UpdateSettings {
        guarded: Some(true),
        progress_deadline_secs: Some(100),
        ..settings(batch_size)
    }
}

pub(super) fn with_data(number: i64) -> TaskConfig {
    let mut config = version("j", number);
    // One instance per host.
    config.resources.ram_mb = 3_000;
    let (name, path) = ("d".to_owned(), None);
    config.runtime.data = vec![DataDirectory {
        name,
        path,
        of: None,
        link: None,
    }];
    config
}

impl World {
    /// Returns a world in which version 0 of a job with data runs on three hosts.
    pub(super) fn with_quorum() -> Self {
        let mut world = Self::new(3);
        for name in ["a", "b", "c"] {
            let profile = &mut world.agents.entry(AgentId::new(name)).or_default().profile;
            profile.capabilities = profile.capabilities.with(Capability::Runtime);
            world.agent_up(name);
        }
        world.submit(&create(with_data(0), 3));
        world.run_all();
        world.run_all();
        assert_eq!(world.members(), [(0, T::Running); 3]);
        world
    }

    pub(super) fn member(&self, instance: u32) -> Arc<ScheduledTask> {
        let tables = self.tables();
        Arc::clone(tables.active_instance(&key("j"), instance).unwrap())
    }

    /// Returns the version and state of each instance.
    pub(super) fn members(&self) -> Vec<(i64, T)> {
        let (tables, job) = (self.tables(), key("j"));
        let mut tasks: Vec<_> = tables.active_tasks_of_job(&job).collect();
        tasks.sort_by_key(|it| it.instance);
        let summary = |it: &Arc<ScheduledTask>| (it.config.resources.cpus.0 - 100, it.status);
        tasks.into_iter().map(summary).collect()
    }

    pub(super) fn set_member(&mut self, instance: u32, state: TaskState) {
        let task = self.member(instance);
        self.report(task.agent.as_ref().unwrap(), &task.id, state);
        self.run_until_idle();
    }

    /// Runs `action` after a host has crashed, and before the scheduler notices.
    pub(super) fn crash_host_during(&mut self, host: &str, action: impl FnOnce(&mut Self)) {
        let agent = AgentId::new(host);
        self.agents.get_mut(&agent).unwrap().connected = false;
        action(self);
        self.run_until_idle();
        self.agents.get_mut(&agent).unwrap().connected = true;
        self.agent_down(host);
    }

    pub(super) fn set_agent_state(&mut self, host: &str, state: AgentState) {
        self.agents
            .get_mut(&AgentId::new(host))
            .unwrap()
            .profile
            .state = state;
        self.agent_up(host);
    }

    /// Shuts a host down cleanly: its agent kills all tasks and reports them.
    pub(super) fn shut_down_host(&mut self, host: &str) {
        self.set_agent_state(host, AgentState::Draining);
        let (agent, tables) = (AgentId::new(host), self.tables());
        for task in tables.tasks_on_agent(&agent) {
            self.report(&agent, &task.id, TaskState::Killed);
        }
        self.run_until_idle();
        self.agent_down(host);
    }

    fn set_unready(&mut self, instance: u32, is_unready: bool) {
        self.set_task_unready(&self.member(instance), is_unready);
    }

    pub(super) fn set_task_unready(&mut self, task: &ScheduledTask, is_unready: bool) {
        let agent = task.agent.clone().unwrap();
        let report = self
            .agents
            .get_mut(&agent)
            .unwrap()
            .tasks
            .get_mut(&task.id)
            .unwrap();
        (report.sequence, report.is_unready) = (report.sequence + 1, is_unready);
        let report = report.clone();
        self.engine
            .handle_driver(self.now, DriverEvent::Status { agent, report });
    }

    /// Disconnects the host of an instance, and returns its name.
    fn cut_off_member(&mut self, instance: u32) -> String {
        let host = self.member(instance).host.as_ref().unwrap().to_string();
        self.agent_down(&host);
        host
    }

    pub(super) fn skip(&mut self, secs: u64) {
        self.pass(Duration::from_secs(secs));
        self.run_until_idle();
    }

    /// Lets all tasks become ready until the update ends. Returns its state and the failures that it recorded.
    pub(super) fn conclude(&mut self, update: &UpdateKey) -> (S, Vec<(Cause, u32)>) {
        for _ in 0..30 {
            if self.state(update).is_active() {
                self.run_all();
                self.skip(20);
            }
        }
        let record = self.record(update);
        let failures = record.events().iter().filter_map(|it| it.failure.as_ref());
        (
            record.status(),
            failures.map(|it| (it.cause, it.instance)).collect(),
        )
    }
}

#[test]
fn new_instances_start_together_and_share_one_watch_period() {
    let mut world = World::new(7);
    world.agent_up("a");
    for (count, old) in [(3, 0), (6, 3)] {
        let update = world.started(&start(version("j", 1), count, guarded(1)));
        world.run_until_idle();
        assert_eq!(world.members()[old..], [(1, T::Starting); 3]);
        world.run_all();
        world.skip(20);
        assert_eq!(world.state(&update), S::RolledForward);
    }
}

#[test]
fn failed_creation_is_removed_at_once() {
    let mut world = World::new(7);
    world.agent_up("a");
    let update = world.started(&start(version("j", 1), 4, guarded(1)));
    world.run_all();
    world
        .agents
        .values_mut()
        .for_each(|it| it.stopping = Some(Default::default()));
    world.set_member(0, TaskState::Failed);
    assert_eq!(world.state(&update), S::RollingBack);
    assert_eq!(world.members(), [(1, T::Killing); 3]);
}

#[test]
fn failed_update_replaces_the_tasks_that_it_has_stopped() {
    let mut world = with_job(3);
    let settings = UpdateSettings {
        rollback_on_failure: false,
        ..guarded(1)
    };
    let update = world.started(&start(version("j", 1), 3, settings));
    world.run_all();
    world
        .agents
        .values_mut()
        .for_each(|it| it.stopping = Some(Default::default()));
    world.skip(20);
    world.set_member(0, TaskState::Failed);
    world.crash(0);
    world.agent_up("a");
    world.set_member(1, TaskState::Killed);
    assert_eq!(
        world.conclude(&update),
        (S::Failed, vec![(Cause::TaskExited, 0)])
    );
    assert_eq!(
        Vec::from_iter(world.members().iter().map(|it| it.0)),
        [1, 1, 0]
    );
}

#[test]
fn canary_limits_the_new_instances_too() {
    let mut world = with_job(2);
    let (group_sizes, autopause) = (vec![1, 5], true);
    let strategy = UpdateStrategy::VariableBatch {
        group_sizes,
        autopause,
    };
    let update = world.started(&start(
        version("j", 1),
        6,
        UpdateSettings {
            strategy,
            ..guarded(1)
        },
    ));
    world.run_all();
    world.skip(20);
    assert_eq!(world.state(&update), S::RollForwardPaused);
    assert_eq!(world.members(), [0, 0, 1].map(|it| (it, T::Running)));
    // The canary fails during the pause.
    world.set_member(2, TaskState::Failed);
    world.submit(&change(&update, UpdateChange::Resume));
    assert_eq!(
        world.conclude(&update),
        (S::RolledBack, vec![(Cause::TaskExited, 2)])
    );
}

#[test]
fn late_failure_rolls_back_only_a_guarded_update() {
    for (settings, expected) in [(guarded(1), S::RolledBack), (settings(1), S::RolledForward)] {
        let mut world = with_job(3);
        let untouched = world.member(2);
        let update = world.started(&start(version("j", 1), 3, settings));
        world.run_all();
        world.skip(20);
        assert_eq!(world.members()[..2], [(1, T::Running), (1, T::Starting)]);
        world.set_member(0, TaskState::Failed);
        assert_eq!(world.conclude(&update).0, expected);
        assert_eq!(world.member(2) == untouched, expected == S::RolledBack);
    }
}

#[test]
fn deadline_survives_a_failover_and_records_its_cause() {
    let mut world = with_job(2);
    let settings = UpdateSettings {
        guarded: None,
        ..guarded(1)
    };
    let update = world.started(&start(version("j", 1), 2, settings));
    world.skip(0);
    world.skip(70);
    world.crash(0);
    world.agent_up("a");
    world.skip(10);
    assert_eq!(world.state(&update), S::RollingForward);
    world.skip(15);
    let event = world.record(&update).events()[1].clone();
    let message = "instance 0 on a is not ready after 1m 40s; it is STARTING";
    assert_eq!(
        (event.user, event.message.as_deref()),
        (None, Some(message))
    );
    assert_eq!(
        world.conclude(&update),
        (S::RolledBack, vec![(Cause::NotReady, 0)])
    );
}

#[test]
fn new_leader_hears_the_agents_before_a_deadline_expires() {
    let mut world = with_job(1);
    let update = world.started(&start(version("j", 1), 1, guarded(1)));
    world.run_until_idle();
    world.pass(Duration::from_secs(600));
    world.crash(0);
    world.set_member(0, TaskState::Running);
    world.skip(10);
    world.agent_up("a");
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
}

#[test]
fn task_that_fits_no_host_fails_before_the_deadline() {
    let mut world = with_job(2);
    world.skip(30);
    let mut huge = version("j", 1);
    huge.resources.cpus = MilliCpus(9_000);
    let settings = UpdateSettings {
        guarded: None,
        ..guarded(1)
    };
    let update = world.started(&start(huge, 2, settings));
    world.skip(0);
    world.skip(3);
    let message = world.record(&update).events()[1].message.clone().unwrap();
    assert!(
        message.starts_with("instance 0 does not fit on any host: Insufficient: CPU"),
        "{message}"
    );
    assert_eq!(
        world.conclude(&update),
        (S::RolledBack, vec![(Cause::Unplaceable, 0)])
    );
}

fn sized(name: &str, number: i64, ram_mb: i64) -> TaskConfig {
    let mut config = version(name, number);
    config.resources.ram_mb = ram_mb;
    config
}

/// Returns a world with one host, most of whose memory the job's only instance uses.
fn nearly_full() -> World {
    let mut world = World::new(5);
    world.agent_up("a");
    world.submit(&create(sized("j", 0, 3_000), 1));
    world.run_all();
    world
}

#[test]
fn serving_task_is_not_stopped_for_one_that_fits_no_host() {
    let mut world = nearly_full();
    let old = world.member(0);
    let update = world.started(&start(sized("j", 1, 5_000), 1, guarded(1)));
    let failures = vec![(Cause::Unplaceable, 0)];
    assert_eq!(world.conclude(&update), (S::RolledBack, failures));
    assert_eq!(world.member(0), old);
    let message = world.record(&update).events()[1].message.clone().unwrap();
    assert!(message.contains("any host: Insufficient: RAM"), "{message}");
}

#[test]
fn serving_task_is_kept_while_its_agent_reconnects() {
    for fails_over in [false, true] {
        let mut world = nearly_full();
        let old = world.member(0).id.clone();
        let update = world.started(&start(sized("j", 1, 5_000), 1, guarded(1)));
        world.skip(5);
        if fails_over {
            world.crash(0);
        } else {
            world.agent_down("a");
        }
        world.skip(2);
        world.skip(2);
        world.agent_up("a");
        assert_eq!(world.conclude(&update).0, S::RolledBack);
        assert_eq!(world.member(0).id, old);
    }
}

#[test]
fn update_waits_for_the_host_on_which_a_replacement_fits() {
    let mut world = nearly_full();
    world.submit(&create(sized("other", 0, 800), 1));
    world.run_all();
    world.agent_up("b");
    world.skip(60);
    world.agent_down("b");
    let update = world.started(&start(sized("j", 1, 3_800), 1, guarded(1)));
    world.skip(0);
    world.skip(10);
    assert_eq!(world.members(), [(0, T::Running)]);
    world.agent_up("b");
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
}

#[test]
fn pending_task_of_another_job_cannot_take_the_room_of_an_update() {
    // The waiting task fits beside the smaller version, but the rollback would not.
    for (ram_mb, fails_over) in [(3_000, false), (1_000, false), (1_000, true)] {
        let mut world = nearly_full();
        world.submit(&create(sized("other", 0, 2_000), 1));
        let update = world.started(&start(sized("j", 1, ram_mb), 1, guarded(1)));
        world.run_all();
        if fails_over {
            world.crash(0);
            world.agent_up("a");
        }
        world.skip(5);
        assert_eq!(world.statuses(&key("other")), [T::Pending]);
        world.set_member(0, TaskState::Failed);
        assert_eq!(world.conclude(&update).0, S::RolledBack);
        assert_eq!(world.members(), [(0, T::Running)]);
    }
}

/// Starts an update of `count` instances to smaller ones, and pauses it once they run.
fn shrink(world: &mut World, count: u32, ram_mb: i64) -> UpdateKey {
    let update = world.started(&start(sized("j", 1, ram_mb), count, guarded(2)));
    world.run_all();
    world.submit(&change(&update, UpdateChange::Pause));
    update
}

#[test]
fn reserved_room_is_not_counted_twice() {
    let mut world = nearly_full();
    shrink(&mut world, 2, 1_400);
    assert_eq!(world.members(), [(1, T::Running); 2]);
    world.submit(&create(sized("other", 0, 1_000), 1));
    world.run_all();
    assert_eq!(world.statuses(&key("other")), [T::Running]);
}

#[test]
fn no_task_is_stopped_for_room_that_an_update_keeps() {
    let mut world = nearly_full();
    world.submit(&create(sized("other", 0, 800), 1));
    world.run_all();
    shrink(&mut world, 1, 1_000);
    let growth = world.started(&start(sized("other", 1, 2_000), 1, guarded(1)));
    assert_eq!(world.conclude(&growth).0, S::RolledBack);
    // It would fit if the room of the smaller task were freed too.
    let mut urgent = sized("urgent", 0, 1_900);
    urgent.priority = 1;
    world.submit(&create(urgent, 1));
    for _ in 0..10 {
        world.skip(60);
    }
    assert_eq!(world.statuses(&key("other")), [T::Running]);
}

#[test]
fn no_task_is_stopped_for_room_that_an_update_is_about_to_keep() {
    let mut world = nearly_full();
    world.submit(&create(sized("other", 0, 800), 1));
    world.run_all();
    let old = world.tables().active_instance(&key("other"), 0).cloned();
    world.agents.values_mut().next().unwrap().stopping = Some([].into());
    world.started(&start(sized("j", 1, 3_000), 1, guarded(1)));
    world.started(&start(sized("other", 1, 2_000), 1, guarded(1)));
    world.skip(2);
    assert_eq!(world.members(), [(0, T::Killing)]);
    assert_eq!(
        world.tables().active_instance(&key("other"), 0),
        old.as_ref()
    );
}

#[test]
fn added_instances_do_not_use_up_the_room_of_a_stopped_one() {
    let mut world = World::new(5);
    world.agent_up("a");
    world.submit(&create(sized("j", 0, 1_500), 1));
    world.run_all();
    world.agents.values_mut().next().unwrap().stopping = Some([].into());
    let update = world.started(&start(sized("j", 1, 1_000), 3, guarded(3)));
    world.run_all();
    world.submit(&change(&update, UpdateChange::Pause));
    world.set_member(0, TaskState::Killed);
    world.submit(&create(sized("other", 0, 1_500), 1));
    world.run_all();
    assert_eq!(world.members(), [(1, T::Running); 2]);
    assert_eq!(world.statuses(&key("other")), [T::Pending]);
}

#[test]
fn failed_update_keeps_no_room() {
    let mut world = nearly_full();
    world.set_unready(0, true);
    let mut settings = guarded(1);
    settings.rollback_on_failure = false;
    let update = world.started(&start(sized("j", 1, 5_000), 1, settings));
    assert_eq!(world.conclude(&update).0, S::Failed);
    world.submit(&create(sized("other", 0, 2_000), 1));
    world.run_all();
    assert_eq!(world.members(), [(1, T::Pending)]);
    assert_eq!(world.statuses(&key("other")), [T::Running]);
}

#[test]
fn finished_update_releases_the_room_that_it_no_longer_needs() {
    let mut world = nearly_full();
    world.submit(&create(sized("other", 0, 2_000), 1));
    let update = world.started(&start(sized("j", 1, 1_000), 1, guarded(1)));
    assert_eq!(world.conclude(&update).0, S::RolledForward);
    world.run_all();
    assert_eq!(world.statuses(&key("other")), [T::Running]);
}

#[test]
fn down_instances_go_first_and_together() {
    let mut world = with_job(4);
    world.set_member(1, TaskState::Failed);
    world.set_unready(3, true);
    world.started(&start(version("j", 1), 4, guarded(1)));
    world.run_until_idle();
    let (old, new) = ((0, T::Running), (1, T::Starting));
    assert_eq!(world.members(), [old, new, old, new]);
}

#[test]
fn members_that_turn_unready_during_the_update_are_not_stopped_together() {
    let mut world = with_job(3);
    world.started(&start(version("j", 1), 3, guarded(1)));
    world.run_all();
    world.set_unready(1, true);
    world.set_unready(2, true);
    world.skip(20);
    assert_eq!(
        world.members(),
        [(1, T::Running), (1, T::Starting), (0, T::Running)]
    );
}

#[test]
fn unready_instance_is_not_done() {
    let mut world = with_job(2);
    // The first reconciliation would reset the readiness.
    world.skip(120);
    let update = world.started(&start(version("j", 1), 2, guarded(1)));
    world.run_all();
    world.set_unready(0, true);
    world.skip(60);
    assert_eq!(world.members(), [(1, T::Running), (0, T::Running)]);
    assert_eq!(
        world.conclude(&update),
        (S::RolledBack, vec![(Cause::NotReady, 0)])
    );
}

#[test]
fn update_with_a_host_down_rolls_back_without_stopping_another_member() {
    // The task is still RUNNING, or its replacement is PENDING.
    for down_secs in [0, 100] {
        let mut world = World::with_quorum();
        let others = [world.member(0), world.member(1)];
        let host = world.cut_off_member(2);
        world.skip(down_secs);
        let update = world.started(&start(with_data(1), 3, guarded(1)));
        assert_eq!(
            world.conclude(&update),
            (S::RolledBack, vec![(Cause::HostUnreachable, 2)])
        );
        assert_eq!([world.member(0), world.member(1)], others);
        world.agent_up(&host);
        world.run_all();
        assert_eq!(world.members(), [(0, T::Running); 3]);
    }
}

#[test]
fn members_on_unreachable_hosts_can_be_scaled_away() {
    let mut world = World::with_quorum();
    world.cut_off_member(1);
    world.cut_off_member(2);
    let update = world.started(&start(with_data(0), 1, guarded(1)));
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
    assert_eq!(world.members(), [(0, T::Running)]);
}

#[test]
fn serving_instances_are_not_scaled_away_while_a_remaining_one_is_down() {
    for (batch_size, reconnects) in [(1, false), (3, false), (3, true)] {
        let mut world = with_job(3);
        // The first reconciliation would reset the readiness.
        world.skip(120);
        world.set_unready(0, true);
        let update = world.started(&start(version("j", 0), 1, guarded(batch_size)));
        if reconnects {
            world.agent_down("a");
            world.skip(2);
            world.agent_up("a");
        }
        world.skip(60);
        assert_eq!(world.statuses(&key("j")), [T::Running; 3]);
        world.skip(120);
        let failures = vec![(Cause::InstanceDown, 0)];
        assert_eq!(world.conclude(&update), (S::RolledBack, failures));
    }
}

#[test]
fn surplus_instance_makes_room_for_a_remaining_one() {
    let mut world = World::new(5);
    world.agent_up("a");
    world.agent_up("b");
    world.submit(&create(sized("j", 0, 3_000), 2));
    world.run_all();
    let host = world.member(0).host.as_deref().unwrap().to_owned();
    world.submit(&super::maintenance::drain(&[&host], 0));
    world.run_all();
    world.skip(60);
    assert_eq!(world.members(), [(0, T::Pending), (0, T::Running)]);
    let update = world.started(&start(sized("j", 0, 3_000), 1, guarded(1)));
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
    assert_eq!(world.members(), [(0, T::Running)]);
}

#[test]
fn only_one_surplus_instance_makes_room() {
    for batch_size in [1, 3] {
        let mut world = World::new(5);
        for host in ["a", "b", "c"] {
            world.agent_up(host);
        }
        world.submit(&create(sized("j", 0, 3_000), 3));
        world.run_all();
        world.run_all();
        let host = world.member(0).host.as_deref().unwrap().to_owned();
        world.submit(&super::maintenance::drain(&[&host], 0));
        world.run_all();
        world.skip(60);
        assert_eq!(world.member(0).status, T::Pending);
        let update = world.started(&start(sized("j", 0, 3_000), 1, guarded(batch_size)));
        world.skip(5);
        world.skip(5);
        assert_eq!(world.members(), [(0, T::Starting), (0, T::Running)]);
        assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
        assert_eq!(world.members(), [(0, T::Running)]);
    }
}

#[test]
fn tolerated_host_converges_to_the_new_version() {
    let mut world = World::with_quorum();
    let host = world.cut_off_member(2);
    let settings = UpdateSettings {
        max_failed_instances: 1,
        ..guarded(1)
    };
    let update = world.started(&start(with_data(1), 3, settings));
    assert_eq!(world.conclude(&update), (S::RolledForward, vec![]));
    world.agent_up(&host);
    world.run_all();
    assert_eq!(world.members(), [(1, T::Running); 3]);
}

#[test]
fn host_lost_midway_fails_the_update_and_revert_leaves_that_state() {
    let mut world = World::with_quorum();
    let update = world.started(&start(with_data(1), 3, guarded(1)));
    world.run_all();
    let host = world.cut_off_member(2);
    let failures = vec![(Cause::HostUnreachable, 2), (Cause::InstanceDown, 2)];
    assert_eq!(world.conclude(&update), (S::Failed, failures));
    assert_eq!(
        world.members(),
        [(1, T::Running), (0, T::Running), (0, T::Pending)]
    );
    world.agent_up(&host);
    world.run_all();
    let revert = world.started(&revert());
    assert_eq!(world.conclude(&revert), (S::RolledForward, vec![]));
    assert_eq!(world.members(), [(0, T::Running); 3]);
}

fn revert() -> Command {
    Command::Job(JobCommand {
        job: key("j"),
        action: JobAction::Revert(None),
        user: "joe".into(),
    })
}

#[test]
fn only_a_crash_loop_keeps_a_revert_from_a_version() {
    for (uptime_secs, is_good) in [(10, false), (6 * 3_600, true)] {
        let mut world = with_job(1);
        for _ in 0..3 {
            world.skip(uptime_secs);
            world.set_member(0, TaskState::Finished);
            while world.members() != [(0, T::Running)] {
                world.skip(1);
                world.run_all();
            }
        }
        let update = world.started(&start(version("j", 1), 1, guarded(1)));
        assert_eq!(world.conclude(&update).0, S::RolledForward);
        let tables = world.tables();
        let record = tables.job_record(&key("j")).unwrap();
        assert_eq!(record.previous_good().is_some(), is_good);
    }
}

#[test]
fn revert_is_guarded_unless_the_version_opted_out() {
    for choice in [None, Some(false)] {
        let mut world = with_job(1);
        let update = world.started(&start(
            version("j", 1),
            1,
            UpdateSettings {
                guarded: choice,
                ..settings(1)
            },
        ));
        world.conclude(&update);
        let revert = world.started(&revert());
        assert_eq!(
            world.record(&revert).update().settings.is_guarded(),
            choice.is_none()
        );
    }
}

#[test]
fn update_that_an_earlier_release_lost_is_not_resumed() {
    use aurora_storage::{Op, UpdateOp};
    let mut world = World::with_quorum();
    let lost = world.started(&start(with_data(1), 3, settings(1)));
    world.submit(&change(&lost, UpdateChange::Pause));
    world.pass(Duration::from_secs(5));
    let record = world.record(&lost);
    let (mut update, mut event) = (
        aurora_model::JobUpdate::clone(record.update()),
        record.events().last().unwrap().clone(),
    );
    (update.key.id, event.at) = ("later".into(), world.now.wall);
    let (later, update) = (update.key.clone(), Arc::new(update));
    let op = Op::Update(UpdateOp::Start { update, event });
    world.engine.run_step(world.now, |step| step.apply(op));
    world.run_until_idle();
    world.crash(0);
    world.run_until_idle();
    assert_eq!(world.state(&lost), S::Aborted);
    let active = world.tables().updates().active_of(&key("j")).cloned();
    assert_eq!(active.unwrap().key(), &later);
}
