//! Data directories: they outlive tasks, sandboxes and the work directory.
//!
//! ```text
//! .id-ranges                                  the user IDs of each role's images
//! ROLE/ENVIRONMENT/JOB/INSTANCE/NAME/         the directory, owned by the task's user
//!                              /.user         the last task that opened the instance's directories
//!                              /.removed-*/   a directory that is being deleted
//!                              /.incoming-*/  new directories, until they are complete
//! ```
//!
//! Only the agent can write to the parents of a directory, so root may use their paths. `INSTANCE` keeps other
//! users out.

mod copies;
pub(super) mod id_ranges;
mod incoming;
mod parents;
mod readers;
mod seeds;
mod sizes;
mod stamp;
pub(super) mod store;
#[cfg(test)]
mod tests;
pub(super) mod transfer;
mod users;

pub(super) use store::DataStore;

use aurora_executor::isolation::IdRange;
use aurora_model::{TaskId, Volume, VolumeMode};
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The path of a directory in its snapshots, which must be the same on every host.
const BACKUP_PATH: &str = "/aurora-data";

/// Adds the paths of the data directories to an order, and their mounts if it has its own root directory.
pub(super) fn add_paths(order: &mut Order, root: &Path) {
    for directory in &order.runtime.data {
        let mut path = store::path_of(root, order, directory).display().to_string();
        if order.has_own_root() {
            let host_path = path;
            // A directory that a restore is filling is mounted at its final path, because programs record paths.
            let usual =
                store::parent_of(root, order, directory).join(store::escape(&directory.name));
            path = directory
                .path
                .clone()
                .unwrap_or(usual.display().to_string());
            if order.runtime.backup.is_some() {
                path = BACKUP_PATH.to_owned();
            }
            let is_read_only =
                order.runtime.backup.is_some() && !order.runtime.is_incoming(directory);
            order.mounts.push(Volume {
                container_path: path.clone(),
                host_path,
                mode: if is_read_only {
                    VolumeMode::ReadOnly
                } else {
                    VolumeMode::ReadWrite
                },
            });
        }
        order.data_paths.push((directory.name.clone(), path));
    }
}

/// Whether a path of the host is one of the order's own data directories, or a shared one that an image already owns.
pub(super) fn is_own(order: &Order, root: &Path, path: &Path, ids: Option<IdRange>) -> bool {
    let is_mapped = || match (path.metadata(), ids) {
        (Ok(found), Some(ids)) => ids.ids().contains(&found.uid()),
        _ => false,
    };
    let mut directories = order.runtime.data.iter();
    directories.any(|it| {
        path == store::path_of(root, order, it)
            && (it.of.is_none() || order.runtime.is_incoming(it) || is_mapped())
    })
}

/// Whether the files of a directory have the owners that an image gave them under a Docker engine.
pub(super) fn has_engine_owners(path: &Path, ids: IdRange) -> bool {
    let Some(instance) = path.parent() else {
        return false;
    };
    // Running as a user of a Docker image seals the instance.
    if !parents::is_sealed(instance).unwrap_or(false) {
        return false;
    }
    path.metadata()
        .is_ok_and(|it| !ids.ids().contains(&it.uid()))
}

/// Advances the generations of the directories that `task` has used, and returns them. Blocks.
pub(super) fn close(
    data: &DataStore,
    root: &Path,
    order: &Order,
    task: &TaskId,
    is_alive: users::IsAlive<'_>,
) -> Option<BTreeMap<u64, u64>> {
    data.readers.remove(task);
    // A task of a restore or a move works on new directories, which get their generation when they are installed.
    if order.runtime.incoming().is_some() {
        return None;
    }
    let instance = store::instance_of(root, order);
    for directory in order.runtime.data.iter().filter(|it| it.of.is_some()) {
        // A task that shares a directory, such as `aurora run`, may have written to it too.
        let owner = store::parent_of(root, order, directory);
        data.advance(&owner, false, is_alive, |_| true);
    }
    // Give no directory a new identity here: only the order for a survey says whether the feature level allows that.
    data.advance(&instance, false, is_alive, |last| last == task);
    let records = users::LastUser::read(&instance)
        .ok()??
        .records
        .into_values();
    Some(records.map(|it| (it.id, it.generation)).collect())
}
