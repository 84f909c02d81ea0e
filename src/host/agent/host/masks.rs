//! The masks for quoting the logs of tasks that have secrets.
//!
//! A mask has the values that the task started with, and stays in memory for as long as the task's logs exist. A
//! restarted agent gets the values from the executor. If that has exited, the logs cannot be quoted anymore.

use super::directory::TaskDirectory;
use aurora_base::sync::Mutex;
use aurora_executor::secrets::Secrets;
use aurora_model::TaskId;
use aurora_model::mask::Mask;
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::sync::Arc;

const UNAVAILABLE: &str = "they may contain secrets, which the restarted agent cannot mask; read them with 'aurora task logs --history'";

/// The masks of a host's tasks and builds.
#[derive(Debug, Default)]
pub(crate) struct Masks(Mutex<BTreeMap<TaskId, (TaskDirectory, Arc<Mask>)>>);

impl Masks {
    pub(crate) fn insert(&self, task: &TaskId, directory: &TaskDirectory, secrets: &Secrets) {
        if secrets.0.is_empty() {
            return;
        }
        let mask = Arc::new(Mask::new(secrets.0.values()));
        let mut all = self.0.lock();
        // The tasks of a job share one copy.
        let equal = all.values().map(|it| &it.1).find(|it| **it == mask);
        let mask = equal.cloned().unwrap_or(mask);
        all.insert(task.clone(), (directory.clone(), mask));
    }

    /// Returns the mask of a task if it needs one, or the reason why its logs must not be quoted.
    pub(crate) fn of(&self, order: &Order) -> Result<Option<Arc<Mask>>, String> {
        match self.0.lock().get(&TaskId::new(&order.task)) {
            None if order.runtime.has_secrets() => Err(UNAVAILABLE.to_owned()),
            found => Ok(found.map(|it| Arc::clone(&it.1))),
        }
    }

    /// Drops the masks of removed directories.
    pub(super) fn prune(&self) {
        // Check the directories on a copy of the map, so that launches do not wait for the lock during disk access.
        let mut removed = self.0.lock().clone();
        removed.retain(|_, it| !it.0.has_order());
        self.0.lock().retain(|task, _| !removed.contains_key(task));
    }
}
