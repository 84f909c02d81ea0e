//! The write-ahead file: commits become durable here first and are checkpointed to the database later, in bulk.
//!
//! A database commit extends its journal, which forces a file system journal commit as well. This file is preallocated,
//! is written in place, and needs one sync per commit. It wraps the database and implements the same [`Store`] trait,
//! so it is transparent to callers.
//!
//! **Layout.** The file has two areas of equal size. A commit is one [`record`] containing its changes and the hash of
//! the previous commit's meta record. That hash alone defines the order: the successor of a state is the record that
//! references it. Records are appended from the start of an area; stale records after them reference obsolete states.
//!
//! **Wraparound.** When an area is full, writing continues in the other one, whose changes must first be durable in the
//! database. A background thread checkpoints them while commits continue; a commit blocks only if that thread falls
//! behind. Until then the changes are kept in memory ([`pending`]), where readers find them.
//!
//! **Reserve.** While the disk is full, checkpoints wait. Once both areas are in use, records are appended to a reserve
//! behind them, and remain in memory. The reserve is allocated in advance and never released, because a task that keeps
//! writing would take any space that is freed. The first commit that finds free space, or the end of the reserve,
//! checkpoints everything and returns to the first area.
//!
//! **Recovery.** Starting from the state of the database, the chain of records is replayed into memory. Nothing has
//! been written when [`super::disk`] verifies that all acknowledged commits are present. Before the first new commit,
//! the replayed changes are checkpointed and writing restarts at the beginning of the file.
//!
//! **Failure modes.**
//!
//! - A crash during a write leaves a record with a bad checksum. It was never acknowledged, marks the end, and is
//!   overwritten by the next one.
//! - A crash during a checkpoint leaves any subset of the changes in the database, with the meta record written last.
//!   The records still exist and are replayed.
//! - A commit larger than an area is written directly to the database, after all earlier ones. Later records reference
//!   its state.
//! - A disk that fills up during a checkpoint fails the database, and thus the log. Acknowledged commits remain in the
//!   file, and a restart continues in the reserve. Once that is used up, the log needs free space.
//! - If the file is lost or corrupt, recovery ends too early, which the evidence ([`super::evidence`]) reveals. In a
//!   single-replica log, where no peer could detect this, the evidence is therefore synced after every commit.
//!   (Evidence stored in this file, under the same sync, could not distinguish a torn write from one that was lost
//!   later.)
//! - A failed write or sync is never retried: the log shuts down.
//!
//! **Older releases** read only the database. A clean shutdown checkpoints everything, so they can open the log, and
//! the records are then obsolete. After an unclean shutdown, the evidence check prevents them from opening it.

mod pending;
mod record;

use super::disk::DiskError;
use super::raw_file::RawFile;
use super::store::{Batch, Store, StoreError, Usage, Visit};
use super::stored::{self, META_KEY};
use aurora_base::advice;
use aurora_base::frame;
use aurora_base::injected_bug;
use aurora_base::sync::Mutex;
use pending::PendingChanges;
use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

/// Size of both areas together, which bounds memory use and the work of recovery.
pub const FILE_BYTES: usize = 8 << 20;
/// Size of the reserve, as a multiple of both areas.
pub const RESERVE_FACTOR: usize = 4;
/// Size of the chunks in which the file is read or zeroed. Linux caches a file in the units in which it was written,
/// and each sync processes a whole unit.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum capacity that the record buffer retains between commits.
const BUFFER_BYTES: usize = 256 << 10;

/// A database with a write-ahead file in front of it.
pub struct WalStore {
    database: Arc<dyn Store>,
    writer: Mutex<Writer>,
    waiting: Mutex<PendingChanges>,
    /// Held during a checkpoint. Contains the error of a failed checkpoint or write.
    checkpointing: Mutex<Option<StoreError>>,
    /// The log directory, for error messages.
    log: PathBuf,
}

/// The write position and state of the file.
struct Writer {
    file: Box<dyn RawFile>,
    /// The size of both areas, which is also the offset of the reserve, and whether they have been allocated.
    length: usize,
    is_allocated: bool,
    /// Offsets of the current area and of the next record.
    area: usize,
    next: usize,
    /// The state after the last commit.
    state: u64,
    record: Vec<u8>,
}

impl std::fmt::Debug for WalStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WalStore").finish_non_exhaustive()
    }
}

/// Identifies the state after a commit by the hash of its meta record. States are unique, since that record contains
/// the sequence number.
fn state_of(meta: &[u8]) -> u64 {
    stored::hash(META_KEY, meta)
}

impl WalStore {
    /// Wraps a database with a write-ahead file, which may be empty. `log` is their directory, for error messages.
    ///
    /// # Errors
    ///
    /// If either cannot be read or synced, or the file was written by a newer release.
    pub fn open(
        database: Arc<dyn Store>,
        file: Box<dyn RawFile>,
        length: usize,
        log: PathBuf,
    ) -> Result<Self, DiskError> {
        let unread = |error| failed("reading the write-ahead file", &log, &error);
        let is_allocated = !file.read(length - 1, 1).map_err(unread)?.is_empty();
        let mut state = match database.value(META_KEY)? {
            Some(meta) => state_of(&meta),
            // No record references an empty database.
            None => 0,
        };
        let mut waiting = PendingChanges::default();
        let mut records = BTreeMap::new();
        for area in [0, length / 2, length] {
            let used = read_used(file.as_ref(), area, area_bytes(area, length)).map_err(unread)?;
            let read = record::read_all(&used)?.into_iter();
            records.extend(read.map(|(record, end)| (record.follows, (record.batch, area + end))));
        }
        // Treat the second area as full, so that the first commit checkpoints everything and starts in the first area.
        let (mut area, mut next) = (length / 2, length);
        while let Some((batch, end)) = match records.remove(&state) {
            _ if injected_bug::is_on("forget-the-write-ahead-file") => None,
            None if injected_bug::is_on("follow-any-state") => {
                records.pop_first().map(|first| first.1)
            }
            next => next,
        } {
            state = state_after(&batch).unwrap_or_default();
            waiting.add(batch);
            if end > next {
                // The record is in the reserve, and must not be overwritten before a checkpoint.
                (area, next) = (length, end);
            }
        }
        waiting.seal();
        if waiting.sealed().is_some() {
            // DURABILITY: a killed process may have left its last record in the page cache only.
            // It is attested next, and the evidence must never be ahead of the disk.
            file.sync().map_err(|error| StoreError {
                is_environmental: true,
                ..failed("syncing the write-ahead file", &log, &error)
            })?;
        }
        let writer = Writer {
            is_allocated,
            file,
            length,
            area,
            next,
            state,
            record: Vec::new(),
        };
        Ok(Self {
            database,
            writer: Mutex::new(writer),
            waiting: Mutex::new(waiting),
            checkpointing: Mutex::default(),
            log,
        })
    }

    /// Checkpoints the sealed changes. If `seals` is set, then seals the remaining ones for the next checkpoint.
    fn advance(&self, seals: bool) -> Result<(), StoreError> {
        let mut failure = self.checkpointing.lock();
        if let Some(error) = &*failure {
            return Err(error.clone());
        }
        let sealed = self.waiting.lock().sealed();
        if let Some(changes) = sealed {
            if let Err(error) = self.database.absorb(&changes) {
                *failure = Some(error.clone());
                return Err(error);
            }
            // ORDER: readers check the pending changes first, so drop them only once they are in the database.
            self.waiting.lock().forget_sealed();
        }
        if seals {
            self.waiting.lock().seal();
        }
        Ok(())
    }
}

/// Fills a file with zeros up to its full size.
///
/// # Errors
///
/// If the file cannot be written.
pub fn zero_fill(file: &dyn RawFile, length: usize) -> io::Result<()> {
    let zeros = vec![0; CHUNK_BYTES];
    let mut offsets = (0..length).step_by(CHUNK_BYTES);
    offsets.try_for_each(|at| file.write(&zeros[..CHUNK_BYTES.min(length - at)], at))
}

/// Returns the size of the area, or the reserve, at an offset.
fn area_bytes(area: usize, length: usize) -> usize {
    if area == length {
        length * RESERVE_FACTOR
    } else {
        length / 2
    }
}

/// Reads the part of an area that may contain records.
fn read_used(file: &dyn RawFile, area: usize, length: usize) -> io::Result<Vec<u8>> {
    let (mut bytes, mut next) = (Vec::new(), 0);
    loop {
        match frame::decode(&bytes, next, length) {
            Ok(Some(([], _))) | Err(_) => return Ok(bytes),
            Ok(Some((_, end))) => next = end,
            Ok(None) => {
                let more = file.read(area + bytes.len(), CHUNK_BYTES.min(length - bytes.len()))?;
                if more.is_empty() {
                    return Ok(bytes);
                }
                bytes.extend(more);
            }
        }
    }
}

fn state_after(batch: &Batch) -> Option<u64> {
    let mut puts = batch.puts.iter();
    let meta = puts.find(|(key, _)| key == META_KEY)?;
    Some(state_of(&meta.1))
}

fn failed(doing: &'static str, log: &std::path::Path, error: &io::Error) -> StoreError {
    StoreError {
        doing,
        cause: advice::explain(log, error),
        is_environmental: advice::is_environment_error(error),
    }
}

impl Writer {
    /// Whether the buffered record fits in the rest of the area.
    fn has_space(&self) -> bool {
        self.next + self.record.len() <= self.area + area_bytes(self.area, self.length)
    }

    fn is_in_reserve(&self) -> bool {
        self.area == self.length
    }

    /// Continues in the reserve. Returns whether the buffered record fits there.
    fn enter_reserve(&mut self) -> bool {
        if self.is_allocated && !self.is_in_reserve() {
            (self.area, self.next) = (self.length, self.length);
        }
        self.is_in_reserve() && self.has_space()
    }

    /// Continues at the start of the other area, or of the first one after the reserve.
    fn switch_area(&mut self) -> io::Result<()> {
        if self.is_in_reserve() {
            // The reserve's records are obsolete. An empty frame at its start keeps later recoveries from reading them.
            self.file.write(&[0; 16], self.length)?;
        }
        if !self.is_allocated {
            zero_fill(self.file.as_ref(), self.length)?;
            self.is_allocated = true;
        }
        self.area = if self.area == 0 { self.length / 2 } else { 0 };
        self.next = self.area;
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        self.file.write(&self.record, self.next)?;
        self.next += self.record.len();
        self.record.clear();
        self.record.shrink_to(BUFFER_BYTES);
        if injected_bug::is_on("skip-the-sync-ahead") {
            return Ok(());
        }
        match self.file.sync() {
            Err(_) if injected_bug::is_on("retry-a-failed-sync") => self.file.sync(),
            synced => synced,
        }
    }
}

impl Store for WalStore {
    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let mut writer = self.writer.lock();
        let writer = &mut *writer;
        record::encode(writer.state, &batch, &mut writer.record);
        let state = state_after(&batch).unwrap_or(writer.state);
        let is_oversized = writer.record.len() > writer.length / 2;
        let needs_database = is_oversized
            || writer.is_in_reserve()
            || !writer.has_space() && self.waiting.lock().sealed().is_some();
        let uses_reserve = needs_database && self.is_disk_full() && writer.enter_reserve();
        if is_oversized && !uses_reserve {
            writer.record = Vec::new();
            self.checkpoint_all()?;
            self.database.commit(batch)?;
            writer.state = state;
            return Ok(());
        }
        let failed = |error| failed("writing the log", &self.log, &error);
        if writer.is_in_reserve() && !uses_reserve {
            self.checkpoint_all()?;
            writer.switch_area().map_err(failed)?;
        } else if !writer.has_space() {
            if !injected_bug::is_on("overwrite-what-is-not-settled") {
                self.advance(true)?;
            }
            writer.switch_area().map_err(failed)?;
        }
        if let Err(error) = writer.write() {
            let error = failed(error);
            // Prevent any further checkpoint as well.
            self.checkpointing.lock().get_or_insert(error.clone());
            return Err(error);
        }
        writer.state = state;
        self.waiting.lock().add(batch);
        Ok(())
    }

    fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let changed = self.waiting.lock().value(key);
        match changed {
            Some(value) => Ok(value.map(|value| value.to_vec())),
            None => self.database.value(key),
        }
    }

    fn scan(&self, from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let mut from = from.to_vec();
        loop {
            // ORDER: read the pending changes first. Anything missing from them is already in the database.
            let (changes, end) = self.waiting.lock().part(&from);
            let flow = pending::scan_merged(
                self.database.as_ref(),
                &from,
                changes,
                end.as_deref(),
                visit,
            )?;
            match end {
                Some(end) if flow == ControlFlow::Continue(()) => from = end,
                Some(_) | None => return Ok(()),
            }
        }
    }

    fn compact(&self) -> Result<(), StoreError> {
        self.checkpoint_all()?;
        self.database.compact()
    }

    fn usage(&self) -> Usage {
        let usage = self.database.usage();
        Usage {
            disk_bytes: usage.disk_bytes + FILE_BYTES as u64,
            ..usage
        }
    }

    fn is_disk_full(&self) -> bool {
        self.database.is_disk_full()
    }

    fn needs_checkpoint(&self) -> bool {
        let is_waiting = self.waiting.lock().sealed().is_some();
        is_waiting && !self.is_disk_full()
    }

    fn checkpoint(&self) -> Result<(), StoreError> {
        self.advance(false)
    }

    fn checkpoint_all(&self) -> Result<(), StoreError> {
        self.advance(true)?;
        self.advance(false)
    }
}
