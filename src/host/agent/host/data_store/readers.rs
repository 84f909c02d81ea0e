//! Tracks the tasks that have opened each data directory, as its owner or by sharing it.

use super::store::path_of;
use super::users::IsAlive;
use aurora_base::sync::Mutex;
use aurora_model::TaskId;
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Debug, Default)]
pub(super) struct Readers(Mutex<BTreeMap<TaskId, Vec<PathBuf>>>);

impl Readers {
    pub(super) fn add(&self, root: &Path, order: &Order) {
        let directories = order.runtime.data.iter();
        let paths = directories.map(|it| path_of(root, order, it));
        self.0
            .lock()
            .insert(TaskId::new(&order.task), paths.collect());
    }

    pub(super) fn remove(&self, task: &TaskId) {
        self.0.lock().remove(task);
    }

    /// Whether a task may be using the directory, or one in it. Forgets its tasks that ended without being removed.
    pub(super) fn is_in_use(&self, path: &Path, is_alive: IsAlive<'_>) -> bool {
        let mut is_in_use = false;
        self.0.lock().retain(|task, paths| {
            if !paths.iter().any(|it| it.starts_with(path)) {
                return true;
            }
            let is_alive = is_alive(task);
            is_in_use |= is_alive;
            is_alive
        });
        is_in_use
    }
}
