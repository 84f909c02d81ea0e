//! Carries an update out, in one direction.

use super::instance::{NextStep, need};
use super::strategy::next_group;
use crate::age::Age;
use aurora_model::{
    InstanceConfig, InstanceId, JobUpdate, ScheduleStatus, ScheduledTask, TaskConfig, UpdateAction,
    UpdateStrategy,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Which way an update goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// To the new state.
    Forward,
    /// To the state before.
    Back,
}

impl Direction {
    /// The event of an instance whose turn begins.
    pub fn begun(self) -> UpdateAction {
        match self {
            Self::Forward => UpdateAction::Updating,
            Self::Back => UpdateAction::RollingBack,
        }
    }

    /// The event of an instance that is as it should be.
    pub fn done(self) -> UpdateAction {
        match self {
            Self::Forward => UpdateAction::Updated,
            Self::Back => UpdateAction::RolledBack,
        }
    }

    /// The event of an instance that failed too often.
    pub fn failed(self) -> UpdateAction {
        match self {
            Self::Forward => UpdateAction::UpdateFailed,
            Self::Back => UpdateAction::RollbackFailed,
        }
    }
}

/// The past of an update, since it last began to roll, as a new updater needs it.
#[derive(Clone, Debug, Default)]
pub struct UpdateHistory {
    /// Instances whose turn has begun.
    pub touched: BTreeSet<InstanceId>,
    /// Instances that are as they should be: what happened to them later is no concern of the update.
    pub done: BTreeSet<InstanceId>,
    /// Instances that failed too often.
    pub failed: BTreeSet<InstanceId>,
    /// Instances that do not run now. On the way back they come first. They need not be the last ones of the way
    /// forward, and if others were taken down before them, too many would be down.
    pub down: BTreeSet<InstanceId>,
    /// Tasks of the job that ended.
    pub ended: Vec<Arc<ScheduledTask>>,
}

/// A step of one instance, and its event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceAction {
    /// The instance.
    pub instance: InstanceId,
    /// What is to be done.
    pub need: NextStep,
    /// The event to record, unless it is recorded already. That an instance is done is recorded only if it has an
    /// earlier event.
    pub event: Option<UpdateAction>,
}

/// Where the update is after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnOutcome {
    /// It ended: too many instances failed, this one last.
    Failed(InstanceId),
    /// A batch is done, and somebody must let the next one go.
    Pause,
    /// It ended well.
    Succeeded,
    /// It goes on.
    Working,
}

/// The result of a turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The steps and events, in order.
    pub acts: Vec<InstanceAction>,
    /// Where the update is.
    pub outcome: TurnOutcome,
}

/// States of tasks that somebody asked to end.
const ASKED: [ScheduleStatus; 4] = [
    ScheduleStatus::Draining,
    ScheduleStatus::Killing,
    ScheduleStatus::Preempting,
    ScheduleStatus::Restarting,
];

/// Takes instances from what they run to what they should run. See the module's documentation.
#[derive(Clone, Debug)]
pub struct Updater {
    direction: Direction,
    strategy: UpdateStrategy,
    max_failures: u32,
    max_failed: usize,
    min_wait: Duration,
    /// What each instance should run.
    targets: BTreeMap<InstanceId, Option<Arc<TaskConfig>>>,
    /// Those whose turn has not come, in order.
    idle: VecDeque<InstanceId>,
    working: BTreeSet<InstanceId>,
    /// How often instances have failed.
    failures: BTreeMap<InstanceId, u32>,
    failed: BTreeSet<InstanceId>,
    last_failed: InstanceId,
    /// Instances whose turn began since somebody let the update go on.
    touched: BTreeSet<InstanceId>,
}

impl Updater {
    /// An updater to which all instances are idle, except those that have failed.
    pub fn new(update: &JobUpdate, direction: Direction, past: &UpdateHistory) -> Self {
        let initial = by_instance(update.initial.iter());
        let desired = by_instance(update.desired.iter());
        let mut idle: VecDeque<InstanceId> = order(&initial, &desired).into();
        let targets = match direction {
            Direction::Forward => &desired,
            Direction::Back => &initial,
        };
        let target = |i: &InstanceId| (*i, targets.get(i).cloned());
        let targets = idle.iter().map(target).collect();
        if direction == Direction::Back {
            let idle = idle.make_contiguous();
            idle.reverse();
            idle.sort_by_key(|i| !past.down.contains(i));
        }
        idle.retain(|i| !past.failed.contains(i));
        let settings = &update.settings;
        let mut updater = Self {
            direction,
            strategy: settings.strategy.clone(),
            max_failures: u32::try_from(settings.max_per_instance_failures).unwrap_or(0),
            max_failed: usize::try_from(settings.max_failed_instances).unwrap_or(0),
            min_wait: Duration::from_millis(
                u64::try_from(settings.min_wait_in_running_ms).unwrap_or(0),
            ),
            targets,
            idle,
            working: BTreeSet::new(),
            failures: BTreeMap::new(),
            failed: past.failed.clone(),
            last_failed: past.failed.last().copied().unwrap_or_default(),
            touched: past.touched.clone(),
        };
        for task in &past.ended {
            if past.touched.contains(&task.instance) && !past.done.contains(&task.instance) {
                updater.count_failure(task);
            }
        }
        updater
    }

    /// Which way it goes.
    pub fn direction(&self) -> Direction {
        self.direction
    }

    /// The instances that are being updated: begun, and neither done nor given up.
    #[cfg(test)]
    pub(crate) fn working(&self) -> &BTreeSet<InstanceId> {
        &self.working
    }

    /// Whether what happens to this instance matters now.
    pub fn is_working(&self, instance: InstanceId) -> bool {
        self.working.contains(&instance)
    }

    /// The description that this instance should run; `None` if it should be gone, or is not part of the update.
    pub fn target(&self, instance: InstanceId) -> Option<&Arc<TaskConfig>> {
        self.targets.get(&instance)?.as_ref()
    }

    /// Notes that a task has ended. It counts as a failure if its instance is being updated, it ran what the instance
    /// should run, and nobody asked it to end: a kill may still be under way when an update turns back.
    pub fn handle_exit(&mut self, task: &ScheduledTask) {
        if self.is_working(task.instance) {
            self.count_failure(task);
        }
    }

    fn count_failure(&mut self, task: &ScheduledTask) {
        let asked = task.events.iter().any(|e| ASKED.contains(&e.status));
        let same = |target: &Arc<TaskConfig>| {
            Arc::ptr_eq(target, &task.config) || **target == *task.config
        };
        let is_skipped = task.events.last().is_some_and(|it| it.is_rejection());
        if !asked && !is_skipped && self.target(task.instance).is_some_and(same) {
            let count = self.failures.entry(task.instance).or_default();
            *count = count.saturating_add(1);
        }
    }

    /// Looks at the instances that changed, and begins with as many others as the strategy allows.
    ///
    /// `look` returns the active task of an instance.
    pub fn evaluate(
        &mut self,
        changed: impl IntoIterator<Item = InstanceId>,
        look: impl Fn(InstanceId) -> Option<Arc<ScheduledTask>>,
        age: Age<'_>,
    ) -> Turn {
        let mut acts = Vec::new();
        for instance in changed {
            if self.working.contains(&instance) {
                let need = self.need(instance, &look, age);
                self.go_on(instance, need, &mut acts);
            }
        }
        let outcome = loop {
            if self.failed.len() > self.max_failed {
                break TurnOutcome::Failed(self.last_failed);
            }
            if self.idle.is_empty() && self.working.is_empty() {
                break TurnOutcome::Succeeded;
            }
            let count = self.next_group();
            if count == 0 {
                break TurnOutcome::Working;
            }
            let group = self.idle.iter().take(count);
            let group: Vec<(InstanceId, NextStep)> =
                group.map(|i| (*i, self.need(*i, &look, age))).collect();
            let new = |(i, need): &(InstanceId, NextStep)| {
                *need != NextStep::Nothing && !self.touched.contains(i)
            };
            if self.pauses() && !self.touched.is_empty() && group.iter().any(new) {
                break TurnOutcome::Pause;
            }
            self.idle.drain(..count);
            for (instance, need) in group {
                self.begin(instance, need, &mut acts);
            }
        };
        Turn { acts, outcome }
    }

    fn next_group(&self) -> usize {
        let forward = self.direction == Direction::Forward;
        let (total, idle) = (self.targets.len(), self.idle.len());
        next_group(&self.strategy, forward, total, idle, self.working.len())
    }

    fn pauses(&self) -> bool {
        let asked = match self.strategy {
            UpdateStrategy::Queue { .. } => false,
            UpdateStrategy::Batch { autopause, .. }
            | UpdateStrategy::VariableBatch { autopause, .. } => autopause,
        };
        asked && self.direction == Direction::Forward
    }

    fn need(
        &self,
        instance: InstanceId,
        look: &impl Fn(InstanceId) -> Option<Arc<ScheduledTask>>,
        age: Age<'_>,
    ) -> NextStep {
        let task = look(instance);
        need(self.target(instance), task.as_deref(), self.min_wait, age)
    }

    fn begin(&mut self, instance: InstanceId, need: NextStep, acts: &mut Vec<InstanceAction>) {
        if need == NextStep::Nothing {
            let event = Some(self.direction.done());
            acts.push(InstanceAction {
                instance,
                need,
                event,
            });
            return;
        }
        self.working.insert(instance);
        self.touched.insert(instance);
        let event = Some(self.direction.begun());
        acts.push(InstanceAction {
            instance,
            need: NextStep::Wait,
            event,
        });
        self.go_on(instance, need, acts);
    }

    fn go_on(&mut self, instance: InstanceId, need: NextStep, acts: &mut Vec<InstanceAction>) {
        let failures = self.failures.get(&instance).copied().unwrap_or(0);
        let event = if failures > self.max_failures {
            self.failed.insert(instance);
            self.last_failed = instance;
            Some(self.direction.failed())
        } else if need == NextStep::Nothing {
            Some(self.direction.done())
        } else {
            None
        };
        let need = match event {
            Some(_) => {
                self.working.remove(&instance);
                NextStep::Nothing
            }
            None => need,
        };
        if event.is_some() || need != NextStep::Wait {
            acts.push(InstanceAction {
                instance,
                need,
                event,
            });
        }
    }
}

fn by_instance<'a>(
    groups: impl Iterator<Item = &'a InstanceConfig>,
) -> BTreeMap<InstanceId, Arc<TaskConfig>> {
    groups
        .flat_map(|group| group.instances().map(|i| (i, Arc::clone(&group.config))))
        .collect()
}

/// Those that come, then those that change, then those that go.
fn order(
    initial: &BTreeMap<InstanceId, Arc<TaskConfig>>,
    desired: &BTreeMap<InstanceId, Arc<TaskConfig>>,
) -> Vec<InstanceId> {
    let (old, new) = (initial.keys(), desired.keys());
    let come = new.clone().filter(|i| !initial.contains_key(i));
    let change = new.filter(|i| initial.contains_key(i));
    let go = old.filter(|i| !desired.contains_key(i));
    come.chain(change).chain(go).copied().collect()
}
