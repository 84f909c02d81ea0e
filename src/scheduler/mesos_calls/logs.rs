//! Serves a log query for the tasks of one Mesos agent.

use crate::files::{Entry, Failure, FileApi, NO_SANDBOX, Sandbox};
use crate::log_files::{RemoteFiles, Snapshot};
use crate::{MesosCalls, TaskLocation};
use aurora_base::clock;
use aurora_executor::log_index::ReadAt;
use aurora_executor::{log_dirs, paths};
use aurora_model::{AgentId, ScheduleStatus};
use aurora_net::rt;
use aurora_protocol::order::Order;
use aurora_protocol::task_calls::{
    LOG_BYTES_MAX, LogQuery, LogState, Output, TaskLog, TaskPosition, WAIT_MS_MAX,
};
use aurora_tasklog::{Log, Merge, Merged, stream_name};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of attempts at a read that overlaps with a rotation.
const ATTEMPTS_MAX: usize = 5;
const ORDER_BYTES_MAX: u64 = 16 << 20;

/// Reads new output, waiting for it if there is none.
pub(crate) async fn read(
    calls: &MesosCalls,
    agent: &AgentId,
    query: LogQuery,
) -> Result<Vec<TaskLog>, String> {
    let until = clock::now() + Duration::from_millis(query.wait_ms.min(WAIT_MS_MAX).into());
    let api = FileApi::new(
        calls
            .agents
            .connect(agent)
            .await
            .map_err(|it| it.to_string())?,
    );
    let reader = Arc::new(Reader { api, query });
    loop {
        // ORDER: before the logs, so that the last output of a terminated task is read.
        let tasks = reader.query.tasks.iter();
        let locations: Vec<_> = tasks.map(|it| calls.locate(&it.task)).collect();
        let (permit, reader) = (calls.readers.acquire_arc().await, Arc::clone(&reader));
        let logs = rt::unblock(move || {
            let _permit = permit;
            reader.read_all(locations)
        });
        let logs = logs.await;
        if clock::now() >= until || logs.iter().any(TaskLog::has_update) {
            return Ok(logs);
        }
        rt::sleep_until(until.min(clock::now() + POLL_INTERVAL)).await;
    }
}

struct Reader {
    api: FileApi,
    query: LogQuery,
}

/// The log directory of one process.
struct LogDirectory {
    process: String,
    directory: String,
}

impl Reader {
    /// Reads until the response is full. Tasks that were not reached are omitted.
    fn read_all(&self, locations: Vec<Result<TaskLocation, String>>) -> Vec<TaskLog> {
        let mut remaining_bytes = self.query.bytes_max.min(LOG_BYTES_MAX).into();
        let mut logs = Vec::new();
        for (from, location) in self.query.tasks.iter().zip(locations) {
            if remaining_bytes == 0 {
                break;
            }
            let location = location.map_err(LogState::Missing);
            let log = location.and_then(|it| self.read_task(from, &it, &mut remaining_bytes));
            // The merge skips files that it cannot read.
            let log = match self.api.failure() {
                Some(Failure::Denied(reason)) => Err(LogState::Missing(reason)),
                Some(Failure::Unreachable(reason)) => Err(LogState::Unreachable(reason)),
                None => log,
            };
            logs.push(log.unwrap_or_else(|state| TaskLog::without_parts(&from.task, state)));
        }
        logs
    }

    fn read_task(
        &self,
        from: &TaskPosition,
        task: &TaskLocation,
        remaining_bytes: &mut u64,
    ) -> Result<TaskLog, LogState> {
        let is_over = !task.status.is_active();
        let entries = self
            .api
            .list(&task.directory)
            .map_err(|error| match error.kind() {
                ErrorKind::NotFound if is_over => LogState::Missing(NO_SANDBOX.to_owned()),
                ErrorKind::NotFound => LogState::Absent,
                _ => LogState::Unreachable(format!(
                    "its Mesos agent cannot list the sandbox: {error}"
                )),
            })?;
        let sandbox = Sandbox::find(&task.directory, &entries);
        let directories = self.directories(&from.task, task, &entries, &sandbox)?;
        let merge = Merge {
            options: self.query.options,
            is_snapshot: self.query.one_by_one,
            is_terminal: is_over,
            is_local: false,
            bytes_max: self.query.bytes_max.min(LOG_BYTES_MAX).into(),
        };
        for _ in 0..ATTEMPTS_MAX {
            let snapshot = Snapshot::new(self.api.clone(), sandbox.clone());
            let (mut from, mut left) = (from.clone(), *remaining_bytes);
            let logs = self.open(&directories, &snapshot, &mut from);
            let Merged { parts, is_at_end } = merge.read(&logs, &from, &mut left);
            if parts.is_empty() || snapshot.is_current() {
                *remaining_bytes = left;
                let state = if is_over && is_at_end {
                    LogState::Ended
                } else {
                    LogState::Open
                };
                return Ok(TaskLog {
                    task: from.task,
                    parts,
                    state,
                });
            }
        }
        let reason = "it rotates faster than the Mesos agent serves it; raise the log_size of its RotatePolicy";
        Err(LogState::Unreachable(reason.to_owned()))
    }

    fn open(
        &self,
        directories: &[LogDirectory],
        snapshot: &Arc<Snapshot>,
        from: &mut TaskPosition,
    ) -> Vec<Log> {
        let both = [Output::Stdout, Output::Stderr];
        let outputs = self
            .query
            .output
            .as_ref()
            .map_or(&both[..], std::slice::from_ref);
        let mut logs = Vec::new();
        for (LogDirectory { process, directory }, &output) in directories
            .iter()
            .flat_map(|log_directory| outputs.iter().map(move |output| (log_directory, output)))
        {
            let mut files = RemoteFiles {
                snapshot: Arc::clone(snapshot),
                directory: directory.clone(),
                has_runs: process != paths::CONSOLE,
                stream: stream_name(output),
                resume_offset: 0,
            };
            let mut positions = from.positions.iter_mut();
            let position = positions.find(|it| it.process == *process && it.output == output);
            // An unreadable log must not hide the others.
            if position.is_none_or(|it| files.resume(it).is_ok()) {
                let (process, files) = (process.clone(), Box::new(files));
                logs.push(Log {
                    process,
                    output,
                    files,
                    // Tasks on Mesos have no secrets.
                    mask: None,
                });
            }
        }
        logs
    }

    /// Locates the logs using our executor's launch order, upstream's layout, or else Mesos' own files.
    fn directories(
        &self,
        id: &str,
        task: &TaskLocation,
        entries: &[Entry],
        sandbox: &Sandbox,
    ) -> Result<Vec<LogDirectory>, LogState> {
        let logs = format!("{}/{}", sandbox.path, paths::LOGS);
        let log_directory = |process: String| LogDirectory {
            directory: format!("{logs}/{process}"),
            process,
        };
        let wanted = self.query.process.as_deref();
        if let Some(order) = self.order(task, entries).filter(|order| order.task == id) {
            let names = log_dirs::directories(&order, wanted)
                .map_err(|it| LogState::Missing(it.to_string()))?;
            return Ok(names.into_iter().map(log_directory).collect());
        }
        let listed = self.api.list(&logs).unwrap_or_default().into_iter();
        let mut names: Vec<String> = listed
            .filter(Entry::is_directory)
            .map(|it| it.name)
            .collect();
        if names.is_empty()
            && matches!(
                task.status,
                ScheduleStatus::Assigned | ScheduleStatus::Starting
            )
        {
            return Err(LogState::Absent);
        }
        if let Some(wanted) = wanted {
            names.retain(|name| name == wanted);
            if names.is_empty() && !(task.status.is_active() && self.query.wait_ms > 0) {
                return Err(LogState::Missing(format!(
                    "it has no log for process '{wanted}'"
                )));
            }
        } else if names.is_empty() {
            return Ok(vec![LogDirectory {
                process: paths::CONSOLE.to_owned(),
                directory: task.directory.clone(),
            }]);
        }
        Ok(names.into_iter().map(log_directory).collect())
    }

    fn order(&self, task: &TaskLocation, entries: &[Entry]) -> Option<Order> {
        let entry = entries
            .iter()
            .find(|it| it.name == paths::ORDER && it.is_file())?;
        let file = self.api.open(&task.directory, entry);
        let bytes = file.read_part(0, ORDER_BYTES_MAX);
        Order::decode(&bytes.ok()?).ok()
    }
}
