//! Caches the sizes of data directories, because measuring a large tree takes minutes.

use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// A directory is measured again after this multiple of the time that its last measurement took.
const IDLE_FACTOR: u32 = 100;

/// The size in bytes, and when a file was last modified.
type Measurement = (u64, Option<i64>);

#[derive(Debug, Default)]
pub(in crate::host) struct Sizes {
    /// The size of each directory, and when it is next due.
    known: Mutex<BTreeMap<PathBuf, (Measurement, Instant)>>,
    is_measuring: AtomicBool,
}

impl Sizes {
    pub(in crate::host) fn get(&self, path: &Path) -> Option<Measurement> {
        self.known.lock().get(path).map(|(size, _)| *size)
    }

    /// Measures those of `paths` that are due, and forgets all others. Blocks, unless another call is running.
    pub(in crate::host) fn refresh(&self, paths: impl Iterator<Item = PathBuf>) {
        if self.is_measuring.swap(true, Ordering::Acquire) {
            return;
        }
        let paths: std::collections::BTreeSet<_> = paths.collect();
        self.known.lock().retain(|path, _| paths.contains(path));
        for path in paths {
            let began = clock::now();
            let is_due = self
                .known
                .lock()
                .get(&path)
                .is_none_or(|(_, due)| *due <= began);
            if is_due && let Ok(size) = crate::limits::usage_and_last_modified(&path) {
                let due = began + clock::now().since(began) * IDLE_FACTOR;
                self.known.lock().insert(path, (size, due));
            }
        }
        self.is_measuring.store(false, Ordering::Release);
    }
}
