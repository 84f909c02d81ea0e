//! Decides when an update stops waiting.
//!
//! Deadlines are measured from stored events, so they survive a failover.

use super::Updater;
use crate::update::{Availability, InjectedBug, JobView, RECONNECT_GRACE};
use aurora_model::{
    InstanceId, ScheduleStatus, ScheduledTask, UpdateFailure, UpdateFailureCause as Cause,
};
use std::time::Duration;

/// Time for which a task must fit no host. Covers the lag of the agents' user lookups.
const UNPLACEABLE_GRACE: Duration = Duration::from_secs(3);

impl Updater {
    /// Returns the failure of an instance that is not going to run its target configuration in time.
    pub(super) fn obstacle(
        &mut self,
        instance: InstanceId,
        job: &impl JobView,
    ) -> Option<UpdateFailure> {
        use ScheduleStatus::{Assigned, Partitioned, Pending, Running, Starting};
        let deadline = self.deadline?;
        let unplaceable_since = self.unplaceable.remove(&instance);
        let task = job.active_task(instance)?;
        let is_kept = self.must_keep(&task, job);
        if !is_kept && !self.is_target(&task) {
            return None;
        }
        let limit = match task.status {
            Assigned | Partitioned | Pending | Starting => deadline,
            Running => deadline + self.min_wait,
            // The other states have their own timeouts.
            _ => return None,
        };
        let mut is_unplaceable = false;
        if is_kept || task.status == Pending && !job.will_place(&task) {
            let since = unplaceable_since.unwrap_or(job.now());
            self.unplaceable.insert(instance, since);
            // Nothing is down while a task is kept, so a disconnected host gets time to return.
            let grace = if is_kept {
                RECONNECT_GRACE
            } else {
                UNPLACEABLE_GRACE
            };
            is_unplaceable = job.now().since(since) >= grace;
        }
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
        let is_stuck = self.working.is_empty() && has_expired(waited, limit, job);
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
