//! Starts and lists temporary tasks. They run under a generated job key.

use super::convert;
use super::exit::{CommandError, Outcome};
use super::key::ClusterJob;
use super::session::Session;
use super::task::{config_of, host_of, is_active, message_of};
use super::transport::scheduler::Retry;
use crate::timeouts;
use aurora_base::clock::{Instant, Timestamp};
use aurora_base::format;
use aurora_model::TaskKind;
use aurora_thrift::api::{
    ACTIVE_STATES, JobConfiguration, ScheduleStatus, ScheduledTask, StartBuild, StartRun,
    TemporaryJobResult,
};
use aurora_thrift::service::Request;
use serde_json::{Value, json};
use std::cmp::Reverse;

/// One task of a build or a run.
#[derive(Clone, Debug)]
pub(crate) struct TemporaryTask {
    /// The generated key.
    pub key: ClusterJob,
    pub kind: String,
    pub host: String,
    state: ScheduleStatus,
    began: Timestamp,
    user: Option<String>,
}

impl TemporaryTask {
    /// Returns `None` for a task that has the key of `job` itself.
    pub(crate) fn new(job: &ClusterJob, task: &ScheduledTask) -> Option<Self> {
        let (kind, first) = (task.temporary_kind.clone()?, task.task_events.first()?);
        let key = convert::model_key(config_of(task)?.job.as_ref()?);
        let (cluster, job) = (job.cluster.clone(), key.filter(|it| *it != job.job)?);
        Some(Self {
            key: ClusterJob { cluster, job },
            kind,
            host: host_of(task).unwrap_or("-").to_owned(),
            state: task.status?,
            began: Timestamp(first.timestamp),
            user: first.actor.clone(),
        })
    }

    /// Returns the builds and runs of a job: the active ones, then the latest.
    pub(crate) fn among(job: &ClusterJob, tasks: &[ScheduledTask]) -> Vec<Self> {
        let mut found: Vec<_> = tasks.iter().filter_map(|it| Self::new(job, it)).collect();
        found.sort_by_key(|it| Reverse((it.is_active(), it.began)));
        found
    }

    pub(crate) fn is_active(&self) -> bool {
        ACTIVE_STATES.contains(&self.state)
    }

    /// Describes the task without its kind: `RUNNING on host1, started 5s ago by jane`.
    pub(crate) fn summary(&self, now: Timestamp) -> String {
        // The task of `aurora run` ends as KILLED even if its command succeeded, so that state would mislead.
        let has_ended = self.state == ScheduleStatus::Killed
            && Some(self.kind.as_str()) == TaskKind::Run.label();
        let (state, host, age) = (
            if has_ended {
                "ended"
            } else {
                self.state.name()
            },
            &self.host,
            format::duration(now.since(self.began)),
        );
        let user = self.user.as_ref().map(|it| format!(" by {it}"));
        format!(
            "{state} on {host}, started {age} ago{}",
            user.unwrap_or_default()
        )
    }

    pub(crate) fn json(&self) -> Value {
        json!({
            "kind": self.kind,
            "state": self.state.name(),
            "host": self.host,
            "began": self.began.as_ms(),
            "user": self.user,
            "key": self.key.to_string(),
        })
    }
}

/// Lists the builds and runs of one job, with the commands that show their output. Returns `None` if there are none.
pub(crate) fn listing(tasks: &[TemporaryTask], now: Timestamp) -> Option<Vec<String>> {
    let mut lines = vec![format!("Builds and runs ({}):", tasks.len())];
    for task in tasks {
        let (kind, summary, key) = (&task.kind, task.summary(now), &task.key);
        lines.push(format!("\t{kind}: {summary}; see 'aurora logs {key}'"));
    }
    (!tasks.is_empty()).then_some(lines)
}

/// Tells the scheduler that this client still waits for a build.
pub(crate) struct Heartbeat {
    request: Request,
    due: Instant,
}

impl Heartbeat {
    pub(crate) fn send_if_due(&mut self, session: &mut Session<'_, '_>, cluster: &str) {
        let now = session.ctx.time().now();
        if now >= self.due && session.call(cluster, &self.request, Retry::Always).is_ok() {
            self.due = now + timeouts::BUILD_HEARTBEAT_INTERVAL;
        }
    }
}

/// Starts the build of a job whose files are uploaded. The returned job has one assigned task for each host that can
/// run the job, and so may have none.
pub(crate) fn start_build(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    config: &JobConfiguration,
) -> Outcome<(ClusterJob, Heartbeat)> {
    let request = |awaited| {
        Request::StartBuild(Box::new(StartBuild {
            description: Some(config.clone()),
            awaited,
        }))
    };
    let (builder, result) = start(
        session,
        key,
        &request(None),
        &format!("Failed to start the build of {key}:"),
    )?;
    Ok((
        builder,
        Heartbeat {
            request: request(result.job),
            due: session.ctx.time().now(),
        },
    ))
}

/// Starts a task that waits for a command.
pub(crate) fn start_run(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instance: Option<u32>,
) -> Outcome<ClusterJob> {
    let request = Request::StartRun(Box::new(StartRun {
        job: Some(convert::job_key(&key.job)),
        instance: instance.map(u32::cast_signed),
    }));
    start(session, key, &request, "Failed to start a temporary task:").map(|(job, _)| job)
}

pub(crate) fn start(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    request: &Request,
    heading: &str,
) -> Outcome<(ClusterJob, TemporaryJobResult)> {
    let cluster = key.cluster.clone();
    let result = session.call_ok(&cluster, request, Retry::ById, heading)?;
    let result = result
        .and_then(|it| TemporaryJobResult::try_from(it).ok())
        .unwrap_or_default();
    let unnamed = || CommandError::unknown("The scheduler's response has no job key");
    let job = result
        .job
        .as_ref()
        .and_then(convert::model_key)
        .ok_or_else(unnamed)?;
    Ok((ClusterJob { cluster, job }, result))
}

/// Waits for a task to end, and prints its progress. Returns the reason if its end is not `expected`.
pub(crate) fn follow(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    expected: ScheduleStatus,
) -> Outcome<Option<String>> {
    let mut shown = String::new();
    loop {
        let task = session.all_tasks(key)?.pop().unwrap_or_default();
        let message = aurora_base::terminal::escape_line(message_of(&task).unwrap_or_default());
        if task.status != Some(expected) && !is_active(&task) {
            return Ok(Some(message));
        }
        let is_progress = matches!(
            task.status,
            Some(ScheduleStatus::Starting | ScheduleStatus::Finished)
        );
        if is_progress && message != shown && !message.is_empty() {
            session.ctx.print(&message);
            shown = message;
        }
        if task.status == Some(expected) {
            return Ok(None);
        }
        session.ctx.time().sleep(timeouts::TEMPORARY_POLL_INTERVAL);
    }
}
