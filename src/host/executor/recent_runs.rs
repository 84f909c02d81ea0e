//! The latest runs of daemon processes, which may run any number of times.
//!
//! The checkpoint only grows. Of each process, it therefore gets the first [`RUNS_MAX`] runs, and after those only the
//! failures and the run after each, whose number is limited. This file has the latest of the later runs, in the same
//! format. It is overwritten in place and never synced, so a reader may find only some of its records.

use super::checkpoint::{ProcessEvent, ProcessRecord, Record};
use super::paths;
use std::collections::{BTreeMap, VecDeque};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};

/// Number of runs of a process whose records and logs are kept.
pub const RUNS_MAX: usize = 100;

#[derive(Debug, Default)]
struct ProcessRuns {
    /// The encoded starts and exits, oldest first.
    frames: VecDeque<Vec<u8>>,
    /// Whether the last run that ended has failed.
    has_failed: bool,
}

/// Writes the file.
#[derive(Debug)]
pub(super) struct RecentRuns {
    file: File,
    processes: BTreeMap<usize, ProcessRuns>,
}

impl RecentRuns {
    /// Creates the file in the current directory.
    pub(super) fn create() -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        Ok(Self {
            file: options.open(paths::RECENT_RUNS)?,
            processes: BTreeMap::new(),
        })
    }

    /// Records an event of the process with this index. Returns whether it also belongs in the checkpoint.
    pub(super) fn push(&mut self, process: usize, record: &ProcessRecord) -> bool {
        let runs = self.processes.entry(process).or_default();
        let follows_failure = runs.has_failed;
        if !matches!(record.event, ProcessEvent::Running { .. }) {
            runs.has_failed = record.event != ProcessEvent::Success;
        }
        if runs.frames.is_empty() && (record.run as usize) < RUNS_MAX {
            return true;
        }
        if runs.frames.len() == 2 * RUNS_MAX {
            runs.frames.pop_front();
        }
        let mut frame = Vec::new();
        Record::Process(record.clone()).encode(&mut frame);
        runs.frames.push_back(frame);
        let is_significant = follows_failure || runs.has_failed;
        // A full disk must not terminate the task, and the next event writes everything again.
        self.write().unwrap_or_default();
        is_significant
    }

    fn write(&self) -> io::Result<()> {
        let frames = self.processes.values().flat_map(|it| &it.frames);
        let bytes: Vec<u8> = frames.flatten().copied().collect();
        self.file.write_all_at(&bytes, 0)?;
        self.file.set_len(bytes.len() as u64)
    }
}
