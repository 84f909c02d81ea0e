//! Drives an update in one direction.

mod deadline;
mod failures;
mod guard;
mod instances;
mod switch;

pub use failures::LOSSES_TOLERATED;

use super::instance::{NextStep, next_step};
use super::strategy::free_slots;
use super::{Availability, JobView};
use aurora_base::clock::{Instant, Timestamp};
use aurora_model::{
    InstanceConfig, InstanceId, JobUpdate, ScheduleStatus, ScheduledTask, TaskConfig, UpdateAction,
    UpdateFailure, UpdateFailureCause, UpdateStrategy,
};
use guard::Group;
use instances::{Instance, Instances, Stage};
use std::collections::{BTreeMap, BTreeSet};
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

impl UpdateHistory {
    fn stage(&self, instance: InstanceId) -> Stage {
        if self.failed.contains(&instance) {
            return Stage::Failed;
        }
        if self.unchanged.contains(&instance) {
            return Stage::Unchanged;
        }
        // `begun` is empty for an unguarded update, which therefore checks its instances again when it resumes.
        if !self.begun.contains(&instance) {
            return Stage::Idle;
        }
        if self.done.contains(&instance) {
            return Stage::Done;
        }
        Stage::WAITING
    }
}

/// A step of one instance, and its event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceAction {
    pub instance: InstanceId,
    /// The step to perform.
    pub step: NextStep,
    /// The event to record, unless it is a duplicate. Completion is recorded only for an instance that has an earlier
    /// event.
    pub event: Option<UpdateAction>,
}

impl InstanceAction {
    fn new(instance: InstanceId, step: NextStep, event: Option<UpdateAction>) -> Self {
        Self {
            instance,
            step,
            event,
        }
    }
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
    switches: bool,
    deadline: Option<Duration>,
    resumed_at: Timestamp,
    /// Whether the update changes and removes no instance.
    only_adds: bool,
    /// Number of instances that the strategy divides into batches.
    batched: usize,
    instances: Instances,
    /// When an instance last gave up its turn, which stores no event.
    requeued_at: Option<Instant>,
    last_failure: UpdateFailure,
}

impl Updater {
    /// Creates an updater in which all instances are idle, except those that have failed or have `begun`.
    pub fn new(update: &JobUpdate, direction: Direction, past: &UpdateHistory) -> Self {
        let initial = by_instance(update.initial.iter());
        let desired = by_instance(update.desired.iter());
        let mut order = order(&initial, &desired);
        let targets = match direction {
            Direction::Forward => &desired,
            Direction::Back => &initial,
        };
        if direction == Direction::Back {
            order.reverse();
            order.sort_by_key(|id| !past.down.contains(id));
        }
        let mut instances = Instances::default();
        for &id in &order {
            let stage = past.stage(id);
            let is_touched = past.touched.contains(&id) || stage.is_working();
            let target = targets.get(&id).cloned();
            instances.push(id, Instance::new(target, stage, is_touched));
        }
        let settings = &update.settings;
        let mut updater = Self {
            direction,
            strategy: settings.strategy.clone(),
            max_failures: u32::try_from(settings.max_per_instance_failures).unwrap_or(0),
            max_failed: usize::try_from(settings.max_failed_instances).unwrap_or(0),
            min_wait: if settings.switch && direction == Direction::Back {
                // The previous version has already passed a watch, so a rollback does not repeat it.
                Duration::ZERO
            } else {
                settings.min_wait()
            },
            is_guarded: settings.is_guarded(),
            rolls_back: settings.rollback_on_failure && direction == Direction::Forward,
            overlaps: settings.overlap,
            switches: settings.switch,
            deadline: settings.progress_deadline(),
            resumed_at: past.resumed_at,
            only_adds: initial.is_empty(),
            batched: order.len(),
            instances,
            requeued_at: None,
            last_failure: UpdateFailure {
                cause: UpdateFailureCause::TaskExited,
                instance: past.failed.last().copied().unwrap_or_default(),
                task: None,
            },
        };
        if updater.is_guarded && !updater.pauses() {
            // Added instances start together, and must not use up the small first batches.
            updater.batched = initial.len();
        }
        updater.recall_failures(past);
        updater
    }

    pub fn direction(&self) -> Direction {
        self.direction
    }

    /// Returns the instances that have been started and have neither completed nor failed.
    #[cfg(test)]
    pub(crate) fn working(&self) -> &BTreeSet<InstanceId> {
        self.instances.working()
    }

    /// Whether the instance is currently being updated.
    pub fn is_working(&self, instance: InstanceId) -> bool {
        self.instances.working().contains(&instance)
    }

    /// Returns the instance's target configuration, or `None` if it is to be removed or is not part of the update.
    pub fn target(&self, instance: InstanceId) -> Option<&Arc<TaskConfig>> {
        self.instances.get(instance)?.target.as_ref()
    }

    /// Returns the instances that must be evaluated periodically, because deadlines and readiness have no events.
    /// Returns `None` if the update needs no such turns.
    pub fn polled(&self) -> Option<Vec<InstanceId>> {
        if self.deadline.is_none() && !self.overlaps {
            return None;
        }
        let is_polled = |id: &InstanceId| match self.instances.stage(*id) {
            Some(Stage::Working { is_polled, .. }) => is_polled,
            _ => false,
        };
        let working = self.instances.working().iter().copied();
        Some(working.filter(is_polled).collect())
    }

    /// Whether the rules apply that protect the old version from an untested one. A rollback is exempt from them.
    fn is_guarded_forward(&self) -> bool {
        self.is_guarded && self.direction == Direction::Forward
    }

    fn is_target(&self, task: &ScheduledTask) -> bool {
        let target = self.target(task.instance);
        target.is_some_and(|config| Arc::ptr_eq(config, &task.config) || **config == *task.config)
    }

    /// Reevaluates the changed instances, and starts as many others as the strategy allows.
    pub fn evaluate(
        &mut self,
        changed: impl IntoIterator<Item = InstanceId>,
        job: &impl JobView,
    ) -> Turn {
        let mut actions = Vec::new();
        for instance in changed {
            if self.is_working(instance) {
                let step = self.next_step(instance, job);
                if step == NextStep::Kill && self.must_yield(instance, job) {
                    actions.push(self.requeue(instance, job.now()));
                } else {
                    self.advance(instance, step, job, &mut actions);
                }
            }
        }
        let traffic_failure = job.traffic_failure();
        // A switch sizes its next batch by the free room. This turn may kill standbys, which `job` does not reflect
        // yet, so the next batch waits for a later turn.
        let ends_batch = self.switches && !actions.is_empty();
        let outcome = loop {
            if let Some(failure) = self.update_failure().or(traffic_failure.as_ref()) {
                if self.must_finish_replacing(job) {
                    break TurnOutcome::Working;
                }
                break TurnOutcome::Failed(failure.clone());
            }
            if self.instances.idle().is_empty() && self.instances.working().is_empty() {
                break TurnOutcome::Succeeded;
            }
            if ends_batch {
                break TurnOutcome::Working;
            }
            let Group { instances, blocker } = self.next_group(job);
            if instances.is_empty() {
                // The events of this turn are progress, but the deadline cannot see them until they are stored.
                if !actions.is_empty() {
                    break TurnOutcome::Working;
                }
                let failure =
                    blocker.and_then(|instance| self.blocked_update_failure(instance, job));
                break failure.map_or(TurnOutcome::Working, TurnOutcome::Failed);
            }
            let group: Vec<_> = instances
                .iter()
                .map(|i| (*i, self.next_step(*i, job)))
                .collect();
            if self.must_pause_before(&group) {
                break TurnOutcome::Pause;
            }
            for (instance, step) in group {
                self.begin(instance, step, job, &mut actions);
            }
        };
        Turn { actions, outcome }
    }

    /// Whether `autopause` requires the user to resume the update before this group starts.
    fn must_pause_before(&self, group: &[(InstanceId, NextStep)]) -> bool {
        // Do not pause before the first batch after a start or a resume: the user has just requested that batch.
        if !self.pauses() || !self.instances.is_any_touched() {
            return false;
        }
        // Do not pause before a batch that needs no change, or that had already begun before a failover.
        group.iter().any(|(instance, step)| {
            *step != NextStep::Nothing && !self.instances.is_touched(*instance)
        })
    }

    fn next_group(&self, job: &impl JobView) -> Group {
        let is_forward = self.direction == Direction::Forward;
        let (idle, working) = (self.instances.idle(), self.instances.working().len());
        let slots = free_slots(
            &self.strategy,
            is_forward,
            self.batched,
            idle.len(),
            working,
        );
        let slots = slots.min(idle.len());
        if self.switches {
            return self.switch_group(slots, job);
        }
        if self.is_guarded && slots > 0 {
            return self.guarded_group(slots, job);
        }
        Group::of(idle.iter().take(slots).copied().collect())
    }

    fn pauses(&self) -> bool {
        let is_requested = match self.strategy {
            UpdateStrategy::Queue { .. } => false,
            UpdateStrategy::Batch { autopause, .. }
            | UpdateStrategy::VariableBatch { autopause, .. } => autopause,
        };
        is_requested && self.direction == Direction::Forward
    }

    fn next_step(&self, instance: InstanceId, job: &impl JobView) -> NextStep {
        let target = self.target(instance);
        let task = job.active_task(instance);
        let task = task.as_deref();
        if self.is_excused(instance, task, job) {
            return NextStep::Nothing;
        }
        let min_wait = task.map_or(self.min_wait, |it| self.remaining_watch(it, job));
        let step = next_step(target, task, min_wait, &|at| job.age(at));
        match (step, task) {
            (NextStep::Kill, Some(old)) => self.step_for_old_task(old, job),
            (NextStep::Nothing, _) if !self.may_finish(task, job) => NextStep::Wait,
            _ => step,
        }
    }

    /// A worker that exits after each batch of work may never run for as long as the watch, so the run times of its
    /// tasks are added up.
    fn remaining_watch(&self, task: &ScheduledTask, job: &impl JobView) -> Duration {
        let mut remaining = self.min_wait;
        let mut ancestor = task.ancestor.clone();
        while !remaining.is_zero()
            && let Some(ended) = ancestor.and_then(|id| job.task(&id))
            && ended.is_clean_service_exit()
        {
            remaining = remaining.saturating_sub(ended.run_time().unwrap_or_default());
            ancestor = ended.ancestor.clone();
        }
        remaining
    }

    /// Whether the update goes on without an instance, because that has no working host.
    fn is_excused(
        &self,
        instance: InstanceId,
        task: Option<&ScheduledTask>,
        job: &impl JobView,
    ) -> bool {
        let target = self.target(instance);
        let Some(task) = task else {
            // A per-host job may have fewer hosts than at the start of the update.
            return target.is_some_and(|config| !job.needs_task(instance, config));
        };
        if job.is_on_failed_host(task) {
            // The task already has its target configuration, and cannot be watched.
            if self.is_target(task) {
                return true;
            }
            // A per-host job gets a new task when the host returns. If the job changes to a fixed instance count,
            // only this update would start one.
            let may_be_left = target.is_none_or(|config| config.runtime.is_per_host);
            if task.status == ScheduleStatus::Killing && may_be_left {
                return true;
            }
        }
        self.has_passed_elsewhere(task, job)
    }

    /// Returns the next step for a task that must be replaced or removed.
    fn step_for_old_task(&self, old: &ScheduledTask, job: &impl JobView) -> NextStep {
        debug_assert!(!self.is_target(old), "an up-to-date task is not replaced");
        if self.must_keep(old, job) || self.must_await_agent(old, job) {
            return NextStep::Wait;
        }
        if self.switches
            && let Some(target) = self.target(old.instance)
            && job.can_start_beside(old, target)
        {
            return NextStep::StartBeside;
        }
        NextStep::Kill
    }

    /// Whether an instance is done, given that its task has run for long enough or has been removed.
    fn may_finish(&self, task: Option<&ScheduledTask>, job: &impl JobView) -> bool {
        if let Some(task) = task {
            // A replacement has yet to take over.
            if task.is_secondary {
                return false;
            }
            // A task stays RUNNING while it fails its check or its host is disconnected.
            if self.is_guarded && job.availability(task) != Availability::Up {
                return false;
            }
        }
        !job.waits_for_reports()
    }

    fn begin(
        &mut self,
        instance: InstanceId,
        step: NextStep,
        job: &impl JobView,
        actions: &mut Vec<InstanceAction>,
    ) {
        debug_assert_eq!(
            self.instances.stage(instance),
            Some(Stage::Idle),
            "a group has only idle instances"
        );
        if step == NextStep::Nothing {
            self.finish(instance, Stage::Unchanged, job);
            let event = Some(self.direction.done());
            actions.push(InstanceAction::new(instance, step, event));
            return;
        }
        self.instances.set_stage(instance, Stage::WAITING);
        let event = Some(self.direction.started());
        actions.push(InstanceAction::new(instance, NextStep::Wait, event));
        self.advance(instance, step, job, actions);
    }

    /// Moves an instance that needs nothing more to `stage`, unless its task is left on a failed host.
    fn finish(&mut self, instance: InstanceId, stage: Stage, job: &impl JobView) {
        let is_skipped = job.active_task(instance).is_some_and(|task| {
            task.status == ScheduleStatus::Killing && job.is_on_failed_host(&task)
        });
        let stage = if is_skipped { Stage::Skipped } else { stage };
        self.instances.set_stage(instance, stage);
    }

    /// Ends the turn of an instance whose task has not been stopped. It is next once the batch size allows it.
    fn requeue(&mut self, instance: InstanceId, now: Instant) -> InstanceAction {
        debug_assert!(self.is_guarded, "only a guarded update yields a turn");
        self.requeued_at = Some(now);
        self.instances.set_stage(instance, Stage::Idle);
        InstanceAction::new(instance, NextStep::Nothing, None)
    }

    /// Whether a rollback can do no more for an instance: it has its previous configuration, and starts when a host
    /// returns or has room.
    fn is_restored(&self, failure: &UpdateFailure, job: &impl JobView) -> bool {
        use UpdateFailureCause::{HostUnreachable, Unplaceable};
        if !self.is_guarded || self.direction == Direction::Forward {
            return false;
        }
        // A crash or a failed check is a failure of the previous version itself.
        if !matches!(failure.cause, HostUnreachable | Unplaceable) {
            return false;
        }
        // While the task is only a replacement, the failed version still represents the instance.
        let task = job.active_task(failure.instance);
        task.is_some_and(|task| !task.is_secondary)
    }

    /// Fails or completes a working instance, or else orders its next step.
    fn advance(
        &mut self,
        instance: InstanceId,
        step: NextStep,
        job: &impl JobView,
        actions: &mut Vec<InstanceAction>,
    ) {
        debug_assert!(
            self.is_working(instance),
            "only a working instance advances"
        );
        let mut unplaceable_since = None;
        let mut failure = self.instance_failure(instance, job);
        if failure.is_none() && step == NextStep::Wait {
            unplaceable_since = self.unplaceable_since(instance, job);
            failure = self.stalled_instance_failure(instance, unplaceable_since, job);
        }
        let event = match failure {
            Some(failure) if !self.is_restored(&failure, job) => {
                self.instances.set_stage(instance, Stage::Failed);
                self.last_failure = failure;
                self.direction.failed()
            }
            None if step != NextStep::Nothing => {
                // If the quota rejects a replacement, no task changes, so only a poll tries again.
                let is_polled = matches!(step, NextStep::StartBeside | NextStep::Wait);
                let stage = Stage::Working {
                    is_polled,
                    unplaceable_since,
                };
                self.instances.set_stage(instance, stage);
                if step != NextStep::Wait {
                    actions.push(InstanceAction::new(instance, step, None));
                }
                return;
            }
            Some(_) | None => {
                self.finish(instance, Stage::Done, job);
                self.direction.done()
            }
        };
        actions.push(InstanceAction::new(
            instance,
            NextStep::Nothing,
            Some(event),
        ));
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
