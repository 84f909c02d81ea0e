//! Finds and opens the files of a log.
//!
//! A log consists of the files of its runs, and within a run the rotated ones come first. Rotation only ever increases
//! a file's number, and a rotated file is never written again. The files of a run are therefore opened from newest to
//! oldest: none is missed during renames, and all but the newest are complete.

use crate::observe::sandbox::{self, Opened};
use aurora_executor::log_index::{self, IndexReader};
use aurora_executor::paths;
use aurora_protocol::task_calls::Output;
use aurora_tasklog::{LogFiles, Segment, stream_name};
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

/// The files of one output of one process on this host.
pub(super) struct LocalFiles {
    pub(super) sandbox: PathBuf,
    pub(super) process: String,
    pub(super) output: Output,
}

impl LocalFiles {
    fn open_file(&self, run: u32, name: &str) -> io::Result<File> {
        let path = match self.process.as_str() {
            paths::CONSOLE => format!("{}/{}/{name}", paths::LOGS, paths::CONSOLE),
            process => format!("{}/{process}/{run}/{name}", paths::LOGS),
        };
        sandbox::open_file(&self.sandbox, &path)
    }

    fn open_once(&self, run: u32, wanted: Option<u64>) -> io::Result<Vec<Segment>> {
        let mut segments: Vec<Segment> = Vec::new();
        let mut is_after_gap = false;
        for number in 0.. {
            let name = match number {
                0 => stream_name(self.output).to_owned(),
                number => format!("{}.{number}", stream_name(self.output)),
            };
            match self.open_file(run, &name) {
                Ok(file) => {
                    segments.push(segment(file, run)?);
                    is_after_gap = false;
                }
                // During rotation, one number is temporarily unused.
                Err(_) if !is_after_gap => is_after_gap = true,
                Err(_) => break,
            }
            if segments.last().is_some_and(|it| Some(it.id) == wanted) {
                break;
            }
        }
        Ok(segments)
    }
}

impl LogFiles for LocalFiles {
    fn index(&self, segment: &Segment) -> Option<IndexReader> {
        let name = log_index::file_name(stream_name(self.output), segment.inode?);
        let file = self.open_file(segment.run, &name).ok()?;
        Some(IndexReader::new(file))
    }

    fn open(&self, run: u32, wanted: Option<u64>) -> io::Result<Vec<Segment>> {
        let mut segments = self.open_once(run, wanted)?;
        if wanted.is_some() && segments.last().map(|it| it.id) != wanted {
            // A second pass finds a file that was just being renamed.
            segments = self.open_once(run, wanted)?;
        }
        // A file renamed during the scan was opened more than once. Its last name determines its position.
        let mut seen = BTreeSet::new();
        segments.reverse();
        segments.retain(|segment| seen.insert(segment.id));
        Ok(segments)
    }

    fn runs(&self) -> io::Result<Vec<u32>> {
        if self.process == paths::CONSOLE {
            return Ok(vec![0]);
        }
        let directory = format!("{}/{}", paths::LOGS, self.process);
        let entries = match sandbox::open_below(&self.sandbox, &directory) {
            Ok(Opened::Directory(entries)) => entries,
            Ok(Opened::File(_)) => Vec::new(),
            // The process has not run yet.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let numbers = entries.iter().filter_map(|it| it.name.parse().ok());
        let mut runs: Vec<u32> = numbers.collect();
        runs.sort_unstable();
        Ok(runs)
    }
}

fn segment(file: File, run: u32) -> io::Result<Segment> {
    let meta = file.metadata()?;
    let born = meta.created().ok();
    let born = born.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    let born = born.map_or(0, |it| it.as_nanos() as u64);
    let seconds_ms = meta.mtime().saturating_mul(1_000);
    Ok(Segment {
        id: meta.ino().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ born,
        file: Box::new(file),
        run,
        length: meta.len(),
        modified_ms: seconds_ms.saturating_add(meta.mtime_nsec() / 1_000_000),
        inode: Some(meta.ino()),
    })
}
