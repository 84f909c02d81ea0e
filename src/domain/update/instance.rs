//! The next step that takes one instance to what it should be.

use crate::age::Age;
use aurora_model::{ScheduleStatus, ScheduledTask, TaskConfig};
use std::sync::Arc;
use std::time::Duration;

/// The next step for an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// It is what it should be.
    Nothing,
    /// A task is to be added.
    Add,
    /// Its task is to be killed.
    Kill,
    /// Its task is on its way.
    Wait,
    /// Its task must stay up this much longer.
    Watch(Duration),
}

/// Returns the next step for an instance that should run `desired`, or nothing, and whose active task is `actual`, if
/// it has one.
///
/// Tasks that have ended do not count: they are followed by an active task, or by none.
pub(crate) fn need(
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
            let up = age(task.last_event_at().unwrap_or_default());
            match min_wait.checked_sub(up).filter(|rest| !rest.is_zero()) {
                Some(rest) => NextStep::Watch(rest),
                None => NextStep::Nothing,
            }
        }
        (_, Some(task)) if task.status == ScheduleStatus::Killing => NextStep::Wait,
        (_, Some(_)) => NextStep::Kill,
    }
}
