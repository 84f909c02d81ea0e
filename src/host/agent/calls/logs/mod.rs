//! Reads the logs of tasks from a client's last position, across runs, rotation and task termination.
//!
//! Each output stream of a process is one log. `files` opens its files, and [`aurora_tasklog`] reads them.

mod files;
#[cfg(test)]
mod tests;

use super::CallHandler;
use crate::host::{Masks, TaskDirectory, build_log_directories};
use crate::timeouts;
use aurora_base::clock;
use aurora_executor::checkpoint::{Record, Tail};
use aurora_executor::{log_dirs, paths, states};
use aurora_model::{Build, ImageProcess, TaskId};
use aurora_net::rt;
use aurora_protocol::log_details::LogOptions;
use aurora_protocol::task_calls::{
    LOG_BYTES_MAX, LogQuery, LogState, Output, TaskLog, TaskPosition, WAIT_MS_MAX,
};
use aurora_tasklog::{Log, Merge, Merged};
use files::LocalFiles;
use smol::lock::SemaphoreGuardArc;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Reads new output, waiting if there is none. The response holds a concurrency permit until the guard is dropped.
pub(super) async fn read(
    handler: &CallHandler,
    query: LogQuery,
) -> (Vec<TaskLog>, SemaphoreGuardArc) {
    let wait = Duration::from_millis(query.wait_ms.min(WAIT_MS_MAX).into());
    let until = clock::now() + wait;
    let tasks = handler.host.tasks_dir().to_owned();
    let masks = handler.host.masks();
    let reader = rt::unblock(move || Arc::new(Reader::open(&tasks, query, masks))).await;
    let mut delay = Duration::ZERO;
    loop {
        let permit = handler.response_permits.acquire_arc().await;
        let reading = Arc::clone(&reader);
        let logs = rt::unblock(move || reading.read()).await;
        if clock::now() >= until || logs.iter().any(TaskLog::has_update) {
            return (logs, permit);
        }
        drop(permit);
        delay = timeouts::LOG_POLL_BACKOFF.double(delay);
        rt::sleep(delay).await;
    }
}

/// Reads the logs of several tasks.
struct Reader {
    tasks: Vec<TaskReader>,
    filter: LogFilter,
    options: LogOptions,
    is_snapshot: bool,
    bytes_max: u64,
}

/// Selects the logs of a task to read.
struct LogFilter {
    process: Option<String>,
    outputs: Vec<Output>,
    /// Set if the caller quotes the output.
    masks: Option<Arc<Masks>>,
}

/// One task and its read position.
struct TaskReader {
    directory: TaskDirectory,
    from: TaskPosition,
    logs: TaskLogFiles,
}

enum TaskLogFiles {
    /// The task is not on this host.
    Absent,
    Logs(Vec<Log>),
    /// The logs are unavailable, for this reason.
    Rejected(String),
}

impl Reader {
    fn open(tasks: &Path, query: LogQuery, masks: Arc<Masks>) -> Self {
        let filter = LogFilter {
            process: query.process,
            masks: (!query.options.partial_lines).then_some(masks),
            outputs: match query.output {
                Some(output) => vec![output],
                None => vec![Output::Stdout, Output::Stderr],
            },
        };
        let open = |from: TaskPosition| {
            let task = TaskId::new(&from.task);
            let directory = TaskDirectory::of(tasks, &task);
            let logs = if task.is_path_safe() {
                filter.find(&directory)
            } else {
                TaskLogFiles::Rejected("no such task".to_owned())
            };
            TaskReader {
                directory,
                from,
                logs,
            }
        };
        Self {
            tasks: query.tasks.into_iter().map(open).collect(),
            filter,
            options: query.options,
            is_snapshot: query.one_by_one,
            bytes_max: query.bytes_max.min(LOG_BYTES_MAX).into(),
        }
    }

    /// Reads until the response is full. Tasks that were not reached are omitted.
    fn read(&self) -> Vec<TaskLog> {
        let mut budget = self.bytes_max;
        let mut found = Vec::new();
        for task in &self.tasks {
            if budget == 0 {
                break;
            }
            found.push(match &task.logs {
                TaskLogFiles::Logs(logs) => task.read(logs, self, &mut budget),
                TaskLogFiles::Rejected(reason) => {
                    task.without_logs(LogState::Missing(reason.clone()))
                }
                // The task may have arrived since the reader was opened.
                TaskLogFiles::Absent => match self.filter.find(&task.directory) {
                    TaskLogFiles::Logs(logs) => task.read(&logs, self, &mut budget),
                    TaskLogFiles::Absent | TaskLogFiles::Rejected(_) => {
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
            Err(error) => return TaskLogFiles::Rejected(error.to_string()),
        };
        let wanted = self.process.as_deref();
        let builds = build_log_directories(directory, &order, wanted);
        let mut directories = match log_dirs::directories(&order, wanted) {
            Ok(directories) => directories,
            Err(_) if !builds.is_empty() => Vec::new(),
            Err(reason) => return TaskLogFiles::Rejected(reason.to_string()),
        };
        // A build's temporary task has a placeholder process with this name. Show the build's real logs instead.
        directories.retain(|it| builds.is_empty() || it != Build::PROCESS);
        let mask_of = |order: &_| self.masks.as_ref().map_or(Ok(None), |it| it.of(order));
        let mut sources = Vec::new();
        for (name, build) in &builds {
            // Mask with the build's own order: another task may have started it, with other versions of the secrets.
            let build_order = build.read_order().ok().flatten();
            match mask_of(build_order.as_ref().unwrap_or(&order)) {
                Ok(mask) => sources.push((&**name, build.sandbox(), ImageProcess::NAME, mask)),
                Err(reason) => return TaskLogFiles::Rejected(reason),
            }
        }
        match mask_of(&order) {
            Ok(mask) => sources.extend(
                directories
                    .iter()
                    .map(|it| (&**it, directory.sandbox(), &**it, mask.clone())),
            ),
            Err(reason) => return TaskLogFiles::Rejected(reason),
        }
        let logs = sources
            .into_iter()
            .flat_map(|(name, sandbox, process, mask)| {
                let log = |output: &Output| Log {
                    process: name.to_owned(),
                    output: *output,
                    mask: mask.clone(),
                    files: Box::new(LocalFiles {
                        sandbox: sandbox.clone(),
                        process: process.to_owned(),
                        output: *output,
                    }),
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

    fn read(&self, logs: &[Log], reader: &Reader, budget: &mut u64) -> TaskLog {
        // ORDER: before reading the logs, so that all output of a terminal task is included.
        let is_over = is_terminal(&self.directory).unwrap_or(false);
        let merge = Merge {
            options: reader.options,
            is_snapshot: reader.is_snapshot,
            is_terminal: is_over,
            is_local: true,
            bytes_max: reader.bytes_max,
        };
        let Merged { parts, is_at_end } = merge.read(logs, &self.from, budget);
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

/// Whether the task's terminal state is recorded. The executor records it after writing the last output.
fn is_terminal(directory: &TaskDirectory) -> io::Result<bool> {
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
