//! Waits until the instances of a service are running.

use super::failure::Failure;
use super::tasks::{changed_at, ended_ids, has_exited, id_of, is_active};
use super::watch::Watch;
use crate::convert;
use crate::exit::CommandError;
use crate::key::ClusterJob;
use crate::scheduler::Retry;
use crate::session::{Session, instance_of, wire_instances};
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use aurora_thrift::service::{Request, RestartShards};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a restarted task must stay up before it counts as running: a crash loop passes through RUNNING too.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// Number of lost tasks after which an instance counts as failed. A single loss is attributed to the host.
const LOSSES_MAX: usize = 3;

/// Waits until every active instance of a service is running. Instances that are throttled for flapping are started
/// immediately.
///
/// # Errors
///
/// Fails if a task exits, cannot be scheduled, or makes no progress within `timeout`. The job is left unchanged.
pub(crate) fn await_running(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    timeout: Duration,
) -> Result<(), CommandError> {
    let state = "The job is unchanged, and the scheduler keeps trying to run it.";
    let mut watch = Watch::new(session, key, timeout);
    let tasks = watch.poll(session)?;
    let earlier = ended_ids(&tasks);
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
            task.ancestor_id.is_none() || up >= STABLE_AFTER
        };
        let is_up =
            |task: &&ScheduledTask| task.status == Some(ScheduleStatus::Running) && is_stable(task);
        let active = tasks.iter().filter(|task| is_active(task));
        let (up, awaited): (Vec<_>, Vec<_>) = active.partition(is_up);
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
