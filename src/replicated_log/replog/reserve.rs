//! The disk space that keeps the log writable on a full disk. [`aurora_logstore::wal`] describes how it is used.

use aurora_logstore::wal::{FILE_BYTES, RESERVE_FACTOR};
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::statvfs;
use std::fs::File;
use std::io;
use std::path::Path;

const RESERVE_BYTES: u64 = (FILE_BYTES * RESERVE_FACTOR) as u64;
/// Free space below which the disk counts as full: enough to checkpoint the whole write-ahead file, and for the
/// database's own background writes.
const FREE_BYTES_MIN: u64 = RESERVE_BYTES + 2 * FILE_BYTES as u64;
/// On a small disk, each of the two is limited to this fraction of its size.
const DISK_DIVISOR: u64 = 10;
/// Free inodes below which the disk counts as full.
const FREE_FILES_MIN: u64 = 32;

/// Whether the disk of `path` is too full for the database. If that is unknown, a failed write reveals it.
pub(crate) fn is_disk_full(path: &Path) -> bool {
    statvfs(path).is_ok_and(|disk| {
        let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
        let needed = FREE_BYTES_MIN.min(bytes(disk.blocks()) / DISK_DIVISOR);
        // Some file systems do not report inode counts.
        let lacks_inodes = disk.files() > 0 && disk.files_available() < FREE_FILES_MIN;
        bytes(disk.blocks_available()) < needed || lacks_inodes
    })
}

/// Allocates the reserve of a write-ahead file, unless it has one. The length of the file does not change.
///
/// # Errors
///
/// If the disk is full, or its file system cannot allocate space in advance.
pub(crate) fn allocate(wal: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(wal)?;
    let disk = statvfs(wal)?;
    let total = disk.blocks().saturating_mul(disk.fragment_size());
    let bytes = RESERVE_BYTES.min(total / DISK_DIVISOR).cast_signed();
    let flags = FallocateFlags::FALLOC_FL_KEEP_SIZE;
    Ok(fallocate(file, flags, FILE_BYTES as i64, bytes)?)
}
