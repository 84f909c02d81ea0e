//! Unpacks uploads once for all tasks of a host, as layers in the build store.

use super::build_store::layers::TREE;
use super::build_store::{BUILT, Purpose, UPLOAD_LAYERS_MAX, Usage, order};
use super::builds::{Builder, Unbuilt};
use super::local_task::Prepared;
use super::uploads::fetch_files;
use aurora_base::rng::Rng;
use aurora_executor::confined::remove_tree;
use aurora_model::Bundle;
use aurora_net::rt;
use aurora_protocol::order::Order;
use std::fs::{self, File};
use std::io;

fn unpack_failure(error: io::Error) -> Unbuilt {
    Unbuilt(Prepared::Failed(format!(
        "Cannot unpack the job's files: {error}"
    )))
}

/// Divides uploads into layers. With one layer for each bundle, editing one bundle leaves the other layers unchanged.
fn group_into_layers<'a>(order: &Order, uploads: &'a [Bundle]) -> Vec<&'a [Bundle]> {
    if !order.runtime.has_clean_workdir {
        return vec![uploads];
    }
    let per_layer = uploads.len().div_ceil(UPLOAD_LAYERS_MAX).max(1);
    uploads.chunks(per_layer).collect()
}

/// Returns the keys of the layers that [`Builder::unpack`] makes of uploads.
pub(super) fn upload_keys(order: &Order, uploads: &[Bundle]) -> Vec<String> {
    let layers = group_into_layers(order, uploads).into_iter();
    layers.map(|it| order::upload_key(order, it)).collect()
}

impl Builder<'_> {
    /// Whether the task gets its `files` as layers, instead of having them unpacked into its own sandbox.
    pub(super) async fn shares_uploads(&self) -> bool {
        let runtime = &self.order.runtime;
        if runtime.has_build_steps() {
            return true;
        }
        // A build that runs on each host links its outputs into the directories of the uploads.
        let can_share = runtime.has_clean_workdir
            && self.order.has_own_root()
            && runtime.build.is_none()
            && !runtime.files.is_empty();
        if !can_share {
            return false;
        }
        let order = self.order.clone();
        self.on_disk(move |store| store.mounts(&order)).await
    }

    /// Provides the uploads as the sandbox of a task without build steps.
    pub(super) async fn provide_uploads(&self) -> Result<(), Unbuilt> {
        let files = &self.order.runtime.files;
        let layers = self.unpack(files, 1, &mut Usage::default()).await?;
        let directory = self.task.directory.clone();
        let order = self.order.clone();
        let assembling = self.on_disk(move |store| store.assemble(&directory, &order, &layers));
        assembling.await.map_err(unpack_failure)
    }

    /// Provides the uploads below the build step with this number, and adds them to `usage`. Returns their layers, from
    /// the lowest one up.
    pub(super) async fn unpack(
        &self,
        uploads: &[Bundle],
        step: usize,
        usage: &mut Usage,
    ) -> Result<Vec<String>, Unbuilt> {
        let layers = group_into_layers(self.order, uploads);
        let keys = upload_keys(self.order, uploads);
        for (layer, key) in keys.iter().enumerate() {
            let purpose = Purpose::Upload { step, layer };
            usage.scratch.push((key.clone(), purpose.to_string()));
        }
        self.save_usage(usage).map_err(unpack_failure)?;
        for (key, bundles) in keys.iter().zip(layers) {
            let _claim = self.claim(key).await?;
            if !self.store().is_complete(key) {
                self.create_layer(key, bundles).await?;
            }
        }
        Ok(keys)
    }

    async fn create_layer(&self, key: &str, bundles: &[Bundle]) -> Result<(), Unbuilt> {
        let directory = self.store().create_private(key).map_err(unpack_failure)?;
        // The name is random, because the thread of a killed task may still be unpacking the same uploads.
        let staging = directory.join(Rng::from_os().uuid());
        let mut order = self.order.clone();
        order.uris.clear();
        order.runtime.files = bundles.to_vec();
        order.disk_mb = 0;
        fetch_files(self.task, &order, staging.clone())
            .await
            .map_err(Unbuilt)?;
        let installing = rt::unblock(move || {
            remove_tree(&directory.join(TREE))?;
            fs::rename(staging, directory.join(TREE))?;
            File::create(directory.join(BUILT)).map(drop)
        });
        installing.await.map_err(unpack_failure)
    }
}
