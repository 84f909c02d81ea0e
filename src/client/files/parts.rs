//! Chooses where a large upload is split into parts, so that only one part is uploaded again after an edit.
//!
//! The split points are the files whose paths have the lowest hashes. They depend neither on contents nor on earlier
//! deploys, and a new or removed file moves at most one split point.

use aurora_base::sha256::Sha256;
use aurora_model::Bundle;
use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Uploads up to this size are not split.
const SPLIT_THRESHOLD_BYTES: u64 = 16 << 20;
/// A file of this size gets a part of its own if possible, so that it is not sent again with its neighbors.
const LARGE_FILE_BYTES: u64 = 4 << 20;

/// A place where the upload can be split. Split points that sort lower are preferred.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SplitPoint {
    is_between_small_files: bool,
    hash: [u8; 32],
    /// The first file of the new part.
    path: PathBuf,
}

/// The preferred split points among the files seen so far.
#[derive(Debug, Default)]
pub(super) struct SplitPoints {
    best: BTreeSet<SplitPoint>,
    previous_size: Option<u64>,
}

impl SplitPoints {
    /// Considers a split point before the next file of the upload.
    pub(super) fn add_file(&mut self, path: &Path, size: u64) {
        let Some(previous_size) = self.previous_size.replace(size) else {
            return;
        };
        self.best.insert(SplitPoint {
            is_between_small_files: size.max(previous_size) < LARGE_FILE_BYTES,
            hash: Sha256::of(path.as_os_str().as_bytes()).digest(),
            path: path.to_owned(),
        });
        if self.best.len() == Bundle::PARTS_MAX {
            self.best.pop_last();
        }
    }

    /// Returns the files that begin a new part of an upload of this size.
    pub(super) fn paths(&self, upload_size: u64) -> BTreeSet<&Path> {
        if upload_size <= SPLIT_THRESHOLD_BYTES {
            return BTreeSet::new();
        }
        self.best.iter().map(|it| it.path.as_path()).collect()
    }
}
