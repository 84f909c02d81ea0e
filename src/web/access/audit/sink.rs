//! Writes audit entries to rotated files or to the journal.

use super::{AuditTarget, Entry, RecentEntries};
use crate::timeouts;
use aurora_base::advice;
use aurora_base::clock::{self, Instant};
use aurora_base::missing::MissingOk;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// A file is rotated when it has this many bytes of accepted entries.
    pub(super) file_bytes: u64,
    /// Number of rotated files to keep.
    pub(super) files: u32,
    /// Bytes of rejected entries per file. Further ones go to `FILE.rejected`, which is rotated separately.
    pub(super) rejected_bytes: u64,
    /// Rejected entries per minute in the journal, whose retention we do not control.
    pub(super) rejected_per_minute: u32,
}

pub(super) const LIMITS: Limits = Limits {
    file_bytes: 10 << 20,
    files: 10,
    rejected_bytes: 2 << 20,
    rejected_per_minute: 60,
};

pub(super) struct Sink {
    output: Output,
    limits: Limits,
    has_failed: bool,
}

enum Output {
    File(LogFile),
    Journal(Journal),
}

impl Sink {
    /// Opens the target, and loads the entries of its current file into `recent`.
    pub(super) fn open(
        target: &AuditTarget,
        limits: Limits,
        recent: &mut RecentEntries,
    ) -> Result<Self, AuditError> {
        let output = match target {
            AuditTarget::File(path) => {
                let file = LogFile::open(path, recent);
                Output::File(file.map_err(|error| AuditError::File(path.clone(), error))?)
            }
            AuditTarget::Journal(path) => Output::Journal(Journal::open(path)?),
        };
        Ok(Self {
            output,
            limits,
            has_failed: false,
        })
    }

    /// Writes an entry, or logs it if that fails.
    pub(super) fn write(&mut self, entry: &Entry) {
        let line = serde_json::to_string(entry).unwrap_or_default() + "\n";
        let written = match &mut self.output {
            Output::File(file) => {
                let written = file.write(&line, entry.is_accepted(), self.limits);
                written.map_err(|error| AuditError::File(file.path.clone(), error))
            }
            Output::Journal(journal) => journal.write(&line, entry.is_accepted(), self.limits),
        };
        if let Err(error) = &written {
            if !self.has_failed {
                log::error!(
                    "failed to write the audit log, logging its entries here instead: {error}"
                );
            }
            log::warn!("{}", line.trim_end());
        }
        self.has_failed = written.is_err();
    }
}

/// Why the audit log cannot be opened or written.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// The file is not accessible.
    #[error("{}: {}", .0.display(), advice::explain_file(.0, .1))]
    File(PathBuf, io::Error),
    /// The journal's socket is not reachable.
    #[error("failed to connect to the journal at {}: {}", .0.display(), .1)]
    Journal(PathBuf, io::Error),
    /// A socket or the writer's thread has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

struct LogFile {
    path: PathBuf,
    file: File,
    accepted_bytes: u64,
    rejected_bytes: u64,
    is_overflow_logged: bool,
}

impl LogFile {
    fn open(path: &Path, recent: &mut RecentEntries) -> io::Result<Self> {
        let mut log = Self {
            path: path.to_owned(),
            file: open_for_append(path)?,
            accepted_bytes: 0,
            rejected_bytes: 0,
            is_overflow_logged: false,
        };
        // A pipe or device, such as /dev/stdout, has no length and must not be read.
        if log.file.metadata()?.len() == 0 {
            return Ok(log);
        }
        let (mut reader, mut line) = (BufReader::new(File::open(path)?), Vec::new());
        while reader.read_until(b'\n', &mut line)? > 0 {
            let entry = serde_json::from_slice(&line).map(|entry| recent.push(entry));
            log.count(line.len(), entry.is_ok_and(|it| it.is_accepted()));
            // A line truncated by a crash must not merge with the next one.
            if line.last() != Some(&b'\n') {
                log.file.write_all(b"\n")?;
                break;
            }
            line.clear();
        }
        Ok(log)
    }

    fn count(&mut self, bytes: usize, is_accepted: bool) {
        if is_accepted {
            self.accepted_bytes += bytes as u64;
        } else {
            self.rejected_bytes += bytes as u64;
        }
    }

    /// Reopens the path if the file was rotated, by us or by another tool.
    fn follow_rotation(&mut self) -> io::Result<()> {
        let inode = self.file.metadata()?.ino();
        if !fs::metadata(&self.path).is_ok_and(|it| it.ino() == inode) {
            *self = Self::open(&self.path, &mut RecentEntries::default())?;
        }
        Ok(())
    }

    fn write(&mut self, line: &str, is_accepted: bool, limits: Limits) -> io::Result<()> {
        self.follow_rotation()?;
        if !is_accepted && self.rejected_bytes >= limits.rejected_bytes {
            return self.write_overflow(line, limits);
        }
        if is_accepted && self.accepted_bytes >= limits.file_bytes {
            rotate(&self.path, limits.files)?;
            self.follow_rotation()?;
        }
        self.file.write_all(line.as_bytes())?;
        self.count(line.len(), is_accepted);
        Ok(())
    }

    fn write_overflow(&mut self, line: &str, limits: Limits) -> io::Result<()> {
        let path = PathBuf::from(format!("{}.rejected", self.path.display()));
        if !std::mem::replace(&mut self.is_overflow_logged, true) {
            log::warn!(
                "audit log quota for rejected requests exceeded; writing them to {}",
                path.display()
            );
        }
        if fs::metadata(&path).is_ok_and(|it| it.len() >= limits.file_bytes) {
            rotate(&path, 1)?;
        }
        open_for_append(&path)?.write_all(line.as_bytes())
    }
}

fn open_for_append(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(0o640).open(path)
}

/// Renames `path` to `path.1`, `path.1` to `path.2`, and so on, discarding the oldest file.
fn rotate(path: &Path, kept: u32) -> io::Result<()> {
    let numbered = |number: u32| PathBuf::from(format!("{}.{number}", path.display()));
    for number in (1..kept).rev() {
        fs::rename(numbered(number), numbered(number + 1)).missing_ok()?;
    }
    fs::rename(path, numbered(1))
}

struct Journal {
    path: PathBuf,
    /// Not connected, because a connection would not survive a restart of the journal.
    socket: UnixDatagram,
    window_end: Instant,
    rejected_in_window: u32,
}

impl Journal {
    fn open(path: &Path) -> Result<Self, AuditError> {
        let connected = UnixDatagram::unbound()?.connect(path);
        connected.map_err(|error| AuditError::Journal(path.to_owned(), error))?;
        Ok(Self {
            path: path.to_owned(),
            socket: UnixDatagram::unbound()?,
            window_end: Instant::ZERO,
            rejected_in_window: 0,
        })
    }

    fn write(&mut self, line: &str, is_accepted: bool, limits: Limits) -> Result<(), AuditError> {
        if is_accepted || self.admit_rejected(limits.rejected_per_minute) {
            let entry = format!("PRIORITY=5\nSYSLOG_IDENTIFIER=aurora-audit\nMESSAGE={line}");
            self.socket.send_to(entry.as_bytes(), &self.path)?;
        }
        Ok(())
    }

    fn admit_rejected(&mut self, per_minute: u32) -> bool {
        let now = clock::now();
        if now >= self.window_end {
            self.window_end = now + timeouts::AUDIT_REJECTION_WINDOW;
            self.rejected_in_window = 0;
        }
        if self.rejected_in_window == per_minute {
            log::warn!(
                "more than {per_minute} rejected requests in a minute; the audit log omits the rest"
            );
        }
        self.rejected_in_window = self.rejected_in_window.saturating_add(1);
        self.rejected_in_window <= per_minute
    }
}
