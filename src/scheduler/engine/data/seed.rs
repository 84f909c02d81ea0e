//! Finds the task whose files a new data directory starts with.
//!
//! Nothing is stored for this: it follows from the history of the instance. Until the directory exists, the instance is
//! placed as if it were pinned to the host of that task.

use crate::Engine;
use aurora_model::{Cause, DataLink, Resources, ScheduleStatus, ScheduledTask, TaskConfig};
use aurora_policy::placement::{AgentHost, Demand, mismatch};
use aurora_storage::{DataPin, DataState, Tables};
use std::sync::Arc;

/// Whether the files in the sandbox of an `old` task can be copied into the data of a `new` one.
pub fn can_seed(old: &TaskConfig, new: &TaskConfig) -> bool {
    let is_plain_service = |it: &TaskConfig| it.is_service && !it.container.has_image();
    // A kept working directory is already stored as data, so its files need no copy.
    new.runtime.has_clean_workdir
        && is_plain_service(old)
        && is_plain_service(new)
        && old.runtime.kept_workdir().is_none()
}

/// Whether an instance without a pin stays on the host of its old task, regardless of that host's free resources.
/// `None` is a host that is not connected.
fn stays_on_old_host(host: Option<&AgentHost>, config: &TaskConfig) -> bool {
    // A job that shares another job's data must run on the host of that data.
    if config.runtime.shared_data().next().is_some() {
        return false;
    }
    let need = Resources::default();
    host.is_none_or(|it| mismatch(&Demand { config, need }, &it.candidate(), None).is_none())
}

/// Returns the paths of the new data directories that an update to `next` would fill with the files of a running task
/// on `host`.
pub(crate) fn paths_to_seed<'c>(
    tables: &Tables,
    task: &ScheduledTask,
    host: &AgentHost,
    next: &'c TaskConfig,
) -> Vec<&'c DataLink> {
    let pin = tables.pin_for(next, task.instance);
    let stays = pin.map_or(stays_on_old_host(Some(host), next), |it| {
        super::matches_pin(host, it)
    });
    if !stays || !can_seed(&task.config, next) {
        return Vec::new();
    }
    uncreated_data_paths(tables, next, task.instance)
}

/// Returns the paths of the directories that an instance has yet to create.
fn uncreated_data_paths<'c>(
    tables: &Tables,
    next: &'c TaskConfig,
    instance: u32,
) -> Vec<&'c DataLink> {
    let own = tables.own_pin_for(next, instance);
    let mut links = Vec::new();
    for (name, link) in next.runtime.seeded_data() {
        if own.is_none_or(|it| !it.directories.contains_key(name)) {
            links.push(link);
        }
    }
    links
}

/// Returns the last task that ran, if a deployed service gets new data while it is not running. That task's files could
/// otherwise have been copied into the data.
pub fn last_task_not_copied<'t>(
    tables: &'t Tables,
    next: &TaskConfig,
) -> Option<&'t ScheduledTask> {
    tables.job_record(&next.job)?;
    let earlier = tables
        .tasks_of_job(&next.job)
        .filter(|it| it.run_time().is_some());
    let last = earlier.max_by_key(|it| it.last_event_at())?;
    let is_missed = can_seed(&last.config, next)
        && !uncreated_data_paths(tables, next, last.instance).is_empty();
    is_missed.then_some(last)
}

/// Returns the last task of the instance that ran, if an update has stopped it and `task` has a directory to create.
fn seed_source_task<'t>(
    tables: &'t Tables,
    task: &ScheduledTask,
) -> Option<&'t Arc<ScheduledTask>> {
    let is_new = |name: &String| match tables.own_pin(task).and_then(|it| it.directories.get(name))
    {
        Some(state) => *state == DataState::Unconfirmed(task.id.clone()),
        None => true,
    };
    if !task
        .config
        .runtime
        .seeded_data()
        .any(|(name, _)| is_new(name))
    {
        return None;
    }
    let has_served = |it: &&Arc<ScheduledTask>| {
        it.instance == task.instance && !it.is_secondary && it.run_time().is_some()
    };
    let earlier = tables.tasks_of_job(task.job()).filter(has_served);
    let last = earlier.max_by_key(|it| it.last_event_at())?;
    let mut events = last.events.iter();
    let is_replaced = last.status == ScheduleStatus::Killed
        && events.any(|it| it.status == ScheduleStatus::Killing && it.cause == Some(Cause::Update));
    (is_replaced && can_seed(&last.config, &task.config)).then_some(last)
}

/// Returns the task whose files an assigned task copies.
pub fn seed_task<'t>(tables: &'t Tables, task: &ScheduledTask) -> Option<&'t ScheduledTask> {
    let source = seed_source_task(tables, task).filter(|it| it.agent == task.agent)?;
    Some(source)
}

impl Engine {
    /// Returns a pin without directories, which binds an unpinned task to the host that has the initial files for its
    /// new data.
    pub(super) fn seed_pin(&self, task: &ScheduledTask) -> Option<DataPin> {
        let source = seed_source_task(&self.head, task)?;
        let agent = source.agent.as_ref()?;
        // A host that was removed has no record.
        let host = source
            .host
            .as_ref()
            .filter(|it| self.head.host(it).is_some())?;
        if !stays_on_old_host(self.leader.hosts.get(agent), &task.config) {
            return None;
        }
        Some(DataPin::new(
            task.job().clone(),
            task.instance,
            agent.clone(),
            host.to_string(),
        ))
    }
}
