//! Bundles are the content of `Files`, stored on every scheduler's disk alongside the log.
//!
//! - `store` manages the directory; `link` and `serve` transfer bundles to other schedulers and to agents.
//! - `replicate` copies a bundle to a quorum, and fetches one that is missing locally.
//! - `sync` is the leader's periodic repair and garbage collection pass over all schedulers.
//! - `inventory` reports the lost bundles, and the members that lack copies.
//! - `shares` keeps one role from filling the disk.
//! - `owner` completes the copies before a learner votes or a voter leaves.
//!
//! **Durability.** An upload, and later the submission of a job, succeeds only when a quorum of the current members has
//! the bundle. The sync then copies it to all others, including future members.
//!
//! **Garbage collection.** A scheduler removes a bundle only at the end of a sync, and only if it has been unused for
//! the grace period. The sync first marks every referenced bundle as used, based on tables that a quorum has just
//! confirmed. A submission marks its bundles on a quorum before it commits, so a concurrent sync cannot remove them.

mod builds;
mod error;
mod inventory;
mod link;
mod owner;
mod replicate;
mod serve;
mod shares;
pub(crate) mod store;
mod sync;
#[cfg(test)]
pub(crate) mod tests;

pub use aurora_backup::FilesByJob;
pub use aurora_protocol::bundles::BundleId;
pub use builds::CallAgent;
pub use error::BundleError;

use crate::backups::BackupDirectory;
use crate::{Handle, timeouts};
use async_channel::Receiver;
use aurora_archive::Listing;
use aurora_backup::{References, referenced_by};
use aurora_base::stats;
use aurora_base::sync::{Live, Mutex};
use aurora_net::http1::Upload;
use aurora_net::keys::SecretKey;
use aurora_net::listener::Incoming;
use aurora_net::rt::{self, Notify, Shutdown};
use aurora_replog::tool::WitnessFiles;
use aurora_replog::{LogHandle, ReplicaId};
use aurora_storage::Tables;
use futures_lite::{FutureExt, future};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::Store;

/// Settings of the bundle store.
#[derive(Clone, Debug)]
pub struct BundleOptions {
    /// The directory. Its parent must exist.
    pub dir: PathBuf,
    /// Size limit of an upload (`-max_files_size`).
    pub bytes_max: Live<u64>,
    /// How long an unreferenced bundle is kept (`-files_grace_period`).
    pub grace: Duration,
}

#[derive(Debug)]
struct Shared {
    options: BundleOptions,
    store: Arc<Store>,
    log: LogHandle,
    replica_key: Option<SecretKey>,
    transfers: replicate::Transfers,
    /// Referenced bundles that the background repair has yet to fetch.
    wanted: Mutex<BTreeSet<BundleId>>,
    /// Bundles that the background repair found neither on a scheduler nor in a backup. They may have returned since.
    lost: Mutex<BTreeSet<BundleId>>,
    /// The number of copies that each checked replica lacks. `None` unless this is the leader and jobs use bundles.
    missing_copies: Mutex<Option<BTreeMap<ReplicaId, u64>>>,
    /// The source of bundles that no scheduler has. A witness has none.
    backups: OnceLock<BackupDirectory>,
    builds: OnceLock<builds::BuildRelay>,
    /// Wakes the background repair.
    repair: Notify,
    /// Wakes the sync of a cluster that had no bundles.
    used: Notify,
    listing: smol::lock::Mutex<()>,
    /// Held from the check of a share until the write has started, so that concurrent uploads count each other.
    admission: smol::lock::Mutex<()>,
}

/// The bundles of the cluster. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Bundles(Arc<Shared>);

impl Bundles {
    /// Opens the store. `log` must be open, because its lock excludes other processes.
    pub fn open(options: BundleOptions, log: LogHandle, replica_key: Option<SecretKey>) -> Self {
        Self(Arc::new(Shared {
            store: Store::open(options.dir.clone()),
            options,
            log,
            replica_key,
            transfers: replicate::Transfers::default(),
            wanted: Mutex::default(),
            lost: Mutex::default(),
            missing_copies: Mutex::default(),
            backups: OnceLock::new(),
            builds: OnceLock::new(),
            repair: Notify::default(),
            used: Notify::default(),
            listing: smol::lock::Mutex::default(),
            admission: smol::lock::Mutex::default(),
        }))
    }

    /// Lets agents share the results of builds through this scheduler.
    pub fn relay_builds(&self, scheduler: Handle, call: CallAgent) {
        self.0
            .builds
            .get_or_init(|| builds::BuildRelay::new(scheduler, call));
    }

    /// Serves agents, with their key, and other schedulers until `shutdown`.
    pub fn start(
        &self,
        scheduler: Handle,
        (agents, agents_key): (Receiver<Incoming>, SecretKey),
        replicas: Receiver<Incoming>,
        shutdown: Shutdown,
    ) {
        self.0.log.set_owner(Arc::new(owner::LogOwner {
            bundles: self.clone(),
            scheduler: scheduler.clone(),
        }));
        let bundles = self.clone();
        rt::spawn("files", async move {
            let agents = bundles.accept(agents, Some(agents_key), Some(&scheduler));
            let replicas =
                bundles.accept(replicas, bundles.0.replica_key.clone(), Some(&scheduler));
            let serving = async {
                future::zip(agents, replicas).await;
            };
            let background = bundles.sync_while_leading(&scheduler).or(bundles.repair());
            shutdown.wait().or(serving).or(background).await;
        })
        .detach();
    }

    /// Starts the store of a witness, which counts toward quorums like a scheduler's.
    pub fn start_on_witness(witness: WitnessFiles) {
        // These settings only apply to a leader.
        let options = BundleOptions {
            dir: witness.dir,
            bytes_max: Live::default(),
            grace: Duration::MAX,
        };
        let bundles = Self::open(options, witness.log, Some(witness.key.clone()));
        rt::spawn("files", async move {
            let serving = bundles.accept(witness.connections, Some(witness.key), None);
            serving.or(bundles.repair()).await;
        })
        .detach();
    }

    /// The size limit of an upload.
    pub fn bytes_max(&self) -> u64 {
        *self.0.options.bytes_max.get()
    }

    /// Enables repairs from these backups.
    pub(crate) fn repair_from(&self, backups: &BackupDirectory) {
        self.0.backups.get_or_init(|| backups.clone());
    }

    pub(crate) fn store(&self) -> &Arc<Store> {
        &self.0.store
    }

    /// Runs `work` on a thread that may block.
    async fn on_disk<T: Send + 'static>(
        &self,
        id: &BundleId,
        work: impl FnOnce(&Arc<Store>, &BundleId) -> T + Send + 'static,
    ) -> T {
        let (store, id) = (Arc::clone(&self.0.store), id.clone());
        rt::unblock(move || work(&store, &id)).await
    }

    /// Stores an upload on a quorum. Limits are checked before the body is read.
    ///
    /// With `tables`, the upload must also fit into its role's share.
    ///
    /// # Errors
    ///
    /// Fails if the bundle could not be made durable. Any copies are garbage-collected later.
    pub async fn upload(
        &self,
        id: &BundleId,
        body: &Upload,
        tables: Option<Arc<Tables>>,
    ) -> Result<(), BundleError> {
        let (size, limit) = (body.length(), self.bytes_max());
        if size > limit {
            return Err(BundleError::TooLarge { size, limit });
        }
        let turn = self.0.admission.lock().await;
        let start = move |store: &Arc<Store>, id: &BundleId| {
            // ORDER: start the write before checking the role's share, so that a full disk is reported as such.
            let (disk, writer) = (store.disk_use(), store.write(id, size)?);
            if let Some((disk, tables)) = disk.zip(tables) {
                let is_shared = tables
                    .stored_records()
                    .any(|it| it.key().role() != id.role());
                disk.admit((id, size), &referenced_by(&tables), is_shared)?;
            }
            Ok::<_, BundleError>(writer)
        };
        let mut writer = self.on_disk(id, start).await?;
        drop(turn);
        while writer.remaining > 0 {
            writer = link::append(writer, body.read().await?).await?;
        }
        rt::unblock(move || writer.commit()).await?;
        stats::global().counter("files_uploaded").increment();
        self.replicate(id).await.map(drop)
    }

    /// Ensures that a quorum has the bundle and keeps it for the grace period. Returns its size.
    ///
    /// # Errors
    ///
    /// Fails if the bundle is missing or cannot be copied to a quorum now.
    pub async fn ensure_durable(&self, id: &BundleId) -> Result<u64, BundleError> {
        let (done, result) = async_channel::bounded(1);
        let (bundles, id) = (self.clone(), id.clone());
        let replicating = async move { drop(done.send(bundles.replicate(&id).await).await) };
        rt::spawn("files replication", replicating).detach();
        match rt::timeout(timeouts::BUNDLE_REPAIR_WAIT, result.recv()).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(BundleError::Unavailable(
                "the content is still being copied between schedulers".to_owned(),
            )),
        }
    }

    /// Whether an upload is unnecessary. Verifies the local copy, so that a deploy replaces a corrupt one.
    pub async fn is_durable(&self, id: &BundleId) -> bool {
        self.on_disk(id, |it, id| it.verify(id)).await;
        self.ensure_durable(id).await.is_ok()
    }

    /// Lists the entries of a bundle.
    ///
    /// # Errors
    ///
    /// Fails if no intact copy is available, or if it is not a tar archive.
    pub async fn list(&self, id: &BundleId) -> Result<Listing, BundleError> {
        self.on_disk(id, |it, id| it.verify(id)).await;
        self.recover(id).await?;
        // One at a time, because a listing can take much memory.
        let _turn = self.0.listing.lock().await;
        self.on_disk(id, |it, id| it.list(id)).await
    }

    /// Copies the bundles of a backup to a quorum. Failures are left to the sync: they must not block a restore.
    pub(crate) async fn replicate_all(&self, tables: &Arc<Tables>) {
        for id in references(tables).await.keys() {
            if let Err(error) = self.replicate(id).await {
                log::warn!("files {id} are not on a quorum: {error}");
            }
        }
    }

    /// Verifies the local copies of the referenced bundles.
    pub(crate) async fn verify_all(&self, tables: &Arc<Tables>) {
        for id in references(tables).await.keys() {
            self.on_disk(id, |it, id| it.verify(id)).await;
        }
    }

    /// Fetches the referenced bundles that are missing locally, and returns those that could not be fetched.
    pub(crate) async fn fetch_all(&self, tables: &Arc<Tables>) -> References {
        let mut missing = References::new();
        for (id, users) in references(tables).await {
            if self.recover(&id).await.is_err() {
                missing.insert(id, users);
            }
        }
        missing
    }
}

pub(crate) async fn references(tables: &Arc<Tables>) -> References {
    let tables = Arc::clone(tables);
    rt::unblock(move || referenced_by(&tables)).await
}
