//! Updates a service and waits until it is running.

use super::failure::Failure;
pub(crate) use super::running::await_running;
use super::watch::Watch;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::plan::request::{Update, numbers};
use crate::plan::updates::{
    instructions_of, paused, settings_of, status_of, submit, update_details,
};
use crate::render::name_instances;
use crate::session::{Session, instance_of};
use crate::task::{
    changed_at, has_exited, instances_of, is_active, is_exclusive, is_pending, label, newest,
};
use crate::transport::scheduler::{Retry, expect_ok};
use aurora_base::terminal::escape_line;
use aurora_thrift::api::{
    JobUpdateAction, JobUpdateDetails, JobUpdateEvent, JobUpdateFailure, JobUpdateFailureCause,
    JobUpdateKey, JobUpdateStatus, ResponseCode, ScheduleStatus, ScheduledTask,
};
use aurora_thrift::service::{AbortJobUpdate, Request, RollbackJobUpdate};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum length of a cause stored in the update's history. The scheduler accepts 1,024 characters.
const MESSAGE_CHARS_MAX: usize = 900;

/// How far a successful update has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reached {
    /// The new version has the traffic, and is still being watched.
    Serving,
    End,
}

/// Starts an update. Returns its key, or `None` if the job needed no change. Unless its settings say otherwise, the
/// update is guarded and `timeout` is its progress deadline.
///
/// # Errors
///
/// Fails if the scheduler rejects the update.
pub(crate) fn start(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    mut update: Update,
    message: Option<&str>,
    timeout: Duration,
) -> Outcome<Option<JobUpdateKey>> {
    let settings = update.request.settings.get_or_insert_default();
    settings.guarded.get_or_insert(true);
    let secs = i32::try_from(timeout.as_secs()).unwrap_or(i32::MAX);
    settings.progress_deadline_secs.get_or_insert(secs);
    Ok(submit(session, key, update, message, None)?.0)
}

/// Waits for an update to finish, including any rollback.
///
/// An update has no progress deadline if `update start` began it. This client then rolls it
/// back if a task cannot be scheduled or makes no progress within `timeout`.
///
/// # Errors
///
/// Fails if the update did not roll forward or is paused. The message includes the cause and the task's last output.
pub(crate) fn await_update(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    update: &JobUpdateKey,
    timeout: Duration,
) -> Outcome<()> {
    follow(session, key, update, Reached::End, timeout)?.map(|_| ())
}

/// Like [`await_update`], but returns as soon as a switch only has its watch left.
pub(crate) fn await_serving(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    update: &JobUpdateKey,
    timeout: Duration,
) -> Outcome<Reached> {
    follow(session, key, update, Reached::Serving, timeout)?
}

/// Waits until an update has rolled back.
pub(crate) fn await_rollback(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    update: &JobUpdateKey,
    timeout: Duration,
) -> Outcome<()> {
    let end = follow(session, key, update, Reached::End, timeout)?;
    let details = update_details(session, &key.cluster, update.clone())?;
    if details.as_ref().and_then(status_of) == Some(JobUpdateStatus::RolledBack) {
        return Ok(());
    }
    end.and(Err(CommandError::failure("its update had already passed")))
}

/// Waits until an update has reached `goal` or has finished. The inner error is the failure of a finished update.
pub(crate) fn follow(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    update: &JobUpdateKey,
    goal: Reached,
    timeout: Duration,
) -> Outcome<Outcome<Reached>> {
    use JobUpdateStatus as S;
    let mut watch = Watch::new(session, key, timeout);
    // Why this client stopped the update, and why it stopped the rollback.
    let (mut failure, mut rollback_failure) = (None, None);
    let mut pulsed_at = session.ctx.time().now();
    loop {
        let details = update_details(session, &key.cluster, update.clone())?;
        let details = details.ok_or_else(|| CommandError::parameter("Job update not found."))?;
        if goal == Reached::Serving && details.is_serving == Some(true) {
            return Ok(Ok(goal));
        }
        let tasks = watch.poll(session)?;
        let status = status_of(&details).ok_or_else(|| CommandError::missing("state"))?;
        let now = session.ctx.time().now();
        match status {
            S::RolledForward => {
                let last = details.update_events.last();
                if let Some(notice) = last.and_then(|it| it.message.as_ref()) {
                    session.ctx.info(&format!("{}: {notice}", key.job.name()));
                }
                return Ok(Ok(Reached::End));
            }
            S::RolledBack | S::Aborted | S::Error | S::Failed => {
                let failure = failure.unwrap_or_else(|| cause(session, key, &details, &tasks));
                let state = final_state(&details, &tasks, rollback_failure);
                let state = last_probe(&details, &watch).unwrap_or_default()
                    + &failed_requests(&details)
                    + &state
                    + batch_size_hint(&details, &failure)
                    + traffic_hint(&details);
                return Ok(Err(failure.into_error(key, &state)));
            }
            S::RollForwardPaused | S::RollBackPaused => return Err(paused(key)),
            S::RollForwardAwaitingPulse | S::RollBackAwaitingPulse => {
                if now.since(pulsed_at) >= timeout {
                    return Err(without_pulse(key));
                }
                watch.check(session, "waiting for a pulse", &[])?;
            }
            S::RollingForward | S::RollingBack => {
                pulsed_at = now;
                let is_forward = status == S::RollingForward;
                let (heading, awaited) = awaited(&details, &tasks, is_forward);
                let obstacle = watch.check(session, &heading, &awaited)?;
                // The scheduler fails a stuck update only if it has a deadline. Otherwise the client must stop it.
                if let Some(obstacle) = obstacle
                    && !has_deadline(&details)
                {
                    let found = Failure::of_obstacle(session, key, &obstacle);
                    let rolls_back =
                        is_forward && settings_of(&details).is_none_or(|it| it.rollback_on_failure);
                    stop(session, key, update, rolls_back, &found.cause)?;
                    if is_forward {
                        failure = Some(found);
                    } else {
                        rollback_failure = Some(found.cause);
                    }
                }
            }
        }
        watch.pause(session);
    }
}

/// Explains why an update failed or was stopped: the cause, the task's last output and, if `is_latest` is set, the
/// state in which it left the job. Returns `None` for other updates, or if the tasks cannot be fetched.
pub(crate) fn explain(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    details: &JobUpdateDetails,
    is_latest: bool,
) -> Option<String> {
    use JobUpdateStatus::{Aborted, Error, Failed, RolledBack, RollingBack};
    let status = status_of(details)?;
    if !matches!(status, Aborted | Error | Failed | RolledBack | RollingBack) {
        return None;
    }
    let tasks = session.all_tasks(key).ok()?;
    let state = is_latest.then(|| final_state(details, &tasks, None));
    let failure = cause(session, key, details, &tasks);
    Some(failure.into_error(key, &state.unwrap_or_default()).message)
}

/// Returns a line with the last probe of the task that has missed the update's deadline.
fn last_probe(details: &JobUpdateDetails, watch: &Watch<'_>) -> Option<String> {
    let mut events = details.update_events.iter();
    let failure = events.find_map(|it| it.failure.as_ref())?;
    let probe = watch.last_probe(failure.task_id.as_deref()?)?;
    let is_late = failure.cause == Some(JobUpdateFailureCause::NotReady);
    is_late.then(|| format!("Last probe: {}\n", escape_line(probe)))
}

/// Returns lines with examples of the failed requests that caused the update to fail.
fn failed_requests(details: &JobUpdateDetails) -> String {
    let mut text = String::new();
    for failed in details.failed_requests.iter().flat_map(|it| &it.examples) {
        let request = escape_line(failed.request.as_deref().unwrap_or_default());
        text += &format!("Failed request: {request} ({})\n", failed.result());
    }
    text
}

fn traffic_hint(details: &JobUpdateDetails) -> &'static str {
    let mut failures = details
        .update_events
        .iter()
        .filter_map(|it| it.failure.as_ref());
    if !failures.any(|it| it.cause == Some(JobUpdateFailureCause::FailedRequests)) {
        return "";
    }
    "\nIf the cause was outside the new version, deploy again. To deploy it whatever its requests do, set \
     UpdateConfig(watch_traffic=False)."
}

fn without_pulse(key: &ClusterJob) -> CommandError {
    let message = format!(
        "{key}: its update is still waiting for a pulse, which pulse_interval_secs requires. \
         Send one, or run \"aurora update abort {key}\"."
    );
    CommandError::new(Exit::Timeout, message)
}

/// Names `batch_size` if the tasks of a switch may have failed because several replacements ran at once.
fn batch_size_hint(details: &JobUpdateDetails, failure: &Failure) -> &'static str {
    use JobUpdateFailureCause::{CrashLoop, FailedRequests, NotReady, TaskExited};
    let instructions = instructions_of(details);
    let initial = instructions.iter().flat_map(|it| &it.initial_state);
    let overlapping = initial.filter(|group| !group.task.as_ref().is_some_and(is_exclusive));
    let replaced = numbers(overlapping.flat_map(|group| &group.instances)).len();
    let is_batched =
        settings_of(details).is_some_and(|it| it.switch == Some(true) && it.update_group_size > 1);
    let mut causes = details
        .update_events
        .iter()
        .filter_map(|it| it.failure.as_ref()?.cause);
    let may_be_limit = match causes.next() {
        Some(NotReady) => true,
        // Without such requests, the probe has failed.
        Some(FailedRequests) => details.failed_requests.is_some(),
        // A program that crashes prints the reason, so give the hint only if that is a connection limit.
        Some(CrashLoop | TaskExited) => failure.mentions_connection_limit(),
        _ => false,
    };
    if replaced < 2 || !is_batched || !may_be_limit {
        return "";
    }
    "\nThe new tasks ran beside the old ones. If that exhausted a limit, such as the connections of a database, set \
     UpdateConfig(batch_size=1)."
}

fn has_deadline(details: &JobUpdateDetails) -> bool {
    settings_of(details)
        .is_some_and(|it| it.guarded == Some(true) || it.progress_deadline_secs.is_some())
}

/// Returns a summary of the update's progress, and the tasks that it is waiting for.
fn awaited<'t>(
    details: &JobUpdateDetails,
    tasks: &'t [ScheduledTask],
    is_forward: bool,
) -> (String, Vec<&'t ScheduledTask>) {
    let (mut heading, working) = progress(details, is_forward);
    let mut active = newest(tasks);
    active.retain(|_, task| is_active(task));
    // The old task may have changed later than its replacement, for example by moving off a failed host.
    let is_starting_beside = |task: &&ScheduledTask| {
        task.is_secondary.is_some()
            && matches!(
                task.status,
                Some(ScheduleStatus::Assigned | ScheduleStatus::Starting)
            )
    };
    active.extend(newest(tasks.iter().filter(is_starting_beside)));
    if working.is_empty() && settings_of(details).is_some_and(|it| it.guarded == Some(true)) {
        heading.push_str(", waiting for the other instances to be ready");
        active.retain(|_, task| task.status != Some(ScheduleStatus::Running));
        return (heading, active.into_values().collect());
    }
    active.retain(|instance, _| working.contains(instance));
    let awaited: Vec<_> = active.into_values().collect();
    // The rollback of a switch has no watch.
    if is_forward || settings_of(details).is_none_or(|it| it.switch != Some(true)) {
        heading.extend(running_note(details, &awaited));
    }
    (heading, awaited)
}

/// Explains why an update is waiting although all `awaited` tasks are running.
fn running_note(details: &JobUpdateDetails, awaited: &[&ScheduledTask]) -> Option<String> {
    let is_running = |task: &&ScheduledTask| task.status == Some(ScheduleStatus::Running);
    if awaited.is_empty() || !awaited.iter().all(is_running) {
        return None;
    }
    let settings = settings_of(details)?;
    let state = details.update.as_ref()?.summary.as_ref()?.state.as_ref()?;
    if !settings.sla_aware
        && awaited
            .iter()
            .all(|it| changed_at(it) < state.created_timestamp_ms)
    {
        return Some(", waiting to replace the old task".to_owned());
    }
    let secs = settings.min_wait_in_instance_running_ms / 1_000;
    let sla = if settings.sla_aware {
        " and the SLA policy"
    } else if settings.switch == Some(true) {
        " and the reports of all hosts"
    } else {
        ""
    };
    (secs > 0 || settings.sla_aware).then(|| format!(", waiting for watch_secs={secs}{sla}"))
}

/// Returns a summary of the update's progress, and the instances that it is working on.
fn progress(details: &JobUpdateDetails, is_forward: bool) -> (String, BTreeSet<u32>) {
    let events = details.instance_events.iter();
    let last: BTreeMap<u32, JobUpdateAction> = events
        .filter_map(|it| Some((u32::try_from(it.instance_id).ok()?, it.action?)))
        .collect();
    let with = |wanted| -> BTreeSet<u32> {
        let found = last.iter().filter(|(_, action)| **action == wanted);
        found.map(|(instance, _)| *instance).collect()
    };
    if !is_forward {
        let working = with(JobUpdateAction::InstanceRollingBack);
        return ("rolling back".to_owned(), working);
    }
    let instructions = instructions_of(details).into_iter();
    let groups = instructions.flat_map(|it| it.initial_state.iter().chain(&it.desired_state));
    let total = numbers(groups.flat_map(|group| &group.instances)).len();
    let done = with(JobUpdateAction::InstanceUpdated).len();
    let working = with(JobUpdateAction::InstanceUpdating);
    (format!("{done}/{total} done"), working)
}

/// Rolls back or aborts an update.
pub(crate) fn stop(
    session: &mut Session<'_, '_>,
    job: &ClusterJob,
    update: &JobUpdateKey,
    rolls_back: bool,
    cause: &str,
) -> Outcome<()> {
    let key = Some(update.clone());
    let message = Some(cause.chars().take(MESSAGE_CHARS_MAX).collect());
    let request = if rolls_back {
        Request::RollbackJobUpdate(Box::new(RollbackJobUpdate { key, message }))
    } else {
        Request::AbortJobUpdate(Box::new(AbortJobUpdate { key, message }))
    };
    let response = session.call(&job.cluster, &request, Retry::Always)?;
    // The update has finished in the meantime, as the next poll will show.
    if response.response_code == Some(ResponseCode::InvalidRequest) {
        return Ok(());
    }
    let heading = format!("{job}: {cause}\nThe update cannot be stopped:");
    expect_ok(session.ctx, response, &heading).map(|_| ())
}

/// Determines the cause of a failed update that this client did not stop.
fn cause(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    details: &JobUpdateDetails,
    tasks: &[ScheduledTask],
) -> Failure {
    use JobUpdateStatus::{Aborted, Error, Failed, RollingBack};
    let mut events = details.update_events.iter();
    let end = events.find(|it| matches!(it.status, Some(Aborted | Error | Failed | RollingBack)));
    if let Some(failure) = end.and_then(|event| Failure::of_event(session, key, event, tasks)) {
        return failure;
    }
    if end.is_none_or(|it| it.user.is_none())
        && let Some(task) = failed_task(details, tasks, JobUpdateAction::InstanceUpdateFailed)
    {
        return Failure::of_task(session, key, task);
    }
    cause_without_task(key, end)
}

fn cause_without_task(key: &ClusterJob, end: Option<&JobUpdateEvent>) -> Failure {
    let (user, message) = end.map_or((None, None), |it| (it.user.as_ref(), it.message.as_ref()));
    if let Some(failure) = end.and_then(|event| event.failure.as_ref()) {
        return Failure::new(format!(
            "instance {} failed, and the scheduler hides the cause from this client; run 'aurora update info {key}' on \
             the host of a running scheduler",
            failure.instance_id
        ));
    }
    let user = user.map(|it| format!(" by {it}")).unwrap_or_default();
    let message = message.map(|it| format!(": {it}")).unwrap_or_default();
    Failure::new(format!("the update was stopped{user}{message}"))
}

/// Returns the task whose exit led to the last instance event with this action.
fn failed_task<'t>(
    details: &JobUpdateDetails,
    tasks: &'t [ScheduledTask],
    action: JobUpdateAction,
) -> Option<&'t ScheduledTask> {
    let mut events = details.instance_events.iter();
    let event = events.rfind(|event| event.action == Some(action))?;
    let is_candidate = |task: &&ScheduledTask| {
        instance_of(task) == u32::try_from(event.instance_id).ok()
            && has_exited(task)
            && changed_at(task) <= event.timestamp_ms
    };
    tasks
        .iter()
        .filter(is_candidate)
        .max_by_key(|it| changed_at(it))
}

/// Describes the state in which a failed update left the job.
fn final_state(
    details: &JobUpdateDetails,
    tasks: &[ScheduledTask],
    rollback_failure: Option<String>,
) -> String {
    let crashed = failed_task(details, tasks, JobUpdateAction::InstanceRollbackFailed);
    let crashed = crashed.map(|task| format!("{} exited", label(task)));
    let events = details.update_events.iter();
    let recorded = events.skip_while(|it| it.status != Some(JobUpdateStatus::RollingBack));
    let recorded = recorded.skip(1).find(|it| it.failure.is_some());
    let is_exit = |it: &JobUpdateFailure| it.cause == Some(JobUpdateFailureCause::TaskExited);
    let recorded = recorded.filter(|it| !it.failure.as_ref().is_some_and(is_exit));
    let recorded = recorded.and_then(|it| it.message.as_deref().map(escape_line));
    let is_rolled_back = status_of(details) == Some(JobUpdateStatus::RolledBack);
    let pending = instances_of(tasks.iter().filter(|it| is_pending(it)));
    match rollback_failure.or(recorded).or(crashed) {
        _ if is_rolled_back && !tasks.iter().any(is_active) => {
            "The update was rolled back: the job has no instances, as before.".to_owned()
        }
        _ if is_rolled_back && !pending.is_empty() => format!(
            "The update was rolled back. Once a host is available, {} will start with the previous configuration.",
            name_instances(&pending)
        ),
        _ if is_rolled_back => "The update was rolled back.".to_owned(),
        Some(cause) => format!("The rollback failed too: {cause}"),
        None => {
            "The update was not rolled back: instances may have either configuration.".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::api::{AssignedTask, JobInstanceUpdateEvent, TaskEvent};

    #[test]
    fn rescheduled_old_task_does_not_hide_its_replacement() {
        let task = |status, timestamp, is_secondary| ScheduledTask {
            assigned_task: Some(AssignedTask::default()),
            status: Some(status),
            task_events: vec![TaskEvent {
                timestamp,
                ..TaskEvent::default()
            }],
            is_secondary,
            ..ScheduledTask::default()
        };
        let tasks = [
            task(ScheduleStatus::Assigned, 1, Some(true)),
            task(ScheduleStatus::Running, 2, None),
        ];
        let mut details = JobUpdateDetails::default();
        details.instance_events.push(JobInstanceUpdateEvent {
            action: Some(JobUpdateAction::InstanceUpdating),
            ..JobInstanceUpdateEvent::default()
        });
        assert_eq!(awaited(&details, &tasks, true).1, [&tasks[0]]);
    }

    #[test]
    fn failure_with_a_hidden_cause_is_not_called_a_stop() {
        let (key, mut event) = (
            "local/www/prod/web".parse().unwrap(),
            JobUpdateEvent::default(),
        );
        assert_eq!(
            cause_without_task(&key, Some(&event)).cause,
            "the update was stopped"
        );
        event.failure.get_or_insert_default().instance_id = 2;
        let cause = cause_without_task(&key, Some(&event)).cause;
        assert!(
            cause.starts_with("instance 2 failed") && cause.contains("aurora update info"),
            "{cause}"
        );
    }
}
