//! Runs a job's `Build` on its hosts before anything changes, and streams the output.
//!
//! The scheduler also builds before an update stops a task, but only a client can build all jobs of a file first.

use super::failure::{self, Failure, quote};
use super::watch::Watch;
use crate::exit::{CommandError, Outcome};
use crate::key::ClusterJob;
use crate::session::Session;
use crate::task::{host_of, id_of, is_active, job_runtime, message_of, was_skipped, wire_runtime};
use crate::temporary;
use crate::timeouts;
use aurora_base::terminal::escape_line;
use aurora_protocol::log_details::LogOptions;
use aurora_protocol::task_calls::{
    LOG_BYTES_MAX, LogQuery, LogStart, TaskCall, TaskPosition, TaskResponse,
};
use aurora_thrift::api::{JobConfiguration, ScheduleStatus, ScheduledTask};
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) fn has_build(config: &JobConfiguration) -> bool {
    job_runtime(config).has_build()
}

pub(crate) fn step_count(config: &JobConfiguration) -> usize {
    job_runtime(config).build_steps.len()
}

/// Returns the remedy for a job's build, which has failed in `task`.
fn remedy(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    config: &JobConfiguration,
    task: &ScheduledTask,
) -> Option<String> {
    let output = failure::output(session, key, task, None);
    let general = super::advice::for_build(config, &output)?;
    let variables = wire_runtime(config)?.builds().flat_map(|it| it.env.keys());
    let given = Vec::from_iter(variables.map(String::as_str));
    Some(failure::prefer_secret_remedy(
        session, key, general, &output, &given,
    ))
}

/// Waits until every available host that may run the job has its build, if it has one. The inputs must be uploaded.
/// Returns whether any host had to build or receive something.
///
/// # Errors
///
/// Fails if the build fails or is interrupted on any host, or a host reports no progress within `timeout`.
pub(crate) fn provide(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    config: &JobConfiguration,
    timeout: Duration,
) -> Outcome<bool> {
    if !has_build(config) {
        return Ok(false);
    }
    let has_steps = step_count(config) > 0;
    let (builder, mut heartbeat) = temporary::start_build(session, key, config)?;
    let mut watch = Watch::new(session, &builder, timeout.max(timeouts::ROLLOUT));
    let mut output = BuildOutput::default();
    loop {
        let tasks = watch.poll(session)?;
        // ORDER: after the poll, so that the output of a terminal task is complete.
        for task in &tasks {
            heartbeat.send_if_due(session, &key.cluster);
            while output.print(session, key, task, tasks.len() > 1) && !is_active(task) {}
        }
        let (active, ended): (Vec<_>, Vec<_>) = tasks.iter().partition(|it| is_active(it));
        // With build steps, a lost host is no failure: another one takes over, and the lost one gets the result later.
        let is_replaced = has_steps
            && (!active.is_empty()
                || ended
                    .iter()
                    .any(|it| it.status == Some(ScheduleStatus::Finished)));
        let has_failed = |task: &&ScheduledTask| match task.status {
            Some(ScheduleStatus::Finished) => false,
            Some(ScheduleStatus::Lost) if is_replaced => false,
            _ => !was_skipped(task),
        };
        let failed = ended.into_iter().filter(has_failed);
        let causes = failed.filter_map(|it| {
            let kill = it
                .task_events
                .iter()
                .find(|it| it.status == Some(ScheduleStatus::Killing));
            let message = kill.and_then(|it| it.message.as_deref()).or(message_of(it));
            Some(format!(
                "on {}: {}",
                host_of(it)?,
                escape_line(message.unwrap_or("Build interrupted."))
            ))
        });
        let mut causes = Vec::from_iter(causes);
        if !causes.is_empty() {
            if let Some(task) = tasks
                .iter()
                .find(|it| it.status == Some(ScheduleStatus::Failed))
            {
                causes.extend(remedy(session, key, config, task));
            }
            let message = format!("{key}: {}", causes.join("\n"));
            return Err(CommandError::failure(message));
        }
        if active.is_empty() {
            return Ok(output.0.values().any(|(printed, _)| *printed > 0));
        }
        if let Some(obstacle) = watch.check_silently(session, &active) {
            return Err(Failure::of_obstacle(session, &builder, &obstacle).into_error(key, ""));
        }
        watch.pause(session);
    }
}

/// The number of printed events and the log position of each task.
#[derive(Default)]
struct BuildOutput(BTreeMap<String, (usize, TaskPosition)>);

impl BuildOutput {
    /// Prints the new progress reports and lines of a task. Returns whether there were lines.
    fn print(
        &mut self,
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
        task: &ScheduledTask,
        names_host: bool,
    ) -> bool {
        let Some(host) = host_of(task) else {
            return false;
        };
        let start = |id: &String| {
            (
                0,
                TaskPosition {
                    task: id.clone(),
                    positions: Vec::new(),
                    begin: LogStart::default(),
                },
            )
        };
        let (printed, from) = self
            .0
            .entry(id_of(task).to_owned())
            .or_insert_with_key(start);
        let messages = task.task_events.iter().filter_map(|it| match it.status? {
            ScheduleStatus::Lost if !was_skipped(task) => it.message.as_deref(),
            ScheduleStatus::Starting => it.message.as_deref(),
            ScheduleStatus::Partitioned => {
                Some("The host is unreachable. If this command keeps waiting, repeat it to skip the host.")
            }
            _ => None,
        });
        for message in messages.skip(*printed) {
            session
                .ctx
                .info(&format!("{} on {host}: {message}", key.job.name()));
            *printed += 1;
        }
        let call = TaskCall::Logs(LogQuery {
            tasks: vec![from.clone()],
            process: None,
            output: None,
            one_by_one: false,
            wait_ms: 0,
            bytes_max: LOG_BYTES_MAX,
            options: LogOptions::QUOTED,
        });
        // The next poll retries. Only the state of the task decides the outcome.
        let Ok(TaskResponse::Logs(logs)) = session.call_tasks(&key.cluster, &call) else {
            return false;
        };
        let prefix = if names_host { host } else { "" };
        let mut has_lines = false;
        for part in logs.into_iter().flat_map(|it| it.parts) {
            for line in String::from_utf8_lossy(&part.bytes).lines() {
                // A progress bar overwrites its line.
                let line = line.rsplit('\r').next().unwrap_or_default();
                session.ctx.print_error(&format!("{prefix}{}", quote(line)));
                has_lines = true;
            }
            from.positions
                .retain(|it| (&it.process, it.output) != (&part.end.process, part.end.output));
            from.positions.push(part.end);
        }
        has_lines
    }
}
