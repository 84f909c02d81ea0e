//! Finds the hosts on which a version of a job has just failed, so that placement tries the others first.
//!
//! A host that lacks a program stays the emptiest, and would get every replacement. The task history is the only
//! record, so a new leader knows the same, and a deploy or a restart starts afresh.

use aurora_model::{AgentId, Cause, ScheduleStatus, ScheduledTask, TaskConfig, TaskEvent};
use aurora_policy::age::Age;
use aurora_policy::update::InjectedBug;
use aurora_protocol::usage::{FAILURE_WINDOW, STABLE_RUN};
use aurora_storage::Tables;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of a job's ended tasks that are examined, and separately of its active ones.
const VISITED_MAX: usize = 100;

/// A host on which the last task has failed.
#[derive(Debug)]
pub struct FailedHost<'a> {
    pub task: &'a Arc<ScheduledTask>,
    /// The number of failures there since a task has last worked.
    pub count: usize,
    /// Whether any other host is better, even one that has an instance of the job.
    pub is_avoided: bool,
}

/// The recent results of one configuration on the hosts.
#[derive(Debug, Default)]
pub struct FailedHosts<'a> {
    /// The latest failure comes first.
    pub hosts: Vec<FailedHost<'a>>,
    /// A task that runs or has worked on a host without a recent failure.
    pub working: Option<&'a Arc<ScheduledTask>>,
}

impl<'a> FailedHosts<'a> {
    pub fn of(tables: &'a Tables, config: &Arc<TaskConfig>, age: Age<'_>) -> Self {
        // Instances with data differ in more than their hosts, and stay where they have started.
        if !config.runtime.data.is_empty() {
            return Self::default();
        }
        let is_same = |task: &&Arc<ScheduledTask>| task.agent.is_some() && task.config == *config;
        let ended = tables
            .job(&config.job)
            .into_iter()
            .flat_map(|job| job.ended().rev());
        let ended = Vec::from_iter(
            ended
                .take(VISITED_MAX)
                .filter_map(|(_, id)| tables.task(id)),
        );
        let failures = Vec::from_iter(
            ended
                .iter()
                .copied()
                .filter(|it| has_failed(it))
                .filter(is_same),
        );
        if failures.is_empty() || InjectedBug::IgnoreFailedHosts.is_on() {
            return Self::default();
        }
        let active = tables.active_tasks_of_job(&config.job).take(VISITED_MAX);
        let active = Vec::from_iter(active.filter(is_same));
        let is_stable = |task: &&Arc<ScheduledTask>| {
            is_running_service(task) && task.last_event_at().map(age) >= Some(STABLE_RUN)
        };
        let worked = ended
            .into_iter()
            .filter(|it| has_worked(it))
            .filter(is_same);
        let worked = Vec::from_iter(worked.chain(active.iter().copied().filter(is_stable)));
        let (mut hosts, mut seen) = (Vec::new(), BTreeSet::new());
        for &task in failures.iter().filter(|it| seen.insert(&it.agent)) {
            let worked_at = worked
                .iter()
                .filter(|it| it.agent == task.agent)
                .map(|it| it.last_event_at())
                .max()
                .flatten();
            let is_open = |it: &&&Arc<ScheduledTask>| {
                it.agent == task.agent && it.last_event_at() > worked_at
            };
            let count = failures.iter().filter(is_open).count();
            // One failure must not put two instances of a service on one host, and neither must an outage of something
            // that it needs. That outage is over if all placed instances have started since.
            let has_recovered = !active.is_empty()
                && active
                    .iter()
                    .all(|it| it.last_event_at() > task.last_event_at());
            let is_avoided = !config.is_service || count > 1 && !has_recovered;
            hosts.extend((count > 0).then_some(FailedHost {
                task,
                count,
                is_avoided,
            }));
        }
        let is_recent = |task: &ScheduledTask| task.last_event_at().map(age) < Some(FAILURE_WINDOW);
        let recent = failures.iter().copied().filter(|it| is_recent(it));
        let failing = BTreeSet::from_iter(
            recent
                .chain(hosts.iter().map(|it| it.task))
                .map(|it| &it.agent),
        );
        let running = active.iter().filter(|it| is_running_service(it));
        let working = running
            .chain(&worked)
            .find(|it| !failing.contains(&it.agent))
            .copied();
        Self { hosts, working }
    }

    pub(super) fn contains(&self, agent: &AgentId) -> bool {
        self.hosts
            .iter()
            .any(|it| it.task.agent.as_ref() == Some(agent))
    }

    /// Returns the avoided hosts, the latest failure first.
    pub(super) fn avoided(&self) -> Vec<&'a AgentId> {
        let avoided = self.hosts.iter().filter(|it| it.is_avoided);
        avoided.filter_map(|it| it.task.agent.as_ref()).collect()
    }
}

fn is_running_service(task: &ScheduledTask) -> bool {
    task.config.is_service && task.status == ScheduleStatus::Running
}

/// A service that fails after a stable run has shown that its host can run it.
fn has_worked(task: &ScheduledTask) -> bool {
    let was_stable = task.config.is_service && task.run_time() >= Some(STABLE_RUN);
    task.has_succeeded() || was_stable && drain_rejection(task).is_none()
}

fn has_failed(task: &ScheduledTask) -> bool {
    drain_rejection(task).is_some() || has_exited(task) && !has_worked(task)
}

/// Returns the event with which a drain has killed the task for its failures.
pub fn drain_rejection(task: &ScheduledTask) -> Option<&TaskEvent> {
    let mut events = task.events.iter();
    events.find(|it| it.cause == Some(Cause::FailedRequests))
}

/// Whether the task has ended without being asked to.
pub(crate) fn has_exited(task: &ScheduledTask) -> bool {
    matches!(
        task.status,
        ScheduleStatus::Failed | ScheduleStatus::Finished
    ) && !task.events.iter().any(|it| it.status.is_stopping())
}
