//! What an updater knows about its job.

use aurora_base::clock::{Instant, Timestamp};
use aurora_model::{InstanceId, ScheduledTask, TaskConfig, TaskId, UpdateFailure};
use std::sync::Arc;
use std::time::Duration;

pub use crate::timeouts::RECONNECT_GRACE;

/// Whether an instance serves its clients. A guarded update takes instances in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    /// The instance is not running or not ready, so replacing it costs nothing.
    Down,
    /// Its host cannot be reached. It counts as down, but may still be serving.
    Unknown,
    /// The instance is running and ready.
    Up,
}

/// The state of a job at the time of a turn.
pub trait JobView {
    /// Returns the active task of an instance. With `overlap`, it is the secondary one while the update waits for that.
    fn active_task(&self, instance: InstanceId) -> Option<Arc<ScheduledTask>>;

    /// Returns the active tasks of all instances, including those that the update does not change.
    fn active_tasks(&self) -> impl Iterator<Item = &Arc<ScheduledTask>>;

    fn task(&self, id: &TaskId) -> Option<&Arc<ScheduledTask>>;

    /// Returns the availability of an active task's instance.
    fn availability(&self, task: &ScheduledTask) -> Availability;

    /// Whether a pending task will be placed without intervention.
    fn will_place(&self, task: &ScheduledTask) -> bool;

    /// Whether a task with this configuration will be placed and reachable once `old` has stopped.
    fn can_replace(&self, old: &ScheduledTask, config: &Arc<TaskConfig>) -> bool;

    /// Whether an instance without a task needs one. That of a per-host job does not if no host is left for it.
    fn needs_task(&self, instance: InstanceId, config: &TaskConfig) -> bool;

    /// Whether a task of a per-host job is on a host that has failed, which must not hold up the others.
    fn is_on_failed_host(&self, task: &ScheduledTask) -> bool;

    /// Whether hosts may yet report something that fails the update: a new port that is blocked, or failed requests.
    fn waits_for_reports(&self) -> bool;

    /// Whether a replacement runs beside an instance's task, so that stopping that takes nothing down.
    fn has_replacement(&self, instance: InstanceId) -> bool;

    /// Whether a task can get a replacement with this configuration now, and has none yet.
    fn can_start_beside(&self, task: &ScheduledTask, config: &TaskConfig) -> bool;

    /// Returns how many tasks with this configuration fit beside the job's current ones, up to `wanted`.
    fn room(&self, config: &TaskConfig, wanted: usize) -> usize;

    /// Whether tasks that have been replaced are still stopping.
    fn is_freeing_room(&self) -> bool;

    /// Returns the failure of a new version that fails its requests.
    fn traffic_failure(&self) -> Option<UpdateFailure>;

    /// Whether the agent of a task is disconnected, but may just be restarting or looking for the new leader.
    fn expects_agent(&self, task: &ScheduledTask) -> bool;

    /// Returns for how long a running task has been down because its processes fail and restart, if it is.
    fn restarting_for(&self, task: &ScheduledTask) -> Option<Duration>;

    /// Returns the current time.
    fn now(&self) -> Instant;

    /// Returns the age of a stored timestamp.
    fn age(&self, at: Timestamp) -> Duration;

    /// Returns the age of the update's latest event.
    fn idle_time(&self) -> Duration;

    /// Returns how long this scheduler has been the leader.
    fn term_age(&self) -> Duration;
}
