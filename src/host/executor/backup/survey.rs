//! Lists the files of a directory at the start of a backup.

use aurora_base::clock::{self, Timestamp};
use aurora_protocol::inspection::is_sqlite;
use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The size of a database is a multiple of the smallest page, so most other files need not be opened.
const SQLITE_PAGE_BYTES_MIN: u64 = 512;
/// File timestamps come from a clock that may lag by this much.
const FILE_CLOCK_TICK: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The absolute paths of all files and symlinks.
    pub(super) files: BTreeSet<PathBuf>,
    /// The paths of the SQLite databases.
    pub(super) databases: Vec<PathBuf>,
    pub(super) bytes: u64,
    started_at: Timestamp,
}

impl Survey {
    /// Skips unreadable entries, which restic reports later.
    pub(super) fn of(root: &Path) -> Self {
        let mut survey = Self::default();
        let mut pending = vec![root.to_owned()];
        survey.started_at = clock::wall();
        while let Some(directory) = pending.pop() {
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                let (path, Ok(found)) = (entry.path(), entry.metadata()) else {
                    continue;
                };
                if found.is_dir() {
                    pending.push(path);
                } else if found.is_symlink() {
                    survey.files.insert(path);
                } else if found.is_file() {
                    if found.len() % SQLITE_PAGE_BYTES_MIN == 0 && has_sqlite_header(&path) {
                        survey.databases.push(path.clone());
                    }
                    survey.bytes += found.len();
                    survey.files.insert(path);
                }
            }
        }
        survey
    }

    /// Whether one of the files was changed or removed since the listing began.
    pub(super) fn is_outdated(&self) -> bool {
        let is_old = |found: Metadata| {
            let changed = Timestamp(found.ctime() * 1_000 + found.ctime_nsec() / 1_000_000);
            changed + FILE_CLOCK_TICK < self.started_at
        };
        !self
            .files
            .iter()
            .all(|it| it.symlink_metadata().is_ok_and(is_old))
    }
}

/// Opens a file that the job may have replaced with a symlink or a pipe.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let flags = nix::libc::O_NOFOLLOW | nix::libc::O_NONBLOCK;
    File::options().read(true).custom_flags(flags).open(path)
}

pub(crate) fn has_sqlite_header(path: &Path) -> bool {
    open(path).is_ok_and(is_sqlite)
}
