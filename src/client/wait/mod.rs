//! Polls the scheduler until a goal is reached.

pub(crate) mod pending;
pub(crate) mod ports;
pub(crate) mod progress;
pub(crate) mod rollout;

use super::exit::{CommandError, Exit, Outcome};
use super::key::ClusterJob;
use super::session::{Session, instance_of};
use super::task::{id_of, newest, stop_timeout, was_skipped};
use super::wait::pending::reasons;
use super::wait::progress::Progress;
use crate::task::is_pending;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_base::format;
use aurora_base::terminal::escape_line;
use aurora_thrift::api::{
    JobProblemKind, LIVE_STATES, ScheduleStatus, ScheduledTask, TERMINAL_STATES,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval is the time since the last change divided by this, so that short waits finish promptly.
const IDLE_DIVISOR: u32 = 20;
/// The interval is at least this multiple of the time that a poll takes, which is long for large jobs.
const COST_FACTOR: u32 = 5;

/// The intervals between polls.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Pace {
    /// Short after a change, and longer while nothing happens.
    Adaptive,
    /// Doubling, as in upstream's client.
    Backoff,
    Fixed(Duration),
}

/// The timing and the status line of one wait.
pub(crate) struct Waiter {
    pace: Pace,
    /// Whether the status is logged by default if there is no terminal.
    is_logged: bool,
    progress: Option<Progress>,
    started_at: Instant,
    polled_at: Instant,
    changed_at: Instant,
    delay: Duration,
    host_check_due: Instant,
    /// The message about an unreachable host, and the time since which there has been one.
    host_problem: Option<(String, Instant)>,
}

impl Waiter {
    pub(crate) fn new(session: &Session<'_, '_>, pace: Pace, is_logged: bool) -> Self {
        let now = session.ctx.time().now();
        Self {
            pace,
            is_logged,
            progress: None,
            started_at: now,
            polled_at: now,
            changed_at: now,
            delay: Duration::ZERO,
            host_check_due: now,
            host_problem: None,
        }
    }

    /// Calls `goal` until it returns a value or fails.
    pub(crate) fn until<T>(
        mut self,
        session: &mut Session<'_, '_>,
        mut goal: impl FnMut(&mut Session<'_, '_>, &mut Self) -> Outcome<Option<T>>,
    ) -> Outcome<T> {
        loop {
            if let Some(result) = goal(session, &mut self)? {
                return Ok(result);
            }
            self.pause(session);
        }
    }

    /// Sleeps until the next poll is due.
    pub(crate) fn pause(&mut self, session: &Session<'_, '_>) {
        let time = session.ctx.time();
        let now = time.now();
        self.delay = match self.pace {
            Pace::Adaptive => {
                let idle = now.since(self.changed_at) / IDLE_DIVISOR;
                let cost = now.since(self.polled_at) * COST_FACTOR;
                idle.max(cost)
                    .clamp(timeouts::ADAPTIVE_POLL_MIN, timeouts::ADAPTIVE_POLL_MAX)
            }
            Pace::Backoff => timeouts::TASK_POLL_BACKOFF.double(self.delay),
            Pace::Fixed(interval) => interval,
        };
        time.sleep(self.delay);
        self.polled_at = time.now();
    }

    /// Records that a poll has found a change.
    pub(crate) fn note_change(&mut self, now: Instant) {
        self.changed_at = now;
    }

    pub(crate) fn show(&mut self, session: &mut Session<'_, '_>, text: &str) {
        let new = || Progress::new(session.ctx, self.is_logged);
        self.progress
            .get_or_insert_with(new)
            .show(session.ctx, text);
    }

    pub(crate) fn is_showing(&self) -> bool {
        self.progress.is_some()
    }

    /// Removes the status line, so that other output can be printed.
    pub(crate) fn clear(&mut self) {
        self.progress = None;
    }

    /// Returns a recent result of [`unreachable_hosts`], with the time for which this wait has seen one.
    fn host_problem(&mut self, session: &mut Session<'_, '_>, key: &ClusterJob) -> Option<String> {
        let now = session.ctx.time().now();
        if now >= self.host_check_due {
            self.host_check_due = now + timeouts::HOST_CHECK_INTERVAL;
            let since = self.host_problem.as_ref().map_or(now, |(_, since)| *since);
            self.host_problem = unreachable_hosts(session, key).map(|message| (message, since));
        }
        let (message, since) = self.host_problem.as_ref()?;
        // Round the time down, because without a terminal each change of the text prints a new line.
        let waited = Duration::from_secs(
            now.since(*since).as_secs() / timeouts::HOST_REMINDER_SECS
                * timeouts::HOST_REMINDER_SECS,
        );
        if waited.is_zero() {
            return Some(message.clone());
        }
        Some(format!("{message}; waited {}", format::duration(waited)))
    }

    /// Returns why tasks of a job are not running yet: an unreachable host, or else a pending reason.
    pub(crate) fn delay_reason(
        &mut self,
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
    ) -> Option<String> {
        if self.elapsed(session) < timeouts::PENDING_REASON_DELAY {
            return None;
        }
        let problem = self.host_problem(session, key);
        problem.or_else(|| reasons(session, key).ok()?.into_values().next())
    }

    fn elapsed(&self, session: &Session<'_, '_>) -> Duration {
        session.ctx.time().now().since(self.started_at)
    }
}

/// The state to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TargetState {
    /// Running or already terminal.
    Running,
    Terminal,
}

impl TargetState {
    fn is_reached(self, status: ScheduleStatus) -> bool {
        TERMINAL_STATES.contains(&status)
            || (self == Self::Running && LIVE_STATES.contains(&status))
    }
}

/// Whether agents reject the role by default: root, and the packages' scheduler user.
pub(crate) fn has_privileged_role(key: &ClusterJob) -> bool {
    ["root", "aurora"].contains(&key.job.role())
}

/// Waits until the given instances, or all, have reached `goal`. Instances without a task count as done. Returns the
/// instances that have not reached it when `limit`, extended by their `stop_timeout_secs`, expires.
///
/// # Errors
///
/// Fails if there is no response, the query is rejected (status 10), or no available host accepts the role.
pub(crate) fn wait(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instances: Option<&BTreeSet<u32>>,
    goal: TargetState,
    limit: Option<Duration>,
) -> Outcome<BTreeSet<u32>> {
    let mut rejected_since = None;
    Waiter::new(session, Pace::Backoff, limit.is_none()).until(session, |session, waiter| {
        let tasks = session.tasks(key, &[], instances)?;
        let (states, waited) = (newest_states(&tasks), waiter.elapsed(session));
        let late = states
            .iter()
            .filter(|(_, status)| !goal.is_reached(**status));
        let late: BTreeSet<u32> = late.map(|(instance, _)| *instance).collect();
        if late.is_empty() || limit.is_some_and(|it| waited >= it + stop_timeout(&tasks)) {
            return Ok(Some(late));
        }
        let is_waiting = |it| matches!(it, &ScheduleStatus::Pending | &ScheduleStatus::Throttled);
        // Agents reject a privileged role by default, so such a job may stay pending forever. `first_launch_failure`
        // can miss that, because it stops waiting for a pending task.
        let is_suspect =
            instances.is_none() && has_privileged_role(key) && states.values().all(is_waiting);
        let rejection =
            missing_user(&tasks).or_else(|| launch_failure(&tasks).filter(|_| is_suspect));
        match rejection.filter(|_| limit.is_none()) {
            None => rejected_since = None,
            // Another host may accept the role, so give the scheduler time to try it.
            Some(message)
                if waited >= *rejected_since.get_or_insert(waited) + timeouts::TASK_PENDING =>
            {
                return Err(CommandError::failure(format!(
                    "{key} is still pending. {message}"
                )));
            }
            Some(_) => {}
        }
        let mut text = format!("Waiting: {}", summary(&states));
        let pending = states
            .values()
            .any(|status| *status == ScheduleStatus::Pending);
        if pending && waited >= timeouts::PENDING_REASON_DELAY {
            let reasons: BTreeSet<String> = reasons(session, key)?.into_values().collect();
            if !reasons.is_empty() {
                let reasons: Vec<String> = reasons.into_iter().collect();
                text.push_str(&format!(" ({})", reasons.join("; ")));
            }
        }
        if let Some(message) = launch_failure(&tasks) {
            text.push_str(&format!(" (last launch failed: {message})"));
        }
        waiter.show(session, &text);
        Ok(None)
    })
}

/// Which of the tasks that are being killed matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stopping {
    All,
    /// Not those that another task has replaced. They may linger with an open connection.
    Instances,
}

impl Stopping {
    pub(crate) fn tasks(
        self,
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
    ) -> Outcome<Vec<ScheduledTask>> {
        let mut tasks = session.tasks(key, &[ScheduleStatus::Killing], None)?;
        tasks.retain(|task| self == Self::All || task.is_secondary.is_none());
        Ok(tasks)
    }
}

/// Waits until none of the `stopping` tasks is left, and shows the `status` of the remaining instances. Returns those
/// and the timeout if `limit`, extended by their `stop_timeout_secs`, expires.
pub(crate) fn await_kills(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    limit: Duration,
    stopping: Stopping,
    status: impl Fn(&BTreeSet<u32>) -> String,
) -> Outcome<Option<(BTreeSet<u32>, Duration)>> {
    Waiter::new(session, Pace::Adaptive, true).until(session, |session, waiter| {
        let tasks = stopping.tasks(session, key)?;
        if tasks.is_empty() {
            return Ok(Some(None));
        }
        let instances = tasks.iter().filter_map(instance_of).collect();
        let limit = limit.saturating_add(stop_timeout(&tasks));
        if waiter.elapsed(session) >= limit {
            return Ok(Some(Some((instances, limit))));
        }
        let mut text = format!("{}: {}", key.job.name(), status(&instances));
        if waiter.elapsed(session) >= timeouts::PENDING_REASON_DELAY
            && let Some(problem) = waiter.host_problem(session, key)
        {
            text.push_str(&format!(" ({problem})"));
        }
        waiter.show(session, &text);
        Ok(None)
    })
}

/// Returns the scheduler's message about the unreachable hosts of a job, if it has any.
fn unreachable_hosts(session: &mut Session<'_, '_>, key: &ClusterJob) -> Option<String> {
    let mut problems = crate::names::status(session, key)
        .ok()?
        .problems
        .into_iter();
    let problem = problems.find(|it| it.kind == Some(JobProblemKind::Unreachable))?;
    Some(format!(
        "{}; start its agent, or run 'aurora doctor' there",
        problem.message?
    ))
}

/// Waits until the builds and runs of a job that are being killed have exited. Fails when `limit` expires.
pub(crate) fn await_temporary_kills(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    limit: Duration,
) -> Outcome<()> {
    Waiter::new(session, Pace::Adaptive, true).until(session, |session, waiter| {
        let (_, tasks) = session.tasks_and_temporary(key, &[ScheduleStatus::Killing])?;
        let Some(task) = tasks
            .first()
            .map(|it| format!("a {} on {}", it.kind, it.host))
        else {
            return Ok(Some(()));
        };
        if waiter.elapsed(session) >= limit {
            let message = format!("{key}: {task} has not exited. The scheduler keeps killing it.");
            return Err(CommandError::new(Exit::Timeout, message));
        }
        let text = format!("{}: waiting for {task} to exit", key.job.name());
        waiter.show(session, &text);
        Ok(None)
    })
}

/// Waits for the first launch of a new job. Returns the agent's message if it rejects the task.
///
/// # Errors
///
/// Fails if the scheduler does not respond or rejects the query (status 10).
pub(crate) fn first_launch_failure(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<Option<String>> {
    let pace = Pace::Fixed(timeouts::TASK_POLL_INTERVAL);
    Waiter::new(session, pace, false).until(session, |session, waiter| {
        let tasks = session.tasks(key, &[], Some(&BTreeSet::from([0])))?;
        let failure = launch_failure(&tasks);
        let is_launching = newest_states(&tasks)
            .values()
            .any(|status| matches!(status, ScheduleStatus::Pending | ScheduleStatus::Assigned));
        if failure.is_some() || !is_launching {
            return Ok(Some(failure.map(escape_line)));
        }
        // Report this only after a timeout, because another host may have the user.
        let waited = waiter.elapsed(session);
        let is_late = waited >= timeouts::TASK_LAUNCH
            || (waited >= timeouts::TASK_PENDING && !reasons(session, key)?.is_empty());
        Ok(is_late.then(|| missing_user(&tasks).map(escape_line)))
    })
}

/// Returns the agent's message if an instance's latest launch failed before the task started.
fn launch_failure(tasks: &[ScheduledTask]) -> Option<&str> {
    let failures: BTreeMap<&str, &str> = tasks
        .iter()
        .filter_map(|task| match task.task_events.as_slice() {
            [.., before, last]
                if before.status == Some(ScheduleStatus::Assigned)
                    && last.status == Some(ScheduleStatus::Failed) =>
            {
                Some((id_of(task), last.message.as_deref()?))
            }
            _ => None,
        })
        .collect();
    newest(tasks).into_values().find_map(|task| {
        let attempt = match task.status? {
            ScheduleStatus::Pending | ScheduleStatus::Throttled => task.ancestor_id.as_deref()?,
            _ => id_of(task),
        };
        failures.get(attempt).copied()
    })
}

/// Returns the scheduler's message if an instance is pending after a host without the role's user was skipped.
fn missing_user(tasks: &[ScheduledTask]) -> Option<&str> {
    let mut pending = tasks.iter().filter(|it| is_pending(it));
    let ancestor = pending.find_map(|task| task.ancestor_id.as_ref())?;
    let skipped = tasks
        .iter()
        .find(|it| id_of(it) == ancestor && was_skipped(it))?;
    skipped.task_events.last()?.message.as_deref()
}

/// Returns the state of each instance's newest task.
fn newest_states(tasks: &[ScheduledTask]) -> BTreeMap<u32, ScheduleStatus> {
    newest(tasks)
        .into_iter()
        .filter_map(|(instance, task)| Some((instance, task.status?)))
        .collect()
}

/// Counts instances by state, such as `2 PENDING, 3 RUNNING`.
fn summary(states: &BTreeMap<u32, ScheduleStatus>) -> String {
    let mut counts: BTreeMap<ScheduleStatus, usize> = BTreeMap::new();
    for status in states.values() {
        *counts.entry(*status).or_default() += 1;
    }
    let parts: Vec<String> = counts
        .iter()
        .map(|(status, n)| format!("{n} {status}"))
        .collect();
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::api::{AssignedTask, TaskEvent};

    fn task(instance: i32, created_at: i64, status: ScheduleStatus) -> ScheduledTask {
        ScheduledTask {
            assigned_task: Some(AssignedTask {
                instance_id: instance,
                ..AssignedTask::default()
            }),
            status: Some(status),
            task_events: vec![TaskEvent {
                timestamp: created_at,
                ..TaskEvent::default()
            }],
            ..ScheduledTask::default()
        }
    }

    #[test]
    fn newest_task_determines_instance_state() {
        let tasks = [
            task(0, 5, ScheduleStatus::Running),
            task(0, 3, ScheduleStatus::Failed),
            task(1, 1, ScheduleStatus::Failed),
            task(1, 2, ScheduleStatus::Pending),
        ];
        let states = newest_states(&tasks);
        assert_eq!(states[&0], ScheduleStatus::Running);
        assert_eq!(states[&1], ScheduleStatus::Pending);
        assert_eq!(summary(&states), "1 PENDING, 1 RUNNING");
    }

    #[test]
    fn launch_failure_reflects_latest_attempt() {
        use ScheduleStatus::{Assigned, Failed, Running, Throttled};
        let failed_after = |status| {
            let mut failed = task(0, 1, Failed);
            failed.assigned_task.as_mut().unwrap().task_id = Some("first".to_owned());
            failed.task_events[0].status = Some(status);
            failed.task_events.push(TaskEvent {
                status: Some(Failed),
                message: Some("no such user".to_owned()),
                ..TaskEvent::default()
            });
            failed
        };
        let retry = |status| ScheduledTask {
            ancestor_id: Some("first".to_owned()),
            ..task(0, 2, status)
        };
        let rejected = || failed_after(Assigned);
        assert_eq!(launch_failure(&[rejected()]), Some("no such user"));
        assert_eq!(
            launch_failure(&[rejected(), retry(Throttled)]),
            Some("no such user")
        );
        assert_eq!(launch_failure(&[rejected(), retry(Running)]), None);
        assert_eq!(launch_failure(&[failed_after(Running)]), None);
        // The job was killed and created again.
        assert_eq!(launch_failure(&[rejected(), task(0, 2, Throttled)]), None);
    }

    #[test]
    fn terminal_satisfies_running_but_not_vice_versa() {
        assert!(TargetState::Running.is_reached(ScheduleStatus::Failed));
        assert!(TargetState::Running.is_reached(ScheduleStatus::Draining));
        assert!(!TargetState::Running.is_reached(ScheduleStatus::Starting));
        assert!(!TargetState::Terminal.is_reached(ScheduleStatus::Running));
    }
}
