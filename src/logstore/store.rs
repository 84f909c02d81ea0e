//! The interface to the store that keeps keys and values on disk.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;

/// A failure of the disk, or data on it that was never written. Never retried.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{doing}: {cause}")]
pub struct StoreError {
    /// The action that failed.
    pub doing: &'static str,
    /// The store's own words.
    pub cause: String,
    /// Whether the system has refused something, such as space or rights, so that the stored data
    /// may be whole.
    pub is_refused: bool,
}

/// A value that several may hold until it is written.
pub type Stored = Arc<Vec<u8>>;

/// Changes that are made together.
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
    /// The batch that makes changes.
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

/// The space that is used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Bytes on disk.
    pub disk_bytes: u64,
    /// Journal files.
    pub journals: u64,
}

/// The directory of the log that a database or an evidence file belongs to, for messages: people
/// know that one, and advice is about all of it.
pub fn log_path(part: &Path) -> &Path {
    part.ancestors().nth(2).unwrap_or(part)
}

/// Takes a key and its value. Returns whether to go on.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// A store of keys and values. Every call blocks.
pub trait Store: Send + Sync {
    /// Makes the changes, all or none, durable when it returns.
    ///
    /// # Errors
    ///
    /// If the disk fails. The state is unknown then, and the store must not be written again.
    fn commit(&self, batch: Batch) -> Result<(), StoreError>;

    /// Makes changes that the caller keeps until this returns. They are durable then; after a crash, any part of them
    /// may have been made, and the caller makes them again.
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

    /// Passes the runs from the key `from` on to `visit`, in order, until told to stop.
    ///
    /// # Errors
    ///
    /// If one cannot be read.
    fn scan(&self, from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError>;

    /// Gives the space of deleted keys back to the file system. Slow, but commits go on meanwhile.
    ///
    /// # Errors
    ///
    /// As for [`Store::commit`].
    fn compact(&self) -> Result<(), StoreError>;

    /// The space that is used at about this time.
    fn usage(&self) -> Usage;

    /// Whether changes wait for [`Store::settle`]. Some later commit has to wait if nobody calls it.
    fn is_unsettled(&self) -> bool {
        false
    }

    /// Moves changes that wait to where they stay. Slow, but commits go on meanwhile.
    ///
    /// # Errors
    ///
    /// As for [`Store::commit`].
    fn settle(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Moves everything to where it stays.
    ///
    /// # Errors
    ///
    /// As for [`Store::commit`].
    fn settle_all(&self) -> Result<(), StoreError> {
        Ok(())
    }
}
