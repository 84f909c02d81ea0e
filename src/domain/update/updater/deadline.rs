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

/// Time for which a task must fit no host. Covers the lag of the agents' user lookups.
const UNPLACEABLE_GRACE: Duration = Duration::from_secs(3);

impl Updater {
    /// Returns the time since which the target of a waiting instance has fit no host, if it fits none now.
    pub(super) fn unplaceable_since(
        &self,
        instance: InstanceId,
        job: &impl JobView,
    ) -> Option<Instant> {
        self.deadline?;
        let task = job.active_task(instance)?;
        let is_stuck = task.status == ScheduleStatus::Pending
            && self.is_target(&task)
            && !self.is_displaced(&task, job)
            && !job.will_place(&task);
        if !is_stuck && !self.must_keep(&task, job) {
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

    /// Returns the failure of an instance that is not going to run its target configuration in time.
    pub(super) fn obstacle(
        &self,
        instance: InstanceId,
        unplaceable_since: Option<Instant>,
        job: &impl JobView,
    ) -> Option<UpdateFailure> {
        use ScheduleStatus::{Assigned, Partitioned, Pending, Running, Starting};
        let deadline = self.deadline?;
        let task = job.active_task(instance)?;
        let is_kept = self.must_keep(&task, job);
        if !is_kept && !self.is_target(&task) {
            return None;
        }
        // A ready task waits only for the others of its batch or for reports, which have their own limits.
        let is_ready = self.switches && !is_kept && job.availability(&task) == Availability::Up;
        if is_ready || self.uptime_elsewhere(&task, job).is_some() {
            return None;
        }
        let limit = match task.status {
            Assigned | Partitioned | Pending | Starting => deadline,
            Running => deadline + self.min_wait,
            // The other states have their own timeouts.
            _ => return None,
        };
        // Nothing is down while a task is kept, so a disconnected host gets time to return.
        let grace = if is_kept {
            RECONNECT_GRACE
        } else {
            UNPLACEABLE_GRACE
        };
        let is_unplaceable = unplaceable_since.is_some_and(|at| job.now().since(at) >= grace);
        let waited = time_without_progress(&task, job).min(job.age(self.resumed_at));
        if !is_unplaceable && (is_kept || !has_expired(waited, limit, job)) {
            return None;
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
    pub(super) fn blockage(
        &self,
        instance: InstanceId,
        job: &impl JobView,
    ) -> Option<UpdateFailure> {
        let task = job.active_task(instance);
        // The instance may be down because a drain or a restart is still stopping it.
        let stop = task.as_ref().map(|it| it.config.runtime.stop_timeout());
        let limit = self.deadline? + stop.unwrap_or_default();
        let since_requeue = self
            .requeued_at
            .map_or(Duration::MAX, |at| job.now().since(at));
        let waited = job.idle_time().min(since_requeue);
        let is_stuck = self.instances.working().is_empty() && has_expired(waited, limit, job);
        is_stuck.then(|| UpdateFailure {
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
    // Agents have yet to report to a new leader what happened meanwhile.
    waited >= limit && job.term_age() >= RECONNECT_GRACE && !InjectedBug::WaitForever.is_on()
}

/// Every event of a task is progress, except that hosts could reject it and its replacements forever.
fn time_without_progress<'a>(mut task: &'a ScheduledTask, job: &'a impl JobView) -> Duration {
    let is_pending = task.status == ScheduleStatus::Pending;
    while let Some(ancestor) = task.ancestor.as_ref().and_then(|id| job.task(id))
        && is_pending
        && ancestor.events.last().is_some_and(|it| it.is_rejection())
    {
        task = ancestor;
    }
    let restarting = job.restarting_for(task);
    restarting.unwrap_or_else(|| job.age(task.last_event_at().unwrap_or_default()))
}
