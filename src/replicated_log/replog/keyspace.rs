//! The fjall-backed store, and the only user of that crate.
//!
//! Caches and memtables are small, `clear()` is never called, scans never start behind tombstones, and every commit is
//! one batch with one sync. Data loss that fjall does not report (records missing after corruption) is detected by the
//! evidence file.
//!
//! There are two keyspaces, written by the same batches: one for the runs and one for the meta record. That record is
//! rewritten by every commit. If it shared a keyspace with the runs, every table would start at its key, all tables
//! would overlap, and each compaction would rewrite the whole log, which costs 40% of an ensemble's CPU time under load
//! and causes stalls. Without it, the tables of runs are disjoint and move down a level without being read.
//!
//! fjall writes tables on a background thread, which exits on its first error, such as a full disk. A commit inside
//! fjall would then wait for that thread forever, so commits wait here instead, where the failure can be detected.

use super::torn::Torn;
use super::{integrity, layout, reserve};
use crate::timeouts;
use aurora_base::advice;
use aurora_logstore::store::{self, Batch, Changes, Store, StoreError, Usage, Visit};
use aurora_logstore::stored::META_KEY;
use fjall::compaction::Leveled;
use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions, PersistMode, SeqNo};
use std::error::Error as _;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Small, since data is read only once: at startup, during catch-up, or by a sweep.
const CACHE_BYTES: u64 = 1 << 20;
/// Up to five memtables of runs may be in memory: one active and four sealed.
const RUNS_MEMTABLE_BYTES: u64 = 2 << 20;
/// Holds every version of the one meta record since the last flush.
const META_MEMTABLE_BYTES: u64 = 256 << 10;
const JOURNAL_BYTES: u64 = 64 << 20;
/// Changes of at least this size are ingested directly as a table.
const TABLE_BYTES: usize = 256 << 10;
/// Target size of the tables written by compactions. Each is synced in one operation, which delays concurrent commits.
const COMPACTED_BYTES: u64 = 4 << 20;
/// For the same reason, a table of new runs is synced whenever it has grown by this much.
const UNSYNCED_BYTES: usize = 256 << 10;
/// Numbers of sealed memtables and level 0 tables at which a commit waits for fjall's thread. fjall itself would block
/// at 4 and 30; one commit adds less than the difference.
const SEALED_BUSY: usize = 2;
const TABLES_BUSY: usize = 24;
/// Size of the probe file used to diagnose a failure of fjall's thread. Larger than any of its writes.
const PROBE_BYTES: usize = 8 << 20;

/// A fjall database.
pub(crate) struct FjallStore {
    /// The log directory, for error messages.
    path: PathBuf,
    database: Database,
    runs: Keyspace,
    meta: Keyspace,
}

impl std::fmt::Debug for FjallStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FjallStore").finish_non_exhaustive()
    }
}

/// Converts a fjall error, adding a hint if there is one. `path` is the log directory.
fn failed(doing: &'static str, path: &Path) -> impl Fn(fjall::Error) -> StoreError {
    move |error| StoreError {
        doing,
        is_environmental: matches!(error, fjall::Error::Locked | fjall::Error::Poisoned)
            || io_error(&error).is_some_and(advice::is_environment_error),
        cause: match &error {
            fjall::Error::Locked => "it is in use by another process".to_owned(),
            fjall::Error::Poisoned => poison_cause(path),
            _ => match io_error(&error) {
                Some(error) => advice::explain(path, error),
                None => format!("{error:?}"),
            },
        },
    }
}

/// Returns the I/O error underlying a fjall error.
fn io_error(error: &fjall::Error) -> Option<&io::Error> {
    let mut source = error.source();
    while let Some(error) = source {
        if let Some(error) = error.downcast_ref() {
            return Some(error);
        }
        source = error.source();
    }
    None
}

/// Diagnoses the failure of fjall's thread, which only logs its error, by reproducing it with a probe file.
fn poison_cause(path: &Path) -> String {
    let probe = path.join(".probe");
    let written = File::create(&probe).and_then(|mut file| {
        // Unlink it now, so that it disappears however this process exits.
        fs::remove_file(&probe)?;
        file.write_all(&vec![1; PROBE_BYTES])?;
        file.sync_all()
    });
    match written {
        Ok(()) => format!(
            "the database in {} has stopped after a disk error (see the preceding log lines)",
            path.display()
        ),
        Err(error) => advice::explain(path, &error),
    }
}

impl FjallStore {
    /// Opens the database at `path`, or creates it.
    ///
    /// # Errors
    ///
    /// If it is in use, corrupt, or cannot be read.
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        if integrity::verify(path)?.is_some() {
            return Err(StoreError {
                doing: "opening the database",
                cause: "its journal has an invalid value length".to_owned(),
                is_environmental: false,
            });
        }
        let log = store::log_path(path);
        Self::try_open(path).map_err(failed("opening the database", log))
    }

    /// Opens the database at `path`. If necessary, removes the last batch of its journal and returns it: see [`Torn`].
    ///
    /// # Errors
    ///
    /// As for [`FjallStore::open`].
    pub(crate) fn open_torn(
        path: &Path,
        may_cut: impl FnOnce(&Torn) -> bool,
    ) -> Result<(Self, Option<Torn>), StoreError> {
        let failed = failed("opening the database", store::log_path(path));
        let failed_io = |error| failed(fjall::Error::Io(error));
        let torn = match integrity::verify(path)? {
            // fjall drops such a batch too, but only after it has allocated the length it claims.
            Some(offset) => Torn::cut(path, Some(offset), |_| true).map_err(failed_io)?,
            None => match Self::try_open(path) {
                Ok(store) => return Ok((store, None)),
                Err(error @ fjall::Error::JournalRecovery(_)) => {
                    let torn = Torn::cut(path, None, may_cut).map_err(failed_io)?;
                    Some(torn.ok_or_else(|| failed(error))?)
                }
                Err(error) => return Err(failed(error)),
            },
        };
        match Self::try_open(path) {
            Ok(store) => Ok((store, torn)),
            Err(error) => {
                if let Some(Err(error)) = torn.as_ref().map(Torn::restore) {
                    log::warn!("cannot restore the end of the journal: {error}");
                }
                Err(failed(error))
            }
        }
    }

    fn try_open(path: &Path) -> fjall::Result<Self> {
        let database = Database::builder(path)
            .cache_size(CACHE_BYTES)
            .max_journaling_size(JOURNAL_BYTES)
            .worker_threads(1)
            .open()?;
        let open = |name, memtable_bytes| {
            let strategy = Leveled::default().with_table_target_size(COMPACTED_BYTES);
            let options = KeyspaceCreateOptions::default()
                .max_memtable_size(memtable_bytes)
                .compaction_strategy(Arc::new(strategy));
            // A keyspace keeps the options that it was created with.
            database.keyspace(name, || options)
        };
        let runs = open("log", RUNS_MEMTABLE_BYTES)?;
        let meta = open("meta", META_MEMTABLE_BYTES)?;
        Ok(Self {
            path: store::log_path(path).to_path_buf(),
            database,
            runs,
            meta,
        })
    }

    fn keyspace_of(&self, key: &[u8]) -> &Keyspace {
        if key == META_KEY {
            &self.meta
        } else {
            &self.runs
        }
    }

    fn failed(&self, doing: &'static str) -> impl Fn(fjall::Error) -> StoreError {
        failed(doing, &self.path)
    }

    /// Waits for fjall's thread while `is_busy`.
    fn wait_while(&self, is_busy: impl Fn() -> bool) -> fjall::Result<()> {
        while is_busy() {
            // Fails once the thread has exited with an error.
            self.database.persist(PersistMode::Buffer)?;
            std::thread::sleep(timeouts::FJALL_POLL_INTERVAL);
        }
        Ok(())
    }

    fn wait_for_capacity(&self) -> fjall::Result<()> {
        [&self.meta, &self.runs].into_iter().try_for_each(|it| {
            self.wait_while(|| {
                it.sealed_memtable_count() >= SEALED_BUSY || it.tree.l0_run_count() >= TABLES_BUSY
            })
        })
    }

    /// Returns the path of the next table of runs. fjall does not guarantee this name, so only performance may depend
    /// on it.
    pub(super) fn next_table(&self) -> PathBuf {
        let id = self.runs.tree.next_table_id();
        self.runs.path().join("tables").join(id.to_string())
    }

    /// Ingests the changes to runs as a table.
    fn ingest(&self, changes: &Changes) -> fjall::Result<()> {
        self.wait_for_capacity()?;
        let path = self.next_table();
        let mut table = self.runs.start_ingestion()?;
        let (file, mut unsynced) = (File::open(path), 0);
        for (key, value) in changes.iter().filter(|(key, _)| *key != META_KEY) {
            match value {
                Some(value) => table.write(key.as_slice(), value.as_slice())?,
                None => table.write_tombstone(key.as_slice())?,
            }
            unsynced += value.as_ref().map_or(0, |value| value.len());
            if unsynced >= UNSYNCED_BYTES
                && let Ok(file) = &file
            {
                file.sync_data()?;
                unsynced = 0;
            }
        }
        table.finish()
    }

    /// Rewrites the tables without deleted keys, and removes the old tables.
    ///
    /// fjall's own compaction call cannot set the table size. It also keeps the old tables until a later write, which
    /// then deletes them all while holding an exclusive lock.
    fn rewrite(&self, keyspace: &Keyspace) -> fjall::Result<()> {
        self.flush(keyspace)?;
        let old = keyspace.tree.current_version();
        // No fjall snapshots are used, so no old versions need to be kept. A running scan holds its own tables.
        keyspace.tree.major_compact(COMPACTED_BYTES, SeqNo::MAX)?;
        // Deletes the old tables, outside any lock.
        drop(old);
        Ok(())
    }

    fn flush(&self, keyspace: &Keyspace) -> fjall::Result<()> {
        if keyspace.rotate_memtable()? {
            self.wait_while(|| keyspace.sealed_memtable_count() > 0)?;
        }
        Ok(())
    }
}

impl Store for FjallStore {
    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        // DURABILITY: by default a batch reaches only the page cache.
        let mut write = self
            .database
            .batch()
            .durability(Some(PersistMode::SyncData));
        for (key, value) in batch.puts {
            write.insert(self.keyspace_of(&key), key, value.as_slice());
        }
        for key in batch.removes {
            write.remove(self.keyspace_of(&key), key);
        }
        let committed = self.wait_for_capacity().and_then(|()| write.commit());
        committed.map_err(self.failed("writing the log"))
    }

    /// Ingests large change sets directly as a table. Going through the journal and memtable would write each run twice
    /// and keep it in memory.
    fn absorb(&self, changes: &Changes) -> Result<(), StoreError> {
        // Retry allocating the reserve, in case the disk was full at startup. That failure has already been logged.
        reserve::allocate(&layout::replica_path(&self.path).join(layout::WAL)).unwrap_or_default();
        let values = changes.values().flatten();
        if values.map(|value| value.len()).sum::<usize>() < TABLE_BYTES {
            return self.commit(Batch::of(changes));
        }
        self.ingest(changes)
            .map_err(self.failed("writing the log's tables"))?;
        // ORDER: the meta record is written last, since it counts the stored runs.
        let meta = changes.get_key_value(META_KEY);
        self.commit(Batch::of(
            &meta
                .map(|(k, v)| (k.clone(), v.clone()))
                .into_iter()
                .collect(),
        ))
    }

    fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let read = |keyspace: &Keyspace| keyspace.get(key).map_err(self.failed("reading the log"));
        let mut value = read(self.keyspace_of(key))?;
        if value.is_none() {
            // Early databases used a single keyspace. A stale record there is harmless, since it is older than the
            // evidence.
            value = read(&self.runs)?;
        }
        Ok(value.map(|value| value.to_vec()))
    }

    fn scan(&self, from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        for guard in self.runs.range(from..) {
            let (key, value) = guard.into_inner().map_err(self.failed("reading the log"))?;
            if visit(&key, &value).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn compact(&self) -> Result<(), StoreError> {
        for keyspace in [&self.meta, &self.runs] {
            let compacted = self.rewrite(keyspace);
            compacted.map_err(self.failed("compacting the log"))?;
        }
        Ok(())
    }

    fn is_disk_full(&self) -> bool {
        reserve::is_disk_full(&self.path)
    }

    fn usage(&self) -> Usage {
        Usage {
            disk_bytes: self.database.disk_space().unwrap_or(0),
            journals: self.database.journal_count() as u64,
        }
    }
}
