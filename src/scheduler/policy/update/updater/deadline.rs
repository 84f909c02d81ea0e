//! Decides when an update stops waiting.
//!
//! Deadlines are measured from stored events, so they survive a failover.

use super::Updater;
use super::instances::Stage;
use crate::update::{Availability, InjectedBug, JobView, RECONNECT_GRACE};
use aurora_base::clock::Instant;
use aurora_model::{
    InstanceId, ScheduleStatus, ScheduledTask, UpdateFailure, UpdateFailureCause as Cause,
};
use std::time::Duration;

use crate::timeouts;

impl Updater {
    /// Returns the time since which the target of a waiting instance has fit no host, if it fits none now.
    pub(super) fn unplaceable_since(
        &self,
        instance: InstanceId,
        job: &impl JobView,
    ) -> Option<Instant> {
        self.deadline?;
        let task = job.active_task(instance)?;
        if !self.is_unplaceable(&task, job) && !self.must_keep(&task, job) {
            return None;
        }
        match self.instances.stage(instance) {
            Some(Stage::Working {
                unplaceable_since: Some(since),
                ..
            }) => Some(since),
            _ => Some(job.now()),
        }
    }

    /// Whether a task with the target configuration is pending because that fits no host.
    fn is_unplaceable(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        if task.status != ScheduleStatus::Pending || !self.is_target(task) {
            return false;
        }
        !self.is_displaced(task, job) && !job.will_place(task)
    }

    /// Returns the failure of an instance that is not going to run its target configuration in time.
    pub(super) fn stalled_instance_failure(
        &self,
        instance: InstanceId,
        unplaceable_since: Option<Instant>,
        job: &impl JobView,
    ) -> Option<UpdateFailure> {
        use ScheduleStatus::{Assigned, Partitioned, Pending, Running, Starting};
        let deadline = self.deadline?;
        let task = job.active_task(instance)?;
        let is_kept = self.must_keep(&task, job);
        // An old task that is still stopping says nothing about the target configuration.
        if !is_kept && !self.is_target(&task) {
            return None;
        }
        // In a switch, a ready task waits only for the rest of its batch or for the hosts' reports on ports and
        // requests. Both waits have their own limits.
        let is_ready = self.switches && !is_kept && job.availability(&task) == Availability::Up;
        if is_ready {
            return None;
        }
        // If the task lost its host after the switch, the instances on other hosts decide whether the version works.
        if self.uptime_elsewhere(&task, job).is_some() {
            return None;
        }
        let limit = match task.status {
            Assigned | Partitioned | Pending | Starting => deadline,
            Running => deadline + self.min_wait,
            // States such as KILLING and THROTTLED have their own timeouts.
            _ => return None,
        };
        // While the old task serves, there is time for a disconnected host with room to return.
        let grace = if is_kept {
            RECONNECT_GRACE
        } else {
            timeouts::UNPLACEABLE_GRACE
        };
        let is_unplaceable = unplaceable_since.is_some_and(|at| job.now().since(at) >= grace);
        if !is_unplaceable {
            // The events of an old task do not measure the progress of the update.
            if is_kept {
                return None;
            }
            // Time before and during a pause does not count.
            let waited = time_without_progress(&task, job).min(job.age(self.resumed_at));
            if !has_expired(waited, limit, job) {
                return None;
            }
        }
        let cause = match job.availability(&task) {
            Availability::Unknown => Cause::HostUnreachable,
            _ if is_unplaceable => Cause::Unplaceable,
            Availability::Down | Availability::Up => Cause::NotReady,
        };
        let task = Some(task.id.clone());
        Some(UpdateFailure {
            cause,
            instance,
            task,
        })
    }

    /// Returns the failure of an update that has been blocked by a down `instance` for too long.
    pub(super) fn blocked_update_failure(
        &self,
        instance: InstanceId,
        job: &impl JobView,
    ) -> Option<UpdateFailure> {
        // The update is not stuck while it works on other instances, which have their own deadlines.
        if !self.instances.working().is_empty() {
            return None;
        }
        let task = job.active_task(instance);
        // The instance may be down because a drain or a restart is still stopping it.
        let stop = task.as_ref().map(|task| task.config.runtime.stop_timeout());
        let limit = self.deadline? + stop.unwrap_or_default();
        let since_requeue = self
            .requeued_at
            .map_or(Duration::MAX, |at| job.now().since(at));
        let waited = job.idle_time().min(since_requeue);
        if !has_expired(waited, limit, job) {
            return None;
        }
        Some(UpdateFailure {
            cause: Cause::InstanceDown,
            instance,
            task: task.map(|task| task.id.clone()),
        })
    }
}

fn has_expired(mut waited: Duration, limit: Duration, job: &impl JobView) -> bool {
    if InjectedBug::RestartDeadline.is_on() {
        waited = waited.min(job.term_age());
    }
    // A task may have become ready during a failover, which its agent has yet to report to the new leader.
    if job.term_age() < RECONNECT_GRACE {
        return false;
    }
    waited >= limit && !InjectedBug::WaitForever.is_on()
}

/// Returns the time since a task's last event. If hosts keep rejecting the tasks of an instance, it counts from the
/// first rejection, or the deadline would never expire.
fn time_without_progress<'a>(mut task: &'a ScheduledTask, job: &'a impl JobView) -> Duration {
    let is_pending = task.status == ScheduleStatus::Pending;
    while let Some(ancestor) = task.ancestor.as_ref().and_then(|id| job.task(id))
        && is_pending
        && ancestor
            .events
            .last()
            .is_some_and(|event| event.is_rejection())
    {
        task = ancestor;
    }
    let restarting = job.restarting_for(task);
    restarting.unwrap_or_else(|| job.age(task.last_event_at().unwrap_or_default()))
}
