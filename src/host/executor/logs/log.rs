//! The files of one stream of one process, across its runs and rotations.
//!
//! Rotation renames `stdout` to `stdout.1`, that to `stdout.2`, and so on. It happens at the end of a line, once the
//! file has reached its size, so only a line longer than that size spans files.

use super::clock::WriteTime;
use super::file::{DISK_BLOCK_BYTES, LogFile};
use crate::log_index;
use crate::logger::Rotation;
use crate::paths::CONSOLE;
use crate::recent_runs::RUNS_MAX;
use aurora_base::missing::MissingOk;
use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// A file that is no longer written.
#[derive(Clone, Copy, Debug)]
struct Archived {
    run: u32,
    /// The suffix of its name; zero for the last file of a finished run.
    number: u32,
    inode: u64,
    disk_bytes: u64,
}

/// The location of a log's files.
#[derive(Debug)]
struct Layout {
    directory: PathBuf,
    stream: &'static str,
}

impl Layout {
    fn run_directory(&self, run: u32) -> PathBuf {
        if self.directory.ends_with(CONSOLE) {
            self.directory.clone()
        } else {
            self.directory.join(run.to_string())
        }
    }

    fn path(&self, run: u32, number: u32) -> PathBuf {
        match number {
            0 => self.run_directory(run).join(self.stream),
            _ => (self.run_directory(run)).join(format!("{}.{number}", self.stream)),
        }
    }

    /// Errors are ignored: the user may have deleted the files already.
    fn delete(&self, file: Archived) {
        let directory = self.run_directory(file.run);
        let index = directory.join(log_index::file_name(self.stream, file.inode));
        fs::remove_file(self.path(file.run, file.number)).unwrap_or_default();
        fs::remove_file(index).unwrap_or_default();
        if file.number == 0 {
            // Succeeds once the other stream's files are gone too.
            fs::remove_dir(directory).unwrap_or_default();
        }
    }
}

/// The log of one stream of one process.
#[derive(Debug)]
pub(super) struct Log {
    layout: Layout,
    rotation: Option<Rotation>,
    /// By run. There are several if a child of an earlier run still holds its pipe.
    active: BTreeMap<u32, LogFile>,
    /// Oldest first.
    archive: VecDeque<Archived>,
}

impl Log {
    pub(super) fn new(directory: &Path, stream: &'static str, rotation: Option<Rotation>) -> Self {
        let directory = directory.to_owned();
        Self {
            layout: Layout { directory, stream },
            rotation,
            active: BTreeMap::new(),
            archive: VecDeque::new(),
        }
    }

    /// The disk space that counts toward the cap on rotated logs.
    pub(super) fn capped_bytes(&self) -> u64 {
        let active = self.active.values().map(LogFile::disk_bytes);
        let archived = self.archive.iter().map(|file| file.disk_bytes);
        self.rotation.map_or(0, |_| active.chain(archived).sum())
    }

    /// Writes or drops all of `bytes`. Creates the file even if there are none.
    pub(super) fn write(&mut self, run: u32, bytes: &[u8], time: WriteTime) {
        let new = || LogFile::new(&self.layout.run_directory(run), self.layout.stream);
        let mut file = self.active.remove(&run).unwrap_or_else(new);
        if let Some(mut rest) = file.admit(time.now, bytes) {
            let result = self.append(run, &mut file, &mut rest, time);
            file.settle(time.now, result, rest);
        }
        if bytes.is_empty() {
            // Many streams never produce output, so do not hold a file descriptor for them.
            file.close();
        }
        // Hundreds of earlier runs may be active, and their files would exceed the usual limit of 1,024 descriptors.
        self.active.values_mut().for_each(LogFile::close);
        self.active.insert(run, file);
    }

    fn append(
        &mut self,
        run: u32,
        file: &mut LogFile,
        bytes: &mut &[u8],
        time: WriteTime,
    ) -> io::Result<()> {
        self.refresh(run, file)?;
        file.end_torn_line()?;
        while !bytes.is_empty() {
            let mut length = bytes.len();
            if let Some(rotation) = self.rotation {
                if file.is_full(rotation) {
                    self.rotate(run, file)?;
                }
                length = file.fitting(rotation, bytes);
            }
            let mut part = &bytes[..length];
            let result = file.append(&mut part, time);
            *bytes = &bytes[length - part.len()..];
            result?;
        }
        Ok(())
    }

    fn refresh(&mut self, run: u32, file: &mut LogFile) -> io::Result<()> {
        let before = file.inode;
        file.refresh()?;
        if file.inode != before {
            // The user has deleted a backup, and this file has reused its inode and therefore its index name.
            let is_reused = |old: &Archived| old.run == run && Some(old.inode) == file.inode;
            self.archive.retain(|old| !is_reused(old));
        }
        Ok(())
    }

    fn rotate(&mut self, run: u32, file: &mut LogFile) -> io::Result<()> {
        let backups = self.rotation.map_or(1, |rotation| rotation.backups.max(1));
        let is_last = |old: &Archived| old.run == run && old.number >= backups;
        if let Some(at) = self.archive.iter().position(is_last)
            && let Some(oldest) = self.archive.remove(at)
        {
            self.layout.delete(oldest);
        }
        for old in self.archive.iter_mut().filter(|old| old.run == run) {
            let [from, to] = [0, 1].map(|step| self.layout.path(run, old.number + step));
            // The user may delete old logs.
            fs::rename(from, to).missing_ok()?;
            old.number += 1;
        }
        fs::rename(&file.path, self.layout.path(run, 1)).missing_ok()?;
        self.push_archived(run, 1, file);
        file.detach();
        self.refresh(run, file)
    }

    fn push_archived(&mut self, run: u32, number: u32, file: &LogFile) {
        self.archive.extend(file.inode.map(|inode| Archived {
            run,
            number,
            inode,
            disk_bytes: file.disk_bytes(),
        }));
    }

    /// Closes the file of a run whose pipe has no writer left, and deletes the oldest runs beyond the limit.
    pub(super) fn close(&mut self, run: u32) {
        let Some(file) = self.active.remove(&run) else {
            return;
        };
        self.push_archived(run, 0, &file);
        while self.archive.iter().filter(|old| old.number == 0).count() > RUNS_MAX {
            self.shrink();
        }
    }

    /// Deletes the oldest file, or else rotates the largest active one so that it is deleted next. Returns false if no
    /// space can be freed.
    pub(super) fn shrink(&mut self) -> bool {
        if let Some(oldest) = self.archive.pop_front() {
            self.layout.delete(oldest);
            return true;
        }
        let large = (self.active.iter()).filter(|(_, file)| file.size > DISK_BLOCK_BYTES);
        let largest = large.max_by_key(|(_, file)| file.size).map(|(run, _)| *run);
        let Some((run, mut file)) = largest.and_then(|run| self.active.remove_entry(&run)) else {
            return false;
        };
        let is_rotated = self.rotate(run, &mut file).is_ok();
        self.active.insert(run, file);
        is_rotated
    }
}
