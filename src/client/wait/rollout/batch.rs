//! Runs a batch job and waits until it has succeeded.

use super::failure::Failure;
use super::watch::{Obstacle, Watch};
use crate::convert;
use crate::exit::Outcome;
use crate::hooks::HookedCall;
use crate::key::ClusterJob;
use crate::render::name_instances;
use crate::session::{Session, instance_of, wire_instances};
use crate::task::{
    changed_at, config_of, ended_ids, has_exited, id_of, is_active, newest, runtime_of,
};
use crate::transport::scheduler::{Retry, expect_ok};
use aurora_policy::lifecycle::ends_in_presumed_loss;
use aurora_thrift::api::{
    Deployment, JobConfiguration, ResponseCode, ScheduleStatus, ScheduledTask,
};
use aurora_thrift::convert::schedule_status;
use aurora_thrift::service::{CreateJob, KillTasks, Request};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::time::Duration;

/// Minimum number of attempts to wait for per instance. The scheduler retries lost tasks indefinitely, and failed ones
/// too if `max_task_failures` is -1.
const ATTEMPTS_MIN: usize = 3;

/// Creates a batch job and waits until all instances have finished.
///
/// # Errors
///
/// See [`attach`]. Also fails if the scheduler rejects the job.
pub(crate) fn run(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    config: &JobConfiguration,
    deployment: Deployment,
    timeout: Duration,
) -> Outcome<()> {
    let mut watch = Watch::new(session, key, timeout);
    let earlier = ended_ids(&watch.poll(session)?);
    let mut request = Request::CreateJob(Box::new(CreateJob {
        deployment: Some(deployment),
        description: Some(config.clone()),
    }));
    let hooked = HookedCall {
        method: "create_job",
        values: json!({}),
    };
    let response = session.call_hooked(&key.cluster, &mut request, Retry::ById, &hooked)?;
    if response.response_code != Some(ResponseCode::Ok) {
        let heading = format!("{key} cannot be run:");
        expect_ok(session.ctx, response, &heading)?;
    }
    // A hook may have changed the number of instances.
    let submitted = match &request {
        Request::CreateJob(create) => create.description.as_ref(),
        _ => None,
    };
    let count = u32::try_from(submitted.unwrap_or(config).instance_count).unwrap_or(0);
    await_finished(session, key, watch, count, &earlier, timeout)
}

/// Waits until the active run of a batch job with `count` instances has finished. `seen` is a snapshot of the job's
/// tasks taken while the run was active.
///
/// # Errors
///
/// Fails if an instance fails, cannot be scheduled, does not start within `timeout`, or serves a port for longer than
/// that. Instances that are not running are then killed, unless they wait for an unreachable host.
pub(crate) fn attach(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    count: u32,
    seen: &[ScheduledTask],
    timeout: Duration,
) -> Outcome<()> {
    let mut earlier = ended_ids(seen);
    // The scheduler may still take the result of the lost attempts that a task replaces.
    let by_id = BTreeMap::from_iter(seen.iter().map(|it| (id_of(it), it)));
    let lost_ancestor = |task: &&ScheduledTask| {
        let ancestor = by_id.get(task.ancestor_id.as_deref()?).copied();
        ancestor.filter(|it| is_presumed_lost(it))
    };
    for task in newest(seen).into_values() {
        for attempt in successors(Some(task), lost_ancestor) {
            earlier.remove(id_of(attempt));
        }
    }
    let watch = Watch::new(session, key, timeout);
    await_finished(session, key, watch, count, &earlier, timeout)
}

/// Describes those of `instances` that terminated unsuccessfully, if any.
///
/// # Errors
///
/// Fails if the tasks cannot be fetched.
pub(crate) fn describe_failure(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instances: &BTreeSet<u32>,
) -> Outcome<Option<String>> {
    let tasks = session.all_tasks(key)?;
    let mut failed = newest(&tasks);
    failed.retain(|instance, task| {
        let is_finished = task.status == Some(ScheduleStatus::Finished);
        instances.contains(instance) && !is_active(task) && !is_finished
    });
    let Some(first) = failed.values().next() else {
        return Ok(None);
    };
    let summary = format!(
        "The job failed: {} did not finish successfully.",
        name_instances(&failed.keys().copied().collect())
    );
    let failure = Failure::of_task(session, key, first);
    Ok(Some(failure.into_error(key, &summary).message))
}

/// Waits for a run to finish, ignoring the `earlier` tasks of previous runs.
fn await_finished(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    mut watch: Watch<'_>,
    count: u32,
    earlier: &BTreeSet<String>,
    timeout: Duration,
) -> Outcome<()> {
    loop {
        let mut tasks = watch.poll(session)?;
        tasks.retain(|task| !earlier.contains(id_of(task)));
        let current = newest(&tasks);
        let awaited: Vec<_> = current
            .values()
            .copied()
            .filter(|it| is_active(it))
            .collect();
        let now = session.ctx.time().now();
        let overdue = awaited
            .iter()
            .find(|task| runs_like_a_server(task) && watch.age(now, task) >= timeout);
        let mut culprit = None;
        let failure = if let Some(task) = failed(&tasks) {
            culprit = instance_of(task);
            Failure::of_task(session, key, task)
        } else if let Some(instance) = (0..count).find(|it| !current.contains_key(it)) {
            Failure::new(format!("instance {instance} was killed before it started"))
        } else if awaited.is_empty() {
            return Ok(());
        } else if let Some(task) = overdue {
            Failure::of_long_run(session, key, task, timeout)
        } else {
            let heading = format!(
                "{}/{} finished",
                current.len() - awaited.len(),
                current.len()
            );
            let Some(obstacle) = watch.check(session, &heading, &awaited)? else {
                watch.pause(session);
                continue;
            };
            let (Obstacle::Unplaceable(task, _) | Obstacle::TimedOut(task, ..)) = &obstacle;
            culprit = instance_of(task);
            Failure::of_obstacle(session, key, &obstacle)
        };
        // Without its task, the scheduler could not take the result of such a run, and the next deploy would repeat it.
        let (cut_off, reachable): (Vec<_>, Vec<_>) =
            awaited.into_iter().partition(|it| is_cut_off(it, &tasks));
        let mut state = cancel(session, key, &reachable, culprit, &failure.cause)?;
        if !cut_off.is_empty() {
            let instances = name_instances(&cut_off.into_iter().filter_map(instance_of).collect());
            let advice = format!(
                "The run starts again if that host has lost it, or another has room. Deploy again to wait for it, or \
                 cancel it with 'aurora job killall {key}'."
            );
            state = format!("{state} May still run on an unreachable host: {instances}. {advice}")
                .trim_start()
                .to_owned();
        }
        return Err(failure.into_error(key, &state));
    }
}

/// Whether a task is on an unreachable host, or waits to replace one that is.
fn is_cut_off(task: &ScheduledTask, tasks: &[ScheduledTask]) -> bool {
    use ScheduleStatus::{Partitioned, Pending};
    let ancestor = tasks
        .iter()
        .find(|it| task.ancestor_id.as_deref() == Some(id_of(it)));
    task.status == Some(Partitioned)
        || task.status == Some(Pending) && ancestor.is_some_and(is_presumed_lost)
}

fn is_presumed_lost(task: &ScheduledTask) -> bool {
    let states = task.task_events.iter().filter_map(|it| it.status);
    ends_in_presumed_loss(states.map(schedule_status))
}

/// Whether a task was probably meant as a service. Any other, such as a migration, may run for as long as it needs.
fn runs_like_a_server(task: &ScheduledTask) -> bool {
    let runtime = runtime_of(task);
    task.status == Some(ScheduleStatus::Running)
        && runtime.is_some_and(|it| !it.expose.is_empty() && it.timeout_secs == 0)
}

/// Returns the last terminal task of an instance that has failed permanently or too often.
fn failed(tasks: &[ScheduledTask]) -> Option<&ScheduledTask> {
    newest(tasks).into_iter().find_map(|(instance, task)| {
        if !is_active(task) {
            return (task.status != Some(ScheduleStatus::Finished)).then_some(task);
        }
        task.ancestor_id.as_ref()?;
        let is_attempt = |it: &&ScheduledTask| instance_of(it) == Some(instance) && has_exited(it);
        let attempts: Vec<_> = tasks.iter().filter(is_attempt).collect();
        let allowed = config_of(task).and_then(|it| usize::try_from(it.max_task_failures).ok());
        let is_spent = attempts.len() >= allowed.unwrap_or(0).max(ATTEMPTS_MIN);
        attempts
            .into_iter()
            .max_by_key(|it| changed_at(it))
            .filter(|_| is_spent)
    })
}

/// Kills the `culprit` and all instances that are not running. Returns a description of the job's state.
fn cancel(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    active: &[&ScheduledTask],
    culprit: Option<u32>,
    cause: &str,
) -> Outcome<String> {
    let (mut killed, mut running) = (BTreeSet::new(), BTreeSet::new());
    for task in active {
        let instance = instance_of(task);
        // Interrupting work such as a migration could do more harm than letting it finish.
        if task.status == Some(ScheduleStatus::Running) && instance != culprit {
            running.extend(instance);
        } else {
            killed.extend(instance);
        }
    }
    let mut state = Vec::new();
    if !killed.is_empty() {
        let request = Request::KillTasks(Box::new(KillTasks {
            job: Some(convert::job_key(&key.job)),
            instances: wire_instances(&killed),
            message: Some(cause.to_owned()),
        }));
        let heading = format!("{key}: {cause}\nIts run cannot be cancelled:");
        session.call_ok(&key.cluster, &request, Retry::Always, &heading)?;
        state.push(format!("Cancelled {}.", name_instances(&killed)));
    }
    if !running.is_empty() {
        state.push(format!("Still running: {}.", name_instances(&running)));
    }
    Ok(state.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::ScheduleStatus::{Assigned, Killing, Lost, Partitioned, Pending, Running};
    use aurora_model::TaskEvent;
    use aurora_testkit::tasks::task;
    use aurora_thrift::convert::scheduled_task_to_wire;

    #[test]
    fn replacement_is_kept_if_the_scheduler_can_take_the_result_of_its_ancestor() {
        for (states, expected) in [
            (&[Running, Partitioned, Lost][..], true),
            (&[Assigned, Lost], true),
            (&[Running, Lost], false),
            (&[Running, Killing, Partitioned, Lost], false),
        ] {
            let mut lost = (*task(0, Lost, 0, |_| {})).clone();
            let events = states
                .iter()
                .map(|it| TaskEvent::new(Default::default(), *it));
            lost.events = events.collect();
            let mut next = scheduled_task_to_wire(&task(0, Pending, 0, |_| {}));
            next.ancestor_id = Some(lost.id.to_string());
            let found = is_cut_off(&next, &[scheduled_task_to_wire(&lost)]);
            assert_eq!(found, expected, "{states:?}");
        }
    }
}
