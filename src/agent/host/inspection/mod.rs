//! Inspects running tasks for `aurora doctor` and for plans. It runs only on request, so an idle host pays nothing.

mod libraries;
mod unkept;

use super::host::TaskHost;
use super::shared::Shared;
use crate::limits::TaskMeter;
use aurora_base::clock;
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_protocol::inspection::{Inspection, InspectionCall, InspectionScope, SEARCH_TIMEOUT};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Longer paths are ignored, so that one task cannot make the response too large.
const PATH_BYTES_MAX: usize = 1_024;

impl TaskHost {
    /// Inspects tasks until [`SEARCH_TIMEOUT`].
    pub(crate) async fn inspect(&self, call: InspectionCall) -> Vec<Inspection> {
        let deadline = clock::now() + SEARCH_TIMEOUT;
        let shared = Arc::clone(&self.shared);
        let guard = shared.inspecting.lock_arc().await;
        rt::unblock(move || {
            // The thread holds the lock, because it keeps running if the call is cancelled.
            let _guard = guard;
            let meters = BTreeMap::from_iter(shared.limiter.meters());
            let mut found = Vec::new();
            for task in call.tasks.iter().take_while(|_| clock::now() < deadline) {
                let task = TaskId::new(task);
                if let Some(meter) = meters.get(&task) {
                    found.extend(inspect_task(&shared, &task, meter, call.scope));
                }
            }
            found
        })
        .await
    }
}

fn inspect_task(
    shared: &Shared,
    task: &TaskId,
    meter: &TaskMeter,
    scope: InspectionScope,
) -> Option<Inspection> {
    let directory = shared.with(task, |it| it.directory.clone())?;
    let replaced_library = match scope {
        InspectionScope::Databases => None,
        // An update of the host does not change the libraries of an image.
        InspectionScope::All if directory.read_order().ok()??.container.has_image() => None,
        InspectionScope::All => libraries::find(&meter.processes()?, &shared.config.work_dir),
    };
    Some(Inspection {
        task: task.to_string(),
        database: unkept::find(directory.path()).filter(|it| it.len() <= PATH_BYTES_MAX),
        replaced_library: replaced_library.filter(|it| it.len() <= PATH_BYTES_MAX),
    })
}
