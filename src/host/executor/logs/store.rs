//! All log files of a task, and the cap on the rotated ones.
//!
//! The cap is enforced after every write, so it holds at any output rate. The largest log loses its oldest file first,
//! so a noisy stream does not evict the stack trace in a quiet one.

use super::clock::WriteTime;
use super::log::Log;
use crate::logger::{Destination, Logger, RotationPlan};
use crate::paths::CONSOLE;
use crate::supervise::Run;
use std::io::{self, Write};
use std::path::Path;

/// The file names of the two streams.
pub(super) const STREAMS: [&str; 2] = ["stdout", "stderr"];

/// One stream of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) run: Run,
    /// An index into [`STREAMS`].
    pub(super) stream: usize,
}

/// Maps streams to their files.
#[derive(Debug)]
pub(super) struct LogStore {
    /// Indexed by process.
    destinations: Vec<Destination>,
    /// Indexed by process; the last pair is the shared console log.
    logs: Vec<[Log; 2]>,
    cap_bytes: Option<u64>,
    /// Whether console output also goes to the executor's own streams.
    pub(super) echoes_console: bool,
}

impl LogStore {
    pub(super) fn new(directory: &Path, names: &[&str], loggers: &[Logger], disk_mb: i64) -> Self {
        let plan = RotationPlan::new(loggers, disk_mb);
        let own = names.iter().copied().zip(plan.processes);
        let pair = |(name, rotation)| {
            STREAMS.map(|stream| Log::new(&directory.join(name), stream, rotation))
        };
        Self {
            destinations: loggers.iter().map(|logger| logger.destination).collect(),
            logs: own.chain([(CONSOLE, plan.console)]).map(pair).collect(),
            cap_bytes: plan.cap_bytes,
            echoes_console: false,
        }
    }

    pub(super) fn keeps_output(&self, process: usize) -> bool {
        self.destinations[process] != Destination::None
    }

    /// Appends to the files of a stream. Creates them even if `bytes` is empty.
    pub(super) fn write(&mut self, Source { run, stream }: Source, bytes: &[u8], time: WriteTime) {
        let destination = self.destinations[run.process];
        if matches!(destination, Destination::File | Destination::Both) {
            self.logs[run.process][stream].write(run.number, bytes, time);
        }
        if matches!(destination, Destination::Console | Destination::Both) {
            self.logs[self.destinations.len()][stream].write(0, bytes, time);
            if self.echoes_console {
                // The log files have the output even if this fails.
                echo(stream, bytes).unwrap_or_default();
            }
        }
        self.enforce_cap();
    }

    pub(super) fn close(&mut self, Source { run, stream }: Source) {
        self.logs[run.process][stream].close(run.number);
    }

    fn enforce_cap(&mut self) {
        let Some(cap_bytes) = self.cap_bytes else {
            return;
        };
        let logs = self.logs.as_flattened_mut();
        while logs.iter().map(Log::capped_bytes).sum::<u64>() > cap_bytes {
            let largest = logs.iter_mut().max_by_key(|log| log.capped_bytes());
            if !largest.is_some_and(Log::shrink) {
                return;
            }
        }
    }
}

fn echo(stream: usize, bytes: &[u8]) -> io::Result<()> {
    if stream == 0 {
        io::stdout().write_all(bytes)?;
        io::stdout().flush()
    } else {
        io::stderr().write_all(bytes)
    }
}
