//! Images on this host's disk, for tasks that run without an engine.
//!
//! ```text
//! images/layers/<layer>/     the files of a layer, shared by all images that have it
//! images/sizes/<layer>       its size in bytes
//! images/names/<key>.json    an image, by the hash of its reference and credentials
//! images/new-<number>/       a layer that is being unpacked; in `layers`, one that is being deleted
//! ```
//!
//! A layer is always complete: it gets and loses its name by a rename. A tag is resolved only at its first
//! pull, as in Docker.

mod eviction;
mod pull;
#[cfg(test)]
mod tests;

use super::credentials;
use crate::settings::TaskPolicy;
use aurora_base::clock;
use aurora_base::missing::MissingOk;
use aurora_base::rng::Rng;
use aurora_base::sha256::Sha256;
use aurora_base::sync::{Live, Mutex};
use aurora_executor::confined::remove_tree;
use aurora_executor::image::ImageConfig;
use aurora_executor::layout::SandboxLayout;
use aurora_executor::paths;
use aurora_executor::root::ImageSpec;
use aurora_model::failure_text::IMAGE_PULL;
use aurora_registry::{CredentialSource, Credentials, Reference, RegistryError};
use pull::{Pull, PullError};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const LAYERS: &str = "layers";
const NAMES: &str = "names";
const SIZES: &str = "sizes";
/// Prefix of the directories that are deleted at startup.
const TEMPORARY: &str = "new-";

/// The record of a pulled image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct StoredImage {
    name: String,
    digest: String,
    /// Topmost first.
    layers: Vec<String>,
    environment: Vec<(String, String)>,
    /// Absent in records written before 0.5.0.
    config: Option<ImageConfig>,
}

#[derive(Debug, Default)]
struct State {
    /// The layers that each task uses, by task directory.
    leases: BTreeMap<PathBuf, Vec<String>>,
    /// One lock for each image that is being pulled or waited for.
    pulls: BTreeMap<String, Arc<Mutex<()>>>,
    /// Space that is set aside for layers that are being unpacked.
    reserved_bytes: u64,
}

/// The local image store.
#[derive(Debug)]
pub(crate) struct ImageStore {
    directory: PathBuf,
    policy: Live<TaskPolicy>,
    /// Held during an eviction, and while the leases are incomplete. ORDER: locked before `state`.
    eviction: Mutex<()>,
    state: Mutex<State>,
}

/// The name of an image's record. A task without the credentials must not get what another task pulled with them.
fn key_of(image: &Reference, source: &CredentialSource) -> String {
    // A helper's credentials are left out: they rotate, and all tasks of this agent share them.
    let secret = match &source.stored {
        None => String::new(),
        Some(Credentials::Password { user, password }) => format!("{user}:{password}"),
        Some(Credentials::IdentityToken(token) | Credentials::RegistryToken(token)) => {
            token.clone()
        }
    };
    Sha256::of(format!("{image} {secret}")).hex()
}

impl ImageStore {
    pub(crate) fn new(policy: Live<TaskPolicy>, work_dir: &Path) -> Self {
        Self {
            directory: policy.get().containers.image_store(work_dir),
            policy,
            eviction: Mutex::default(),
            state: Mutex::default(),
        }
    }

    fn bytes_max(&self) -> u64 {
        self.policy.get().containers.image_store_bytes
    }

    fn create_directories(&self) -> io::Result<()> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700);
        let mut names = [LAYERS, SIZES, NAMES].into_iter();
        names.try_for_each(|name| builder.create(self.directory.join(name)))
    }

    /// Layers may contain setuid programs, so even their temporary parent is private.
    fn create_temporary(&self) -> io::Result<PathBuf> {
        let path = self.temporary_path("");
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(path)
    }

    fn temporary_path(&self, parent: &str) -> PathBuf {
        let name = format!("{TEMPORARY}{:x}", Rng::from_os().next_u64());
        self.directory.join(parent).join(name)
    }

    /// Deletes temporary files left by a previous agent. Nothing is evicted until the result is dropped, so that the
    /// caller can [`resume`](Self::resume) all running tasks first.
    pub(crate) fn recover(&self) -> impl Sized + '_ {
        let parents = [self.directory.clone(), self.directory.join(LAYERS)];
        for entry in parents
            .iter()
            .flat_map(|it| read_directory(it).unwrap_or_default())
        {
            if entry.file_name().to_string_lossy().starts_with(TEMPORARY) {
                delete(&entry.path());
            }
        }
        self.eviction.lock()
    }

    /// Restores the lease of a task that an earlier agent started.
    pub(crate) fn resume(&self, directory: &Path) {
        // Untyped, because another release may have written the file.
        let text = fs::read(directory.join(paths::ROOT)).unwrap_or_default();
        let root: Value = serde_json::from_slice(&text).unwrap_or_default();
        if let Ok(layers) = Vec::deserialize(&root["image"]["layers"]) {
            self.state.lock().leases.insert(directory.into(), layers);
        }
    }

    /// Releases the lease of the task in `directory`.
    pub(crate) fn release(&self, directory: &Path) {
        self.state.lock().leases.remove(directory);
    }

    /// Provides an image for the task in `directory`, and keeps it until the task is released. Blocks.
    ///
    /// `progress` receives the downloaded and the total bytes, and returns false to cancel. An image that an earlier
    /// release stored has no configuration, and is pulled again if the task `needs_config`.
    ///
    /// # Errors
    ///
    /// Returns the task's failure message.
    pub(crate) fn provide(
        &self,
        name: &str,
        directory: &Path,
        layout: SandboxLayout,
        needs_config: bool,
        progress: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<ImageSpec, String> {
        // ORDER: before anything blocks, so that the release of a killed task is final.
        self.state
            .lock()
            .leases
            .entry(directory.into())
            .or_default();
        let image = Reference::parse(name).map_err(|error| error.to_string())?;
        let workdir = layout.workdir(directory.join(paths::SANDBOX));
        let config = &self.policy.get().containers;
        let source = credentials::find(&image, &workdir, config.docker_config.as_ref())?;
        let key = key_of(&image, &source);
        let lock = Arc::clone(self.state.lock().pulls.entry(key.clone()).or_default());
        let guard = lock.lock();
        let mut pull =
            |image: &Reference| Pull::new(self, directory, progress).run(image, &source, &key);
        let stored = match self.find(&key, directory) {
            Some(old) if needs_config && old.config.is_none() => {
                // The tag may have moved since, and other tasks still run the stored image.
                let same = Reference {
                    version: old.digest,
                    ..image.clone()
                };
                match pull(&same) {
                    Err(PullError::Registry(RegistryError::Missing { .. })) => pull(&image),
                    result => result,
                }
            }
            Some(stored) => Ok(stored),
            None => pull(&image),
        };
        drop(guard);
        drop(lock);
        let mut state = self.state.lock();
        state.pulls.retain(|_, it| Arc::strong_count(it) > 1);
        drop(state);
        let stored =
            stored.map_err(|error| format!("{IMAGE_PULL} '{image}': {}.", error.explain(self)))?;
        Ok(ImageSpec {
            store: self.directory.join(LAYERS),
            layers: without_repeats(stored.layers),
            environment: stored.environment,
            config: stored.config.unwrap_or_default(),
            is_read_only: config.is_image_read_only,
        })
    }

    fn record_path(&self, key: &str) -> PathBuf {
        self.directory.join(NAMES).join(format!("{key}.json"))
    }

    fn layer_path(&self, layer: &str) -> PathBuf {
        self.directory.join(LAYERS).join(layer)
    }

    /// Protects layers from eviction, unless the task has been released.
    fn lease(&self, directory: &Path, layers: &[String]) {
        if let Some(lease) = self.state.lock().leases.get_mut(directory) {
            *lease = layers.to_vec();
        }
    }

    /// Finds a complete image, and leases it to a task.
    fn find(&self, key: &str, directory: &Path) -> Option<StoredImage> {
        let path = self.record_path(key);
        let stored: StoredImage = serde_json::from_slice(&fs::read(&path).ok()?).ok()?;
        // ORDER: lease first, so that a layer that is found cannot be evicted.
        self.lease(directory, &stored.layers);
        if !stored.layers.iter().all(|it| self.layer_path(it).is_dir()) {
            return None;
        }
        let now = Duration::from_millis(clock::wall().as_ms().unsigned_abs());
        // Best effort: this only affects the eviction order.
        drop(File::open(path).and_then(|file| file.set_modified(SystemTime::UNIX_EPOCH + now)));
        Some(stored)
    }
}

/// Keeps the uppermost copy of each layer, which hides the others. Overlayfs rejects a repeated directory.
fn without_repeats(mut layers: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    layers.retain(|layer| seen.insert(layer.clone()));
    layers
}

/// Deletes a temporary directory. After a failure, the next agent retries.
fn delete(path: &Path) {
    if let Err(error) = remove_tree(path) {
        log::warn!("cannot delete {}: {error}", path.display());
    }
}

fn read_directory(path: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let entries = fs::read_dir(path).missing_ok()?;
    entries.into_iter().flatten().collect()
}
