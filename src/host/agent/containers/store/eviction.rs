//! Frees space for a layer before it is written, by evicting the least recently used images.

use super::{ImageStore, LAYERS, NAMES, SIZES, StoredImage, delete, read_directory};
use aurora_base::durable;
use aurora_base::missing::MissingOk;
use nix::sys::statvfs::statvfs;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::PathBuf;

/// Limit on what is reserved ahead of need. Each reservation scans the store.
const STEP_BYTES_MAX: u64 = 64 << 20;

/// Space for one layer. Its unpacked size is unknown in advance, so this grows with it.
pub(super) struct Reservation<'a> {
    store: &'a ImageStore,
    bytes: u64,
}

impl<'a> Reservation<'a> {
    pub(super) fn new(store: &'a ImageStore) -> Self {
        Self { store, bytes: 0 }
    }

    /// Grows the reservation to `bytes` in total, evicting images if necessary.
    pub(super) fn grow_to(&mut self, bytes: u64) -> io::Result<()> {
        if bytes <= self.bytes {
            return Ok(());
        }
        let store = self.store;
        let added = bytes - self.bytes + (store.bytes_max() / 100).min(STEP_BYTES_MAX);
        self.bytes += added;
        store.state.lock().reserved_bytes += added;
        store.evict(store.bytes_max(), added).map(drop)
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.store.state.lock().reserved_bytes -= self.bytes;
    }
}

/// An image record and its path.
struct Record {
    path: PathBuf,
    image: StoredImage,
}

impl ImageStore {
    /// Evicts unused images until the store uses at most `bytes_max`, reservations included, and its disk has
    /// `free_bytes_min` free. Returns whether any layer was deleted.
    pub(super) fn evict(&self, bytes_max: u64, free_bytes_min: u64) -> io::Result<bool> {
        let _guard = self.eviction.lock();
        let mut sizes = self.layer_sizes()?;
        let count = sizes.len();
        loop {
            let reserved = self.state.lock().reserved_bytes;
            let used = sizes
                .values()
                .fold(reserved, |sum, it| sum.saturating_add(*it));
            if used <= bytes_max && self.free_bytes()? >= free_bytes_min {
                break;
            }
            let Some(detached) = self.detach_oldest(&mut sizes)? else {
                break;
            };
            // DURABILITY: otherwise a power failure could bring back a layer without some of its files.
            durable::sync_directory(&self.directory.join(LAYERS))?;
            // Slow, so it runs without the lock that starting tasks need.
            detached.iter().for_each(|path| delete(path));
        }
        Ok(sizes.len() < count)
    }

    /// Moves unreferenced layers out of the store, or else those of the oldest unused image. Returns their new paths,
    /// or `None` if everything is in use.
    fn detach_oldest(&self, sizes: &mut BTreeMap<String, u64>) -> io::Result<Option<Vec<PathBuf>>> {
        // Held throughout, so that no task leases a layer between the check and the rename.
        let state = self.state.lock();
        let leased: BTreeSet<&String> = state.leases.values().flatten().collect();
        let mut records = self.records()?;
        let unreferenced = |records: &[Record]| {
            let kept: BTreeSet<&String> = records.iter().flat_map(|it| &it.image.layers).collect();
            let is_unreferenced = |it: &&String| !kept.contains(it) && !leased.contains(it);
            Vec::from_iter(sizes.keys().filter(is_unreferenced).cloned())
        };
        let mut layers = unreferenced(&records);
        if layers.is_empty() {
            let is_unused = |it: &Record| !it.image.layers.iter().all(|it| leased.contains(it));
            let Some(oldest) = records.iter().position(is_unused) else {
                return Ok(None);
            };
            let Record { path, image } = records.remove(oldest);
            log::info!("evicting image {} to free space", image.name);
            fs::remove_file(path)?;
            layers = unreferenced(&records);
        }
        let mut detached = Vec::new();
        for layer in layers {
            // A rename works on a full disk, and keeps setuid programs below a private directory.
            let path = self.temporary_path(LAYERS);
            fs::rename(self.layer_path(&layer), &path)?;
            fs::remove_file(self.directory.join(SIZES).join(&layer)).missing_ok()?;
            sizes.remove(&layer);
            detached.push(path);
        }
        Ok(Some(detached))
    }

    /// The records of all images, the least recently used first.
    fn records(&self) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        for entry in read_directory(&self.directory.join(NAMES))? {
            let path = entry.path();
            if path.extension().is_some_and(|it| it == "json")
                && let Ok(image) = serde_json::from_slice(&fs::read(&path)?)
            {
                records.push((entry.metadata()?.modified()?, Record { path, image }));
            }
        }
        records.sort_by_key(|(used_at, _)| *used_at);
        Ok(records.into_iter().map(|(_, record)| record).collect())
    }

    fn layer_sizes(&self) -> io::Result<BTreeMap<String, u64>> {
        let size = |entry: fs::DirEntry| {
            let layer = entry.file_name().to_string_lossy().into_owned();
            let bytes = self.layer_size(&layer);
            (layer, bytes)
        };
        let entries = read_directory(&self.directory.join(LAYERS))?;
        Ok(entries.into_iter().map(size).collect())
    }

    pub(super) fn layer_size(&self, layer: &str) -> u64 {
        let text = fs::read_to_string(self.directory.join(SIZES).join(layer));
        text.ok().and_then(|it| it.parse().ok()).unwrap_or(0)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let stats = statvfs(&self.directory)?;
        // Some file systems report no size at all.
        if stats.blocks() == 0 {
            return Ok(u64::MAX);
        }
        Ok(stats
            .blocks_available()
            .saturating_mul(stats.fragment_size()))
    }
}
