//! Determines the next step that moves one instance toward its desired state.

use crate::age::Age;
use aurora_model::{ScheduleStatus, ScheduledTask, TaskConfig};
use std::sync::Arc;
use std::time::Duration;

/// The next step for an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// The instance is in its desired state.
    Nothing,
    /// Add a task.
    Add,
    /// Kill the instance's task, or let its replacement take over.
    Kill,
    /// Start a replacement beside the task, in an update with `switch`.
    StartBeside,
    /// Wait for the task to start or stop.
    Wait,
    /// The task must keep running for this much longer.
    Watch(Duration),
}

/// Returns the next step for an instance, given its `desired` configuration (`None` if it should be removed) and its
/// active task `actual`.
///
/// Terminal tasks are ignored; only their active replacement, if any, matters.
pub(crate) fn next_step(
    desired: Option<&Arc<TaskConfig>>,
    actual: Option<&ScheduledTask>,
    min_wait: Duration,
    age: Age<'_>,
) -> NextStep {
    match (desired, actual) {
        (None, None) => NextStep::Nothing,
        (Some(_), None) => NextStep::Add,
        (Some(desired), Some(task))
            if Arc::ptr_eq(desired, &task.config) || **desired == *task.config =>
        {
            if task.status != ScheduleStatus::Running {
                return NextStep::Wait;
            }
            let uptime = age(task.last_event_at().unwrap_or_default());
            if uptime < min_wait {
                return NextStep::Watch(min_wait - uptime);
            }
            NextStep::Nothing
        }
        (_, Some(task)) if task.status == ScheduleStatus::Killing => NextStep::Wait,
        (_, Some(_)) => NextStep::Kill,
    }
}
