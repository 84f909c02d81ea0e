//! Drives an update in one direction.

mod deadline;
mod guard;

use super::instance::{NextStep, need};
use super::strategy::next_group;
use super::{Availability, InjectedBug, JobView};
use aurora_base::clock::{Instant, Timestamp};
use aurora_model::{
    Cause, InstanceConfig, InstanceId, JobUpdate, ScheduleStatus, ScheduledTask, TaskConfig,
    TaskId, UpdateAction, UpdateFailure, UpdateFailureCause, UpdateStrategy,
};
use guard::Group;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The direction of an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Toward the desired state.
    Forward,
    /// Toward the initial state.
    Back,
}

impl Direction {
    /// Returns the event for an instance whose update starts.
    pub fn started(self) -> UpdateAction {
        match self {
            Self::Forward => UpdateAction::Updating,
            Self::Back => UpdateAction::RollingBack,
        }
    }

    /// Returns the event for an instance that has reached its target.
    pub fn done(self) -> UpdateAction {
        match self {
            Self::Forward => UpdateAction::Updated,
            Self::Back => UpdateAction::RolledBack,
        }
    }

    /// Returns the event for an instance that exceeded its failure limit.
    pub fn failed(self) -> UpdateAction {
        match self {
            Self::Forward => UpdateAction::UpdateFailed,
            Self::Back => UpdateAction::RollbackFailed,
        }
    }
}

/// The progress from which a new updater resumes. A pause resets it, unless the update is guarded.
#[derive(Clone, Debug, Default)]
pub struct UpdateHistory {
    /// The time at which the update last started rolling.
    pub resumed_at: Timestamp,
    /// Instances whose update has started since then.
    pub touched: BTreeSet<InstanceId>,
    /// Instances that a guarded update has started in this direction.
    pub begun: BTreeSet<InstanceId>,
    /// Instances that a guarded update never changed, and that its rollback skips.
    pub unchanged: BTreeSet<InstanceId>,
    /// Instances that have reached their target. Only a guarded update counts their later failures.
    pub done: BTreeSet<InstanceId>,
    /// Instances that exceeded their failure limit.
    pub failed: BTreeSet<InstanceId>,
    /// Instances that are not running. A rollback handles them first: they are not necessarily the last ones updated,
    /// and taking others down before them would leave too many down.
    pub down: BTreeSet<InstanceId>,
    /// The job's terminal tasks.
    pub ended: Vec<Arc<ScheduledTask>>,
}

/// A step of one instance, and its event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceAction {
    pub instance: InstanceId,
    /// The step to perform.
    pub need: NextStep,
    /// The event to record, unless it is a duplicate. Completion is recorded only for an instance that has an earlier
    /// event.
    pub event: Option<UpdateAction>,
}

/// The state of the update after a turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TurnOutcome {
    /// Too many instances failed, or the update is stuck. Contains the last failure.
    Failed(UpdateFailure),
    /// A batch is complete, and a user must resume the update.
    Pause,
    /// The update completed successfully.
    Succeeded,
    /// The update is in progress.
    Working,
}

/// The result of a turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The steps and events, in order.
    pub actions: Vec<InstanceAction>,
    /// The resulting state of the update.
    pub outcome: TurnOutcome,
}

/// Task states that indicate a requested stop.
const STOP_REQUESTED: [ScheduleStatus; 4] = [
    ScheduleStatus::Draining,
    ScheduleStatus::Killing,
    ScheduleStatus::Preempting,
    ScheduleStatus::Restarting,
];

/// Moves instances from their current to their target configuration. See the module documentation.
#[derive(Clone, Debug)]
pub struct Updater {
    direction: Direction,
    strategy: UpdateStrategy,
    max_failures: u32,
    max_failed: usize,
    min_wait: Duration,
    is_guarded: bool,
    /// Whether a failure is followed by a rollback.
    rolls_back: bool,
    overlaps: bool,
    deadline: Option<Duration>,
    resumed_at: Timestamp,
    /// Whether the update changes and removes no instance.
    only_adds: bool,
    /// The target configuration of each instance.
    targets: BTreeMap<InstanceId, Option<Arc<TaskConfig>>>,
    /// Number of instances that the strategy divides into batches.
    batched: usize,
    /// Instances that have not been started, in order.
    idle: VecDeque<InstanceId>,
    working: BTreeSet<InstanceId>,
    /// The working instances that wait for a task to start or stop, or that have not been evaluated yet.
    waiting: BTreeSet<InstanceId>,
    /// The time since which the task of an instance has fit no host.
    unplaceable: BTreeMap<InstanceId, Instant>,
    /// When an instance last gave up its turn, which stores no event.
    requeued_at: Option<Instant>,
    done: BTreeSet<InstanceId>,
    /// The instances that are left stopping on a failed host, and need a task if it returns.
    skipped: BTreeSet<InstanceId>,
    /// Failure count and last failed task of each instance.
    failures: BTreeMap<InstanceId, (u32, TaskId)>,
    failed: BTreeSet<InstanceId>,
    last_failure: UpdateFailure,
    /// Instances started since the update was last resumed.
    touched: BTreeSet<InstanceId>,
}

impl Updater {
    /// Creates an updater in which all instances are idle, except those that have failed or have `begun`.
    pub fn new(update: &JobUpdate, direction: Direction, past: &UpdateHistory) -> Self {
        let initial = by_instance(update.initial.iter());
        let desired = by_instance(update.desired.iter());
        let mut idle: VecDeque<InstanceId> = order(&initial, &desired).into();
        let targets = match direction {
            Direction::Forward => &desired,
            Direction::Back => &initial,
        };
        let target = |i: &InstanceId| (*i, targets.get(i).cloned());
        let targets: BTreeMap<_, _> = idle.iter().map(target).collect();
        if direction == Direction::Back {
            let idle = idle.make_contiguous();
            idle.reverse();
            idle.sort_by_key(|i| !past.down.contains(i));
        }
        let skipped = [&past.failed, &past.begun, &past.unchanged];
        idle.retain(|i| !skipped.iter().any(|set| set.contains(i)));
        let working = &(&past.begun - &past.done) - &past.failed;
        let settings = &update.settings;
        let mut updater = Self {
            direction,
            strategy: settings.strategy.clone(),
            max_failures: u32::try_from(settings.max_per_instance_failures).unwrap_or(0),
            max_failed: usize::try_from(settings.max_failed_instances).unwrap_or(0),
            min_wait: settings.min_wait(),
            is_guarded: settings.is_guarded(),
            rolls_back: settings.rollback_on_failure && direction == Direction::Forward,
            overlaps: settings.overlap,
            deadline: settings.progress_deadline(),
            resumed_at: past.resumed_at,
            only_adds: initial.is_empty(),
            batched: targets.len(),
            targets,
            idle,
            touched: &past.touched | &working,
            waiting: working.clone(),
            working,
            unplaceable: BTreeMap::new(),
            requeued_at: None,
            done: past.done.clone(),
            skipped: BTreeSet::new(),
            failures: BTreeMap::new(),
            failed: past.failed.clone(),
            last_failure: exited(past.failed.last().copied().unwrap_or_default(), None),
        };
        if updater.is_guarded && !updater.pauses() {
            // Added instances start together, and must not use up the small first batches.
            updater.batched = initial.len();
        }
        updater.recall_failures(past);
        updater
    }

    fn recall_failures(&mut self, past: &UpdateHistory) {
        for task in &past.ended {
            let is_done = past.done.contains(&task.instance);
            if self.is_guarded && !(is_done && InjectedBug::ForgetLateFailures.is_on()) {
                self.handle_exit(task);
            } else if past.touched.contains(&task.instance) && !is_done {
                self.count_failure(task);
            }
        }
        // Only the transition of the update stores a cause, and that may have been waiting for a replacement.
        let mut ended = past.ended.iter();
        let task =
            ended.rfind(|it| it.instance == self.last_failure.instance && self.is_target(it));
        self.last_failure.task = task.map(|it| it.id.clone());
        if task.is_none() {
            self.last_failure.cause = UpdateFailureCause::NotReady;
        }
    }

    pub fn direction(&self) -> Direction {
        self.direction
    }

    /// Returns the instances that have been started and have neither completed nor failed.
    #[cfg(test)]
    pub(crate) fn working(&self) -> &BTreeSet<InstanceId> {
        &self.working
    }

    /// Whether the instance is currently being updated.
    pub fn is_working(&self, instance: InstanceId) -> bool {
        self.working.contains(&instance)
    }

    /// Returns the instance's target configuration, or `None` if it is to be removed or is not part of the update.
    pub fn target(&self, instance: InstanceId) -> Option<&Arc<TaskConfig>> {
        self.targets.get(&instance)?.as_ref()
    }

    /// Returns the instances that must be evaluated periodically, because deadlines and readiness have no events.
    /// Returns `None` if the update needs no such turns.
    pub fn polled(&self) -> Option<&BTreeSet<InstanceId>> {
        (self.deadline.is_some() || self.overlaps).then_some(&self.waiting)
    }

    /// Records that a task has terminated. This counts as a failure if its instance is being updated, it ran the target
    /// configuration, and no stop was requested (a kill may still be in flight when a rollback starts).
    ///
    /// A guarded update also counts it if the instance is done, and then watches the replacement.
    pub fn handle_exit(&mut self, task: &ScheduledTask) {
        let instance = task.instance;
        let (is_forward, is_done) = (
            self.direction == Direction::Forward,
            self.done.contains(&instance),
        );
        // A lost host says nothing about a configuration that has already worked.
        let is_excused =
            self.is_guarded && task.status == ScheduleStatus::Lost && (is_done || !is_forward);
        let is_late =
            self.is_guarded && is_forward && is_done && !InjectedBug::IgnoreLateFailures.is_on();
        let is_watched = self.is_working(instance) || is_late && !self.failed.contains(&instance);
        let was_skipped = self.skipped.remove(&instance) && task.status == ScheduleStatus::Killed;
        if was_skipped || is_watched && !is_excused && self.count_failure(task) {
            self.working.insert(instance);
            self.waiting.insert(instance);
        }
    }

    /// Watches a new task again because a process has failed within it, which amounts to this many `failures` so far.
    pub fn handle_restart(&mut self, task: &ScheduledTask, failures: u32) {
        let instance = task.instance;
        if self.direction == Direction::Forward && !self.failed.contains(&instance) {
            self.working.insert(instance);
            self.waiting.insert(instance);
            if failures > self.failures.get(&instance).map_or(0, |it| it.0) {
                self.failures.insert(instance, (failures, task.id.clone()));
            }
        }
    }

    /// Returns whether the task's termination is a failure.
    fn count_failure(&mut self, task: &ScheduledTask) -> bool {
        // A task that was asked to stop can end in any state, so its whole history counts.
        let is_requested = task
            .events
            .iter()
            .any(|e| STOP_REQUESTED.contains(&e.status));
        // These are faults of the host, and no evidence against the new configuration.
        let is_skipped = task.events.last().is_some_and(|it| {
            it.is_rejection()
                || task.config.runtime.is_per_host && it.cause == Some(Cause::AgentLost)
        });
        let is_failure = !is_requested && !is_skipped && self.is_target(task);
        if is_failure {
            let count = self.failures.get(&task.instance).map_or(0, |it| it.0);
            self.failures
                .insert(task.instance, (count.saturating_add(1), task.id.clone()));
        }
        is_failure
    }

    fn is_target(&self, task: &ScheduledTask) -> bool {
        let target = self.target(task.instance);
        target.is_some_and(|it| Arc::ptr_eq(it, &task.config) || **it == *task.config)
    }

    /// Reevaluates the changed instances, and starts as many others as the strategy allows.
    pub fn evaluate(
        &mut self,
        changed: impl IntoIterator<Item = InstanceId>,
        job: &impl JobView,
    ) -> Turn {
        let mut actions = Vec::new();
        for instance in changed {
            if self.working.contains(&instance) {
                let need = self.need(instance, job);
                if need == NextStep::Kill && self.must_yield(instance, job) {
                    actions.push(self.requeue(instance, job.now()));
                } else {
                    self.advance(instance, need, job, &mut actions);
                }
            }
        }
        let outcome = loop {
            if self.failed.len() > self.max_failed {
                if self.must_finish_replacing(job) {
                    break TurnOutcome::Working;
                }
                break TurnOutcome::Failed(self.last_failure.clone());
            }
            if self.idle.is_empty() && self.working.is_empty() {
                break TurnOutcome::Succeeded;
            }
            let Group { instances, blocker } = self.next_group(job);
            if instances.is_empty() {
                // The events of this turn are progress too, but are not stored yet.
                let blocker = blocker.filter(|_| actions.is_empty());
                let failure = blocker.and_then(|instance| self.blockage(instance, job));
                break failure.map_or(TurnOutcome::Working, TurnOutcome::Failed);
            }
            let group: Vec<_> = instances.iter().map(|i| (*i, self.need(*i, job))).collect();
            let new = |(i, need): &(InstanceId, NextStep)| {
                *need != NextStep::Nothing && !self.touched.contains(i)
            };
            if self.pauses() && !self.touched.is_empty() && group.iter().any(new) {
                break TurnOutcome::Pause;
            }
            for (instance, need) in group {
                let index = self.idle.iter().position(|it| *it == instance);
                self.idle
                    .remove(index.expect("a group has only idle instances"));
                self.begin(instance, need, job, &mut actions);
            }
        };
        Turn { actions, outcome }
    }

    fn next_group(&self, job: &impl JobView) -> Group {
        let (forward, idle) = (self.direction == Direction::Forward, self.idle.len());
        let slots = next_group(
            &self.strategy,
            forward,
            self.batched,
            idle,
            self.working.len(),
        )
        .min(idle);
        if self.is_guarded && slots > 0 {
            return self.guarded_group(slots, job);
        }
        let instances = self.idle.iter().take(slots).copied().collect();
        Group {
            instances,
            blocker: None,
        }
    }

    fn pauses(&self) -> bool {
        let is_requested = match self.strategy {
            UpdateStrategy::Queue { .. } => false,
            UpdateStrategy::Batch { autopause, .. }
            | UpdateStrategy::VariableBatch { autopause, .. } => autopause,
        };
        is_requested && self.direction == Direction::Forward
    }

    fn need(&self, instance: InstanceId, job: &impl JobView) -> NextStep {
        let task = job.active_task(instance);
        let has_no_host = match (&task, self.target(instance)) {
            (Some(task), target) => {
                // Nothing would replace an instance of a fixed number after the update.
                let is_left = task.status == ScheduleStatus::Killing
                    && target.is_none_or(|it| it.runtime.is_per_host);
                job.is_on_failed_host(task) && (is_left || self.is_target(task))
            }
            (None, target) => target.is_some_and(|it| !job.needs_task(instance, it)),
        };
        if has_no_host {
            return NextStep::Nothing;
        }
        let step = need(
            self.target(instance),
            task.as_deref(),
            self.min_wait,
            &|at| job.age(at),
        );
        let is_kept =
            |it: &ScheduledTask| self.must_keep(it, job) || self.must_await_agent(it, job);
        if step == NextStep::Kill && task.as_deref().is_some_and(is_kept) {
            return NextStep::Wait;
        }
        let is_secondary = task.as_ref().is_some_and(|task| task.is_secondary);
        let is_down = || task.is_some_and(|task| job.availability(&task) != Availability::Up);
        if step == NextStep::Nothing
            && (is_secondary || self.is_guarded && is_down() || job.has_unconfirmed_ports())
        {
            return NextStep::Wait;
        }
        step
    }

    fn begin(
        &mut self,
        instance: InstanceId,
        need: NextStep,
        job: &impl JobView,
        actions: &mut Vec<InstanceAction>,
    ) {
        if need == NextStep::Nothing {
            self.note_if_skipped(instance, job);
            let event = Some(self.direction.done());
            actions.push(InstanceAction {
                instance,
                need,
                event,
            });
            return;
        }
        self.working.insert(instance);
        self.touched.insert(instance);
        let event = Some(self.direction.started());
        actions.push(InstanceAction {
            instance,
            need: NextStep::Wait,
            event,
        });
        self.advance(instance, need, job, actions);
    }

    fn note_if_skipped(&mut self, instance: InstanceId, job: &impl JobView) {
        let task = job.active_task(instance);
        if task.is_some_and(|it| it.status == ScheduleStatus::Killing && job.is_on_failed_host(&it))
        {
            self.skipped.insert(instance);
        }
    }

    /// Ends the turn of an instance whose task has not been stopped. It is next once the batch size allows it.
    fn requeue(&mut self, instance: InstanceId, now: Instant) -> InstanceAction {
        self.requeued_at = Some(now);
        self.working.remove(&instance);
        self.waiting.remove(&instance);
        self.unplaceable.remove(&instance);
        self.idle.push_front(instance);
        InstanceAction {
            instance,
            need: NextStep::Nothing,
            event: None,
        }
    }

    /// Returns the failure of a working instance, if it has failed.
    fn failure(
        &mut self,
        instance: InstanceId,
        need: NextStep,
        job: &impl JobView,
    ) -> Option<UpdateFailure> {
        match self.failures.get(&instance) {
            Some((count, task)) if *count > self.max_failures => {
                let mut failure = exited(instance, Some(task.clone()));
                if job.task(task).is_some_and(|it| it.status.is_active()) {
                    failure.cause = UpdateFailureCause::CrashLoop;
                }
                Some(failure)
            }
            _ if need == NextStep::Wait => self.obstacle(instance, job),
            _ => None,
        }
    }

    /// Whether a rollback can do no more for an instance: it has its previous configuration, and starts when a host
    /// returns or has room.
    fn is_restored(&self, failure: &UpdateFailure, job: &impl JobView) -> bool {
        use UpdateFailureCause::{HostUnreachable, Unplaceable};
        self.is_guarded
            && self.direction == Direction::Back
            && matches!(failure.cause, HostUnreachable | Unplaceable)
            && job
                .active_task(failure.instance)
                .is_some_and(|task| !task.is_secondary)
    }

    fn advance(
        &mut self,
        instance: InstanceId,
        need: NextStep,
        job: &impl JobView,
        actions: &mut Vec<InstanceAction>,
    ) {
        let event = match self.failure(instance, need, job) {
            Some(failure) if !self.is_restored(&failure, job) => {
                self.failed.insert(instance);
                self.last_failure = failure;
                Some(self.direction.failed())
            }
            None if need != NextStep::Nothing => None,
            Some(_) | None => {
                self.done.insert(instance);
                self.note_if_skipped(instance, job);
                Some(self.direction.done())
            }
        };
        let need = match event {
            Some(_) => {
                self.working.remove(&instance);
                NextStep::Nothing
            }
            None => need,
        };
        if need == NextStep::Wait {
            self.waiting.insert(instance);
        } else {
            self.waiting.remove(&instance);
            self.unplaceable.remove(&instance);
            actions.push(InstanceAction {
                instance,
                need,
                event,
            });
        }
    }
}

fn exited(instance: InstanceId, task: Option<TaskId>) -> UpdateFailure {
    let cause = UpdateFailureCause::TaskExited;
    UpdateFailure {
        cause,
        instance,
        task,
    }
}

fn by_instance<'a>(
    groups: impl Iterator<Item = &'a InstanceConfig>,
) -> BTreeMap<InstanceId, Arc<TaskConfig>> {
    groups
        .flat_map(|group| group.instances().map(|i| (i, Arc::clone(&group.config))))
        .collect()
}

/// Orders instances: added first, then updated, then removed.
fn order(
    initial: &BTreeMap<InstanceId, Arc<TaskConfig>>,
    desired: &BTreeMap<InstanceId, Arc<TaskConfig>>,
) -> Vec<InstanceId> {
    let (old, new) = (initial.keys(), desired.keys());
    let added = new.clone().filter(|i| !initial.contains_key(i));
    let change = new.filter(|i| initial.contains_key(i));
    let removed = old.filter(|i| !desired.contains_key(i));
    added.chain(change).chain(removed).copied().collect()
}
