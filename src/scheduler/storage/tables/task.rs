//! Changes to a single task.

use aurora_model::{InstanceId, ScheduleStatus, ScheduledTask, TaskConfig, TaskEvent, TaskId};
use std::sync::Arc;

/// Creates a task with its first event.
pub(super) fn fresh(
    id: TaskId,
    config: &Arc<TaskConfig>,
    instance: InstanceId,
    event: &TaskEvent,
) -> ScheduledTask {
    ScheduledTask {
        id,
        config: Arc::clone(config),
        instance,
        status: event.status,
        failure_count: 0,
        times_partitioned: 0,
        ancestor: None,
        agent: None,
        host: None,
        ports: Default::default(),
        events: vec![event.clone()],
        is_secondary: false,
    }
}

/// Clones a task with capacity for exactly one more event, since there may be a million tasks.
pub(super) fn clone_with_capacity(task: &ScheduledTask) -> ScheduledTask {
    let mut events = Vec::with_capacity(task.events.len() + 1);
    events.extend_from_slice(&task.events);
    ScheduledTask {
        id: task.id.clone(),
        config: Arc::clone(&task.config),
        instance: task.instance,
        status: task.status,
        failure_count: task.failure_count,
        times_partitioned: task.times_partitioned,
        ancestor: task.ancestor.clone(),
        agent: task.agent.clone(),
        host: task.host.clone(),
        ports: task.ports.clone(),
        events,
        is_secondary: task.is_secondary,
    }
}

/// Appends an event and sets the task's status from it.
///
/// A flapping host would grow the history without bound, so a new PARTITIONED event removes the previous round trip
/// through that state.
pub(super) fn record(task: &mut ScheduledTask, event: &TaskEvent) {
    if event.status == ScheduleStatus::Partitioned {
        task.times_partitioned = task.times_partitioned.saturating_add(1);
        if let [.., before, away, back] = task.events.as_slice()
            && away.status == ScheduleStatus::Partitioned
            && before.status == back.status
        {
            task.events.truncate(task.events.len() - 2);
        }
    }
    task.status = event.status;
    task.events.push(event.clone());
}
