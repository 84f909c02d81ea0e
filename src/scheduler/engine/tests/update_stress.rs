//! Randomized invariant tests of updates with crashes.

use super::overlap::check_secondary_tasks;
use super::updates::{change, pulse, settings, start, version};
use super::world::{World, create, key, seeds};
use crate::command::UpdateChange;
use aurora_model::{
    AgentId, ScheduleStatus as T, TaskId, TaskState, UpdateAction, UpdateKey, UpdateStatus as S,
    UpdateStrategy,
};
use aurora_policy::update::can_transition;
use aurora_storage::UpdateRecord;
use std::collections::BTreeSet;
use std::time::Duration;

const AGENTS: [&str; 3] = ["a", "b", "c"];

/// The faults that a simulation injects.
#[derive(Clone, Copy, PartialEq)]
enum FaultProfile {
    /// Failovers, reconnects and user commands only; tasks start normally.
    Benign,
    /// Also task failures and agent disconnects.
    Faulty,
}

struct StressTest {
    world: World,
    faults: FaultProfile,
    /// Maximum number of instances that the update may take down.
    most: usize,
    instances: u32,
    version: i64,
}

fn strategy(world: &mut World) -> (UpdateStrategy, usize) {
    let size = 1 + world.rng.index(3);
    let group_size = size as i32;
    let autopause = world.rng.one_in(3);
    match world.rng.below(3) {
        0 => (UpdateStrategy::Queue { group_size }, size),
        1 => {
            let batch = UpdateStrategy::Batch {
                group_size,
                autopause,
            };
            (batch, size)
        }
        _ => {
            let variable = UpdateStrategy::VariableBatch {
                group_sizes: vec![1, group_size],
                autopause,
            };
            (variable, size)
        }
    }
}

impl StressTest {
    fn new(seed: u64, faults: FaultProfile) -> Self {
        let mut world = World::new(seed);
        for agent in AGENTS {
            world.agent_up(agent);
        }
        let instances = 3 + world.rng.index(5) as u32;
        world.command(None, &create(version("j", 0), instances));
        world.run_until_idle();
        world.transition_all(TaskState::Starting, TaskState::Running);
        world.run_until_idle();
        Self {
            world,
            faults,
            most: 0,
            instances,
            version: 0,
        }
    }

    fn active(&self) -> Option<UpdateKey> {
        let tables = self.world.tables();
        let record = tables.updates().active_of(&key("j"))?;
        Some(record.key().clone())
    }

    /// Starts an update if none is active and all instances are up, so that any later downtime is caused by the update.
    fn start(&mut self) {
        let all_up = self.down() == 0 && self.world.appending.is_empty();
        if self.active().is_some() || (self.faults == FaultProfile::Benign && !all_up) {
            return;
        }
        let (strategy, most) = strategy(&mut self.world);
        let rng = &mut self.world.rng;
        let mut settings = settings(1);
        settings.strategy = strategy;
        settings.min_wait_in_running_ms = rng.index(3) as i32 * 400;
        settings.max_failed_instances = rng.index(2) as i32;
        settings.max_per_instance_failures = rng.index(2) as i32;
        settings.rollback_on_failure = !rng.one_in(4);
        if rng.one_in(4) {
            settings.block_if_no_pulses_after_ms = 2_000;
        }
        self.version += 1;
        // The hosts have room for every replacement, so `overlap` takes nothing down.
        settings.overlap = rng.one_in(3);
        settings.guarded = Some(settings.overlap && rng.one_in(2));
        self.most = if settings.overlap { 0 } else { most };
        let config = version("j", self.version);
        let command = start(config, self.instances, settings);
        self.world.command(None, &command);
    }

    fn random_command(&mut self) {
        let Some(update) = self.active() else {
            return;
        };
        let command = match self.world.rng.below(12) {
            0..2 => change(&update, UpdateChange::Pause),
            2..6 => change(&update, UpdateChange::Resume),
            6 => change(&update, UpdateChange::Rollback),
            _ => pulse(&update),
        };
        self.world.command(None, &command);
    }

    /// Returns the number of instances that are not running according to the log.
    fn down(&self) -> usize {
        let tables = self.world.tables();
        let up = |i: &u32| {
            let task = tables.active_instance(&key("j"), *i);
            task.is_some_and(|task| task.status == T::Running)
        };
        (0..self.instances).filter(|i| !up(i)).count()
    }

    /// Returns the number of instances that are down, and that an update has given up because a reconnecting agent lost
    /// their launch. It may continue without them.
    fn lost(&self) -> usize {
        let (tables, job) = (self.world.tables(), key("j"));
        let Some(record) = tables.updates().all().max_by_key(|it| it.created()) else {
            return 0;
        };
        let has_failed = |instance| {
            record.has_action(instance, UpdateAction::UpdateFailed)
                || record.has_action(instance, UpdateAction::RollbackFailed)
        };
        let tasks = tables.active_tasks_of_job(&job);
        let down = tasks.filter(|task| task.status != T::Running && has_failed(task.instance));
        let ancestors = down.filter_map(|task| tables.task(task.ancestor.as_ref()?));
        ancestors.filter(|task| task.status == T::Lost).count()
    }

    fn report(&mut self) {
        let world = &mut self.world;
        let agent = AgentId::new(AGENTS[world.rng.index(3)]);
        let fake = &world.agents[&agent];
        let starting = |s: TaskState| match self.faults {
            FaultProfile::Benign => s == TaskState::Starting,
            FaultProfile::Faulty => !s.is_terminal(),
        };
        let tasks = fake.tasks.values().filter(|r| starting(r.state));
        let tasks: Vec<TaskId> = tasks.map(|r| r.task.clone()).collect();
        if tasks.is_empty() {
            return;
        }
        let task = tasks[world.rng.index(tasks.len())].clone();
        let state = match world.rng.below(12) {
            0 if self.faults == FaultProfile::Faulty => TaskState::Failed,
            1 if self.faults == FaultProfile::Faulty => TaskState::Lost,
            _ => TaskState::Running,
        };
        world.report(&agent, &task, state);
    }

    fn random_event(&mut self) {
        let name = AGENTS[self.world.rng.index(3)];
        match self.world.rng.below(100) {
            0..6 => self.start(),
            6..14 => self.random_command(),
            14..40 => self.world.learn(),
            40..60 => self.world.deliver(),
            60..75 => self.report(),
            75..78 if self.faults == FaultProfile::Faulty => self.world.agent_down(name),
            75..84 => self.world.agent_up(name),
            84..97 => {
                let time = Duration::from_millis(self.world.rng.below(300));
                self.world.pass(time);
                self.world.turn();
            }
            97 => {
                self.world.engine.begin_snapshot();
                self.world.turn();
            }
            _ => {
                let learned = self.world.rng.index(self.world.appending.len() + 1);
                let before = self.world.tables();
                self.world.crash(learned);
                for agent in AGENTS {
                    self.world.agent_up(agent);
                }
                let after = self.world.tables();
                let same = learned > 0 || before.updates().all().eq(after.updates().all());
                assert!(same, "replay produced different updates");
            }
        }
    }

    fn check(&self, seed: u64) {
        if self.faults == FaultProfile::Benign {
            let down = self.down() - self.lost();
            assert!(
                down <= self.most,
                "seed {seed}: {down} down of {}",
                self.most
            );
        }
        check_secondary_tasks(&self.world.tables(), &key("j"));
        for record in self.world.tables().updates().all() {
            check_record(record);
        }
    }

    /// Stops injecting faults and runs the update to completion.
    fn settle(&mut self) {
        for agent in AGENTS {
            self.world.agent_up(agent);
        }
        for _ in 0..400 {
            self.world.run_until_idle();
            self.world
                .transition_all(TaskState::Starting, TaskState::Running);
            self.world.run_until_idle();
            let Some(update) = self.active() else {
                return;
            };
            self.world.command(None, &pulse(&update));
            self.world
                .command(None, &change(&update, UpdateChange::Resume));
            self.world.pass(Duration::from_millis(500));
            if self.faults == FaultProfile::Faulty {
                // Let flapping penalties expire.
                self.world.pass(Duration::from_secs(20));
                self.world.turn();
            }
        }
        panic!("an update did not terminate: {:?}", self.active());
    }
}

/// Checks that states follow the transition table, timestamps increase, and no event is duplicated.
fn check_record(record: &UpdateRecord) {
    let events: Vec<_> = record.events().iter().collect();
    for pair in events.windows(2) {
        assert!(can_transition(pair[0].status, pair[1].status), "{events:?}");
        assert!(pair[0].at < pair[1].at);
    }
    let mut seen = BTreeSet::new();
    let mut last = record.created();
    for event in record.instance_events() {
        assert!(
            seen.insert((event.instance, event.action)),
            "{event:?} again"
        );
        assert!(last <= event.at && record.update().affects(event.instance));
        last = event.at;
    }
}

fn storm(seed: u64, faults: FaultProfile, events: usize) -> BTreeSet<S> {
    let mut storm = StressTest::new(seed, faults);
    for _ in 0..events {
        storm.random_event();
        storm.check(seed);
    }
    storm.settle();
    let tables = storm.world.tables();
    assert_eq!(tables.secondary_tasks(&key("j")).count(), 0, "seed {seed}");
    let all = tables.updates().all();
    all.flat_map(|record| record.events().iter().map(|e| e.status))
        .collect()
}

#[test]
fn unavailability_limit_holds_without_task_faults() {
    let seen: BTreeSet<S> = seeds(15, 60, 3_000)
        .flat_map(|seed| storm(seed, FaultProfile::Benign, 500))
        .collect();
    for status in [S::RolledForward, S::RolledBack, S::RollForwardPaused] {
        assert!(seen.contains(&status), "{status} was not reached");
    }
}

#[test]
fn updates_terminate_despite_faults() {
    let seen: BTreeSet<S> = seeds(15, 60, 3_000)
        .flat_map(|seed| storm(seed, FaultProfile::Faulty, 500))
        .collect();
    for status in S::ALL {
        let never = [S::Aborted, S::Error];
        assert!(
            seen.contains(&status) || never.contains(&status),
            "{status} was not reached"
        );
    }
}
