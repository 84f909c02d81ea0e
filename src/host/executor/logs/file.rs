//! The file that a stream currently writes to, and its time index.
//!
//! While the file cannot be written, as on a full disk, output is dropped and counted, so that the process keeps
//! running. Writing then resumes at the start of a line.

use super::clock::WriteTime;
use crate::journal;
use crate::log_index::{self, IndexEntry, IndexWriter};
use crate::logger::Rotation;
use crate::timeouts;
use aurora_base::clock::Instant;
use nix::libc::{O_NOFOLLOW, O_NONBLOCK};
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The unit in which files occupy disk space.
pub(super) const DISK_BLOCK_BYTES: u64 = 4 << 10;
/// Lines of an uninterrupted stream share an index entry for this long.
const FINE_INTERVAL_US: u64 = 1_000;
/// The interval within a line, and for all output once the index has exceeded its budget.
const COARSE_INTERVAL_US: u64 = 1_000_000;
/// The size budget of an index is this many bytes plus a quarter of its log.
const INDEX_BASE_BYTES: u64 = 16 << 10;

#[derive(Debug)]
struct Outage {
    retry_at: Instant,
    dropped_bytes: u64,
    /// Whether the dropped output ends mid-line.
    is_mid_line: bool,
}

impl Outage {
    fn discard(&mut self, bytes: &[u8]) {
        self.dropped_bytes += bytes.len() as u64;
        if let Some(last) = bytes.last() {
            self.is_mid_line = *last != b'\n';
        }
    }
}

/// One log file. It is opened on demand.
#[derive(Debug, Default)]
pub(super) struct LogFile {
    pub(super) path: PathBuf,
    stream: &'static str,
    file: Option<File>,
    /// Set once the file has been opened.
    pub(super) inode: Option<u64>,
    pub(super) size: u64,
    /// The length of the unfinished line at its end.
    line_bytes: u64,
    index: IndexWriter,
    index_file: Option<File>,
    outage: Option<Outage>,
}

/// Opens a regular file without following a symlink or blocking on a FIFO that the user has put there.
fn open_regular(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    options.create(true).mode(0o644);
    let file = options.custom_flags(O_NOFOLLOW | O_NONBLOCK).open(path)?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::Error::other("not a regular file"))
    }
}

/// Opens a log, and creates its directory if that is missing.
fn open_log(path: &Path) -> io::Result<File> {
    let open = || open_regular(path, OpenOptions::new().append(true));
    match open() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            open()
        }
        opened => opened,
    }
}

impl LogFile {
    pub(super) fn new(directory: &Path, stream: &'static str) -> Self {
        Self {
            path: directory.join(stream),
            stream,
            ..Self::default()
        }
    }

    /// The disk space of the log and its index. An empty file counts too, as it takes an inode.
    pub(super) fn disk_bytes(&self) -> u64 {
        let round = |bytes: u64| bytes.next_multiple_of(DISK_BLOCK_BYTES);
        round(self.size.max(1)) + round(self.index.length())
    }

    /// Returns the part of `bytes` to write now, or `None` during an outage.
    pub(super) fn admit<'a>(&mut self, now: Instant, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let Some(outage) = &mut self.outage else {
            return Some(bytes);
        };
        if now < outage.retry_at {
            outage.discard(bytes);
            return None;
        }
        let end = bytes.iter().position(|byte| *byte == b'\n');
        let torn = end.filter(|_| outage.is_mid_line).map_or(0, |end| end + 1);
        outage.discard(&bytes[..torn]);
        Some(&bytes[torn..])
    }

    /// Starts, extends or ends an outage after an attempt to write.
    pub(super) fn settle(&mut self, now: Instant, result: io::Result<()>, unwritten: &[u8]) {
        let path = self.path.display();
        let Err(error) = result else {
            if let Some(Outage { dropped_bytes, .. }) = self.outage.take() {
                journal::note(format_args!(
                    "{path} is writable again; {dropped_bytes} bytes were dropped"
                ));
            }
            return;
        };
        let outage = self.outage.get_or_insert_with(|| {
            journal::note(format_args!(
                "cannot write {path}; dropping output, the task keeps running: {error}"
            ));
            Outage {
                retry_at: now,
                dropped_bytes: 0,
                is_mid_line: false,
            }
        });
        outage.retry_at = now + timeouts::LOG_RETRY_DELAY;
        outage.discard(unwritten);
        self.file = None;
    }

    /// Opens the file if necessary, and detects whether the user has deleted, truncated or appended to it.
    pub(super) fn refresh(&mut self) -> io::Result<()> {
        let known = self.file.take().map(|file| (file.metadata(), file));
        let (meta, file) = match known {
            Some((Ok(meta), file)) if meta.nlink() > 0 => (meta, file),
            Some(_) | None => {
                let file = open_log(&self.path)?;
                (file.metadata()?, file)
            }
        };
        if self.inode != Some(meta.ino()) || meta.size() < self.size {
            if let Some(stale) = self.index_path() {
                fs::remove_file(stale).unwrap_or_default();
            }
            self.detach();
        }
        (self.inode, self.size) = (Some(meta.ino()), meta.size());
        self.file = Some(file);
        Ok(())
    }

    /// Terminates a line that an outage truncated.
    pub(super) fn end_torn_line(&mut self) -> io::Result<()> {
        if self.outage.is_some() && self.line_bytes > 0 {
            self.write_all(&mut b"\n".as_slice())?;
        }
        Ok(())
    }

    /// Closes the file descriptors until the next write.
    pub(super) fn close(&mut self) {
        (self.file, self.index_file) = (None, None);
    }

    /// Forgets the file, so that the next write starts a new one.
    pub(super) fn detach(&mut self) {
        *self = Self {
            outage: self.outage.take(),
            ..Self::new(self.path.parent().unwrap_or(&self.path), self.stream)
        };
    }

    /// Whether the file has reached its size limit and ends at a line boundary or within an overlong line.
    pub(super) fn is_full(&self, rotation: Rotation) -> bool {
        let may_cut = self.line_bytes == 0 || self.line_bytes >= rotation.log_bytes;
        self.size >= rotation.log_bytes && may_cut
    }

    /// Returns the number of `bytes` that belong in this file: up to the size limit, then to the end of the line.
    pub(super) fn fitting(&self, rotation: Rotation, bytes: &[u8]) -> usize {
        let left = |used: u64| {
            let left = usize::try_from(rotation.log_bytes.saturating_sub(used));
            left.unwrap_or(usize::MAX).min(bytes.len())
        };
        match left(self.size) {
            0 => {
                let line = &bytes[..left(self.line_bytes)];
                let end = line.iter().position(|byte| *byte == b'\n');
                end.map_or(line.len(), |end| end + 1)
            }
            remaining => remaining,
        }
    }

    /// Appends `bytes` to the refreshed file, and advances the slice past what was written.
    pub(super) fn append(&mut self, bytes: &mut &[u8], time: WriteTime) -> io::Result<()> {
        if self.needs_entry(bytes, time) {
            let entry = IndexEntry {
                offset: self.size,
                stamp: time.stamp,
            };
            // ORDER: before the output, so that everything a reader sees has a timestamp. A failure loses only the
            // timestamp.
            self.push_entry(entry).unwrap_or_default();
        }
        self.write_all(bytes)
    }

    fn needs_entry(&self, bytes: &[u8], time: WriteTime) -> bool {
        let Some(last) = self.index.last().map(|entry| entry.stamp.steady_us) else {
            return true;
        };
        let elapsed = time.stamp.steady_us.saturating_sub(last);
        let is_distinct = elapsed >= FINE_INTERVAL_US || last < time.uninterrupted_since_us;
        let is_within_budget = self.index.length() < INDEX_BASE_BYTES + self.size / 4;
        let starts_line = || {
            let inner = bytes.split_last().map(|(_, inner)| inner);
            self.line_bytes == 0 || inner.is_some_and(|inner| inner.contains(&b'\n'))
        };
        elapsed >= COARSE_INTERVAL_US || (is_distinct && is_within_budget && starts_line())
    }

    fn index_path(&self) -> Option<PathBuf> {
        let name = log_index::file_name(self.stream, self.inode?);
        Some(self.path.with_file_name(name))
    }

    fn push_entry(&mut self, entry: IndexEntry) -> io::Result<()> {
        let file = match self.index_file.take() {
            Some(file) => file,
            None => {
                let path = self.index_path().ok_or(ErrorKind::NotFound)?;
                let is_new = self.index.length() == 0;
                open_regular(&path, OpenOptions::new().write(true).truncate(is_new))?
            }
        };
        self.index.push(self.index_file.insert(file), entry)
    }

    fn write_all(&mut self, bytes: &mut &[u8]) -> io::Result<()> {
        let file = self.file.as_mut().ok_or(ErrorKind::NotFound)?;
        while !bytes.is_empty() {
            let (written, rest) = match file.write(bytes) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => bytes.split_at(count),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            self.size += written.len() as u64;
            match written.iter().rev().position(|byte| *byte == b'\n') {
                Some(tail_length) => self.line_bytes = tail_length as u64,
                None => self.line_bytes += written.len() as u64,
            }
            *bytes = rest;
        }
        Ok(())
    }
}
