//! Measures the size of a sandbox in the background.

use crate::timeouts;
use aurora_base::{clock, format};
use aurora_executor::disk_usage::DiskUsage;
use std::io;
use std::path::Path;

/// Sleep time as a multiple of the preceding work.
const IDLE_FACTOR: u32 = 3;
/// A disk is nearly full when less than this fraction is free, and less than [`MARGIN_MAX`].
const MARGIN_DIVISOR: u64 = 20;
const MARGIN_MAX: u64 = 5 << 30;

/// Returns the [`DiskUsage`] of `root`. Blocks, and throttles itself to a quarter of a core.
///
/// # Errors
///
/// `root` cannot be read.
pub(crate) fn usage(root: &Path) -> io::Result<u64> {
    Ok(measure(root)?.0)
}

/// Like [`usage`], and also returns when a file was last modified.
pub(crate) fn measure(root: &Path) -> io::Result<(u64, Option<i64>)> {
    let mut usage = DiskUsage::start(root)?;
    loop {
        let began = clock::now();
        if let Some(bytes) = usage.step() {
            return Ok((bytes, usage.changed_ms()));
        }
        let worked = clock::now().since(began);
        std::thread::sleep((worked * IDLE_FACTOR).min(timeouts::DISK_SCAN_PAUSE_MAX));
    }
}

/// Returns the failure message for a task without a disk limit that is filling the disk, which the daemons need too.
pub(super) fn check_shortage(sandbox: &Path, reserved: u64, used: u64) -> Option<String> {
    let disk = rustix::fs::statvfs(sandbox).ok()?;
    let [free, size] = [disk.f_bavail, disk.f_blocks].map(|it| it.saturating_mul(disk.f_frsize));
    is_cause_of_shortage(used.saturating_sub(reserved), free, size).then(|| {
        format!(
            "The host's disk is nearly full, and this task uses {} but reserves {}. Set `disk` on the job to reserve \
             what it needs, or add space.",
            format::bytes(used),
            format::bytes(reserved)
        )
    })
}

/// A task is stopped only if that ends the shortage.
fn is_cause_of_shortage(excess: u64, free: u64, size: u64) -> bool {
    let margin = (size / MARGIN_DIVISOR).min(MARGIN_MAX);
    free < margin && excess > margin
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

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
