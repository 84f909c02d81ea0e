//! Inspects running tasks for `aurora doctor`, for plans, and for usage reports.

mod ephemeral;
mod libraries;
mod open_ports;
mod programs;
mod recreated;

use super::host::TaskHost;
use super::release::conflicts;
use super::release::layers::Layers;
use super::shared::Shared;
use aurora_base::clock::{self, Instant};
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_protocol::inspection::{
    CONFLICTS_PER_TASK, Findings, InspectionCall, InspectionScope, PATHS_PER_TASK, SEARCH_TIMEOUT,
};
use aurora_protocol::task_calls::TaskResponse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Longer paths are ignored, so that one task cannot make the response too large.
const PATH_BYTES_MAX: usize = 1_024;

impl TaskHost {
    /// Inspects tasks until [`SEARCH_TIMEOUT`].
    pub(crate) async fn inspect(&self, call: InspectionCall) -> TaskResponse {
        let deadline = clock::now() + SEARCH_TIMEOUT;
        let shared = Arc::clone(&self.shared);
        let guard = shared.inspecting.lock_arc().await;
        rt::unblock(move || {
            // The thread holds the lock, because it keeps running if the call is cancelled.
            let _guard = guard;
            let meters = BTreeMap::from_iter(shared.limiter.meters());
            let mut found = Vec::new();
            for task in &call.tasks {
                let task = TaskId::new(task);
                let Some(meter) = meters.get(&task) else {
                    continue;
                };
                if clock::now() >= deadline {
                    found.push(Findings {
                        task: task.to_string(),
                        is_incomplete: true,
                        ..Findings::default()
                    });
                    continue;
                }
                let pids = meter.pids().unwrap_or_default();
                // One large tree must not use up the time of all later tasks.
                let now = clock::now();
                let own_deadline = now + deadline.since(now) / 2;
                found.extend(inspect_task(
                    &shared,
                    &task,
                    &pids,
                    call.scope,
                    own_deadline,
                ));
            }
            TaskResponse::Found(found)
        })
        .await
    }
}

/// Searches each task whose search is due for user data that is not persistent, until [`SEARCH_TIMEOUT`]. Blocks.
pub(super) fn search_due_tasks(shared: &Shared) {
    let deadline = clock::now() + SEARCH_TIMEOUT;
    let meters = shared.limiter.meters();
    for (task, _) in meters.iter().take_while(|_| clock::now() < deadline) {
        if shared.usage.is_search_due(task) {
            // Each task gets the full timeout, so that a large tree is never cut off only because it comes last.
            let deadline = clock::now() + SEARCH_TIMEOUT;
            inspect_task(shared, task, &[], InspectionScope::Files, deadline);
        }
    }
}

fn inspect_task(
    shared: &Shared,
    task: &TaskId,
    pids: &[i32],
    scope: InspectionScope,
    deadline: Instant,
) -> Option<Findings> {
    let directory = shared.with(task, |it| it.directory.clone())?;
    let order = directory.read_order().ok()??;
    // An update of the host does not change the libraries of an image.
    let mut replaced_library = None;
    let mut missing_path = None;
    if scope.has_libraries() && !order.container.has_image() {
        let work_dir = &shared.config.work_dir;
        replaced_library = libraries::find_replaced_library(pids, work_dir);
        let is_missing = |path: &&String| Path::new(path).try_exists().is_ok_and(|it| !it);
        let missing_entry = order.runtime.host_paths().iter().find(is_missing).cloned();
        missing_path = missing_entry
            .or_else(|| programs::find_missing_program(pids, work_dir))
            .or_else(|| programs::find_missing_command(pids, &order));
    }
    // Services without exposed ports have no visitors, and Apache Aurora's services use their sandbox for scratch
    // files.
    let ready_at = if order.runtime.expose.is_empty() {
        None
    } else {
        directory.running_since()
    };
    let ephemeral::SearchResult {
        mut all,
        written_after_startup,
        is_incomplete,
    } = ephemeral::find_ephemeral_paths(directory.path(), &order, ready_at, deadline);
    all.retain(|it| it.path.len() <= PATH_BYTES_MAX);
    let mut build_directories = Vec::new();
    if !all.is_empty() && !order.container.has_image() {
        let paths = Layers::of(&shared.builds, &directory, &order).build_directories();
        let names = paths
            .iter()
            .flatten()
            .filter_map(|it| it.file_name()?.to_str());
        let has_finding = |name: &&str| all.iter().any(|it| Path::new(&it.path).starts_with(name));
        build_directories.extend(
            names
                .filter(has_finding)
                .take(PATHS_PER_TASK)
                .map(str::to_owned),
        );
    }
    let conflicts = conflicts::current(shared, &directory, &order);
    let conflict_count = conflicts.len();
    let conflicts = conflicts
        .into_iter()
        .filter(|it| it.len() <= PATH_BYTES_MAX);
    let found = Findings {
        task: task.to_string(),
        build_directories,
        conflicts: conflicts.take(CONFLICTS_PER_TASK).collect(),
        conflict_count,
        ephemeral_paths: all.into_iter().take(PATHS_PER_TASK).collect(),
        written_while_serving: written_after_startup.filter(|it| it.len() <= PATH_BYTES_MAX),
        undeclared_ports: open_ports::find_undeclared_ports(pids, &order, &shared.exposed),
        replaced_library: replaced_library.filter(|it| it.len() <= PATH_BYTES_MAX),
        is_incomplete,
        missing_path: missing_path.filter(|it| it.len() <= PATH_BYTES_MAX),
    };
    shared.usage.record_search(task, &found);
    Some(found)
}
