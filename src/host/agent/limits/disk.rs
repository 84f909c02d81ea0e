//! Measures the size of a sandbox in the background.

use crate::timeouts;
use aurora_base::{clock, format};
use aurora_executor::disk_usage::{BLOCK_BYTES, DiskUsage};
use aurora_protocol::usage::DiskSpace;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The disk space that a one-byte file occupies. A disk reservation includes one inode for each such file that fits.
const SMALL_FILE_BYTES: u64 = 4096;
/// Sleep time as a multiple of the preceding work.
const IDLE_FACTOR: u32 = 3;

/// Returns the [`DiskUsage`] of `root`. Blocks, and throttles itself to a quarter of a core.
///
/// # Errors
///
/// `root` cannot be read.
pub(crate) fn usage(root: &Path) -> io::Result<u64> {
    Ok(usage_and_last_modified(root)?.0)
}

/// Like [`usage`], and also returns when a file was last modified.
pub(crate) fn usage_and_last_modified(root: &Path) -> io::Result<(u64, Option<i64>)> {
    let (bytes, usage) = measure_disk_usage(root)?;
    Ok((bytes, usage.changed_ms()))
}

fn measure_disk_usage(root: &Path) -> io::Result<(u64, DiskUsage)> {
    let mut usage = DiskUsage::start(root)?;
    loop {
        let began = clock::now();
        if let Some(bytes) = usage.step() {
            return Ok((bytes, usage));
        }
        let worked = clock::now().since(began);
        std::thread::sleep((worked * IDLE_FACTOR).min(timeouts::DISK_SCAN_PAUSE_MAX));
    }
}

/// Returns the capacity of the file system of `path`. Blocks.
pub fn disk_space(path: &Path) -> Option<DiskSpace> {
    let disk = rustix::fs::statvfs(path).ok()?;
    Some(DiskSpace {
        path: path.display().to_string(),
        free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        free_inodes: disk.f_favail,
        total_inodes: disk.f_files,
        largest_task: None,
    })
}

/// The disk space and inodes that a task uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Footprint {
    /// The size of the task's files, to which its disk limit applies.
    pub(crate) bytes: u64,
    /// The size of the deleted files that the task keeps open.
    pub(crate) deleted_bytes: u64,
    pub(crate) entries: u64,
}

impl Footprint {
    /// Measures the sandbox and the task's changes to its image. Blocks.
    pub(super) fn of(sandbox: &Path) -> io::Result<Self> {
        let mut entries = 0;
        let mut usage = |root: &Path| {
            let (bytes, usage) = measure_disk_usage(root)?;
            entries += usage.entry_count();
            Ok(bytes)
        };
        let directory = sandbox.parent().unwrap_or(sandbox);
        let bytes = usage(sandbox)? + crate::containers::image_changes(directory, usage)?;
        Ok(Self {
            bytes,
            deleted_bytes: 0,
            entries,
        })
    }

    /// Adds the deleted files on `disk` that these processes have open or mapped. Blocks.
    pub(super) fn add_deleted(&mut self, pids: impl Iterator<Item = i32>, disk: &DiskSpace) {
        let mut seen = BTreeSet::new();
        let lists = pids.flat_map(|pid| ["fd", "map_files"].map(|it| format!("/proc/{pid}/{it}")));
        let descriptors = lists.flat_map(fs::read_dir);
        for path in descriptors.flatten().flatten().map(|it| it.path()) {
            // ORDER: following the link of any other file could hang on a dead network mount.
            let target = fs::read_link(&path).unwrap_or_default();
            if !target
                .as_os_str()
                .as_encoded_bytes()
                .ends_with(b" (deleted)")
            {
                continue;
            }
            let Ok(file) = fs::metadata(&path) else {
                continue;
            };
            // An overlay has its own device number, but reports the size of the disk below it.
            let is_on_disk = disk_space(&path).is_some_and(|it| it.total_bytes == disk.total_bytes);
            if file.nlink() == 0 && is_on_disk && seen.insert(file.ino()) {
                self.deleted_bytes += file.blocks() * BLOCK_BYTES;
                self.entries += 1;
            }
        }
    }

    pub(crate) fn total_bytes(self) -> u64 {
        self.bytes.saturating_add(self.deleted_bytes)
    }

    /// Returns the failure message for a task that is filling the disk, which the daemons need too.
    pub(super) fn check_shortage(self, disk: &DiskSpace, reserved: u64) -> Option<String> {
        let is_cause =
            |excess: u64, free: u64| is_cause_of_shortage(excess, free, disk.total_bytes);
        let reservation = format::bytes(reserved);
        // Without the cap, reserving a quarter of an ext4 disk would include all its inodes. Non-empty files always
        // count as reserved.
        let covered = (reserved / SMALL_FILE_BYTES).min(disk.total_inodes / 2);
        let with_content = self.bytes.min(reserved) / SMALL_FILE_BYTES;
        let excess_entries = self.entries.saturating_sub(covered.max(with_content));
        if is_cause(disk.inode_bytes(excess_entries), disk.free_inode_bytes()) {
            return Some(format!(
                "The host's disk has almost no inodes left, and this task has {} files and directories, far more than \
                 its {reservation} of `disk` allow for. Make it delete old files, or raise `disk` and enlarge the disk.",
                self.entries
            ));
        }
        if !is_cause(self.total_bytes().saturating_sub(reserved), disk.free_bytes) {
            return None;
        }
        let used = format::bytes(self.total_bytes());
        let cause = format!(
            "The host's disk is nearly full, and this task uses {used} but reserves {reservation}."
        );
        if self.deleted_bytes > self.bytes {
            let deleted = format::bytes(self.deleted_bytes);
            return Some(format!(
                "{cause} It keeps {deleted} of deleted files open. Make it close them, or add space."
            ));
        }
        Some(format!(
            "{cause} Set `disk` on the job to reserve what it needs, or add space."
        ))
    }
}

/// Whether stopping a task would end the disk shortage. Otherwise the task is not stopped.
fn is_cause_of_shortage(excess: u64, free: u64, size: u64) -> bool {
    let margin = aurora_executor::disk_margin(size);
    free < margin && excess > margin
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;
    use std::fs::File;
    use std::os::unix::fs::symlink;
    use std::process::Stdio;

    #[test]
    fn only_a_large_task_on_a_full_disk_causes_a_shortage() {
        let check = |excess: u64, free: u64, size: u64| {
            is_cause_of_shortage(excess << 30, free << 30, size << 30)
        };
        assert!(check(3, 1, 40));
        assert!(!check(1, 0, 40));
        assert!(!check(30, 2, 40));
        assert!(!check(900, 6, 1_000));
    }

    #[test]
    fn entries_and_deleted_files_count_only_for_the_cause_of_a_shortage() {
        const GB: u64 = 1 << 30;
        let disk = |free_gb: u64, free_inodes| DiskSpace {
            free_bytes: free_gb * GB,
            total_bytes: 40 * GB,
            free_inodes,
            total_inodes: 2_000_000,
            ..DiskSpace::default()
        };
        let task = |deleted_bytes, entries| Footprint {
            bytes: GB - 1,
            deleted_bytes,
            entries,
        };
        let check = |task: Footprint, disk| task.check_shortage(&disk, GB).unwrap_or_default();
        assert_eq!(check(task(9 * GB, 900_000), disk(20, 900_000)), "");
        assert!(check(task(0, 900_000), disk(20, 50)).contains("900000 files"));
        assert!(check(task(9 * GB, 0), disk(1, 900_000)).contains("deleted files open"));
        // A task at its limit survives on a disk that something else has filled.
        assert_eq!(check(task(GB / 4, 260_000), disk(0, 0)), "");
        for (bytes, is_stopped) in [(0, true), (8 * GB, false)] {
            let large = Footprint {
                bytes,
                ..task(0, 1_990_000)
            };
            assert_eq!(
                large.check_shortage(&disk(20, 0), 10 * GB).is_some(),
                is_stopped
            );
        }
        let without_inodes = DiskSpace {
            total_inodes: 0,
            ..disk(20, 0)
        };
        assert_eq!(check(task(0, 900_000), without_inodes), "");
    }

    #[test]
    fn deleted_open_file_is_counted_once() {
        let temp = temp_dir("deleted");
        let path = temp.path().join("file");
        fs::write(&path, vec![1; 1 << 20]).unwrap();
        let file = File::open(&path).unwrap();
        file.sync_all().unwrap();
        let mut command = std::process::Command::new("sleep");
        command.arg("60").stdin(file.try_clone().unwrap());
        let mut child = command.stdout(file).stderr(Stdio::null()).spawn().unwrap();
        let disk = disk_space(temp.path()).unwrap();
        let measure = || {
            let mut footprint = Footprint::default();
            footprint.add_deleted([child.id() as i32].into_iter(), &disk);
            (footprint.deleted_bytes >> 20, footprint.entries)
        };
        let before = measure();
        fs::remove_file(&path).unwrap();
        let after = measure();
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!([before, after], [(0, 0), (1, 1)]);
    }

    #[test]
    fn counts_used_blocks_once_and_nothing_outside() {
        let temp = temp_dir("disk");
        let root = temp.path();
        let sandbox = root.join("sandbox");
        fs::create_dir_all(sandbox.join("a/b")).unwrap();
        fs::write(root.join("outside"), vec![1; 1 << 20]).unwrap();
        assert_eq!(usage(&sandbox).unwrap(), 0);
        fs::write(sandbox.join("a/b/one"), vec![1; 64 << 10]).unwrap();
        File::open(sandbox.join("a/b/one"))
            .unwrap()
            .sync_all()
            .unwrap();
        let one = usage(&sandbox).unwrap();
        assert!((64 << 10..80 << 10).contains(&one), "{one}");
        fs::hard_link(sandbox.join("a/b/one"), sandbox.join("again")).unwrap();
        symlink(root, sandbox.join("a/up")).unwrap();
        // A hole occupies no blocks.
        let hole = File::create(sandbox.join("hole")).unwrap();
        hole.set_len(1 << 30).unwrap();
        let all = usage(&sandbox).unwrap();
        assert!(all < one + (32 << 10), "{all}");
        assert!(usage(&root.join("none")).is_err());
    }
}
