//! An in-memory disk: a database with a journal, plus the evidence and write-ahead files, which are written in place. A
//! crash drops unsynced data and tears writes in progress. The disk can be corrupted in every way that fjall is known
//! to accept without an error.

use aurora_base::rng::Rng;
use aurora_logstore::raw_file::RawFile;
use aurora_logstore::store::{Batch, Changes, Store, StoreError, Stored, Usage, Visit};
use aurora_logstore::stored::META_KEY;
use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};

type Key = Vec<u8>;
type Bytes = Vec<u8>;

/// The changes that undo one batch.
type Undo = Vec<(Key, Option<Stored>)>;

/// Size of the write-ahead file. It holds only a few commits, so that it wraps around often.
pub const WAL_BYTES: usize = 4096;
/// The smallest unit that a disk writes.
const SECTOR: usize = 512;
/// Number of recent writes that are tracked, so that they can be lost.
const HISTORY: usize = 40;

/// A step of a disk call in progress. A crash can occur between any two steps.
#[derive(Clone, Debug)]
enum Step {
    Batch,
    BatchSynced { synced_before: usize },
    Written(FileKind),
    Synced(FileKind, Vec<Write>),
}

#[derive(Clone, Debug)]
struct Write {
    offset: usize,
    before: Bytes,
    bytes: Bytes,
}

/// One of the files that are written in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Wal = 0,
    Evidence = 1,
}

#[derive(Clone, Debug, Default)]
struct File {
    bytes: Bytes,
    pending: Vec<Write>,
    /// Writes whose sync has failed. They are in the cache but never reach the disk.
    doomed: Vec<Write>,
    /// The latest durable writes, oldest first.
    durable: Vec<Write>,
}

/// The fault that affects the next writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskCondition {
    #[default]
    Fine,
    /// The disk has no free space.
    Full,
    /// The next sync fails. Its data may or may not be on disk, regardless of later syncs.
    SyncFails,
}

#[derive(Clone, Debug, Default)]
struct State {
    /// The contents visible to readers.
    map: BTreeMap<Key, Stored>,
    /// The batches not yet flushed to a table, oldest first.
    journal: Vec<Undo>,
    /// Number of durable batches in the journal.
    synced: usize,
    /// The first batch whose sync has failed. It and all later batches are lost in a crash.
    doomed: Option<usize>,
    files: [File; 2],
    steps: Vec<Step>,
    condition: DiskCondition,
    /// Whether the store and the evidence file exist.
    has_store: bool,
    has_slots: bool,
}

/// A simulated disk. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct Disk(Arc<Mutex<State>>);

impl Disk {
    /// Creates a disk with empty files.
    pub fn formatted() -> Self {
        let disk = Self::default();
        disk.format();
        disk
    }

    /// Erases the disk.
    pub fn format(&self) {
        *self.state() = State {
            has_store: true,
            has_slots: true,
            ..State::default()
        };
        self.state().file(FileKind::Evidence).bytes = vec![0; 2 * 4096];
    }

    /// Returns a copy of the disk, to be restored later. The disk must not be in use.
    pub fn image(&self) -> Self {
        Self(Arc::new(Mutex::new(self.state().clone())))
    }

    /// Restores the disk from a copy.
    pub fn put(&self, image: &Self) {
        let state = image.state().clone();
        *self.state() = state;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Returns the database.
    pub fn database(&self) -> Arc<dyn Store> {
        Arc::new(Writer(self.clone()))
    }

    /// Returns one of the files that are written in place.
    pub fn file(&self, which: FileKind) -> Box<dyn RawFile> {
        Box::new(InPlace(self.clone(), which))
    }

    pub fn has_store(&self) -> bool {
        self.state().has_store
    }

    pub fn has_slots(&self) -> bool {
        self.state().has_slots
    }

    pub fn set_condition(&self, condition: DiskCondition) {
        self.state().condition = condition;
    }

    /// Marks all calls so far as complete.
    pub fn settle(&self, journal_batches: u64) {
        let mut state = self.state();
        state.steps.clear();
        let keep = usize::try_from(journal_batches).unwrap_or(usize::MAX);
        if state.journal.len() / 2 > keep && state.doomed.is_none() && state.synced > keep {
            let flushed = state.synced - keep;
            state.journal.drain(..flushed);
            state.synced -= flushed;
        }
    }

    /// Simulates a power failure at a random step of the calls in progress.
    pub fn crash(&self, rng: &mut Rng) {
        let mut state = self.state();
        let cut = rng.index(state.steps.len() + 1);
        while state.steps.len() > cut {
            state.undo_step();
        }
        state.steps.clear();
        // Of the unsynced writes, a prefix of the journal survives, and file writes may be torn.
        let unsynced = state.journal.len() - state.synced;
        let mut survives = state.synced + rng.index(unsynced + 1);
        if let Some(doomed) = state.doomed.take() {
            survives = survives.min(doomed);
        }
        while state.journal.len() > survives {
            state.undo_batch();
        }
        state.synced = state.journal.len();
        for file in &mut state.files {
            for write in std::mem::take(&mut file.pending).iter().rev() {
                file.tear(write, rng);
            }
            for write in std::mem::take(&mut file.doomed).iter().rev() {
                file.restore(write);
            }
        }
        if state.condition == DiskCondition::SyncFails {
            state.condition = DiskCondition::Fine;
        }
    }

    /// Drops the latest `batches` from the journal.
    pub fn lose_suffix(&self, batches: usize) -> usize {
        let mut state = self.state();
        let keep = state.journal.len().saturating_sub(batches);
        let lost = state.journal.len() - keep;
        while state.journal.len() > keep {
            state.undo_batch();
        }
        state.synced = state.journal.len();
        lost
    }

    /// Returns the number of batches in the journal.
    pub fn journal_len(&self) -> usize {
        self.state().journal.len()
    }

    /// Empties the store, but keeps its files.
    pub fn empty_store(&self) {
        let mut state = self.state();
        state.map.clear();
        state.forget_history();
    }

    /// Removes the directory of the store.
    pub fn remove_store(&self) {
        self.empty_store();
        self.state().has_store = false;
    }

    /// Removes the evidence file.
    pub fn remove_slots(&self) {
        let mut state = self.state();
        state.file(FileKind::Evidence).bytes.clear();
        state.has_slots = false;
    }

    /// Drops one key.
    pub fn lose_key(&self, index: usize) -> bool {
        let mut state = self.state();
        let Some(key) = state.map.keys().nth(index).cloned() else {
            return false;
        };
        state.map.remove(&key);
        state.forget_history();
        true
    }

    /// Flips one bit of one value.
    pub fn flip_value(&self, index: usize, rng: &mut Rng) -> bool {
        let mut state = self.state();
        state.forget_history();
        let Some(value) = state.map.values_mut().nth(index) else {
            return false;
        };
        let at = rng.index(value.len());
        Arc::make_mut(value)[at] ^= 1 << rng.index(8);
        true
    }

    /// Reverts one key to its value from before one of the latest batches.
    pub fn revert_key(&self, rng: &mut Rng) -> bool {
        let mut state = self.state();
        if state.journal.is_empty() {
            return false;
        }
        let batch = rng.index(state.journal.len());
        let undo = &state.journal[batch];
        let (key, before) = undo[rng.index(undo.len())].clone();
        match before {
            Some(value) => state.map.insert(key, value),
            None => state.map.remove(&key),
        };
        state.forget_history();
        true
    }

    /// Returns the number of keys.
    pub fn key_count(&self) -> usize {
        self.state().map.len()
    }

    /// Flips one bit of one slot.
    pub fn flip_slot(&self, slot: usize, rng: &mut Rng) {
        let mut state = self.state();
        let at = slot * 4096 + rng.index(80);
        if let Some(byte) = state.file(FileKind::Evidence).bytes.get_mut(at) {
            *byte ^= 1 << rng.index(8);
        }
    }

    /// Fills one slot with zeros.
    pub fn zero_slot(&self, slot: usize) {
        let mut state = self.state();
        let slots = &mut state.file(FileKind::Evidence).bytes;
        if let Some(bytes) = slots.get_mut(slot * 4096..(slot + 1) * 4096) {
            bytes.fill(0);
        }
    }

    /// Truncates a file.
    pub fn cut_file(&self, which: FileKind, length: usize) {
        self.state().file(which).bytes.truncate(length);
    }

    /// Drops the latest writes to the write-ahead file.
    pub fn lose_wal_writes(&self, count: usize) -> usize {
        let mut state = self.state();
        let file = state.file(FileKind::Wal);
        let lost = file.durable.len().min(count);
        for _ in 0..lost {
            if let Some(write) = file.durable.pop() {
                file.restore(&write);
            }
        }
        lost
    }

    /// Flips one bit of the write-ahead file, or fills a sector with zeros.
    pub fn corrupt_wal(&self, flips: bool, rng: &mut Rng) -> bool {
        let mut state = self.state();
        let bytes = &mut state.file(FileKind::Wal).bytes;
        if bytes.is_empty() {
            return false;
        }
        let at = rng.index(bytes.len());
        if flips {
            bytes[at] ^= 1 << rng.index(8);
        } else {
            let end = (at + SECTOR).min(bytes.len());
            bytes[at..end].fill(0);
        }
        true
    }
}

impl File {
    fn restore(&mut self, write: &Write) {
        let end = write.offset + write.before.len();
        if let Some(bytes) = self.bytes.get_mut(write.offset..end) {
            bytes.copy_from_slice(&write.before);
        }
    }

    /// Chooses which part of an unsynced write reached the disk: all, none, a prefix, or random sectors.
    fn tear(&mut self, write: &Write, rng: &mut Rng) {
        match rng.below(4) {
            0 => {}
            1 => self.restore(write),
            2 => self.restore_part(write, rng.index(write.bytes.len() + 1), usize::MAX),
            _ => {
                for sector in write.offset / SECTOR..=(write.offset + write.bytes.len()) / SECTOR {
                    if rng.one_in(2) {
                        let from = (sector * SECTOR).saturating_sub(write.offset);
                        let end = ((sector + 1) * SECTOR).saturating_sub(write.offset);
                        self.restore_part(write, from, end);
                    }
                }
            }
        }
    }

    fn restore_part(&mut self, write: &Write, from: usize, end: usize) {
        let end = end.min(write.before.len());
        let place = write.offset + from..write.offset + end;
        if let Some(before) = write.before.get(from..end)
            && let Some(bytes) = self.bytes.get_mut(place)
        {
            bytes.copy_from_slice(before);
        }
    }
}

impl State {
    fn file(&mut self, which: FileKind) -> &mut File {
        &mut self.files[which as usize]
    }

    fn forget_history(&mut self) {
        self.journal.clear();
        self.synced = 0;
        self.doomed = None;
    }

    fn undo_step(&mut self) {
        match self.steps.pop() {
            Some(Step::Batch) => self.undo_batch(),
            Some(Step::BatchSynced { synced_before }) => self.synced = synced_before,
            Some(Step::Written(which)) => {
                let file = self.file(which);
                if let Some(write) = file.pending.pop() {
                    file.restore(&write);
                }
            }
            Some(Step::Synced(which, pending_before)) => {
                let file = self.file(which);
                let left = file.durable.len().saturating_sub(pending_before.len());
                file.durable.truncate(left);
                file.pending = pending_before;
            }
            None => {}
        }
    }

    fn undo_batch(&mut self) {
        for (key, before) in self.journal.pop().into_iter().flatten().rev() {
            match before {
                Some(value) => self.map.insert(key, value),
                None => self.map.remove(&key),
            };
        }
        self.synced = self.synced.min(self.journal.len());
    }

    fn commit(&mut self, batch: Batch) -> Result<(), StoreError> {
        let failed = |cause: &str| StoreError {
            doing: "committing a batch",
            cause: cause.to_owned(),
            is_environmental: false,
        };
        if self.condition == DiskCondition::Full {
            return Err(failed("no space left on device"));
        }
        let mut undo = Undo::with_capacity(batch.puts.len() + batch.removes.len());
        for (key, value) in batch.puts {
            let before = self.map.insert(key.clone(), value);
            undo.push((key, before));
        }
        for key in batch.removes {
            let before = self.map.remove(&key);
            undo.push((key, before));
        }
        self.journal.push(undo);
        self.steps.push(Step::Batch);
        if self.condition == DiskCondition::SyncFails {
            self.condition = DiskCondition::Fine;
            self.doomed.get_or_insert(self.journal.len() - 1);
            return Err(failed("input/output error"));
        }
        let synced_before = self.synced;
        self.synced = self.journal.len();
        self.steps.push(Step::BatchSynced { synced_before });
        Ok(())
    }
}

#[derive(Debug)]
struct Writer(Disk);

impl Store for Writer {
    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        self.0.state().commit(batch)
    }

    /// Commits in parts, with the meta record last, so that a crash can occur between them.
    fn absorb(&self, changes: &Changes) -> Result<(), StoreError> {
        let (meta, runs): (Vec<_>, Vec<_>) = changes.iter().partition(|(key, _)| *key == META_KEY);
        let (first, rest) = runs.split_at(runs.len() / 2);
        for part in [first, rest, &meta] {
            let part = part
                .iter()
                .map(|(key, value)| ((*key).clone(), (*value).clone()));
            let part = Batch::of(&part.collect());
            if !(part.puts.is_empty() && part.removes.is_empty()) {
                self.commit(part)?;
            }
        }
        Ok(())
    }

    fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let state = self.0.state();
        Ok(state.map.get(key).map(|value| value.to_vec()))
    }

    fn scan(&self, from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let state = self.0.state();
        let range = (Bound::Included(from), Bound::Unbounded);
        for (key, value) in state.map.range::<[u8], _>(range) {
            if visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn compact(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn is_disk_full(&self) -> bool {
        self.0.state().condition == DiskCondition::Full
    }

    fn usage(&self) -> Usage {
        Usage::default()
    }
}

/// A file on a disk.
struct InPlace(Disk, FileKind);

impl RawFile for InPlace {
    fn read(&self, offset: usize, most: usize) -> io::Result<Vec<u8>> {
        let mut state = self.0.state();
        let rest = state.file(self.1).bytes.get(offset..).unwrap_or_default();
        Ok(rest[..most.min(rest.len())].to_vec())
    }

    fn write(&self, bytes: &[u8], offset: usize) -> io::Result<()> {
        let mut state = self.0.state();
        let is_full = state.condition == DiskCondition::Full;
        let file = state.file(self.1);
        let end = offset + bytes.len();
        if file.bytes.len() < end {
            // The reserve is allocated beyond the end of the file.
            if is_full && offset < WAL_BYTES {
                return Err(io::Error::from(io::ErrorKind::StorageFull));
            }
            file.bytes.resize(end, 0);
        }
        let before = file.bytes[offset..end].to_vec();
        file.bytes[offset..end].copy_from_slice(bytes);
        file.pending.push(Write {
            offset,
            before,
            bytes: bytes.to_vec(),
        });
        state.steps.push(Step::Written(self.1));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.0.state();
        let fails = state.condition == DiskCondition::SyncFails;
        let file = state.file(self.1);
        let pending_before = std::mem::take(&mut file.pending);
        if fails {
            file.doomed.extend(pending_before);
            state.condition = DiskCondition::Fine;
            return Err(io::Error::other("input/output error"));
        }
        file.durable.extend(pending_before.iter().cloned());
        let old = file.durable.len().saturating_sub(HISTORY);
        file.durable.drain(..old);
        state.steps.push(Step::Synced(self.1, pending_before));
        Ok(())
    }
}
