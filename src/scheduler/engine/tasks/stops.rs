//! Decides whether the connections of a stopping task may delay it, or must make way for its replacement.

use aurora_model::{Cause, ExposedPort, ScheduleStatus, ScheduledTask, StopMode, TaskId};
use aurora_storage::Tables;
use std::collections::BTreeMap;

pub(super) fn stop_modes(tables: &Tables) -> BTreeMap<TaskId, StopMode> {
    let tasks = tables.exposed_tasks();
    tasks
        .filter_map(|it| Some((it.id.clone(), stop_mode(tables, it)?)))
        .collect()
}

/// Returns `None` for a task that is not stopping, or that nothing replaces.
pub(crate) fn stop_mode(tables: &Tables, task: &ScheduledTask) -> Option<StopMode> {
    use ScheduleStatus::{Draining, Killing, Preempting, Restarting};
    let ports = &task.config.runtime.expose;
    let finish = || {
        ports
            .iter()
            .any(ExposedPort::may_finish_transfers)
            .then_some(StopMode::FinishTransfers)
    };
    match task.status {
        // A replacement is created only after this task has ended.
        Draining | Preempting | Restarting => Some(StopMode::CloseConnections),
        Killing if task.is_secondary => {
            let successor = tables.active_instance(task.job(), task.instance);
            match successor.filter(|it| it.status != Killing)?.agent {
                Some(_) => finish(),
                None => Some(StopMode::CloseConnections),
            }
        }
        Killing if task.events.last()?.cause == Some(Cause::Update) => {
            let update = tables.updates().active_of(task.job())?.update();
            if update.desired_config(task.instance).is_some() {
                return Some(StopMode::CloseConnections);
            }
            // The instance is being removed.
            finish().filter(|_| update.settings.switch)
        }
        _ => None,
    }
}
