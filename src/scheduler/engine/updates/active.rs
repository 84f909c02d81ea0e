//! The in-memory state of updates.

use super::Pulses;
use super::processes::Restarting;
use crate::TaskChange;
use aurora_base::clock::{Instant, Now};
use aurora_model::{
    AgentId, InstanceId, JobKey, RequestExample, ScheduleStatus, ScheduledTask, TaskId,
    TaskTraffic, UpdateKey, UpdateStatus,
};
use aurora_policy::update::{Direction, UpdateHistory, Updater};
use aurora_storage::{Tables, UpdateOp, UpdateRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// An update that is rolling forward or back.
#[derive(Debug)]
pub(super) struct Rolling {
    pub(super) key: UpdateKey,
    pub(super) updater: Updater,
    /// Time of the next pulse check, if the update requires pulses.
    pub(super) pulse_check: Instant,
    /// Time of the next periodic turn, if the update has a progress deadline.
    pub(super) next_poll: Instant,
    /// The time since which no host could listen on a port that the update adds.
    pub(super) port_blocked_since: Option<Instant>,
    /// Instances whose kill is or was blocked by an SLA policy.
    pub(super) protected: BTreeMap<InstanceId, Protection>,
}

/// The rolling updates, and the instances to reevaluate.
#[derive(Debug, Default)]
pub(crate) struct ActiveUpdates {
    pub(super) rolling: BTreeMap<JobKey, Rolling>,
    /// The new tasks in which a process has failed.
    pub(super) restarting: BTreeMap<TaskId, Restarting>,
    /// The latest counts of each host, and the time of their report.
    pub(crate) traffic: BTreeMap<AgentId, (Vec<TaskTraffic>, Instant)>,
    /// For each job, examples of the failed requests that last caused an update to fail.
    pub(crate) failed_requests: imbl::OrdMap<JobKey, (UpdateKey, Vec<RequestExample>)>,
    pub(super) has_new_failed_requests: bool,
    marked: BTreeMap<JobKey, BTreeSet<InstanceId>>,
    due: BTreeSet<(Instant, JobKey, Option<InstanceId>)>,
}

/// The SLA decision for an instance that is about to be killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protection {
    /// A coordinator has allowed the kill.
    Granted,
    /// The kill was denied. Contains the current backoff and its deadline.
    Denied(Duration, Instant),
}

impl ActiveUpdates {
    /// Resumes the rolling updates at the start of a term.
    pub(crate) fn begin(&mut self, now: Now, tables: &Tables, pulses: &mut Pulses) {
        for record in tables.updates().active() {
            let last = record.events().last();
            if let Some(at) = last.and_then(|event| super::assumed_pulse(event, now)) {
                pulses.insert(record.key().clone(), at);
            }
            self.roll(tables, record);
        }
    }

    /// Applies a change to the stored updates.
    pub(crate) fn follow_op(&mut self, tables: &Tables, op: &UpdateOp, pulses: &mut Pulses) {
        let key = match op {
            UpdateOp::Event { key, .. } | UpdateOp::Remove { key } => key,
            UpdateOp::Start { update, .. } => &update.key,
            UpdateOp::InstanceEvents { .. } => return,
        };
        let record = tables.updates().get(key);
        if record.is_none_or(|record| !record.status().is_active()) {
            pulses.remove(key);
        }
        if record.is_none()
            && self
                .failed_requests
                .get(&key.job)
                .is_some_and(|it| it.0 == *key)
        {
            self.failed_requests.remove(&key.job);
        }
        // Pruning an old update of the job must not remove the updater of its current one.
        if let Some(rolling) = self.rolling.get(&key.job)
            && rolling.key == *key
        {
            self.rolling.remove(&key.job);
            self.marked.remove(&key.job);
        }
        if let Some(record) = record {
            self.roll(tables, record);
        }
        self.recall_restarts(tables);
    }

    /// Creates an updater for an update, if it is rolling.
    fn roll(&mut self, tables: &Tables, record: &Arc<UpdateRecord>) {
        let direction = match record.status() {
            UpdateStatus::RollingForward => Direction::Forward,
            UpdateStatus::RollingBack => Direction::Back,
            UpdateStatus::RollForwardPaused
            | UpdateStatus::RollBackPaused
            | UpdateStatus::RolledForward
            | UpdateStatus::RolledBack
            | UpdateStatus::Aborted
            | UpdateStatus::Error
            | UpdateStatus::Failed
            | UpdateStatus::RollForwardAwaitingPulse
            | UpdateStatus::RollBackAwaitingPulse => return,
        };
        let job = record.key().job.clone();
        let rolling = Rolling {
            key: record.key().clone(),
            updater: Updater::new(
                record.update(),
                direction,
                &history_of(tables, record, direction),
            ),
            pulse_check: Instant::ZERO,
            next_poll: Instant::ZERO,
            port_blocked_since: None,
            protected: BTreeMap::new(),
        };
        self.rolling.insert(job.clone(), rolling);
        self.marked.entry(job).or_default();
    }

    /// Applies a task change.
    pub(crate) fn follow_task(&mut self, change: &TaskChange) {
        let Some(task) = change.after.as_ref().or(change.before.as_ref()) else {
            return;
        };
        let Some(rolling) = self.rolling.get_mut(task.job()) else {
            return;
        };
        let ended = |task: &Option<Arc<_>>| {
            let task: Option<&ScheduledTask> = task.as_deref();
            task.is_some_and(|task| task.status.is_terminal())
        };
        if ended(&change.after) && !ended(&change.before) {
            rolling.updater.handle_exit(task);
        }
        if rolling.updater.is_working(task.instance) {
            self.mark(task.job().clone(), Some(task.instance));
        } else if task.is_secondary {
            // The next batch of a switch may be waiting for the room that this secondary task frees when it exits.
            self.mark(task.job().clone(), None);
        }
    }

    pub(super) fn set_failed_requests(&mut self, key: &UpdateKey, examples: Vec<RequestExample>) {
        self.failed_requests
            .insert(key.job.clone(), (key.clone(), examples));
        self.has_new_failed_requests = true;
    }

    /// Records that a coordinator has allowed a task to be killed.
    pub(crate) fn grant(&mut self, task: &ScheduledTask) {
        let Some(rolling) = self.rolling.get_mut(task.job()) else {
            return;
        };
        if let Some(protection) = rolling.protected.get_mut(&task.instance) {
            *protection = Protection::Granted;
            self.mark(task.job().clone(), Some(task.instance));
        }
    }

    /// Marks an instance for reevaluation, or with `None` only the update.
    pub(super) fn mark(&mut self, job: JobKey, instance: Option<InstanceId>) {
        self.marked.entry(job).or_default().extend(instance);
    }

    /// Schedules a mark for a later time.
    pub(super) fn mark_at(&mut self, at: Instant, job: JobKey, instance: Option<InstanceId>) {
        self.due.insert((at, job, instance));
    }

    /// Removes and returns a marked job with its marked instances.
    pub(super) fn take(&mut self, now: Instant) -> Option<(JobKey, BTreeSet<InstanceId>)> {
        while self.due.first().is_some_and(|(at, _, _)| *at <= now) {
            if let Some((_, job, instance)) = self.due.pop_first()
                && self.rolling.contains_key(&job)
            {
                self.mark(job, instance);
            }
        }
        self.marked.pop_first()
    }

    /// Returns the time at which the next update must be evaluated.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.marked.is_empty() {
            self.due.first().map(|(at, _, _)| *at)
        } else {
            Some(Instant::ZERO)
        }
    }
}

/// Derives an update's progress from its events and the task history.
fn history_of(tables: &Tables, record: &UpdateRecord, direction: Direction) -> UpdateHistory {
    let mut past = UpdateHistory {
        resumed_at: record
            .events()
            .last()
            .map(|event| event.at)
            .unwrap_or_default(),
        ..UpdateHistory::default()
    };
    for event in record.instance_events_since_change() {
        if event.action == direction.done() {
            past.done.insert(event.instance);
        }
        if event.action == direction.failed() {
            past.failed.insert(event.instance);
        }
        past.touched.insert(event.instance);
    }
    let (update, job) = (record.update(), &record.key().job);
    let groups = update.initial.iter().chain(&update.desired);
    let instances = || groups.clone().flat_map(|group| group.instances());
    let is_up = |i: &InstanceId| {
        let task = tables.active_instance(job, *i);
        task.is_some_and(|task| task.status == ScheduleStatus::Running)
    };
    past.down = instances().filter(|i| !is_up(i)).collect();
    let mut since = past.resumed_at;
    // A guarded update keeps its progress across a pause, so the events before that count too.
    if update.settings.is_guarded() {
        let with_action = |action| {
            instances()
                .filter(|i| record.has_action(*i, action))
                .collect()
        };
        past.begun = with_action(direction.started());
        (past.done, past.failed) = (
            with_action(direction.done()),
            with_action(direction.failed()),
        );
        match direction {
            Direction::Forward => since = record.created(),
            Direction::Back => {
                // An update that this one took over from may have changed an instance.
                let is_initial = |i: &InstanceId| {
                    let task = tables.active_instance(job, *i);
                    task.is_none_or(|task| update.initial_config(*i) == Some(&task.config))
                };
                let is_unchanged = |i: &InstanceId| !record.has_any_action(*i) && is_initial(i);
                past.unchanged = instances().filter(is_unchanged).collect();
            }
        }
    }
    let has_started = !past.touched.is_empty() || !past.begun.is_empty();
    if has_started && let Some(job) = tables.job(job) {
        let ended = job.ended().filter(|(at, _)| *at >= since);
        past.ended = ended
            .filter_map(|(_, id)| tables.task(id).cloned())
            .collect();
    }
    past
}
