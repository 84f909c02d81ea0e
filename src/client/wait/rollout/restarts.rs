//! Reports the state in which the scheduler finds a service after its deploy.

use super::failure::{Failure, output};
use crate::exit::{CommandError, Exit};
use crate::key::ClusterJob;
use crate::names;
use crate::session::Session;
use crate::task::{changed_at, has_exited, id_of, label};
use aurora_model::JobCondition;
use aurora_thrift::api::{JobProblemKind, ScheduleStatus, TaskConfig};
use serde_json::Value;
use std::time::Duration;

/// Maximum time to wait for the first restart.
const WAIT_MAX: Duration = Duration::from_secs(11);
/// Added to `min_duration`: time for a process to start, crash and start again, and for the agent to report it.
const WAIT_MARGIN: Duration = Duration::from_secs(3);

/// Warns about the failures of a service whose tasks are running. Returns its state if it is failing.
///
/// This is not an error, because the cause may just have been fixed, and a daemon may be meant to exit and run again.
///
/// # Errors
///
/// Fails if a task exits while it is being observed.
pub(crate) fn check(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    config: &TaskConfig,
) -> Result<Option<String>, CommandError> {
    use JobProblemKind as K;
    if let Some(delay) = restart_delay(config) {
        await_first_restart(session, key, config, delay)?;
    }
    let Ok(status) = names::status(session, key) else {
        return Ok(None);
    };
    for problem in &status.problems {
        let hint = match problem.kind {
            Some(K::Restarted) => "; it may be in a crash loop",
            Some(K::CrashLoop | K::Unreachable) => "",
            Some(K::Unready | K::Pending) if status.is_failing => "",
            _ => continue,
        };
        let mut text = problem.message.clone().unwrap_or_default() + hint;
        if let Some(id) = &problem.task_id {
            let tasks = session.tasks(key, &[], None, Exit::Api)?;
            if let Some(task) = tasks.iter().find(|it| id_of(it) == id) {
                let output = output(session, key, task, problem.process.as_deref());
                text = format!("{}: {text}{output}", label(task));
            }
        }
        session.ctx.warn(&format!("{}: {text}", key.job.name()));
    }
    Ok(status.health.filter(|_| status.is_failing))
}

/// Fails unless a service is healthy. Not failing is too little: it may have been stopped, and a process that crashes
/// on every start takes several runs to count as a crash loop.
pub(crate) fn require_healthy(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Result<(), CommandError> {
    let status = names::status(session, key)?;
    if status.health.as_deref() == Some(JobCondition::Healthy.name()) {
        return Ok(());
    }
    Err(CommandError::failure(format!(
        "{key} is in state {}. --prune removes jobs only if all services of the deploy are healthy.",
        status.health.unwrap_or_default()
    )))
}

/// Waits until the executor would have restarted a process of the oldest task that exits immediately.
fn await_first_restart(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    config: &TaskConfig,
    delay: Duration,
) -> Result<(), CommandError> {
    let running = session.tasks(key, &[ScheduleStatus::Running], None, Exit::Api)?;
    let Some(task) = running.iter().min_by_key(|it| changed_at(it)) else {
        return Ok(());
    };
    let time = session.ctx.time();
    let uptime_ms = u64::try_from(time.wall().as_ms() - changed_at(task));
    let uptime = Duration::from_millis(uptime_ms.unwrap_or(0));
    // A task with an exposed port has already passed its readiness check.
    let is_exposed = config.runtime.iter().any(|it| !it.expose.is_empty());
    let first_restart = delay.saturating_add(WAIT_MARGIN);
    if is_exposed || first_restart > WAIT_MAX || uptime >= first_restart {
        return Ok(());
    }
    time.sleep(first_restart.saturating_sub(uptime));
    let tasks = session.tasks(key, &[], None, Exit::Api)?;
    let mut same = tasks.iter().filter(|it| id_of(it) == id_of(task));
    let Some(ended) = same.find(|it| has_exited(it)) else {
        return Ok(());
    };
    let state = "The job has this configuration, and the scheduler keeps trying to run it.";
    Err(Failure::of_task(session, key, ended).into_error(key, state))
}

/// Returns the shortest `min_duration` of the processes that the executor restarts, if any.
fn restart_delay(config: &TaskConfig) -> Option<Duration> {
    let data = config.executor_config.as_ref()?.data.as_deref()?;
    let data: Value = serde_json::from_str(data).ok()?;
    let processes = data["task"]["processes"].as_array()?.iter();
    let is_restarted = |it: &&Value| {
        let is_retried = it["max_failures"].as_u64().is_some_and(|count| count != 1);
        it["final"] != true && (it["daemon"] == true || is_retried)
    };
    let delays = processes.filter(is_restarted);
    let secs = delays.filter_map(|it| it["min_duration"].as_u64()).min();
    secs.map(Duration::from_secs)
}
