//! Waits until the instances of a service are running.

use super::failure::Failure;
use super::watch::Watch;
use crate::convert;
use crate::exit::CommandError;
use crate::key::ClusterJob;
use crate::names;
use crate::session::{Session, instance_of, wire_instances};
use crate::task::{changed_at, ended_ids, expected, has_exited, id_of};
use crate::transport::scheduler::Retry;
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use aurora_thrift::service::{Request, RestartShards};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a restarted task must stay up before it counts as running: a crash loop passes through RUNNING too.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// Upper bound of that time for a service that has been failing.
const STABLE_AFTER_MAX: Duration = Duration::from_secs(60);
/// Number of lost tasks after which an instance counts as failed. A single loss is attributed to the host.
const LOSSES_MAX: usize = 3;

/// Waits until every active instance of a service is running. Instances that are throttled for flapping are started
/// immediately.
///
/// # Errors
///
/// Fails if a task exits, cannot be scheduled, or makes no progress within `timeout`. Nothing is rolled back.
pub(crate) fn await_running(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    timeout: Duration,
) -> Result<(), CommandError> {
    let state = "Nothing was rolled back, and the scheduler keeps trying to run the job.";
    let mut watch = Watch::new(session, key, timeout);
    let tasks = watch.poll(session)?;
    let earlier = ended_ids(&tasks);
    // ORDER: a restart resets the failures of an instance.
    let stable_after = stable_after(session, key, &tasks)
        .min(timeout)
        .max(STABLE_AFTER);
    skip_penalties(session, key, &tasks)?;
    loop {
        let tasks = watch.poll(session)?;
        if let Some(task) = crashed(&tasks, &earlier) {
            return Err(Failure::of_task(session, key, task).into_error(key, state));
        }
        let time = session.ctx.time();
        let is_stable = |task: &ScheduledTask| {
            let up_ms = u64::try_from(time.wall().as_ms() - changed_at(task)).unwrap_or(0);
            // The local observation bounds the wait if the clocks differ.
            let up = Duration::from_millis(up_ms).max(watch.age(time.now(), task));
            task.ancestor_id.is_none() || up >= stable_after
        };
        let is_up =
            |task: &&ScheduledTask| task.status == Some(ScheduleStatus::Running) && is_stable(task);
        let (up, awaited): (Vec<_>, Vec<_>) = expected(&tasks).partition(is_up);
        if awaited.is_empty() {
            return Ok(());
        }
        let heading = format!("{}/{} running", up.len(), up.len() + awaited.len());
        if let Some(obstacle) = watch.check(session, &heading, &awaited)? {
            return Err(Failure::of_obstacle(session, key, &obstacle).into_error(key, state));
        }
        watch.pause(session);
    }
}

/// Returns how long an instance must stay up to clearly outlast the failed task that the scheduler reports, if any.
fn stable_after(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    tasks: &[ScheduledTask],
) -> Duration {
    let has_failed = tasks.iter().any(has_exited);
    let status = has_failed
        .then(|| names::status(session, key).ok())
        .flatten();
    let found = status
        .iter()
        .flat_map(|it| &it.problems)
        .find_map(|problem| {
            let id = problem.task_id.as_deref()?;
            let task = tasks.iter().find(|it| id_of(it) == id && has_exited(it))?;
            Some((task, problem.message.as_deref()?))
        });
    let Some((task, message)) = found else {
        return Duration::ZERO;
    };
    let name = key.job.name();
    session.ctx.warn(&format!(
        "{name} has been failing, and must now stay up: {message}"
    ));
    let mut events = task.task_events.iter();
    let started = events.find(|it| it.status == Some(ScheduleStatus::Running));
    let ran_ms = started.map_or(0, |it| changed_at(task) - it.timestamp);
    Duration::from_millis(ran_ms.unsigned_abs().saturating_mul(2)).min(STABLE_AFTER_MAX)
}

/// Returns a task that shows that the service does not stay up, ignoring the `earlier` tasks.
fn crashed<'t>(
    tasks: &'t [ScheduledTask],
    earlier: &BTreeSet<String>,
) -> Option<&'t ScheduledTask> {
    let mut losses: BTreeMap<Option<u32>, usize> = BTreeMap::new();
    let mut exited = tasks
        .iter()
        .filter(|it| has_exited(it) && !earlier.contains(id_of(it)));
    exited.find(|task| {
        let count = losses.entry(instance_of(task)).or_default();
        *count += 1;
        task.status != Some(ScheduleStatus::Lost) || *count >= LOSSES_MAX
    })
}

/// Restarts throttled instances, because the cause may have been fixed and a penalty can last minutes.
fn skip_penalties(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    tasks: &[ScheduledTask],
) -> Result<(), CommandError> {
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
