//! Explains a failure: what happened to the task, and the tail of its output.

use super::advice;
use super::watch::Obstacle;
use crate::exit::{CommandError, Exit};
use crate::key::ClusterJob;
use crate::session::{Session, instance_of};
use crate::task::{host_of, id_of, label, message_of, runtime_of};
use aurora_base::format;
use aurora_base::terminal::escape_line;
use aurora_protocol::log_details::LogOptions;
use aurora_protocol::task_calls::{
    LOG_BYTES_MAX, LogQuery, LogStart, LogState, Output, TaskCall, TaskPosition, TaskResponse,
};
use aurora_thrift::api::JobUpdateFailureCause::{
    CrashLoop, FailedRequests, InstanceDown, NotReady, TaskExited, Unplaceable,
};
use aurora_thrift::api::{
    JobUpdateEvent, JobUpdateFailureCause, ListSecrets, ListSecretsResult, ScheduleStatus,
    ScheduledTask,
};
use aurora_thrift::service::Request;
use std::collections::BTreeMap;
use std::time::Duration;

/// Number of lines shown per process.
const TAIL_LINES: u32 = 15;
/// Maximum number of characters shown per line.
const LINE_CHARS_MAX: usize = 500;
/// Maximum number of requests per tail. Each returns part of one run of each process.
const READS_MAX: usize = 32;
/// How common databases and connection pools report an exhausted limit, in lowercase.
const LIMIT_PHRASES: [&str; 7] = [
    "connection limit",
    "connection slots",
    "max number of clients",
    "max_client_conn",
    "max_user_connections",
    "too many clients",
    "too many connections",
];

/// The tail of one output stream of a process.
#[derive(Default)]
pub(super) struct Tail {
    bytes: Vec<u8>,
    /// Zero-based number of the last run that was read.
    pub(super) run: u32,
}

/// The cause of a failed rollout.
pub(super) struct Failure {
    exit: Exit,
    /// One-sentence description, with escaped newlines.
    pub(super) cause: String,
    /// The tail of the task's output, with a newline before each line.
    output: String,
}

impl Failure {
    pub(super) fn new(cause: impl AsRef<str>) -> Self {
        Self {
            exit: Exit::CommandFailure,
            cause: escape_line(cause.as_ref()),
            output: String::new(),
        }
    }

    /// Describes a terminal task.
    pub(super) fn of_task(
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
        task: &ScheduledTask,
    ) -> Self {
        let what = match task.status {
            Some(ScheduleStatus::Finished) => "exited, but a service must keep running",
            Some(ScheduleStatus::Killed) => "was killed",
            Some(ScheduleStatus::Lost) => "was lost",
            _ => "failed",
        };
        let detail = message_of(task).map(|it| format!(": {it}"));
        let process = task
            .task_events
            .last()
            .and_then(|it| it.failed_process.as_deref());
        let cause = format!("{} {what}{}", label(task), detail.unwrap_or_default());
        let output = output(session, key, task, process);
        Self::new(cause).explained(session, key, task, TaskExited, output)
    }

    /// Adds the output of the task at fault, and a remedy.
    fn explained(
        mut self,
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
        task: &ScheduledTask,
        kind: JobUpdateFailureCause,
        output: String,
    ) -> Self {
        let mut given = Vec::new();
        if let Some(runtime) = runtime_of(task) {
            given.extend(runtime.env.keys().map(String::as_str));
            given.extend(
                runtime
                    .secrets
                    .iter()
                    .filter_map(|it| it.variable.as_deref()),
            );
        }
        let remedy = advice::for_task(task, kind, &self.cause, &output);
        let remedy = remedy.map(|it| prefer_secret_remedy(session, key, it, &output, &given));
        self.output = output;
        self.output.extend(remedy.map(|it| format!("\n{it}")));
        self
    }

    /// Describes a task of a batch job that is still running after `timeout`.
    pub(super) fn of_long_run(
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
        task: &ScheduledTask,
        timeout: Duration,
    ) -> Self {
        let remedy = format!(
            "\nIf it only needs longer, deploy again with a higher --timeout. If it is meant to keep running, run \
             \"aurora remove {key}\" and write Service instead of Job."
        );
        let timeout = format::duration(timeout);
        Self {
            exit: Exit::Timeout,
            output: output(session, key, task, None) + &remedy,
            ..Self::new(format!("{} has not finished after {timeout}", label(task)))
        }
    }

    /// Describes the failure that the scheduler recorded in an event of an update, if any.
    pub(super) fn of_event(
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
        event: &JobUpdateEvent,
        tasks: &[ScheduledTask],
    ) -> Option<Self> {
        let failure = event.failure.as_ref()?;
        let task = tasks
            .iter()
            .find(|it| Some(id_of(it)) == failure.task_id.as_deref());
        let mut found = Self::new(event.message.as_ref()?);
        if matches!(failure.cause, Some(InstanceDown | NotReady)) {
            found.exit = Exit::Timeout;
        }
        Some(match (failure.cause, task) {
            (Some(TaskExited), Some(task)) => Self::of_task(session, key, task),
            (Some(kind @ (CrashLoop | FailedRequests | InstanceDown | NotReady)), Some(task)) => {
                let output = output(session, key, task, None);
                found.explained(session, key, task, kind, output)
            }
            _ => found,
        })
    }

    /// Describes a task that will not start.
    pub(super) fn of_obstacle(
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
        obstacle: &Obstacle,
    ) -> Self {
        match obstacle {
            Obstacle::Unplaceable(task, reason) => Self::new(format!(
                "{} does not fit on any host: {reason}",
                label(task)
            ))
            .explained(session, key, task, Unplaceable, String::new()),
            Obstacle::TimedOut(task, timeout, reason) => {
                let status = task.status.map_or("", ScheduleStatus::name);
                let detail = reason.as_deref().or(message_of(task));
                let detail = detail.map(|it| format!(": {it}")).unwrap_or_default();
                let (task_name, timeout) = (label(task), format::duration(*timeout));
                let output = output(session, key, task, None);
                Self {
                    exit: Exit::Timeout,
                    ..Self::new(format!(
                        "{task_name} is not ready after {timeout}; it is {status}{detail}"
                    ))
                }
                .explained(session, key, task, NotReady, output)
            }
        }
    }

    /// Whether the task's output reports that a server accepts no more connections.
    pub(super) fn mentions_connection_limit(&self) -> bool {
        let output = self.output.to_lowercase();
        LIMIT_PHRASES.iter().any(|it| output.contains(it))
    }

    /// Converts the failure into an error. `state` describes the state in which the job was left.
    pub(super) fn into_error(self, key: &ClusterJob, state: &str) -> CommandError {
        let message = format!("{key}: {}{}\n{state}", self.cause, self.output);
        CommandError::new(self.exit, message.trim_end())
    }
}

/// Returns `remedy`, unless it suggests a variable and `output` names a secret that is not among the `given` variables.
pub(super) fn prefer_secret_remedy(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    remedy: &str,
    output: &str,
    given: &[&str],
) -> String {
    if !advice::suggests_variable(remedy) {
        return remedy.to_owned();
    }
    let request = Request::ListSecrets(Box::new(ListSecrets {
        role: Some(key.job.role().to_owned()),
        environment: Some(key.job.environment().to_owned()),
    }));
    // The general remedy still applies if the user may not list secrets.
    let found: Option<ListSecretsResult> =
        session.query(&key.cluster, &request).unwrap_or_default();
    let secrets = found.unwrap_or_default().secrets.into_iter();
    let names = Vec::from_iter(secrets.filter_map(|it| it.key?.name));
    advice::for_unused_secret(output, given, &names).unwrap_or_else(|| remedy.to_owned())
}

/// Formats the tail of each process's stderr, or of its stdout if stderr is empty. Uses the `culprit` process if it has
/// output, otherwise all processes.
pub(crate) fn output(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    task: &ScheduledTask,
    culprit: Option<&str>,
) -> String {
    if host_of(task).is_none() {
        return String::new();
    }
    for process in culprit.map(Some).into_iter().chain([None]) {
        let mut quotes = BTreeMap::new();
        for (stream, name) in [(Output::Stderr, "stderr"), (Output::Stdout, "stdout")] {
            let tails = match read_tails(session, key, task, stream, process) {
                Ok(tails) => tails,
                // A process that logs to the console has no log of its own.
                Err(_) if process.is_some() || !quotes.is_empty() => break,
                Err(reason) => {
                    return format!("\nIts logs are not available: {}", escape_line(&reason));
                }
            };
            for (process, tail) in tails.into_iter().filter(|(_, it)| !it.bytes.is_empty()) {
                let heading = format!(
                    "\nLast lines of {name} of process {}:",
                    escape_line(&process)
                );
                quotes
                    .entry(process)
                    .or_insert(heading + &quoted(&tail.bytes));
            }
        }
        if !quotes.is_empty() {
            let text = String::from_iter(quotes.into_values());
            let instance = instance_of(task).unwrap_or_default();
            return format!("{text}\nFull logs: aurora logs --history {key}/{instance}");
        }
    }
    String::new()
}

/// Reads the tail of one output stream of `process`, or of every process that has run.
pub(super) fn read_tails(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    task: &ScheduledTask,
    stream: Output,
    process: Option<&str>,
) -> Result<BTreeMap<String, Tail>, String> {
    let mut tails: BTreeMap<String, Tail> = BTreeMap::new();
    let mut from = TaskPosition {
        task: id_of(task).to_owned(),
        positions: Vec::new(),
        begin: LogStart {
            last_lines: Some(TAIL_LINES),
            since_ms: None,
        },
    };
    for _ in 0..READS_MAX {
        let call = TaskCall::Logs(LogQuery {
            tasks: vec![from.clone()],
            process: process.map(str::to_owned),
            output: Some(stream),
            one_by_one: true,
            wait_ms: 0,
            bytes_max: LOG_BYTES_MAX,
            options: LogOptions::QUOTED,
        });
        let log = match session.call_tasks(&key.cluster, &call) {
            Ok(TaskResponse::Logs(mut logs)) => logs.pop(),
            Ok(TaskResponse::Unreachable(reason) | TaskResponse::Rejected(reason)) => {
                return Err(reason);
            }
            Ok(
                TaskResponse::Command(_)
                | TaskResponse::FoundV2(_)
                | TaskResponse::Found(_)
                | TaskResponse::Inspected(_)
                | TaskResponse::Observed(_),
            ) => None,
            Err(error) => return Err(error.message),
        };
        let Some(log) = log else { break };
        if let LogState::Unreachable(reason) | LogState::Missing(reason) = log.state {
            return Err(reason);
        }
        let has_bytes = log.parts.iter().any(|part| !part.bytes.is_empty());
        for part in log.parts {
            let tail = tails.entry(part.end.process.clone()).or_default();
            tail.bytes.extend(part.bytes);
            tail.run = part.end.run;
            from.positions.retain(|it| it.process != part.end.process);
            from.positions.push(part.end);
        }
        if !has_bytes || log.state == LogState::Ended {
            break;
        }
    }
    Ok(tails)
}

/// Marks the last lines as quoted, so that a job cannot imitate the client's messages. Control characters are
/// escaped when the error is printed.
fn quoted(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let lines: Vec<&str> = text.lines().collect();
    let first = lines.len().saturating_sub(TAIL_LINES as usize);
    let quote = |line: &&str| format!("\n{}", quote(line));
    lines[first..].iter().map(quote).collect()
}

pub(super) fn quote(line: &str) -> String {
    format!("  | {}", format::shorten(line, LINE_CHARS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_limited_in_lines_and_width() {
        let lines = (0..40).map(|n| format!("line {n}\n")).collect::<String>();
        let text = quoted(format!("{lines}{}", "é".repeat(2_000)).as_bytes());
        let shown: Vec<&str> = text.lines().skip(1).collect();
        assert_eq!((shown.len(), shown[0]), (15, "  | line 26"));
        assert_eq!(shown[14], format!("  | {}...", "é".repeat(LINE_CHARS_MAX)));
    }
}
