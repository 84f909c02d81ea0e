//! Fills the new directory of a restore.

use super::survey::Survey;
use super::{DATABASES_DIRECTORY, DUMP, Subject, command, repair, say};
use crate::confined::remove_tree;
use crate::root::named;
use aurora_restic::{Error, Restic};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::getpgrp;
use rustix::fs::statvfs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;
use std::{fs, io};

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
fn exit_when_disk_fills(path: PathBuf) -> io::Result<()> {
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
        exit_when_disk_fills(self.path.clone().into())?;
        let restic = self.restic()?;
        let restored = restic.restore(id, &self.path, "/")?;
        self.restore_databases(&restic, id)?;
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

    /// Puts the copies of SQLite databases where their originals were.
    fn restore_databases(&self, restic: &Restic, id: &str) -> Result<(), Error> {
        // Stage on the same file system, so that the databases do not take up space twice.
        let staging = format!("{}/.{DATABASES_DIRECTORY}-{id}", self.path);
        restic.restore(id, &format!("/{DATABASES_DIRECTORY}"), &staging)?;
        let top = Path::new(&staging).join(DATABASES_DIRECTORY);
        for copy in Survey::of(&top).files {
            let relative = copy.strip_prefix(&top).map_err(io::Error::other)?;
            let path = Path::new(&self.path).join(relative);
            fs::create_dir_all(path.parent().unwrap_or(&path))?;
            fs::rename(&copy, &path).map_err(named(relative))?;
        }
        Ok(remove_tree(Path::new(&staging))?)
    }

    pub(super) fn restore_dump(&self, id: &str) -> Result<(), Error> {
        exit_when_disk_fills(self.path.clone().into())?;
        let restic = self.restic()?;
        command::feed(|input| restic.dump(id, DUMP, input))
    }
}
