//! Polls the tasks of a job, shows their progress, and detects tasks that will not start.

use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::render::diff::ranges;
use crate::session::{Session, instance_of, task_query};
use crate::task::{ended_ids, host_of, id_of, is_active, label, message_of, was_skipped};
use crate::timeouts;
use crate::wait::pending;
use crate::wait::{Pace, Waiter};
use aurora_base::clock::Instant;
use aurora_thrift::api::{GetPendingReasonResult, PendingReason, ScheduleStatus, ScheduledTask};
use aurora_thrift::service::{GetPendingReason, Request};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Returns the IDs of the ended tasks, except tasks whose replacement is still starting: the scheduler may have skipped
/// a host before the first poll, which must still be reported.
fn ended_task_ids(tasks: &[ScheduledTask]) -> BTreeSet<String> {
    let mut ids = ended_ids(tasks);
    for task in tasks {
        let is_starting = is_active(task) && task.status != Some(ScheduleStatus::Running);
        if is_starting && let Some(ancestor) = &task.ancestor_id {
            ids.remove(ancestor);
        }
    }
    ids
}

/// A task that will not start.
pub(super) enum Obstacle {
    /// The task cannot be scheduled for the given reason.
    Unplaceable(ScheduledTask, String),
    /// The task made no progress within the timeout. Includes the reason if it is pending.
    TimedOut(ScheduledTask, Duration, Option<String>),
}

/// State of an awaited task from earlier polls.
struct Observation {
    event_count: usize,
    /// Time at which its last event was first seen.
    since: Instant,
    /// Time since which its pending reason has been permanent.
    unplaceable_since: Option<Instant>,
}

/// The state of one wait.
pub(super) struct Watch<'k> {
    key: &'k ClusterJob,
    timeout: Duration,
    observed: BTreeMap<String, Observation>,
    /// Tasks that had terminated before the wait, or whose skipped host has been reported.
    reported: Option<BTreeSet<String>>,
    skipped_hosts: BTreeSet<String>,
    /// The last failed probe of each task. The scheduler drops it when the task is stopped.
    probes: BTreeMap<String, String>,
    waiter: Waiter,
}

impl<'k> Watch<'k> {
    pub(super) fn new(session: &Session<'_, '_>, key: &'k ClusterJob, timeout: Duration) -> Self {
        Self {
            key,
            timeout,
            observed: BTreeMap::new(),
            reported: None,
            skipped_hosts: BTreeSet::new(),
            probes: BTreeMap::new(),
            waiter: Waiter::new(session, Pace::Adaptive, true),
        }
    }

    /// Returns all tasks of the job, and warns about hosts that were skipped since the first call.
    pub(super) fn poll(&mut self, session: &mut Session<'_, '_>) -> Outcome<Vec<ScheduledTask>> {
        let tasks = session.all_tasks(self.key)?;
        let reported = self.reported.get_or_insert_with(|| ended_task_ids(&tasks));
        for task in tasks.iter().filter(|task| was_skipped(task)) {
            let message = message_of(task).unwrap_or_default();
            if reported.insert(id_of(task).to_owned()) && self.skipped_hosts.insert(message.into())
            {
                self.waiter.clear();
                let name = self.key.job.name();
                session
                    .ctx
                    .warn(&format!("{name}: skipping a host. {message}"));
            }
        }
        for task in &tasks {
            if let Some(probe) = &task.last_probe {
                self.probes.insert(id_of(task).to_owned(), probe.clone());
            }
        }
        Ok(tasks)
    }

    pub(super) fn last_probe(&self, task: &str) -> Option<&str> {
        self.probes.get(task).map(String::as_str)
    }

    /// Shows `heading` with the states of the `awaited` tasks. Returns the first one that will not start.
    pub(super) fn check(
        &mut self,
        session: &mut Session<'_, '_>,
        heading: &str,
        awaited: &[&ScheduledTask],
    ) -> Outcome<Option<Obstacle>> {
        let now = session.ctx.time().now();
        self.observe(now, awaited);
        let is_late = |task: &&ScheduledTask| {
            task.status == Some(ScheduleStatus::Pending)
                && self.age(now, task) >= timeouts::ROLLOUT_REASON_DELAY
        };
        let reasons = if awaited.iter().any(is_late) {
            pending_reasons(session, self.key)?
        } else {
            BTreeMap::new()
        };
        let mut text = format!(
            "{}: {heading}{}",
            self.key.job.name(),
            states(awaited, &reasons)
        );
        let awaits_its_host = |task: &&ScheduledTask| {
            host_of(task).is_some() && self.age(now, task) >= timeouts::HOST_CHECK_DELAY
        };
        if awaited.iter().any(awaits_its_host)
            && let Some(problem) = self.waiter.host_problem(session, self.key)
        {
            text += &format!(" ({problem})");
        }
        self.waiter.show(session, &text);
        let mut obstacles = awaited
            .iter()
            .filter_map(|task| self.find_obstacle(now, task, reasons.get(id_of(task))));
        Ok(obstacles.next())
    }

    /// Returns the first of the `awaited` tasks that has made no progress within the timeout.
    pub(super) fn check_silently(
        &mut self,
        session: &Session<'_, '_>,
        awaited: &[&ScheduledTask],
    ) -> Option<Obstacle> {
        let now = session.ctx.time().now();
        self.observe(now, awaited);
        awaited
            .iter()
            .find_map(|task| self.find_obstacle(now, task, None))
    }

    /// Returns how long the task has been observed in its current state.
    pub(super) fn age(&self, now: Instant, task: &ScheduledTask) -> Duration {
        let observed = self.observed.get(id_of(task));
        let observed = observed.filter(|it| it.event_count == task.task_events.len());
        observed.map_or(Duration::ZERO, |it| now.since(it.since))
    }

    /// Sleeps until the next poll is due.
    pub(super) fn pause(&mut self, session: &Session<'_, '_>) {
        self.waiter.pause(session);
    }

    fn observe(&mut self, now: Instant, awaited: &[&ScheduledTask]) {
        let mut before = std::mem::take(&mut self.observed);
        for task in awaited {
            let event_count = task.task_events.len();
            let known = before.remove(id_of(task));
            let known = known.filter(|it| it.event_count == event_count);
            let observation = known.unwrap_or_else(|| {
                self.waiter.note_change(now);
                Observation {
                    event_count,
                    since: now,
                    unplaceable_since: None,
                }
            });
            self.observed.insert(id_of(task).to_owned(), observation);
        }
    }

    fn find_obstacle(
        &mut self,
        now: Instant,
        task: &ScheduledTask,
        reason: Option<&PendingReason>,
    ) -> Option<Obstacle> {
        use ScheduleStatus::{Assigned, Partitioned, Pending, Starting};
        let observed = self.observed.get_mut(id_of(task))?;
        let text = || reason.and_then(pending::describe);
        let grace = reason.and_then(|reason| match reason.is_temporary {
            Some(true) => None,
            Some(false) => Some(timeouts::UNPLACEABLE_GRACE),
            None => Some(timeouts::UNPLACEABLE_GRACE_UPSTREAM),
        });
        match grace {
            Some(grace) if now.since(*observed.unplaceable_since.get_or_insert(now)) >= grace => {
                return Some(Obstacle::Unplaceable(task.clone(), text()?));
            }
            Some(_) => {}
            None => observed.unplaceable_since = None,
        }
        // The scheduler enforces its own timeouts for the other states.
        let is_unlimited = matches!(task.status?, Assigned | Partitioned | Pending | Starting);
        (is_unlimited && now.since(observed.since) >= self.timeout)
            .then(|| Obstacle::TimedOut(task.clone(), self.timeout, text()))
    }
}

/// Returns the known pending reasons of a job's tasks, by task ID.
fn pending_reasons(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<BTreeMap<String, PendingReason>> {
    let request = Request::GetPendingReason(Box::new(GetPendingReason {
        query: Some(task_query(&key.job, &[], None)),
        forecast: Some(true),
    }));
    let found: GetPendingReasonResult = session.query(&key.cluster, &request)?.unwrap_or_default();
    let is_known = |it: &PendingReason| it.reason.as_ref().is_some_and(|text| !text.is_empty());
    let known = found.reasons.into_iter().filter(is_known);
    Ok(known
        .filter_map(|it| Some((it.task_id.clone()?, it)))
        .collect())
}

/// Formats the states of tasks: `; instance 0 on host1 STARTING`, or `; instances [0-2] PENDING (reason)`.
fn states(tasks: &[&ScheduledTask], reasons: &BTreeMap<String, PendingReason>) -> String {
    let mut groups: BTreeMap<String, Vec<&ScheduledTask>> = BTreeMap::new();
    for task in tasks {
        let status = task.status.map_or("", ScheduleStatus::name);
        let reason = reasons.get(id_of(task)).and_then(|it| it.reason.as_deref());
        let is_explained = matches!(
            task.status,
            Some(ScheduleStatus::Starting | ScheduleStatus::Throttled)
        );
        let state = match reason.or(message_of(task).filter(|_| is_explained)) {
            Some(detail) => format!("{status} ({detail})"),
            None => status.to_owned(),
        };
        groups.entry(state).or_default().push(task);
    }
    let part = |(state, tasks): (String, Vec<&ScheduledTask>)| match tasks.as_slice() {
        [task] => format!("; {} {state}", label(task)),
        _ => {
            let instances = tasks.iter().filter_map(|task| instance_of(task)).collect();
            format!("; instances {} {state}", ranges(&instances))
        }
    };
    groups.into_iter().map(part).collect()
}
