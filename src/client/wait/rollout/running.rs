//! Waits until the instances of a service are running.

use super::failure::Failure;
use super::watch::Watch;
use crate::convert;
use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::names;
use crate::session::{Session, instance_of, wire_instances};
use crate::task::{ended_ids, expected, has_exited, id_of};
use crate::transport::scheduler::Retry;
use aurora_policy::update::LOSSES_TOLERATED;
use aurora_thrift::api::{JobProblemKind, ScheduleStatus, ScheduledTask};
use aurora_thrift::service::{Request, RestartShards};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Waits until every active instance of a service is running, and has done so for as long as the scheduler requires.
/// Instances that are throttled for flapping are started immediately.
///
/// # Errors
///
/// Fails if a task exits, cannot be scheduled, or makes no progress within `timeout`. Nothing is rolled back.
pub(crate) fn await_running(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    timeout: Duration,
) -> Outcome<()> {
    let state = "The scheduler keeps trying to run the job.";
    await_stable(session, key, timeout, state)
}

/// Like [`await_running`], but appends `state` to any error message.
pub(super) fn await_stable(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    timeout: Duration,
    state: &str,
) -> Outcome<()> {
    let mut watch = Watch::new(session, key, timeout);
    let tasks = watch.poll(session)?;
    let earlier = ended_ids(&tasks);
    // ORDER: warn first, because `skip_penalties` restarts instances, which resets their failures.
    warn_if_failing(session, key, &tasks);
    skip_penalties(session, key, &tasks)?;
    let (start, mut is_settled) = (session.ctx.time().now(), false);
    loop {
        let tasks = watch.poll(session)?;
        if let Some(task) = crashed(&tasks, &earlier) {
            return Err(Failure::of_task(session, key, task).into_error(key, state));
        }
        let is_up = |task: &&ScheduledTask| task.status == Some(ScheduleStatus::Running);
        let (up, awaited): (Vec<_>, Vec<_>) = expected(&tasks).partition(is_up);
        if awaited.is_empty() && is_settled {
            return Ok(());
        }
        let is_late = session.ctx.time().now().since(start) >= timeout;
        is_settled = awaited.is_empty() && (is_late || !is_settling(session, key));
        // `is_settling` is also false if a task has exited since the poll, so poll once more before succeeding.
        if is_settled {
            continue;
        }
        let heading = format!("{}/{} running", up.len(), up.len() + awaited.len());
        if let Some(obstacle) = watch.check(session, &heading, &awaited)? {
            return Err(Failure::of_obstacle(session, key, &obstacle).into_error(key, state));
        }
        watch.pause(session);
    }
}

/// Whether the scheduler has yet to rule out a crash loop, which passes through RUNNING too.
fn is_settling(session: &mut Session<'_, '_>, key: &ClusterJob) -> bool {
    names::status(session, key).is_ok_and(|status| status.is_settling == Some(true))
}

/// Explains why the wait may take longer, if the scheduler reports a failed task.
fn warn_if_failing(session: &mut Session<'_, '_>, key: &ClusterJob, tasks: &[ScheduledTask]) {
    if !tasks.iter().any(has_exited) {
        return;
    }
    let Ok(status) = names::status(session, key) else {
        return;
    };
    let has_failed = |id: &str| tasks.iter().any(|it| id_of(it) == id && has_exited(it));
    let problems = status.problems.into_iter();
    let mut problems = problems.filter(|it| it.kind != Some(JobProblemKind::UpdateFailed));
    let problem = problems.find(|it| it.task_id.as_deref().is_some_and(has_failed));
    if let Some(message) = problem.and_then(|it| it.message) {
        let name = key.job.name();
        session.ctx.warn(&format!(
            "{name} has been failing, and must now stay up: {message}"
        ));
    }
}

/// Returns a task that shows that the service does not stay up, ignoring the `earlier` tasks.
fn crashed<'t>(
    tasks: &'t [ScheduledTask],
    earlier: &BTreeSet<String>,
) -> Option<&'t ScheduledTask> {
    let mut losses: BTreeMap<Option<u32>, u32> = BTreeMap::new();
    let mut exited = tasks
        .iter()
        .filter(|it| has_exited(it) && !earlier.contains(id_of(it)));
    exited.find(|task| {
        let count = losses.entry(instance_of(task)).or_default();
        *count += 1;
        // KILLED counts as a loss and not as a crash, because a host that shuts down kills its tasks.
        let is_loss = matches!(
            task.status,
            Some(ScheduleStatus::Killed | ScheduleStatus::Lost)
        );
        !is_loss || *count > LOSSES_TOLERATED
    })
}

/// Restarts throttled instances, because the cause may have been fixed and a penalty can last minutes.
fn skip_penalties(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    tasks: &[ScheduledTask],
) -> Outcome<()> {
    let throttled = tasks
        .iter()
        .filter(|it| it.status == Some(ScheduleStatus::Throttled));
    let instances: BTreeSet<u32> = throttled.filter_map(instance_of).collect();
    if instances.is_empty() {
        return Ok(());
    }
    let request = Request::RestartShards(Box::new(RestartShards {
        job: Some(convert::job_key(&key.job)),
        shard_ids: wire_instances(&instances),
    }));
    // If the scheduler rejects it, the wait only takes longer.
    session
        .call(&key.cluster, &request, Retry::ById)
        .map(|_| ())
}
