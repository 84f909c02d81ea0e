//! The write-ahead file: commits are durable here first, and reach the database later, many at once.
//!
//! A commit of the database makes its journal longer, which costs the file system a commit of its own. This file
//! has its full length from its first use on, is written in place, and takes one sync for each commit. It stands
//! before the database as a [`Store`] of the same kind, so that nobody else knows of it.
//!
//! **Form.** Two areas of the same length. A commit is one record ([`record`]): its changes, and the hash of the meta
//! record of the commit that it follows. There is no other order: the commit behind a state is the record that
//! names that state. Records stand one behind the other from the beginning of an area, and what an earlier round
//! has left behind them names states that are over.
//!
//! **Going round.** When an area is full, the records go on in the other one. Before that, everything in the other
//! one has to be in the database, durably. A thread sees to it while commits go on; a commit waits only if that
//! thread is late. Until then the changes are kept in memory ([`pending`]), where readers find them.
//!
//! **Opening.** From the state of the database on, record after record is taken that follows. They are kept in memory
//! like any others, so that nothing has been written when [`super::disk`] looks whether it is all that was
//! ever acknowledged. Before the first commit they go to the database, and the file is begun anew.
//!
//! **What can go wrong.**
//!
//! - A crash during a write leaves a record that does not match its checksum: it was never acknowledged, and is the
//!   end. The next one takes its place.
//! - A crash while the database takes changes: it may have any of them, and the meta record last. The records are
//!   there still, and make them again.
//! - A commit that is longer than an area goes to the database alone, after everything before it. Records behind it
//!   name its state.
//! - A full disk stops no commit, as the file has its length. It stops the database, and with it the log: what was
//!   acknowledged is in the file, and is there again when the disk has room.
//! - The file is lost or damaged: the state ends too early, and the evidence ([`super::evidence`]) shows that. So the
//!   evidence is still synced behind each commit where nobody else could know: in a log of one replica. (Evidence in
//!   this file, by the same sync, could not tell a write that was cut off from one that was lost later.)
//! - A failed write or sync is never tried again: the log ends.
//!
//! **Older programs** know only the database. A log that was closed has everything there, so that they can go on
//! with it; the records are over then. From one that was not closed, the evidence keeps them away.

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

/// The length of the file. An area bounds what is kept in memory, and what a start has to take over.
pub const FILE_BYTES: usize = 8 << 20;
/// Bytes that are read or blanked at once. Linux caches a file in the pieces in which it was written, and each sync
/// walks a whole piece.
const PIECE_BYTES: usize = 64 << 10;
/// A buffer for records is kept up to this size.
const BUFFER_BYTES: usize = 256 << 10;

/// A database behind a write-ahead file.
pub struct WalStore {
    database: Arc<dyn Store>,
    writer: Mutex<Writer>,
    waiting: Mutex<PendingChanges>,
    /// Held by whoever moves changes to the database. The error, if that has failed.
    settling: Mutex<Option<StoreError>>,
    /// The directory of the log, for messages.
    log: PathBuf,
}

/// The end of the file.
struct Writer {
    file: Box<dyn RawFile>,
    /// The length that it is to have, and whether it has.
    length: usize,
    is_whole: bool,
    /// Where the area in use begins, and where its next record goes.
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

/// Names the state that a commit leaves behind, by its meta record. No two are the same, since that record counts
/// the commits.
fn state_of(meta: &[u8]) -> u64 {
    stored::hash(META_KEY, meta)
}

impl WalStore {
    /// Puts a file, which may be empty, before a database. `log` is the directory of both, for messages.
    ///
    /// # Errors
    ///
    /// If one of them cannot be read or synced, or a newer program has written the file.
    pub fn open(
        database: Arc<dyn Store>,
        file: Box<dyn RawFile>,
        length: usize,
        log: PathBuf,
    ) -> Result<Self, DiskError> {
        let unread = |error| failed("reading the write-ahead file", &log, &error);
        let is_whole = !file.read(length - 1, 1).map_err(unread)?.is_empty();
        let mut state = match database.value(META_KEY)? {
            Some(meta) => state_of(&meta),
            // Nothing follows on nothing.
            None => 0,
        };
        let mut waiting = PendingChanges::default();
        let mut records = BTreeMap::new();
        for area in [0, length / 2] {
            let used = read_used(file.as_ref(), area, length / 2).map_err(unread)?;
            let read = record::read_all(&used)?.into_iter();
            records.extend(read.map(|record| (record.follows, record.batch)));
        }
        while let Some(batch) = match records.remove(&state) {
            _ if injected_bug::is_on("forget-the-write-ahead-file") => None,
            None if injected_bug::is_on("follow-any-state") => {
                records.pop_first().map(|first| first.1)
            }
            next => next,
        } {
            state = state_after(&batch).unwrap_or_default();
            waiting.add(batch);
        }
        waiting.seal();
        if waiting.sealed().is_some() {
            // DURABILITY: a killed process may have left its last record in the page cache only.
            // It is attested next, and the evidence must never be ahead of the disk.
            file.sync().map_err(|error| StoreError {
                is_refused: true,
                ..failed("syncing the write-ahead file", &log, &error)
            })?;
        }
        let writer = Writer {
            is_whole,
            file,
            length,
            // As if the last area were full: the first commit settles everything, and begins with the first one.
            area: length / 2,
            next: length,
            state,
            record: Vec::new(),
        };
        Ok(Self {
            database,
            writer: Mutex::new(writer),
            waiting: Mutex::new(waiting),
            settling: Mutex::default(),
            log,
        })
    }

    /// Moves the sealed changes to the database. Then seals the rest, if `seals`: it is next.
    fn advance(&self, seals: bool) -> Result<(), StoreError> {
        let mut failure = self.settling.lock();
        if let Some(error) = &*failure {
            return Err(error.clone());
        }
        let sealed = self.waiting.lock().sealed();
        if let Some(changes) = sealed {
            if let Err(error) = self.database.absorb(&changes) {
                *failure = Some(error.clone());
                return Err(error);
            }
            // ORDER: whoever does not find them here any more looks into the database after that.
            self.waiting.lock().forget_sealed();
        }
        if seals {
            self.waiting.lock().seal();
        }
        Ok(())
    }
}

/// Gives a file its full length, with no record in it.
///
/// # Errors
///
/// If it cannot be written.
pub fn blank(file: &dyn RawFile, length: usize) -> io::Result<()> {
    let zeros = vec![0; PIECE_BYTES];
    let mut offsets = (0..length).step_by(PIECE_BYTES);
    offsets.try_for_each(|at| file.write(&zeros[..PIECE_BYTES.min(length - at)], at))
}

/// Reads an area as far as there may be records in it.
fn read_used(file: &dyn RawFile, area: usize, length: usize) -> io::Result<Vec<u8>> {
    let (mut bytes, mut next) = (Vec::new(), 0);
    loop {
        match frame::decode(&bytes, next, length) {
            Ok(Some(([], _))) | Err(_) => return Ok(bytes),
            Ok(Some((_, end))) => next = end,
            Ok(None) => {
                let more = file.read(area + bytes.len(), PIECE_BYTES.min(length - bytes.len()))?;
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
        is_refused: advice::is_refusal(error),
    }
}

impl Writer {
    /// Whether the record that waits fits into the rest of the area.
    fn has_room(&self) -> bool {
        self.next + self.record.len() <= self.area + self.length / 2
    }

    /// Goes on at the beginning of the other area.
    fn turn(&mut self) -> io::Result<()> {
        if !self.is_whole {
            blank(self.file.as_ref(), self.length)?;
            self.is_whole = true;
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
        if writer.record.len() > writer.length / 2 {
            writer.record = Vec::new();
            self.settle_all()?;
            self.database.commit(batch)?;
            writer.state = state;
            return Ok(());
        }
        let failed = |error| failed("writing the log", &self.log, &error);
        if !writer.has_room() {
            if !injected_bug::is_on("overwrite-what-is-not-settled") {
                self.advance(true)?;
            }
            writer.turn().map_err(failed)?;
        }
        if let Err(error) = writer.write() {
            let error = failed(error);
            // Nor may anything that was begun before go on.
            self.settling.lock().get_or_insert(error.clone());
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
            // ORDER: first what waits. What it lacks by then is in the database already.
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
        self.settle_all()?;
        self.database.compact()
    }

    fn usage(&self) -> Usage {
        let usage = self.database.usage();
        Usage {
            disk_bytes: usage.disk_bytes + FILE_BYTES as u64,
            ..usage
        }
    }

    fn is_unsettled(&self) -> bool {
        self.waiting.lock().sealed().is_some()
    }

    fn settle(&self) -> Result<(), StoreError> {
        self.advance(false)
    }

    fn settle_all(&self) -> Result<(), StoreError> {
        self.advance(true)?;
        self.advance(false)
    }
}
