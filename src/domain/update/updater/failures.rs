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

/// Number of lost tasks per instance that a guarded update attributes to their hosts. Without a limit, it would never
/// end for a version that every agent rejects.
const LOSSES_TOLERATED: u32 = 2;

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
        // A task that was asked to stop can end in any state, so its whole history counts.
        let mut events = task.events.iter();
        let is_requested = events.any(|event| STOP_REQUESTED.contains(&event.status));
        // These are faults of the host, and no evidence against the new configuration.
        let is_skipped = task.events.last().is_some_and(|it| {
            it.is_rejection()
                || task.config.runtime.is_per_host && it.cause == Some(Cause::AgentLost)
        });
        if is_requested || is_skipped || !self.is_target(task) {
            return false;
        }
        let Some(instance) = self.instances.get_mut(task.instance) else {
            return false;
        };
        if self.is_guarded && task.status == ScheduleStatus::Lost {
            // The previous version has already worked, and nothing could replace it.
            if self.direction == Direction::Back {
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
