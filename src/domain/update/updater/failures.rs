//! Counts the failures of each instance.

use super::instances::Stage;
use super::{Direction, UpdateHistory, Updater};
use crate::update::{InjectedBug, JobView};
use aurora_model::{
    Cause, InstanceId, ScheduleStatus, ScheduledTask, UpdateFailure, UpdateFailureCause,
};

/// Task states that indicate a requested stop.
const STOP_REQUESTED: [ScheduleStatus; 4] = [
    ScheduleStatus::Draining,
    ScheduleStatus::Killing,
    ScheduleStatus::Preempting,
    ScheduleStatus::Restarting,
];

/// Number of lost or killed tasks per instance that a guarded update attributes to their hosts. Without a limit, it
/// would never end for a version that every agent rejects, or that takes its host down.
pub const LOSSES_TOLERATED: u32 = 2;

impl Updater {
    pub(super) fn recall_failures(&mut self, past: &UpdateHistory) {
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

    /// Records that a task has terminated. This counts as a failure if its instance is being updated, it ran the target
    /// configuration, and no stop was requested (a kill may still be in flight when a rollback starts).
    ///
    /// A guarded update also counts it if the instance is done, and then watches the replacement.
    pub fn handle_exit(&mut self, task: &ScheduledTask) {
        let id = task.instance;
        let needs_turn = match self.instances.stage(id) {
            Some(Stage::Working { .. }) => self.count_failure(task),
            Some(Stage::Done) => self.counts_late_failures() && self.count_failure(task),
            // Its host has returned.
            Some(Stage::Skipped) if task.status == ScheduleStatus::Killed => true,
            Some(Stage::Skipped) => return self.instances.set_stage(id, Stage::Done),
            Some(Stage::Idle | Stage::Unchanged | Stage::Failed) | None => false,
        };
        if needs_turn {
            self.instances.set_stage(id, Stage::WAITING);
        }
    }

    fn counts_late_failures(&self) -> bool {
        self.is_guarded
            && self.direction == Direction::Forward
            && !InjectedBug::IgnoreLateFailures.is_on()
    }

    /// Watches a new task again because a process has failed within it, which amounts to this many `failures` so far.
    pub fn handle_restart(&mut self, task: &ScheduledTask, failures: u32) {
        let id = task.instance;
        if self.direction == Direction::Back || self.instances.stage(id) == Some(Stage::Failed) {
            return;
        }
        // The task may belong to an update that this one took over from.
        if !self.is_target(task) {
            return;
        }
        let Some(instance) = self.instances.get_mut(id) else {
            return;
        };
        if failures > instance.failure_count() {
            instance.failures = Some((failures, task.id.clone()));
        }
        self.instances.set_stage(id, Stage::WAITING);
    }

    /// Returns whether the task's termination is a failure.
    fn count_failure(&mut self, task: &ScheduledTask) -> bool {
        // These are faults of the host, and no evidence against the new configuration.
        let is_skipped = task.events.last().is_some_and(|it| {
            it.is_rejection()
                || task.config.runtime.is_per_host && it.cause == Some(Cause::AgentLost)
        });
        if is_stop_requested(task) || is_skipped || !self.is_target(task) {
            return false;
        }
        let Some(instance) = self.instances.get_mut(task.instance) else {
            return false;
        };
        // A host that shuts down kills its tasks without a request.
        if self.is_guarded && matches!(task.status, ScheduleStatus::Killed | ScheduleStatus::Lost) {
            // The previous version has already worked, and nothing could replace it.
            if self.direction == Direction::Back && task.status == ScheduleStatus::Lost {
                return false;
            }
            instance.losses += 1;
            if instance.losses <= LOSSES_TOLERATED && !InjectedBug::BlameLostHosts.is_on() {
                return false;
            }
        }
        let count = instance.failure_count().saturating_add(1);
        instance.failures = Some((count, task.id.clone()));
        true
    }

    /// Whether a task is pending because a shutdown, drain or preemption stopped its ancestor. Its version did fit, so
    /// a lack of room is no evidence against it.
    pub(super) fn is_displaced(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        let ancestor = task.ancestor.as_ref().and_then(|id| job.task(id));
        self.is_guarded
            && self.direction == Direction::Forward
            && task.status == ScheduleStatus::Pending
            && ancestor
                .is_some_and(|it| it.status == ScheduleStatus::Killed || is_stop_requested(it))
    }

    /// Returns the last failure, if more instances have failed than the update allows.
    pub(super) fn exceeded_total(&self) -> Option<&UpdateFailure> {
        (self.instances.failed_count() > self.max_failed).then_some(&self.last_failure)
    }

    /// Returns the failure of an instance that has failed more often than the update allows.
    pub(super) fn exceeded_limit(
        &self,
        instance: InstanceId,
        job: &impl JobView,
    ) -> Option<UpdateFailure> {
        let (count, task) = self.instances.get(instance)?.failures.as_ref()?;
        if *count <= self.max_failures {
            return None;
        }
        let cause = match job.task(task) {
            Some(task) if task.status.is_active() => UpdateFailureCause::CrashLoop,
            Some(_) | None => UpdateFailureCause::TaskExited,
        };
        Some(UpdateFailure {
            cause,
            instance,
            task: Some(task.clone()),
        })
    }
}

/// A task can end in any state after a request to stop, so its whole history counts.
fn is_stop_requested(task: &ScheduledTask) -> bool {
    let mut events = task.events.iter();
    events.any(|event| STOP_REQUESTED.contains(&event.status))
}
