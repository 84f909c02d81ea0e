//! Counts the failures of each instance.

use super::instances::Stage;
use super::{Direction, UpdateHistory, Updater};
use crate::update::{InjectedBug, JobView};
use aurora_model::{
    Cause, InstanceId, ScheduleStatus, ScheduledTask, UpdateFailure, UpdateFailureCause,
};

/// Number of lost or killed tasks per instance that a guarded update attributes to their hosts. Without a limit, it
/// would never end for a version that every agent rejects, or that takes its host down.
pub const LOSSES_TOLERATED: u32 = 2;

impl Updater {
    /// Restores the failure counts from the terminal tasks, after a pause or a failover.
    pub(super) fn recall_failures(&mut self, past: &UpdateHistory) {
        for task in &past.ended {
            let is_done = past.done.contains(&task.instance);
            if self.is_guarded && !(is_done && InjectedBug::ForgetLateFailures.is_on()) {
                self.handle_exit(task);
            } else if past.touched.contains(&task.instance) && !is_done {
                self.count_failure(task);
            }
        }
        // The cause is stored only when the whole update fails. If the leader changed between the failure of an
        // instance and that moment, the cause is inferred from the tasks.
        let mut ended = past.ended.iter();
        let task =
            ended.rfind(|task| task.instance == self.last_failure.instance && self.is_target(task));
        self.last_failure.task = task.map(|task| task.id.clone());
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
            // The instance was skipped on a failed host, which has now confirmed the kill, so it needs a new task.
            Some(Stage::Skipped) if task.status == ScheduleStatus::Killed => true,
            Some(Stage::Skipped) => return self.instances.set_stage(id, Stage::Done),
            Some(Stage::Idle | Stage::Unchanged | Stage::Failed) | None => false,
        };
        if needs_turn {
            self.instances.set_stage(id, Stage::WAITING);
        }
    }

    fn counts_late_failures(&self) -> bool {
        self.is_guarded_forward() && !InjectedBug::IgnoreLateFailures.is_on()
    }

    /// Watches a new task again because a process has failed within it, which amounts to this many `failures` so far.
    pub fn handle_restart(&mut self, task: &ScheduledTask, failures: u32) {
        let id = task.instance;
        if self.direction == Direction::Back || self.instances.stage(id) == Some(Stage::Failed) {
            return;
        }
        // Ignore failures of another version, such as that of an unfinished update that this one took over from.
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
        // A drain, a restart or the update itself has stopped the task, or the task has exited cleanly.
        if is_stop_requested(task) || task.is_clean_service_exit() {
            return false;
        }
        // Neither a faulty host nor the exit of an old task is evidence against the target configuration.
        if is_host_at_fault(task) || !self.is_target(task) {
            return false;
        }
        let Some(instance) = self.instances.get_mut(task.instance) else {
            return false;
        };
        // KILLED without a stop request can mean that the host shut down, so tolerate it like LOST.
        if self.is_guarded && matches!(task.status, ScheduleStatus::Killed | ScheduleStatus::Lost) {
            // A lost host never fails a rollback: that version has worked, and there is no other to return to.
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
        if !self.is_guarded_forward() || task.status != ScheduleStatus::Pending {
            return false;
        }
        let Some(ancestor) = task.ancestor.as_ref().and_then(|id| job.task(id)) else {
            return false;
        };
        ancestor.status == ScheduleStatus::Killed || is_stop_requested(ancestor)
    }

    /// Returns the last failure, if more instances have failed than the update allows.
    pub(super) fn update_failure(&self) -> Option<&UpdateFailure> {
        if self.instances.failed_count() <= self.max_failed {
            return None;
        }
        Some(&self.last_failure)
    }

    /// Returns the failure of an instance that has failed more often than the update allows.
    pub(super) fn instance_failure(
        &self,
        instance: InstanceId,
        job: &impl JobView,
    ) -> Option<UpdateFailure> {
        let (count, task) = self.instances.get(instance)?.failures.as_ref()?;
        if *count <= self.max_failures {
            return None;
        }
        let cause = match job.task(task) {
            // The task survives its failures if the executor restarts the process.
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

/// Whether a task ended because its host rejected it, or because the host of a per-host task was lost.
fn is_host_at_fault(task: &ScheduledTask) -> bool {
    let Some(last) = task.events.last() else {
        return false;
    };
    if last.is_rejection() {
        return true;
    }
    task.config.runtime.is_per_host && last.cause == Some(Cause::AgentLost)
}

/// A task can end in any state after a request to stop, so its whole history counts.
fn is_stop_requested(task: &ScheduledTask) -> bool {
    let mut events = task.events.iter();
    events.any(|event| event.status.is_stopping())
}
