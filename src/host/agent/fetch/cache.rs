//! A cache of fetched files, shared between tasks.
//!
//! It works like Mesos' fetcher cache. There is one copy per user and URI, fetched once no matter how many tasks
//! request it concurrently, and never revalidated. Each agent starts with an empty cache. When space is needed, the
//! least recently used file is evicted, unless it is being read. A file that does not fit is fetched directly into the
//! sandbox.
//!
//! Only complete files are returned. An incomplete one belongs to the fetch that writes it, and is removed if that
//! fails.

use super::error::Cause;
use super::extract::Guard;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::missing::MissingOk;
use aurora_base::sync::Mutex;
use aurora_executor::confined::remove_tree;
use aurora_protocol::bundles::BundleId;
use aurora_protocol::order::Identity;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, PoisonError};
use std::time::SystemTime;

const WRITABLE_BY_OTHERS: u32 = 0o022;
const STICKY: u32 = 0o1000;

/// The key of a cache entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// Entries are per user, because users have different permissions.
    Uri { user: String, uid: u32, uri: String },
    /// The content of a `Files`, which has no URI.
    Bundle(BundleId),
}

impl Key {
    pub(super) fn new(identity: &Identity, uri: &str) -> Self {
        Self::Uri {
            user: identity.user.clone(),
            uid: identity.uid,
            uri: uri.to_owned(),
        }
    }
}

#[derive(Debug)]
struct Entry {
    path: PathBuf,
    /// The file size, or the space reserved while it is being fetched.
    bytes: u64,
    /// When the download completed, and the file's modification time at that moment.
    completed: Option<(Instant, SystemTime)>,
    readers: u32,
    /// Logical time of the last use.
    used_at: u64,
    /// The jobs whose latest task has this file among its `Files`.
    jobs: BTreeSet<String>,
}

impl Entry {
    fn is_complete(&self) -> bool {
        self.completed.is_some()
    }
}

#[derive(Debug, Default)]
struct State {
    entries: BTreeMap<Key, Entry>,
    /// Total size of all entries.
    bytes: u64,
    /// Counter for file names and use times.
    count: u64,
}

/// Cache of fetched files.
#[derive(Debug)]
pub(crate) struct Cache {
    directory: PathBuf,
    bytes_max: u64,
    state: Mutex<State>,
    /// Notified when a fetch finishes or fails.
    changed: Condvar,
}

/// Result of a lookup.
#[derive(Debug)]
pub(super) enum Lookup<'a> {
    /// The complete file.
    Hit(Lease<'a>),
    /// A cache miss; the caller must fetch the file.
    Missing(PendingEntry<'a>),
    /// The cache is currently unusable.
    Unusable,
}

/// No space is available: all entries are in use, or the disk is full.
#[derive(Debug)]
pub(super) struct CacheFull;

impl Cache {
    /// Opens and empties the cache of the agent with ID `agent` in `directory`.
    ///
    /// # Errors
    ///
    /// The directory cannot be created, or is writable by other users.
    pub(crate) fn open(directory: &Path, agent: &str, bytes_max: u64) -> io::Result<Self> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o755).create(directory)?;
        let meta = fs::metadata(directory)?;
        let own = nix::unistd::Uid::effective().as_raw();
        let is_foreign = meta.uid() != own && meta.uid() != 0;
        if is_foreign || meta.mode() & WRITABLE_BY_OTHERS != 0 && meta.mode() & STICKY == 0 {
            let text = "the directory is writable by other users";
            return Err(io::Error::other(text));
        }
        let directory = directory.join(agent);
        remove_tree(&directory)?;
        // Fails if another process has recreated it in the meantime.
        DirBuilder::new().mode(0o700).create(&directory)?;
        Ok(Self {
            directory,
            bytes_max,
            state: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    /// Looks up a file. Blocks while another task fetches it.
    ///
    /// # Errors
    ///
    /// The guard aborts the wait.
    pub(super) fn find(&self, key: &Key, guard: &mut dyn Guard) -> Result<Lookup<'_>, Cause> {
        let mut state = self.state.lock();
        loop {
            state.count += 1;
            let now = state.count;
            match state.entries.get_mut(key) {
                Some(entry) if entry.is_complete() => match open_complete(entry) {
                    Ok(file) => {
                        entry.readers += 1;
                        entry.used_at = now;
                        let key = key.clone();
                        return Ok(Lookup::Hit(Lease {
                            cache: self,
                            key,
                            file,
                        }));
                    }
                    Err(error) if entry.readers == 0 => {
                        log::warn!("{}: {error}; fetching it again", entry.path.display());
                        state.remove(key);
                    }
                    // It cannot be replaced while readers have it open.
                    Err(_) => return Ok(Lookup::Unusable),
                },
                Some(_) => {
                    let waited = self
                        .changed
                        .wait_timeout(state, timeouts::CANCEL_POLL_INTERVAL);
                    state = waited.unwrap_or_else(PoisonError::into_inner).0;
                    guard.check(0)?;
                }
                None => {
                    let path = self.directory.join(now.to_string());
                    let mut options = OpenOptions::new();
                    options.write(true).create_new(true).mode(0o600);
                    let file = match options.open(&path) {
                        Ok(file) => file,
                        Err(error) => {
                            log::warn!("bypassing the fetch cache: {}: {error}", path.display());
                            return Ok(Lookup::Unusable);
                        }
                    };
                    let entry = Entry {
                        path: path.clone(),
                        bytes: 0,
                        completed: None,
                        readers: 0,
                        used_at: now,
                        jobs: BTreeSet::new(),
                    };
                    state.entries.insert(key.clone(), entry);
                    return Ok(Lookup::Missing(PendingEntry {
                        cache: self,
                        key: key.clone(),
                        file,
                        written: 0,
                        reserved: 0,
                        is_finished: false,
                    }));
                }
            }
        }
    }

    /// Records the files that `job` uses now, and removes those that only its earlier versions used.
    pub(super) fn replace(&self, job: &str, keys: &[Key]) {
        let (mut state, mut obsolete) = (self.state.lock(), Vec::new());
        for (key, entry) in &mut state.entries {
            if keys.contains(key) {
                entry.jobs.insert(job.to_owned());
            } else if entry.readers == 0 && entry.jobs.remove(job) && entry.jobs.is_empty() {
                obsolete.extend(entry.is_complete().then(|| key.clone()));
            }
        }
        obsolete.iter().for_each(|key| state.remove(key));
    }

    /// Removes all unused files to free disk space. Returns the number of bytes freed.
    pub(crate) fn remove_unused(&self) -> u64 {
        let mut state = self.state.lock();
        let before = state.bytes;
        while state.remove_oldest() {}
        before - state.bytes
    }
}

/// Opens a complete file, and checks that its length has not changed.
fn open_complete(entry: &Entry) -> io::Result<File> {
    let file = File::open(&entry.path)?;
    if file.metadata()?.len() == entry.bytes {
        Ok(file)
    } else {
        Err(io::Error::other("the cached file was modified"))
    }
}

impl State {
    fn remove(&mut self, key: &Key) {
        let Some(entry) = self.entries.remove(key) else {
            return;
        };
        self.bytes -= entry.bytes;
        if let Err(error) = fs::remove_file(&entry.path).missing_ok() {
            log::warn!("cannot remove {}: {error}", entry.path.display());
        }
    }

    /// Removes the least recently used file. Returns false if all are in use.
    fn remove_oldest(&mut self) -> bool {
        let unused = |it: &(&Key, &Entry)| it.1.is_complete() && it.1.readers == 0;
        let unused = self.entries.iter().filter(unused);
        let Some((key, _)) = unused.min_by_key(|(_, entry)| entry.used_at) else {
            return false;
        };
        let key = key.clone();
        self.remove(&key);
        true
    }
}

/// A file being written to the cache. If dropped before it is finished, the file is removed and another task may fetch
/// it.
#[derive(Debug)]
pub(super) struct PendingEntry<'a> {
    cache: &'a Cache,
    key: Key,
    file: File,
    written: u64,
    reserved: u64,
    is_finished: bool,
}

impl<'a> PendingEntry<'a> {
    /// Reserves space for `bytes` in total, evicting other files if necessary.
    pub(super) fn reserve(&mut self, bytes: u64) -> Result<(), CacheFull> {
        let Some(more) = bytes.checked_sub(self.reserved).filter(|more| *more > 0) else {
            return Ok(());
        };
        let mut state = self.cache.state.lock();
        // A file that can never fit must not evict others.
        if bytes > self.cache.bytes_max {
            return Err(CacheFull);
        }
        while state.bytes.saturating_add(more) > self.cache.bytes_max {
            if !state.remove_oldest() {
                return Err(CacheFull);
            }
        }
        state.bytes += more;
        if let Some(entry) = state.entries.get_mut(&self.key) {
            entry.bytes += more;
        }
        self.reserved = bytes;
        Ok(())
    }

    /// Appends bytes. A failure does not fail the task: its file then bypasses the cache.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), CacheFull> {
        self.reserve(self.written + bytes.len() as u64)?;
        self.file.write_all(bytes).map_err(|error| {
            log::warn!("{}: {error}", self.cache.directory.display());
            CacheFull
        })?;
        self.written += bytes.len() as u64;
        Ok(())
    }

    /// The number of bytes written so far.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Marks the file as complete.
    ///
    /// # Errors
    ///
    /// The file cannot be reopened. It is then removed.
    pub(super) fn finish(mut self) -> io::Result<Lease<'a>> {
        let cache = self.cache;
        let mut state = cache.state.lock();
        // Callers finish only files that match their announced length, so the whole reservation is used.
        debug_assert_eq!(
            self.reserved, self.written,
            "reserved and written sizes differ"
        );
        let entry = state.entries.get_mut(&self.key);
        let entry = entry.ok_or_else(|| io::Error::other("the cache entry is missing"))?;
        let file = File::open(&entry.path)?;
        entry.completed = Some((clock::now(), file.metadata()?.modified()?));
        entry.readers = 1;
        self.is_finished = true;
        drop(state);
        cache.changed.notify_all();
        Ok(Lease {
            cache,
            key: self.key.clone(),
            file,
        })
    }
}

impl Drop for PendingEntry<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.cache.state.lock().remove(&self.key);
            self.cache.changed.notify_all();
        }
    }
}

/// A complete file, which is not evicted while this lease exists.
#[derive(Debug)]
pub(super) struct Lease<'a> {
    cache: &'a Cache,
    key: Key,
    pub(super) file: File,
}

impl Lease<'_> {
    /// Whether the file has just been fetched, and not been changed since.
    pub(super) fn is_fresh(&self) -> bool {
        let modified = self.file.metadata().and_then(|it| it.modified()).ok();
        let state = self.cache.state.lock();
        let completed = state.entries.get(&self.key).and_then(|it| it.completed);
        completed.is_some_and(|(at, then)| {
            clock::now().since(at) < timeouts::DOWNLOAD_FRESHNESS && modified == Some(then)
        })
    }

    /// Removes a corrupt file, unless it has other readers, in which case the last one does.
    pub(super) fn discard(self) {
        let (cache, key) = (self.cache, self.key.clone());
        drop(self);
        let mut state = cache.state.lock();
        let entry = state.entries.get(&key);
        if entry.is_some_and(|it| it.is_complete() && it.readers == 0) {
            state.remove(&key);
        }
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        if let Some(entry) = self.cache.state.lock().entries.get_mut(&self.key) {
            entry.readers -= 1;
        }
    }
}
