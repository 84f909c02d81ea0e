//! The evidence file: a record of the latest group commit, kept separately from the store, which may lose it.
//!
//! It has two slots, which are written alternately and synced after the store. A torn write corrupts only one slot, and
//! its commit was not yet acknowledged. The file also serves as the replica's lock.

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

/// The slots are in different pages, so that a torn page cannot corrupt both.
const SLOT_BYTES: usize = 4096;
/// Number of attempts to acquire the lock, and the delay between them.
const LOCK_ATTEMPTS: u32 = 10;
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The open, locked file.
pub struct EvidenceFile {
    slots: Box<dyn RawFile>,
    /// Offset of the next slot to write, which is the one without the latest evidence.
    next: AtomicUsize,
    /// The log directory, for error messages.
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
    /// Another process holds the lock.
    InUse,
    /// The file cannot be read.
    Io(io::Error),
}

impl EvidenceFile {
    /// Wraps a file that is already open and locked.
    pub fn over(slots: Box<dyn RawFile>) -> Self {
        Self {
            slots,
            next: AtomicUsize::new(0),
            log: PathBuf::new(),
        }
    }

    /// Formats a write or sync error, with a hint if there is one.
    pub fn explain(&self, error: &io::Error) -> String {
        advice::explain(&self.log, error)
    }

    /// Creates and syncs the file with `evidence` in it. The caller must sync the directory.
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
        let mut attempts_left = LOCK_ATTEMPTS;
        loop {
            match file.try_lock() {
                Ok(()) => {
                    return Ok(Self {
                        log: store::log_path(path).to_path_buf(),
                        ..Self::over(Box::new(file))
                    });
                }
                // A child forked by the previous holder keeps the lock until it calls exec.
                Err(TryLockError::WouldBlock) if attempts_left > 0 => {
                    attempts_left -= 1;
                    std::thread::sleep(LOCK_RETRY_DELAY);
                }
                Err(TryLockError::WouldBlock) => return Err(EvidenceOpenError::InUse),
                Err(TryLockError::Error(error)) => return Err(EvidenceOpenError::Io(error)),
            }
        }
    }

    /// Returns the latest readable evidence.
    ///
    /// # Errors
    ///
    /// If neither slot can be read, or one was written by a newer release.
    pub fn newest(&self) -> Result<Evidence, StoredError> {
        let bytes = self
            .slots
            .read(0, 2 * SLOT_BYTES)
            .map_err(|error| StoredError::Corrupt {
                what: "the evidence file",
                reason: error.to_string(),
            })?;
        let slots = [0, SLOT_BYTES].map(|at| {
            let end = (at + SLOT_BYTES).min(bytes.len());
            Evidence::decode(bytes.get(at..end).unwrap_or_default())
        });
        match slots {
            // A crash can tear one slot, so the other suffices. But fail on a newer release's slot:
            // it may be the latest.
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

    /// Writes and syncs the next slot.
    ///
    /// # Errors
    ///
    /// If the disk fails. The file's contents are then unknown, and the replica must stop.
    pub fn write(&self, evidence: &Evidence) -> io::Result<()> {
        let bytes = evidence.encode();
        assert!(
            bytes.len() <= SLOT_BYTES,
            "evidence has a fixed, small size"
        );
        // The slot cannot be derived from the sequence number: with deferred evidence, consecutive writes may have the
        // same parity.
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
