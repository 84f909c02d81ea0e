//! Reports the state in which the scheduler finds a service after its deploy.

use super::failure::output;
use super::running::await_stable;
use crate::exit::{CommandError, Outcome};
use crate::key::ClusterJob;
use crate::names;
use crate::session::Session;
use crate::task::{id_of, label};
use crate::timeouts;
use crate::wait::{Pace, Waiter};
use aurora_base::clock::Instant;
use aurora_base::terminal::escape_line;
use aurora_model::JobCondition;
use aurora_thrift::api::{JobProblem, JobProblemKind, JobStatus};
use std::time::Duration;

/// Warns about the failures of a service whose tasks are running. Returns its state if it is failing.
///
/// This is not an error, because the cause may just have been fixed, and a daemon may be meant to exit and run again.
///
/// # Errors
///
/// Fails if the tasks cannot be fetched.
pub(crate) fn check(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<Option<String>> {
    use JobProblemKind as K;
    let Ok(status) = names::status(session, key) else {
        return Ok(None);
    };
    for problem in &status.problems {
        let hint = match problem.kind {
            Some(K::Restarted) => "; it may be in a crash loop",
            Some(K::CrashLoop | K::Unreachable | K::RequestsFailing) => "",
            Some(K::Unready | K::Pending) if status.is_failing => "",
            _ => continue,
        };
        let text = describe_problem(session, key, problem, hint)?;
        session
            .ctx
            .warn_block(&format!("{}: {text}", key.job.name()));
    }
    let is_failing = status.is_failing && !has_only_external_problems(&status);
    Ok(status.health.filter(|_| is_failing))
}

/// Whether a service is healthy except for problems that its deployed version did not cause.
fn has_only_external_problems(status: &JobStatus) -> bool {
    use JobProblemKind::{FailsOnHost, NotSpread, Restarted, UpdateFailed};
    let is_harmless = |it: &JobProblem| {
        matches!(
            it.kind,
            Some(FailsOnHost | NotSpread | Restarted | UpdateFailed)
        )
    };
    status.problems.iter().any(is_external)
        && status
            .problems
            .iter()
            .all(|it| is_external(it) || is_harmless(it))
}

fn is_external(problem: &JobProblem) -> bool {
    problem.is_external == Some(true)
}

/// Returns the message of a problem, with the output of its task.
fn describe_problem(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    problem: &JobProblem,
    hint: &str,
) -> Outcome<String> {
    let text = escape_line(problem.message.as_deref().unwrap_or_default()) + hint;
    let Some(id) = &problem.task_id else {
        return Ok(text);
    };
    let tasks = session.all_tasks(key)?;
    let Some(task) = tasks.iter().find(|it| id_of(it) == id) else {
        return Ok(text);
    };
    let output = output(session, key, task, problem.process.as_deref());
    Ok(format!("{}: {text}{output}", label(task)))
}

/// Waits until a service has crashed, but not beyond `deadline`.
pub(crate) fn await_crash(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    deadline: Instant,
) -> Outcome<()> {
    let mut waiter = Waiter::new(session, Pace::Fixed(timeouts::WATCH_POLL_INTERVAL), true);
    while session.ctx.time().now() < deadline
        && !has_problem(&names::status(session, key)?, JobProblemKind::CrashLoop)
    {
        waiter.show(session, &format!("{}: watching", key.job.name()));
        waiter.pause(session);
    }
    Ok(())
}

/// Fails if a service that has passed its watch period no longer works. A service that has restarted gets time to
/// stabilize, because it may only have lost its database connection while the database was deployed.
pub(crate) fn require_working(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    timeout: Duration,
) -> Outcome<()> {
    use JobProblemKind::{CrashLoop, Unready};
    const STATE: &str = "It had passed its own watch, but failed before the deploy ended.";
    let mut status = names::status(session, key)?;
    if has_problem(&status, CrashLoop) {
        await_stable(session, key, timeout, STATE)?;
        status = names::status(session, key)?;
    }
    // The service's readiness check may need a database that has just been deployed.
    let deadline = session.ctx.time().now() + timeouts::READINESS_RECOVERY;
    let mut waiter = Waiter::new(session, Pace::Fixed(timeouts::WATCH_POLL_INTERVAL), true);
    while has_condition(&status, JobCondition::Down)
        && has_problem(&status, Unready)
        && session.ctx.time().now() < deadline
    {
        waiter.show(session, &format!("{}: not ready", key.job.name()));
        waiter.pause(session);
        status = names::status(session, key)?;
    }
    let broken = [
        JobCondition::CrashLoop,
        JobCondition::NeverReady,
        JobCondition::Down,
    ];
    if !broken.iter().any(|it| has_condition(&status, *it)) {
        return Ok(());
    }
    // An unreachable host is not a failure of the new version.
    let Some(problem) = status
        .problems
        .iter()
        .find(|it| matches!(it.kind, Some(CrashLoop | Unready)))
    else {
        return Ok(());
    };
    let text = describe_problem(session, key, problem, "")?;
    Err(CommandError::failure(format!("{key}: {text}\n{STATE}")))
}

/// Fails if requests to the new version of a service are failing. After the watch period, this causes no rollback.
pub(crate) fn require_successful_requests(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<()> {
    let problems = names::status(session, key)?.problems;
    let Some(problem) = problems
        .iter()
        .find(|it| it.kind == Some(JobProblemKind::RequestsFailing) && !is_external(it))
    else {
        return Ok(());
    };
    Err(CommandError::failure(format!(
        "{key}: {}\nIt was deployed, and is not rolled back. \"aurora doctor\" shows the remedy.",
        describe_problem(session, key, problem, "")?
    )))
}

/// Warns if visitors cannot reach a service under its domain. A new domain's certificate can fail during the watch.
pub(crate) fn check_domain(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    let problems = names::status(session, key)?.problems;
    if let Some(problem) = problems
        .iter()
        .find(|it| it.kind == Some(JobProblemKind::Domain))
    {
        let text = describe_problem(session, key, problem, "")?;
        session.ctx.warn(&format!(
            "{}: {text}. \"aurora doctor\" shows the remedy.",
            key.job.name()
        ));
    }
    Ok(())
}

fn has_condition(status: &JobStatus, condition: JobCondition) -> bool {
    status.health.as_deref() == Some(condition.name())
}

fn has_problem(status: &JobStatus, kind: JobProblemKind) -> bool {
    status.problems.iter().any(|it| it.kind == Some(kind))
}

/// Fails unless a service is healthy. Not failing is too little: it may have been stopped, and a process that crashes
/// on every start takes several runs to count as a crash loop.
pub(crate) fn require_healthy(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    let status = names::status(session, key)?;
    if has_condition(&status, JobCondition::Healthy) || has_only_external_problems(&status) {
        return Ok(());
    }
    Err(CommandError::failure(format!(
        "{key} is in state {}. --prune removes jobs only if all services of the deploy are healthy.",
        status.health.unwrap_or_default()
    )))
}
