//! The evidence file: a note of the newest group commit, apart from the store that may lose it.
//!
//! Two slots, written in turn and synced after the store. A torn write spoils one slot only, and
//! the commit it belongs to was not acknowledged. The file also carries the lock of the replica.

use super::raw_file::RawFile;
use super::store;
use super::stored::{Evidence, StoredError};
use aurora_base::advice;
use aurora_base::injected_bug;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Slots stand in different pages, so that no torn page spoils both.
const SLOT_BYTES: usize = 4096;
/// Tries for a lock that is held, and the pause between them.
const LOCK_TRIES: u32 = 10;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// The open, locked file.
pub struct EvidenceFile {
    slots: Box<dyn RawFile>,
    /// The slot that does not hold the newest evidence: the next goes there.
    next: AtomicUsize,
    /// The directory of the log, for messages.
    log: PathBuf,
}

impl std::fmt::Debug for EvidenceFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EvidenceFile").finish_non_exhaustive()
    }
}

/// The reason why the file could not be opened.
#[derive(Debug)]
pub enum EvidenceOpenError {
    /// Another process has it.
    InUse,
    /// The file cannot be read.
    Io(io::Error),
}

impl EvidenceFile {
    /// Returns the evidence in slots that are open, and whose lock is held.
    pub fn over(slots: Box<dyn RawFile>) -> Self {
        Self {
            slots,
            next: AtomicUsize::new(0),
            log: PathBuf::new(),
        }
    }

    /// Explains a failed write or sync, with what to do about it where that is known.
    pub fn explain(&self, error: &io::Error) -> String {
        advice::explain(&self.log, error)
    }

    /// Creates the file with `evidence` in it, durably but for its directory.
    ///
    /// # Errors
    ///
    /// If the file exists or cannot be written.
    pub fn create(path: &Path, evidence: &Evidence) -> io::Result<()> {
        let file = File::create_new(path)?;
        file.write_all_at(&[0; 2 * SLOT_BYTES], 0)?;
        Self::over(Box::new(file)).write(evidence)
    }

    /// Opens the file and takes its lock, which is held until this is dropped.
    ///
    /// # Errors
    ///
    /// If it is locked or cannot be opened.
    pub fn open(path: &Path) -> Result<Self, EvidenceOpenError> {
        let file = OpenOptions::new().read(true).write(true).open(path);
        let file = file.map_err(EvidenceOpenError::Io)?;
        let mut tries_left = LOCK_TRIES;
        loop {
            match file.try_lock() {
                Ok(()) => {
                    return Ok(Self {
                        log: store::log_path(path).to_path_buf(),
                        ..Self::over(Box::new(file))
                    });
                }
                // A child that the last holder has forked keeps the lock until it executes its
                // program.
                Err(TryLockError::WouldBlock) if tries_left > 0 => {
                    tries_left -= 1;
                    std::thread::sleep(LOCK_PAUSE);
                }
                Err(TryLockError::WouldBlock) => return Err(EvidenceOpenError::InUse),
                Err(TryLockError::Error(error)) => return Err(EvidenceOpenError::Io(error)),
            }
        }
    }

    /// The newest evidence that can be read.
    ///
    /// # Errors
    ///
    /// If neither slot can be read, or one was written by a newer program.
    pub fn newest(&self) -> Result<Evidence, StoredError> {
        let bytes = self
            .slots
            .read(0, 2 * SLOT_BYTES)
            .map_err(|error| StoredError::Damaged {
                what: "the evidence file",
                why: error.to_string(),
            })?;
        let slots = [0, SLOT_BYTES].map(|at| {
            let end = (at + SLOT_BYTES).min(bytes.len());
            Evidence::decode(bytes.get(at..end).unwrap_or_default())
        });
        match slots {
            [Err(error @ StoredError::Newer { .. }), _]
            | [_, Err(error @ StoredError::Newer { .. })]
            | [Err(error), Err(_)] => Err(error),
            [Ok(one), Ok(other)]
                if (one.sequence < other.sequence) != injected_bug::is_on("older-slot") =>
            {
                self.next.store(0, Ordering::Relaxed);
                Ok(other)
            }
            [Ok(evidence), _] => {
                self.next.store(SLOT_BYTES, Ordering::Relaxed);
                Ok(evidence)
            }
            [_, Ok(evidence)] => {
                self.next.store(0, Ordering::Relaxed);
                Ok(evidence)
            }
        }
    }

    /// Writes the slot whose turn it is and syncs it.
    ///
    /// # Errors
    ///
    /// If the disk fails. What is on it is unknown then, and the replica must not go on.
    pub fn write(&self, evidence: &Evidence) -> io::Result<()> {
        let bytes = evidence.encode();
        assert!(
            bytes.len() <= SLOT_BYTES,
            "evidence has a fixed, small size"
        );
        // The sequence does not tell the slot: where evidence is deferred, two in a row may have
        // the same parity.
        let at = self.next.load(Ordering::Relaxed);
        let at = if injected_bug::is_on("one-slot") {
            0
        } else {
            at
        };
        self.slots.write(&bytes, at)?;
        self.next.store(SLOT_BYTES - at, Ordering::Relaxed);
        if injected_bug::is_on("skip-evidence-sync") {
            return Ok(());
        }
        match self.slots.sync() {
            Err(_) if injected_bug::is_on("retry-a-failed-sync") => self.slots.sync(),
            synced => synced,
        }
    }
}
