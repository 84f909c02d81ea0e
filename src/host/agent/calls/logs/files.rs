//! Finds and opens the files of a log.
//!
//! A log consists of the files of its runs, and within a run the rotated ones come first.

use crate::observe::sandbox::{self, Opened};
use aurora_executor::log_index::{self, IndexReader};
use aurora_executor::paths;
use aurora_protocol::task_calls::Output;
use aurora_tasklog::{LogFiles, Segment, open_rotated, rotated_name, stream_name};
use std::fs::File;
use std::io;
use std::path::PathBuf;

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
}

impl LogFiles for LocalFiles {
    fn index(&self, segment: &Segment) -> Option<IndexReader> {
        let name = log_index::file_name(stream_name(self.output), segment.inode?);
        let file = self.open_file(segment.run, &name).ok()?;
        Some(IndexReader::new(file))
    }

    fn open(&self, run: u32, wanted: Option<u64>) -> io::Result<Vec<Segment>> {
        Ok(open_rotated(wanted, |number| {
            let name = rotated_name(stream_name(self.output), number);
            Segment::of_file(self.open_file(run, &name).ok()?, run).ok()
        }))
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
