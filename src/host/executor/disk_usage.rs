//! Measures the size of a directory tree incrementally.
//!
//! The task may modify the tree during the walk, so symlinks are never followed and each entry is opened relative to
//! its open parent.

use crate::os::is_mount_point;
use nix::libc::{O_DIRECTORY, O_NOFOLLOW};
use std::collections::BTreeSet;
use std::fs::{DirEntry, File, OpenOptions, ReadDir, read_dir};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

/// The unit of `st_blocks`, independent of the file system's block size.
pub const BLOCK_BYTES: u64 = 512;
/// Deeper directories are not counted: each level holds a descriptor.
const DEPTH_MAX: usize = 256;
const ENTRIES_PER_STEP: u32 = 512;

/// An open ancestor directory.
#[derive(Debug)]
struct Level {
    directory: File,
    entries: ReadDir,
}

impl Level {
    fn open(path: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).custom_flags(O_DIRECTORY | O_NOFOLLOW);
        let directory = options.open(path)?;
        // The task cannot redirect this path.
        let entries = read_dir(format!("/proc/self/fd/{}", directory.as_raw_fd()))?;
        Ok(Self { directory, entries })
    }
}

/// A measurement in progress. It counts the blocks of each file once, and skips mounts and unreadable entries.
#[derive(Debug)]
pub struct DiskUsage {
    device: u64,
    levels: Vec<Level>,
    /// Hard-linked inodes that have already been counted.
    linked: BTreeSet<u64>,
    bytes: u64,
    entry_count: u64,
    changed_ms: Option<i64>,
}

impl DiskUsage {
    /// Opens the tree.
    ///
    /// # Errors
    ///
    /// `root` cannot be read.
    pub fn start(root: &Path) -> io::Result<Self> {
        let first = Level::open(root)?;
        Ok(Self {
            device: first.directory.metadata()?.dev(),
            levels: vec![first],
            linked: BTreeSet::new(),
            bytes: 0,
            entry_count: 0,
            changed_ms: None,
        })
    }

    /// Reads a bounded number of entries. Returns the total in bytes once all are read.
    pub fn step(&mut self) -> Option<u64> {
        for _ in 0..ENTRIES_PER_STEP {
            let Some(level) = self.levels.last_mut() else {
                return Some(self.bytes);
            };
            match level.entries.next() {
                Some(Ok(entry)) => self.add(&entry),
                Some(Err(_)) | None => drop(self.levels.pop()),
            }
        }
        None
    }

    /// Returns the latest modification time among the files read so far.
    pub fn changed_ms(&self) -> Option<i64> {
        self.changed_ms
    }

    /// Returns the number of inodes seen so far.
    pub fn entry_count(&self) -> u64 {
        self.entry_count
    }

    fn add(&mut self, entry: &DirEntry) {
        let Some(meta) = entry.metadata().ok().filter(|it| it.dev() == self.device) else {
            return;
        };
        let is_new = meta.is_dir() || meta.nlink() < 2 || self.linked.insert(meta.ino());
        self.entry_count += u64::from(is_new);
        if meta.is_file() {
            self.changed_ms = self
                .changed_ms
                .max(Some(meta.mtime().saturating_mul(1_000)));
        }
        if !meta.is_dir() {
            if is_new {
                let bytes = meta.blocks().saturating_mul(BLOCK_BYTES);
                self.bytes = self.bytes.saturating_add(bytes);
            }
        } else if self.levels.len() < DEPTH_MAX
            && let Ok(next) = Level::open(&entry.path())
            && let Some(parent) = self.levels.last()
            // Skip mounted volumes. Comparing device numbers would miss one on the sandbox's device.
            && !is_mount_point(&parent.directory, &next.directory)
        {
            self.levels.push(next);
        }
    }
}
