//! Stages the initial content of a new data directory. The content is prepared next to the directory and renamed into
//! place when the task opens its data, so the directory never exists with partial content. Every method blocks.

use super::incoming::STAGING_PREFIX;
use super::store::{
    DataStore, OpenError, create, create_parents, directory_path, failed, instance_of, metadata,
};
use super::users::IsAlive;
use aurora_base::sha256::Sha256;
use aurora_executor::confined::{Root, remove_tree};
use aurora_protocol::order::Order;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// Comes after the prefix of all staging directories, so that an abandoned seed is cleaned up in the same way.
const SEED_INFIX: &str = "seed-";
/// The temporary name of an empty directory while it is being created.
const EMPTY_STAGING_NAME: &str = ".new";

/// Returns the staging directory of one task. Its name is unique, so that no other task can mistake it for its own
/// complete copy.
fn staging_directory(instance: &Path, order: &Order, name: &str) -> PathBuf {
    let hash = Sha256::of(format!("{} {name}", order.task)).hex();
    instance.join(format!("{STAGING_PREFIX}{SEED_INFIX}{hash:.16}"))
}

impl DataStore {
    /// Whether the order's task is about to create one of its own directories.
    pub(in crate::host) fn is_new(&self, order: &Order, name: &String) -> Result<bool, OpenError> {
        let instance = instance_of(&self.root, order);
        self.check_parents(&instance)?;
        Ok(!order.existing_data.contains(name)
            && metadata(&directory_path(&instance, name)?)?.is_none())
    }

    /// Deletes what earlier attempts have staged for the order's instance.
    pub(in crate::host) fn discard_seeds(&self, order: &Order, is_alive: IsAlive<'_>) {
        let prefix = format!("{STAGING_PREFIX}{SEED_INFIX}");
        let is_seed = |path: &Path| {
            path.file_name()
                .is_some_and(|it| it.to_string_lossy().starts_with(&prefix))
        };
        self.discard_incoming(&instance_of(&self.root, order), is_alive, is_seed);
    }

    /// Stages the content of a [new](Self::is_new) directory.
    pub(in crate::host) fn seed(
        &self,
        order: &Order,
        name: &str,
        fill: impl FnOnce(Root) -> io::Result<()>,
    ) -> io::Result<()> {
        let instance = instance_of(&self.root, order);
        let staging = staging_directory(&instance, order, name);
        {
            let _guard = self.pause();
            create_parents(&instance)?;
            create(
                &staging,
                0o700,
                Some(&order.identity).filter(|it| it.is_switched),
            )?;
        }
        let filled = Root::beneath(&staging).and_then(fill);
        // DURABILITY: sync before the rename, because the files are never copied again after it.
        let synced = filled.and_then(|()| Ok(rustix::fs::syncfs(File::open(&instance)?)?));
        if synced.is_err() {
            // Free the space at once, because the disk may be full.
            remove_tree(&staging)?;
        }
        synced
    }
}

/// Creates a directory with its staged content, or else empty.
pub(super) fn create_directory(path: &Path, order: &Order, name: &str) -> Result<(), OpenError> {
    let instance = path.parent().unwrap_or(path);
    let mut staging = staging_directory(instance, order, name);
    if metadata(&staging)?.is_none() {
        // Create it under a temporary name, so that a crash cannot leave it with the wrong owner.
        staging = instance.join(EMPTY_STAGING_NAME);
        let owner = Some(&order.identity).filter(|it| it.is_switched);
        remove_tree(&staging)
            .and_then(|()| create(&staging, 0o700, owner))
            .map_err(failed(path))?;
    }
    std::fs::rename(&staging, path).map_err(failed(path))
}
