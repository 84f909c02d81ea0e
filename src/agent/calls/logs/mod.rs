//! Reads the logs of tasks where somebody left off, through runs, rotation and the end of a task.
//!
//! Each output of a process is one log: the files of its runs, and of each run the rotated ones first. Rotation only
//! ever gives a file a higher number, and nothing is written to it after that. So the files of a run are opened from
//! the newest to the oldest: none is missed while they are renamed, and all but the newest are complete. A file is
//! known again by its inode and its birth, as inodes are used again.

use super::CallHandler;
use super::log_start::{self, LogOffset};
use crate::host::TaskDirectory;
use crate::observe::sandbox::{self, Opened};
use aurora_base::backoff::Backoff;
use aurora_base::clock;
use aurora_executor::checkpoint::{Record, Tail};
use aurora_executor::{log_dirs, paths, states};
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_protocol::task_calls::{
    LOG_BYTES_MAX, LogPart, LogPosition, LogQuery, LogStart, LogState, Output, TaskLog,
    TaskPosition, WAIT_MS_MAX,
};
use smol::lock::SemaphoreGuardArc;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// The most bytes of one log in an answer, so that all have their turn.
const PART_BYTES_MAX: u64 = 32 << 10;
/// Delays between two polls for new output.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(15), Duration::from_millis(240));

/// Reads what is new, and waits for it if nothing is. The answer counts as long as the guard is kept.
pub(super) async fn read(
    handler: &CallHandler,
    query: LogQuery,
) -> (Vec<TaskLog>, SemaphoreGuardArc) {
    let wait = Duration::from_millis(query.wait_ms.min(WAIT_MS_MAX).into());
    let until = clock::now() + wait;
    let tasks = handler.host.tasks_dir().to_owned();
    let reader = rt::unblock(move || Arc::new(Reader::open(&tasks, query))).await;
    let mut pause = Duration::ZERO;
    loop {
        let turn = handler.answers.acquire_arc().await;
        let reading = Arc::clone(&reader);
        let logs = rt::unblock(move || reading.read()).await;
        if clock::now() >= until || logs.iter().any(TaskLog::is_news) {
            return (logs, turn);
        }
        drop(turn);
        pause = POLL_BACKOFF.double(pause);
        rt::sleep(pause).await;
    }
}

/// The logs of some tasks.
struct Reader {
    tasks: Vec<TaskReader>,
    wanted: LogFilter,
    one_by_one: bool,
    bytes_max: u64,
}

/// Which logs of a task are read.
struct LogFilter {
    process: Option<String>,
    outputs: Vec<Output>,
}

/// One task, and how far its logs have been read.
struct TaskReader {
    directory: TaskDirectory,
    from: TaskPosition,
    logs: TaskLogFiles,
}

/// The logs of a task.
enum TaskLogFiles {
    /// The task is not here.
    Absent,
    Logs(Vec<Log>),
    /// There are none, for this reason.
    Refused(String),
}

/// One output of one process.
pub(super) struct Log {
    sandbox: PathBuf,
    process: String,
    output: Output,
}

/// One file of a log, open.
pub(super) struct Segment {
    /// Identifies the file.
    pub(super) id: u64,
    pub(super) file: File,
}

/// How one log is read.
struct LogReadOptions {
    /// The most bytes.
    limit: u64,
    /// Whether nothing more is written.
    is_over: bool,
    /// Whether a line is taken that is not ended yet.
    takes_all: bool,
}

/// What was read of one log.
struct Read {
    part: Option<LogPart>,
    /// Whether nothing is left for now.
    is_at_end: bool,
}

impl Reader {
    fn open(tasks: &Path, query: LogQuery) -> Self {
        let wanted = LogFilter {
            process: query.process,
            outputs: match query.output {
                Some(output) => vec![output],
                None => vec![Output::Stdout, Output::Stderr],
            },
        };
        let open = |from: TaskPosition| {
            let task = TaskId::new(&from.task);
            let directory = TaskDirectory::of(tasks, &task);
            let logs = if task.is_path_safe() {
                wanted.find(&directory)
            } else {
                TaskLogFiles::Refused("there is no such task".to_owned())
            };
            TaskReader {
                directory,
                from,
                logs,
            }
        };
        Self {
            tasks: query.tasks.into_iter().map(open).collect(),
            wanted,
            one_by_one: query.one_by_one,
            bytes_max: query.bytes_max.min(LOG_BYTES_MAX).into(),
        }
    }

    /// Reads until the answer is full. Tasks that had no turn are left out.
    fn read(&self) -> Vec<TaskLog> {
        let mut room = self.bytes_max;
        let mut found = Vec::new();
        for task in &self.tasks {
            if room == 0 {
                break;
            }
            found.push(match &task.logs {
                TaskLogFiles::Logs(logs) => task.read(logs, &mut room, self.one_by_one),
                TaskLogFiles::Refused(why) => task.without_logs(LogState::Missing(why.clone())),
                // It may have come meanwhile.
                TaskLogFiles::Absent => match self.wanted.find(&task.directory) {
                    TaskLogFiles::Logs(logs) => task.read(&logs, &mut room, self.one_by_one),
                    TaskLogFiles::Absent | TaskLogFiles::Refused(_) => {
                        task.without_logs(LogState::Absent)
                    }
                },
            });
        }
        found
    }
}

impl LogFilter {
    fn find(&self, directory: &TaskDirectory) -> TaskLogFiles {
        let order = match directory.read_order() {
            Ok(Some(order)) => order,
            Ok(None) => return TaskLogFiles::Absent,
            Err(error) => return TaskLogFiles::Refused(error.to_string()),
        };
        let folders = match log_dirs::folders(&order, self.process.as_deref()) {
            Ok(folders) => folders,
            Err(why) => return TaskLogFiles::Refused(why),
        };
        let logs = folders.into_iter().flat_map(|process| {
            let log = |output: &Output| Log {
                sandbox: directory.sandbox(),
                process: process.clone(),
                output: *output,
            };
            self.outputs.iter().map(log).collect::<Vec<_>>()
        });
        TaskLogFiles::Logs(logs.collect())
    }
}

impl TaskReader {
    fn without_logs(&self, state: LogState) -> TaskLog {
        TaskLog::without_parts(&self.from.task, state)
    }

    fn read(&self, logs: &[Log], room: &mut u64, one_by_one: bool) -> TaskLog {
        // ORDER: before the logs, so that all that the task wrote before its end is read after it.
        let is_over = is_over(&self.directory).unwrap_or(false);
        let mut parts = Vec::new();
        let mut is_at_end = true;
        for log in logs {
            let limit = match (one_by_one, is_at_end) {
                (false, _) => PART_BYTES_MAX.min(*room),
                (true, true) => *room,
                // It has no turn yet, but what it begins with is found now, as its end moves on.
                (true, false) => 0,
            };
            let manner = LogReadOptions {
                limit,
                is_over,
                takes_all: one_by_one,
            };
            match log.read(&self.from, &manner) {
                Ok(read) => {
                    is_at_end &= read.is_at_end;
                    if let Some(part) = read.part {
                        *room = room.saturating_sub(part.bytes.len() as u64);
                        parts.push(part);
                    }
                }
                // The user may do anything to these files.
                Err(error) => log::debug!("a log of task {}: {error}", self.from.task),
            }
        }
        TaskLog {
            task: self.from.task.clone(),
            parts,
            state: if is_over && is_at_end {
                LogState::Ended
            } else {
                LogState::Open
            },
        }
    }
}

/// Whether the end of a task is recorded. Its executor does that after the last output was written.
fn is_over(directory: &TaskDirectory) -> io::Result<bool> {
    if directory.read_verdict()?.is_some() {
        return Ok(true);
    }
    let checkpoint = File::open(directory.path().join(paths::CHECKPOINT))?;
    let records = Tail::default().poll(&checkpoint)?;
    let is_end = |record: &Record| match record {
        Record::Task(task) => states::from_record(task.state).is_terminal(),
        Record::Header(_) | Record::Process(_) => false,
    };
    Ok(records.iter().any(is_end))
}

impl Log {
    fn read(&self, from: &TaskPosition, manner: &LogReadOptions) -> io::Result<Read> {
        let is_own = |it: &&LogPosition| it.process == self.process && it.output == self.output;
        let known = from.positions.iter().find(is_own);
        let runs = self.runs()?;
        let start = match known {
            Some(known) => Some(LogOffset {
                run: known.run,
                file: known.file,
                offset: known.offset,
            }),
            None if from.begin == LogStart::default() => None,
            None => log_start::find(self, &runs, &from.begin)?,
        };
        let first = start.map_or(0, |it| it.run);
        let mut is_torn = false;
        for run in runs.iter().filter(|run| **run >= first) {
            let wanted = start.filter(|it| it.run == *run);
            let segments = self.open(*run, wanted.map(|it| it.file))?;
            let is_found =
                wanted.is_none_or(|it| segments.first().is_some_and(|s| s.id == it.file));
            is_torn |= !is_found;
            for (at, segment) in segments.iter().enumerate() {
                let offset = wanted.filter(|it| it.file == segment.id);
                let offset = offset.map_or(0, |it| it.offset);
                let is_newest = Some(run) == runs.last() && at + 1 == segments.len();
                let read = segment.read(offset, is_newest, manner)?;
                if read.bytes.is_empty() && !is_newest && manner.limit > 0 {
                    continue;
                }
                let end = LogPosition {
                    process: self.process.clone(),
                    output: self.output,
                    run: *run,
                    file: segment.id,
                    offset: read.offset + read.bytes.len() as u64,
                };
                let is_news = !read.bytes.is_empty() || known != Some(&end);
                let part = LogPart {
                    bytes: read.bytes,
                    end,
                    is_torn,
                    details: Default::default(),
                };
                return Ok(Read {
                    part: is_news.then_some(part),
                    is_at_end: is_newest && read.is_at_end,
                });
            }
        }
        let (part, is_at_end) = (None, true);
        Ok(Read { part, is_at_end })
    }

    /// Opens the files of a run, or those from `wanted` on if it is there, and gives the oldest first.
    pub(super) fn open(&self, run: u32, wanted: Option<u64>) -> io::Result<Vec<Segment>> {
        let (mut segments, mut is_found) = self.open_once(run, wanted)?;
        if !is_found {
            // The second look shows what was just being renamed.
            (segments, is_found) = self.open_once(run, wanted)?;
        }
        if !is_found {
            log::debug!("a part of the log of '{}' is gone", self.process);
        }
        // A file that was renamed meanwhile was met several times. Where it was met last is its place.
        let mut seen = BTreeSet::new();
        segments.reverse();
        segments.retain(|segment| seen.insert(segment.id));
        Ok(segments)
    }

    fn open_once(&self, run: u32, wanted: Option<u64>) -> io::Result<(Vec<Segment>, bool)> {
        let name = match self.output {
            Output::Stdout => "stdout",
            Output::Stderr => "stderr",
        };
        let folder = format!("{}/{}", paths::LOGS, self.process);
        let folder = if self.process == paths::CONSOLE {
            folder
        } else {
            format!("{folder}/{run}")
        };
        let mut segments = Vec::new();
        let mut missing = 0;
        for number in 0.. {
            let path = match number {
                0 => format!("{folder}/{name}"),
                number => format!("{folder}/{name}.{number}"),
            };
            match sandbox::open_file(&self.sandbox, &path) {
                Ok(file) => {
                    let id = identify(&file)?;
                    segments.push(Segment { id, file });
                    if wanted == Some(id) {
                        return Ok((segments, true));
                    }
                    missing = 0;
                }
                // While files are renamed, one number is free.
                Err(_) if missing == 0 => missing = 1,
                Err(_) => break,
            }
        }
        Ok((segments, wanted.is_none()))
    }

    /// The numbers of the runs, in rising order.
    fn runs(&self) -> io::Result<Vec<u32>> {
        if self.process == paths::CONSOLE {
            return Ok(vec![0]);
        }
        let folder = format!("{}/{}", paths::LOGS, self.process);
        let entries = match sandbox::open_below(&self.sandbox, &folder) {
            Ok(Opened::Directory(entries)) => entries,
            Ok(Opened::File(_)) => Vec::new(),
            // It has not run yet.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let numbers = entries.iter().filter_map(|it| it.name.parse().ok());
        let mut runs: Vec<u32> = numbers.collect();
        runs.sort_unstable();
        Ok(runs)
    }
}

/// Bytes of a file, and from where on.
struct Chunk {
    offset: u64,
    bytes: Vec<u8>,
    is_at_end: bool,
}

impl Segment {
    fn read(&self, offset: u64, is_newest: bool, manner: &LogReadOptions) -> io::Result<Chunk> {
        let length = self.file.metadata()?.len();
        // Somebody has emptied it.
        let offset = if offset > length { 0 } else { offset };
        let mut bytes = sandbox::read_part(&self.file, offset, Some(manner.limit))?;
        let is_all = offset + bytes.len() as u64 >= length;
        let is_complete = manner.is_over || manner.takes_all || !is_newest;
        if !(is_all && is_complete) {
            keep_whole_lines(&mut bytes, manner.limit);
        }
        Ok(Chunk {
            offset,
            is_at_end: is_all || (bytes.is_empty() && manner.limit > 0),
            bytes,
        })
    }
}

/// Tells a file from all others, also from one that has its inode after it is gone.
fn identify(file: &File) -> io::Result<u64> {
    let meta = file.metadata()?;
    let born = meta.created().ok();
    let born = born.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    let born = born.map_or(0, |it| it.as_nanos() as u64);
    Ok(meta.ino().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ born)
}

/// Leaves the line that is not ended yet, unless it fills all of `limit`.
fn keep_whole_lines(bytes: &mut Vec<u8>, limit: u64) {
    match bytes.iter().rposition(|byte| *byte == b'\n') {
        Some(end) => bytes.truncate(end + 1),
        None if bytes.len() as u64 >= limit => {}
        None => bytes.clear(),
    }
}

#[cfg(test)]
mod tests;
