//! One scheduler's bundles on disk. Everything here blocks.
//!
//! ```text
//! DIR/roles/ROLE/DIGEST   verified and synced before it gets this name
//! DIR/partial/N           a write in progress
//! ```

use super::error::BundleError;
use super::shares::DiskUse;
use aurora_archive::Listing;
use aurora_base::clock::{self, Instant};
use aurora_base::durable::sync_directory;
use aurora_base::missing::MissingOk;
use aurora_base::sha256::Sha256;
use aurora_base::stats;
use aurora_base::sync::Mutex;
use aurora_protocol::bundles::{BundleId, CHUNK_BYTES};
use nix::sys::statvfs::statvfs;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const ROLES: &str = "roles";
const PARTIAL: &str = "partial";
/// Bundles leave a tenth of the file system free for the log, or this much if that is less.
const RESERVE_BYTES_MAX: u64 = 1 << 30;
/// Bytes between syncs. One large sync would stall the log's commits on the same disk.
pub(crate) const SYNC_BYTES: u64 = 8 << 20;

/// The in-memory status of a stored bundle. A restart starts a new grace period.
#[derive(Clone, Copy, Debug)]
struct Status {
    /// Read on first use.
    size: Option<u64>,
    used: Instant,
    verified: Option<Instant>,
    /// A corrupt file counts as missing. It is not deleted, because the read error may be temporary.
    is_corrupt: bool,
}

impl Status {
    fn new() -> Self {
        Self {
            size: None,
            used: clock::now(),
            verified: None,
            is_corrupt: false,
        }
    }
}

/// A content-addressed store. Its directory is created by the first write.
#[derive(Debug)]
pub(crate) struct Store {
    dir: PathBuf,
    /// Also locked while a file is added or removed, so that garbage collection cannot race with a use.
    statuses: Mutex<BTreeMap<BundleId, Status>>,
    /// The writes in progress, with their final sizes.
    partial: Mutex<BTreeMap<PathBuf, (BundleId, u64)>>,
    next_partial: AtomicU64,
}

impl Store {
    /// Opens the store and removes the partial files of an earlier process.
    pub(crate) fn open(dir: PathBuf) -> Arc<Self> {
        if let Err(error) = fs::remove_dir_all(dir.join(PARTIAL)).missing_ok() {
            log::warn!("cannot remove partial files in {}: {error}", dir.display());
        }
        let stored = list(&dir).unwrap_or_default().into_iter();
        Arc::new(Self {
            statuses: Mutex::new(stored.map(|id| (id, Status::new())).collect()),
            dir,
            partial: Mutex::default(),
            next_partial: AtomicU64::new(0),
        })
    }

    fn path(&self, id: &BundleId) -> PathBuf {
        self.dir.join(ROLES).join(id.role()).join(id.digest())
    }

    fn error(&self, cause: io::Error) -> BundleError {
        BundleError::Disk(self.dir.clone(), cause)
    }

    /// The number of stored bundles.
    pub(super) fn count(&self) -> usize {
        self.statuses.lock().len()
    }

    /// Measures the store. Returns `None` before the first write, or if the file system reports no size.
    pub(super) fn disk_use(&self) -> Option<DiskUse> {
        let (free, reserve) = free_space(&self.dir).ok()??;
        let length = |path: &PathBuf| fs::metadata(path).map_or(0, |it| it.len());
        // ORDER: read the partial writes before the stored bundles, so that one that completes meanwhile is not missed.
        let partial = self.partial.lock().clone();
        let mut space = free.saturating_sub(reserve) + partial.keys().map(length).sum::<u64>();
        let (mut stored, partial) = (Vec::new(), partial.into_values().collect());
        for (id, status) in self.statuses.lock().iter_mut() {
            let size = *status.size.get_or_insert_with(|| length(&self.path(id)));
            stored.push((id.clone(), size));
            space += size;
        }
        Some(DiskUse {
            space,
            stored,
            partial,
        })
    }

    /// Restarts the grace period of a bundle and returns its size, unless it is missing or corrupt.
    pub(crate) fn touch(&self, id: &BundleId) -> Option<u64> {
        let mut statuses = self.statuses.lock();
        let size = fs::metadata(self.path(id)).ok()?.len();
        let status = statuses.entry(id.clone()).or_insert_with(Status::new);
        status.used = clock::now();
        (!status.is_corrupt).then_some(size)
    }

    /// Whether the store has a copy that is not known to be corrupt.
    pub(super) fn has(&self, id: &BundleId) -> bool {
        let is_corrupt = self.statuses.lock().get(id).is_some_and(|it| it.is_corrupt);
        !is_corrupt && self.path(id).exists()
    }

    /// Opens a bundle, unless it is missing or corrupt.
    pub(crate) fn read(self: &Arc<Self>, id: &BundleId) -> Result<Reader, BundleError> {
        self.touch(id).ok_or(BundleError::Missing)?;
        self.open_file(id)
    }

    fn open_file(self: &Arc<Self>, id: &BundleId) -> Result<Reader, BundleError> {
        let file = File::open(self.path(id)).missing_ok();
        let file = file.map_err(|it| self.error(it))?;
        let file = file.ok_or(BundleError::Missing)?;
        let metadata = file.metadata().map_err(|it| self.error(it))?;
        Ok(Reader {
            store: Arc::clone(self),
            id: id.clone(),
            file,
            inode: metadata.ino(),
            size: metadata.len(),
            remaining: metadata.len(),
            hash: Some(Sha256::default()),
        })
    }

    /// Lists the entries of a bundle.
    pub(super) fn list(self: &Arc<Self>, id: &BundleId) -> Result<Listing, BundleError> {
        let file = io::BufReader::new(self.read(id)?.file);
        Ok(aurora_archive::list(file)?)
    }

    /// Reads an entire bundle to detect corruption.
    pub(crate) fn verify(self: &Arc<Self>, id: &BundleId) {
        if let Ok(mut reader) = self.open_file(id) {
            while let Ok(Some(_)) = reader.next_chunk() {}
        }
    }

    /// Returns a bundle that has not been verified within `interval`. It is not returned again for that long.
    pub(super) fn take_unverified(&self, interval: Duration) -> Option<BundleId> {
        let now = clock::now();
        let is_due = |it: &Status| it.verified.is_none_or(|at| now.since(at) >= interval);
        let mut statuses = self.statuses.lock();
        let (id, status) = statuses.iter_mut().find(|(_, it)| is_due(it))?;
        status.verified = Some(now);
        Some(id.clone())
    }

    /// Starts writing a bundle of this size.
    pub(crate) fn write(self: &Arc<Self>, id: &BundleId, size: u64) -> Result<Writer, BundleError> {
        let partial = self.dir.join(PARTIAL);
        let created = create_dir(&self.dir).and_then(|()| create_dir(&partial));
        created.map_err(|it| self.error(it))?;
        check_space(&self.dir, size)?;
        let number = self.next_partial.fetch_add(1, Ordering::Relaxed);
        let path = partial.join(number.to_string());
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        let file = options.open(&path).map_err(|it| self.error(it))?;
        self.partial.lock().insert(path.clone(), (id.clone(), size));
        Ok(Writer {
            store: Arc::clone(self),
            id: id.clone(),
            file,
            path,
            remaining: size,
            unsynced: 0,
            hash: Sha256::default(),
        })
    }

    /// Removes the bundles that were last used more than `grace` before `at`.
    pub(super) fn collect(&self, at: Instant, grace: Duration) {
        let ids: Vec<BundleId> = self.statuses.lock().keys().cloned().collect();
        for id in ids {
            let mut statuses = self.statuses.lock();
            if statuses
                .get(&id)
                .is_none_or(|it| at.since(it.used) <= grace)
            {
                continue;
            }
            let path = self.path(&id);
            if let Err(error) = fs::remove_file(&path).missing_ok() {
                log::warn!("cannot remove {}: {error}", path.display());
                continue;
            }
            log::info!("removed unreferenced files {id}");
            statuses.remove(&id);
            // Fails unless this was the role's last bundle.
            drop(path.parent().map(fs::remove_dir));
        }
    }
}

fn list(dir: &Path) -> io::Result<Vec<BundleId>> {
    let mut ids = Vec::new();
    for role in fs::read_dir(dir.join(ROLES))?.flatten() {
        for file in fs::read_dir(role.path()).into_iter().flatten().flatten() {
            let (role, digest) = (role.file_name(), file.file_name());
            let names = role.to_str().zip(digest.to_str());
            ids.extend(names.and_then(|(role, digest)| BundleId::new(role, digest)));
        }
    }
    Ok(ids)
}

/// Durably creates a private directory, unless it exists.
fn create_dir(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|()| path.parent().map_or(Ok(()), sync_directory)),
    }
}

/// Returns the free bytes in `dir`, and how many of them are reserved for the log.
fn free_space(dir: &Path) -> Result<Option<(u64, u64)>, BundleError> {
    let disk = statvfs(dir).map_err(|errno| BundleError::Disk(dir.to_owned(), errno.into()))?;
    let free = disk.blocks_available().saturating_mul(disk.fragment_size());
    let total = disk.blocks().saturating_mul(disk.fragment_size());
    let reserve = (total / 10).min(RESERVE_BYTES_MAX);
    // Some virtual file systems report no size.
    Ok((total > 0).then_some((free, reserve)))
}

/// Fails if `size` more bytes in `dir` would use the space that is reserved for the log.
pub(crate) fn check_space(dir: &Path, size: u64) -> Result<(), BundleError> {
    let is_short = |(free, reserve): &(u64, u64)| size.saturating_add(*reserve) > *free;
    let Some((free, reserve)) = free_space(dir)?.filter(is_short) else {
        return Ok(());
    };
    Err(BundleError::NoSpace {
        path: dir.to_owned(),
        size,
        free,
        reserve,
    })
}

/// Reads a bundle while verifying its digest.
#[derive(Debug)]
pub(crate) struct Reader {
    store: Arc<Store>,
    id: BundleId,
    file: File,
    inode: u64,
    pub(crate) size: u64,
    remaining: u64,
    /// `None` at end of file.
    hash: Option<Sha256>,
}

impl Reader {
    /// Returns the next chunk. The last one is withheld if the content is corrupt.
    pub(crate) fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, BundleError> {
        let Some(mut hash) = self.hash.take() else {
            return Ok(None);
        };
        let mut chunk = vec![0; self.remaining.min(CHUNK_BYTES as u64) as usize];
        if let Err(error) = self.file.read_exact(&mut chunk) {
            self.record(false);
            return Err(self.store.error(error));
        }
        hash.update(&chunk);
        self.remaining -= chunk.len() as u64;
        if self.remaining > 0 {
            self.hash = Some(hash);
            return Ok(Some(chunk));
        }
        let is_intact = hash.hex() == self.id.digest();
        self.record(is_intact);
        let last = Some(chunk).filter(|it| !it.is_empty());
        is_intact.then_some(last).ok_or(BundleError::Mismatch)
    }

    fn record(&self, is_intact: bool) {
        let path = self.store.path(&self.id);
        let mut statuses = self.store.statuses.lock();
        let is_current = fs::metadata(&path).is_ok_and(|it| it.ino() == self.inode);
        let Some(status) = statuses.get_mut(&self.id).filter(|_| is_current) else {
            return;
        };
        if !is_intact && !status.is_corrupt {
            log::error!("{} is corrupt; check the disk", path.display());
            stats::global().counter("files_corrupt").increment();
        }
        status.verified = Some(clock::now());
        status.is_corrupt = !is_intact;
    }
}

/// A bundle that is being written. Dropping it removes the partial file.
#[derive(Debug)]
pub(crate) struct Writer {
    store: Arc<Store>,
    id: BundleId,
    file: File,
    path: PathBuf,
    pub(crate) remaining: u64,
    unsynced: u64,
    hash: Sha256,
}

impl Writer {
    pub(crate) fn append(&mut self, chunk: &[u8]) -> Result<(), BundleError> {
        let length = chunk.len() as u64;
        // Check on every append, because concurrent writes share the free space.
        check_space(&self.store.dir, self.remaining)?;
        let remaining = self.remaining.checked_sub(length);
        self.remaining = remaining.ok_or(BundleError::Mismatch)?;
        self.hash.update(chunk);
        let mut written = self.file.write_all(chunk);
        self.unsynced += length;
        if self.unsynced >= SYNC_BYTES {
            self.unsynced = 0;
            written = written.and_then(|()| self.file.sync_data());
        }
        written.map_err(|it| self.store.error(it))
    }

    /// Verifies the content and makes it durable under its name. Replaces an existing copy.
    pub(crate) fn commit(self) -> Result<(), BundleError> {
        if self.remaining > 0 || self.hash.hex() != self.id.digest() {
            return Err(BundleError::Mismatch);
        }
        self.publish().map_err(|it| self.store.error(it))
    }

    fn publish(&self) -> io::Result<()> {
        self.file.sync_all()?;
        let roles = self.store.dir.join(ROLES);
        let role = roles.join(self.id.role());
        // DURABILITY: hold the lock until the name is synced, because `touch` counts toward a quorum.
        let mut statuses = self.store.statuses.lock();
        create_dir(&roles)?;
        create_dir(&role)?;
        fs::rename(&self.path, self.store.path(&self.id))?;
        sync_directory(&role)?;
        let status = Status {
            verified: Some(clock::now()),
            ..Status::new()
        };
        statuses.insert(self.id.clone(), status);
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.store.partial.lock().remove(&self.path);
        if let Err(error) = fs::remove_file(&self.path).missing_ok() {
            log::warn!("cannot remove {}: {error}", self.path.display());
        }
    }
}
