//! Monitors the free disk space that new tasks need for their orders, checkpoints and first log lines.
//!
//! The disk is checked every few seconds, and immediately when a task could not be stored. A host without space offers
//! no resources, so that tasks are placed elsewhere, and resumes offering once space is available.

use crate::wakeup::Wakeup;
use aurora_base::durable;
use aurora_base::sync::Mutex;
use nix::sys::statvfs::statvfs;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Required free bytes; on a small disk, a twentieth of its size.
const FREE_BYTES: u64 = 32 << 20;
const FREE_DIVISOR: u64 = 20;
/// Required free inodes.
const FREE_FILES: u64 = 200;
/// Multiple of these limits required to resume offering after a shortage.
const RESUME_FACTOR: u64 = 2;
/// Multiple of these limits above which the disk is checked less often.
const AMPLE_FACTOR: u64 = 64;
/// A file that is written and removed to test whether the disk is writable.
const PROBE: &str = "probe";
const PROBE_BYTES: usize = 64 << 10;

/// Tracks whether disk space is short. Clones share one state.
#[derive(Clone, Debug, Default)]
pub struct DiskSpaceMonitor(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    shortage: Mutex<Option<String>>,
    changed: Wakeup,
}

impl DiskSpaceMonitor {
    /// Returns a description of the shortage, if there is one.
    pub(crate) fn shortage(&self) -> Option<String> {
        self.0.shortage.lock().clone()
    }

    /// Waits until the shortage differs from `reported`. Only one caller may wait.
    pub(crate) async fn differs_from(&self, reported: &Option<String>) {
        while self.shortage() == *reported {
            self.0.changed.wait().await;
        }
    }

    /// Whether the disk of `work_dir` has too little space to resume offering.
    pub(super) fn is_short(work_dir: &Path) -> bool {
        missing(work_dir, RESUME_FACTOR).is_some()
    }

    /// Whether the disk of `work_dir` is far from a shortage. Blocks.
    pub(super) fn is_ample(work_dir: &Path) -> bool {
        missing(work_dir, AMPLE_FACTOR).is_none()
    }

    /// Checks the disk of `work_dir`. Returns whether there is enough space. Blocks.
    pub(super) fn check(&self, work_dir: &Path) -> bool {
        let was_short = self.shortage().is_some();
        let missing = missing(work_dir, if was_short { RESUME_FACTOR } else { 1 });
        // After a failed write, a test write must succeed.
        let missing = missing.or_else(|| {
            let written = was_short.then(|| probe(work_dir))?;
            written.err().map(|error| cannot_write(work_dir, &error))
        });
        let has_space = missing.is_none();
        self.set(missing);
        has_space
    }

    /// Records that a task could not be stored in `work_dir`. Returns whether the error will affect other tasks too.
    pub(super) fn record_write_error(&self, work_dir: &Path, error: &io::Error) -> bool {
        let is_persistent = matches!(
            error.kind(),
            io::ErrorKind::QuotaExceeded
                | io::ErrorKind::ReadOnlyFilesystem
                | io::ErrorKind::StorageFull
        ) || error.raw_os_error() == Some(nix::errno::Errno::EIO as i32);
        if is_persistent {
            self.set(Some(cannot_write(work_dir, error)));
        }
        is_persistent
    }

    /// Sets or clears the shortage. The first reason is kept until it clears, so that each shortage is logged once.
    fn set(&self, missing: Option<String>) {
        let mut shortage = self.0.shortage.lock();
        if shortage.is_some() == missing.is_some() {
            return;
        }
        match &missing {
            Some(reason) => log::error!(
                "this host is offering no resources: {reason}. Free some space, or move the agent (see install.md); \
                 offers resume automatically. Running tasks are unaffected"
            ),
            None => log::info!("disk space is available again; resuming offers"),
        }
        *shortage = missing;
        drop(shortage);
        self.0.changed.signal();
    }
}

fn cannot_write(work_dir: &Path, error: &io::Error) -> String {
    format!("cannot store tasks in {}: {error}", work_dir.display())
}

/// Describes what the disk is short of, with the limits multiplied by `factor`.
fn missing(work_dir: &Path, factor: u64) -> Option<String> {
    // If `statvfs` fails, a failed write reveals the shortage.
    let disk = statvfs(work_dir).ok()?;
    let unit = disk.fragment_size();
    let all = disk.blocks().saturating_mul(unit);
    let free = disk.blocks_available().saturating_mul(unit);
    let needed = FREE_BYTES.min(all / FREE_DIVISOR);
    let at = work_dir.display();
    if free < needed.saturating_mul(factor) {
        let needed = needed >> 20;
        return Some(format!("less than {needed} MB free on the disk of {at}"));
    }
    // Some file systems do not report inode counts.
    let is_counted = disk.files() > 0;
    (is_counted && disk.files_available() < FREE_FILES * factor)
        .then(|| format!("the disk of {at} has almost no inodes left"))
}

fn probe(work_dir: &Path) -> io::Result<()> {
    durable::write(work_dir, PROBE, &[0; PROBE_BYTES])?;
    fs::remove_file(work_dir.join(PROBE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_net::rt;
    use aurora_testkit::temp_dir;
    use std::time::Duration;

    #[test]
    fn shortage_lasts_until_a_write_succeeds() {
        let scratch = temp_dir("room");
        let monitor = DiskSpaceMonitor::default();
        assert!(!monitor.record_write_error(
            scratch.path(),
            &io::Error::from(io::ErrorKind::AlreadyExists)
        ));
        assert_eq!(monitor.shortage(), None);
        assert!(
            monitor
                .record_write_error(scratch.path(), &io::Error::from(io::ErrorKind::StorageFull))
        );
        let reported = rt::timeout(Duration::from_secs(60), monitor.differs_from(&None));
        rt::block_on(reported).unwrap();
        let reason = monitor.shortage().unwrap();
        assert!(
            reason.contains(&scratch.path().display().to_string()),
            "{reason}"
        );
        // A non-empty directory at the probe's path simulates an unwritable disk.
        let probe = scratch.path().join(PROBE);
        fs::create_dir_all(probe.join("x")).unwrap();
        assert!(!monitor.check(scratch.path()));
        assert_eq!(monitor.shortage(), Some(reason));
        fs::remove_dir_all(&probe).unwrap();
        if missing(scratch.path(), RESUME_FACTOR).is_none() {
            assert!(monitor.check(scratch.path()));
            assert_eq!(monitor.shortage(), None);
            assert!(!probe.exists());
        }
    }
}
