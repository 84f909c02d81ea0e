//! Accessors for the tasks in a scheduler response.

use crate::session::instance_of;
use aurora_model::{Cause, RuntimeConfig};
use aurora_policy::update::exclusive_resource;
use aurora_thrift::api::{
    self, ACTIVE_STATES, JobConfiguration, ScheduleStatus, ScheduledTask, TaskConfig, TaskEvent,
};
use aurora_thrift::convert::runtime_config;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// States of a task that is being stopped.
pub(crate) const STOPPING: [ScheduleStatus; 4] = [
    ScheduleStatus::Draining,
    ScheduleStatus::Killing,
    ScheduleStatus::Preempting,
    ScheduleStatus::Restarting,
];

pub(crate) fn id_of(task: &ScheduledTask) -> &str {
    let assigned = task.assigned_task.as_ref();
    assigned.and_then(|it| it.task_id.as_deref()).unwrap_or("")
}

pub(crate) fn host_of(task: &ScheduledTask) -> Option<&str> {
    let host = task.assigned_task.as_ref()?.slave_host.as_deref();
    host.filter(|host| !host.is_empty())
}

pub(crate) fn config_of(task: &ScheduledTask) -> Option<&TaskConfig> {
    task.assigned_task.as_ref()?.task.as_ref()
}

pub(crate) fn runtime_of(task: &ScheduledTask) -> Option<&api::RuntimeConfig> {
    config_of(task)?.runtime.as_ref()
}

/// Returns a job's runtime settings in the API's wire format.
pub(crate) fn wire_runtime(job: &JobConfiguration) -> Option<&api::RuntimeConfig> {
    job.task_config.as_ref()?.runtime.as_ref()
}

/// Converts the runtime settings of a task. The result is empty if a newer scheduler has sent unknown values.
pub(crate) fn runtime(config: &TaskConfig) -> RuntimeConfig {
    runtime_config(config.runtime.as_ref()).unwrap_or_default()
}

pub(crate) fn job_runtime(job: &JobConfiguration) -> RuntimeConfig {
    job.task_config.as_ref().map(runtime).unwrap_or_default()
}

pub(crate) fn has_data(job: &JobConfiguration) -> bool {
    wire_runtime(job).is_some_and(|it| !it.data.is_empty())
}

pub(crate) fn created_at(task: &ScheduledTask) -> Option<i64> {
    task.task_events.first().map(|event| event.timestamp)
}

pub(crate) fn is_pending(task: &ScheduledTask) -> bool {
    task.status == Some(ScheduleStatus::Pending)
}

pub(crate) fn has_private_network(config: &TaskConfig) -> bool {
    let private = Some(aurora_model::Network::Private.name());
    config
        .runtime
        .iter()
        .any(|it| it.network.as_deref() == private)
}

/// Whether an instance never has two tasks at once, not even in a switch.
pub(crate) fn is_exclusive(config: &TaskConfig) -> bool {
    exclusive_resource(&runtime(config)).is_some()
}

pub(crate) fn is_per_host(config: &TaskConfig) -> bool {
    config.runtime.iter().any(|it| it.is_per_host == Some(true))
}

/// Returns the tasks that represent the instances. Those of a per-host job that are unreachable or stopping are left
/// out, unless it has no others.
pub(crate) fn expected(tasks: &[ScheduledTask]) -> impl Iterator<Item = &ScheduledTask> {
    let is_away = |it: &ScheduledTask| {
        // KILLING counts too, because an update leaves the task of an unreachable host in that state.
        matches!(
            it.status,
            Some(ScheduleStatus::Partitioned | ScheduleStatus::Killing)
        ) && config_of(it).is_some_and(is_per_host)
    };
    let active = tasks
        .iter()
        .filter(|it| is_active(it) && it.is_secondary.is_none());
    let has_others = active.clone().any(|it| !is_away(it));
    active.filter(move |it| !has_others || !is_away(it))
}

/// The longest `stop_timeout_secs` among the active tasks, which extends a wait for their exit.
pub(crate) fn stop_timeout(tasks: &[ScheduledTask]) -> Duration {
    let configs = tasks
        .iter()
        .filter(|it| is_active(it))
        .filter_map(config_of);
    let secs = configs.filter_map(|it| it.runtime.as_ref()?.stop_timeout_secs);
    Duration::from_secs(secs.max().unwrap_or(0).unsigned_abs().into())
}

pub(crate) fn is_active(task: &ScheduledTask) -> bool {
    task.status.is_some_and(|it| ACTIVE_STATES.contains(&it))
}

/// Time of the last event, in milliseconds by the scheduler's clock.
pub(crate) fn changed_at(task: &ScheduledTask) -> i64 {
    task.task_events.last().map_or(0, |event| event.timestamp)
}

/// Returns the result of the last failed probe, or else the message of the last event.
pub(crate) fn message_of(task: &ScheduledTask) -> Option<&str> {
    let message = task.task_events.last()?.message.as_deref();
    let message = task.last_probe.as_deref().or(message);
    message.filter(|message| !message.is_empty())
}

/// Returns whether the task was rescheduled because its host does not have the role's user.
pub(crate) fn was_skipped(task: &ScheduledTask) -> bool {
    let cause = task.task_events.last().and_then(|it| it.cause.as_deref());
    cause == Some(Cause::MissingUser.name())
}

/// Returns whether the host rejected the task before it started, which is not a failure of the job.
fn was_rejected(task: &ScheduledTask) -> bool {
    let cause = task.task_events.last().and_then(|it| it.cause.as_deref());
    Cause::REJECTIONS.iter().any(|it| cause == Some(it.name()))
}

/// Returns whether the task terminated without being stopped.
pub(crate) fn has_exited(task: &ScheduledTask) -> bool {
    let is_request = |event: &TaskEvent| event.status.is_some_and(|it| STOPPING.contains(&it));
    !is_active(task) && !was_rejected(task) && !task.task_events.iter().any(is_request)
}

/// Returns the newest task of each instance.
pub(crate) fn newest<'t>(
    tasks: impl IntoIterator<Item = &'t ScheduledTask> + Clone,
) -> BTreeMap<u32, &'t ScheduledTask> {
    // Timestamps alone are not enough: a task and its replacement can terminate in the same millisecond.
    let ancestors = tasks.clone().into_iter();
    let replaced: BTreeSet<&str> = ancestors
        .filter_map(|it| it.ancestor_id.as_deref())
        .collect();
    let mut tasks: Vec<_> = tasks.into_iter().collect();
    tasks.sort_by_key(|it| (is_active(it), !replaced.contains(id_of(it)), changed_at(it)));
    let with_instance = |task| Some((instance_of(task)?, task));
    tasks.into_iter().filter_map(with_instance).collect()
}

/// Returns the IDs of the terminal tasks.
pub(crate) fn ended_ids(tasks: &[ScheduledTask]) -> BTreeSet<String> {
    let ended = tasks.iter().filter(|task| !is_active(task));
    ended.map(|task| id_of(task).to_owned()).collect()
}

pub(crate) fn instances_of<'t>(
    tasks: impl IntoIterator<Item = &'t ScheduledTask>,
) -> BTreeSet<u32> {
    tasks.into_iter().filter_map(instance_of).collect()
}

/// Returns a user-facing label for a task: `instance 0 on host1`.
pub(crate) fn label(task: &ScheduledTask) -> String {
    let instance = instance_of(task).unwrap_or_default();
    match host_of(task) {
        Some(host) => format!("instance {instance} on {host}"),
        None => format!("instance {instance}"),
    }
}
