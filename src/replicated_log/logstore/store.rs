//! The interface to the on-disk key-value store.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;

/// A disk failure or corrupt data. Never retried.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{doing}: {cause}")]
pub struct StoreError {
    /// The operation that failed.
    pub doing: &'static str,
    /// The underlying error message.
    pub cause: String,
    /// Whether the cause is environmental, such as disk space or permissions, so that the stored data may be intact.
    pub is_environmental: bool,
}

/// A value that is shared until it is written.
pub type Stored = Arc<Vec<u8>>;

/// An atomic set of changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Keys with their new values.
    pub puts: Vec<(Vec<u8>, Stored)>,
    /// Keys to delete.
    pub removes: Vec<Vec<u8>>,
}

/// New values by key; `None` where a key is deleted.
pub type Changes = BTreeMap<Vec<u8>, Option<Stored>>;

impl Batch {
    /// Creates a batch from `changes`.
    pub fn of(changes: &Changes) -> Self {
        let mut batch = Self::default();
        for (key, value) in changes {
            match value {
                Some(value) => batch.puts.push((key.clone(), Arc::clone(value))),
                None => batch.removes.push(key.clone()),
            }
        }
        batch
    }
}

/// Disk usage of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Bytes on disk.
    pub disk_bytes: u64,
    /// Number of journal files.
    pub journals: u64,
}

/// Returns the log directory that contains a database or evidence file. Error messages use it because operators know
/// that path, and hints apply to the whole directory.
pub fn log_path(part: &Path) -> &Path {
    part.ancestors().nth(2).unwrap_or(part)
}

/// A callback for each key and value of a scan. Returns whether to continue.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// A key-value store. Every call blocks.
pub trait Store: Send + Sync {
    /// Applies the changes atomically. They are durable when this returns.
    ///
    /// # Errors
    ///
    /// If the disk fails. The state is then unknown, and the store must not be written again.
    fn commit(&self, batch: Batch) -> Result<(), StoreError>;

    /// Applies changes durably but not atomically. After a crash, any subset may have been applied, so the caller must
    /// retain them until this returns and be able to reapply them.
    ///
    /// # Errors
    ///
    /// As for [`Store::commit`].
    fn absorb(&self, changes: &Changes) -> Result<(), StoreError> {
        self.commit(Batch::of(changes))
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Calls `visit` for each run in order, starting at the key `from`, until it breaks.
    ///
    /// # Errors
    ///
    /// If a run cannot be read.
    fn scan(&self, from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError>;

    /// Returns the space of deleted keys to the file system. Slow, but does not block commits.
    ///
    /// # Errors
    ///
    /// As for [`Store::commit`].
    fn compact(&self) -> Result<(), StoreError>;

    /// Returns the approximate disk usage.
    fn usage(&self) -> Usage;

    /// Whether the disk is so full that a write to the database might fail. Work that can wait must then wait.
    fn is_disk_full(&self) -> bool {
        false
    }

    /// Whether changes are waiting for [`Store::checkpoint`]. If it is not called, a later commit will block on that
    /// work.
    fn needs_checkpoint(&self) -> bool {
        false
    }

    /// Moves the waiting changes to the database. Slow, but does not block commits.
    ///
    /// # Errors
    ///
    /// As for [`Store::commit`].
    fn checkpoint(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Moves all changes to the database.
    ///
    /// # Errors
    ///
    /// As for [`Store::commit`].
    fn checkpoint_all(&self) -> Result<(), StoreError> {
        Ok(())
    }
}
