//! Fills the new directory of a restore.

use super::{DUMP, Subject, command, repair, say};
use aurora_restic::Error;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::getpgrp;
use rustix::fs::statvfs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

/// A restore or a move leaves this much space to other jobs, or 5% of a smaller disk.
const RESERVE_BYTES: u64 = 1 << 30;
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Whether a restore or a move may go on writing to the disk of `path`.
///
/// # Errors
///
/// The disk cannot be examined.
pub fn has_room(path: &Path) -> io::Result<bool> {
    let disk = statvfs(path)?;
    let reserve = RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / 20);
    Ok(disk.f_bavail * disk.f_frsize >= reserve)
}

/// Ends this program and restic once the disk is too full. The agent then stops a server that loads a dump.
fn guard_disk(path: PathBuf) -> io::Result<()> {
    let guard = move || {
        while has_room(&path).unwrap_or(true) {
            thread::sleep(SPACE_POLL_INTERVAL);
        }
        say(
            "Failed: the backup does not fit on the disk, which needs room for the old and the restored data, and a \
             reserve for other jobs. Free some space, or choose another host with --host.",
        );
        killpg(getpgrp(), Signal::SIGKILL).unwrap_or_default();
    };
    thread::Builder::new().spawn(guard).map(drop)
}

impl Subject {
    pub(super) fn restore_files(&self, id: &str) -> Result<(), Error> {
        guard_disk(self.path.clone().into())?;
        let restored = self.restic()?.restore(id)?;
        if let Some(detail) = restored.lost_attributes {
            say(&format!(
                "Warning: some ACLs or extended attributes are not restored. If they name other users of the host, \
                 set them again.\n{detail}"
            ));
        }
        let adopted = repair::run(Path::new(&self.path), !restored.is_sparse)?;
        if let Some((count, example)) = adopted {
            say(&format!(
                "Warning: {count} file(s) of other users or groups of the host now belong to the role, such as {}.",
                example.display()
            ));
        }
        Ok(())
    }

    pub(super) fn restore_dump(&self, id: &str) -> Result<(), Error> {
        guard_disk(self.path.clone().into())?;
        let restic = self.restic()?;
        command::feed(|input| restic.dump(id, DUMP, input))
    }
}
