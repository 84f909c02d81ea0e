//! Holds keep the resources of an instance reserved between one task and the next.
//!
//! A pinned instance cannot run anywhere else, so an update or a restart must not release its capacity. On a full
//! cluster, neither can any instance of a guarded update, which also needs its previous room for a rollback.
//!
//! Holds are not stored: a new leader derives them from the terminal tasks.

use super::capacity::needs;
use crate::{Engine, TaskChange, timeouts};
use aurora_base::clock::{Instant, Now};
use aurora_model::{
    AgentId, InstanceId, InstanceKey, JobKey, Resources, ScheduleStatus, ScheduledTask, TaskConfig,
};
use aurora_storage::Tables;
use imbl::OrdMap;
use std::collections::BTreeMap;

/// The resources that are reserved for instances on the hosts that they have left.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holds {
    by_agent: OrdMap<AgentId, BTreeMap<InstanceKey, Resources>>,
    /// The executor's share of each task.
    overhead: Resources,
    reviewed: Instant,
}

fn key_of(task: &ScheduledTask) -> InstanceKey {
    (task.job().clone(), task.instance)
}

fn is_guarded(tables: &Tables, job: &JobKey) -> bool {
    let update = tables.updates().active_of(job);
    update.is_some_and(|it| it.update().settings.is_guarded())
}

fn is_placed(tables: &Tables, job: &JobKey, instance: InstanceId) -> bool {
    let task = tables.active_instance(job, instance);
    task.is_some_and(|it| it.status.is_assigned())
}

/// Whether the resources of a task may be held after it has ended.
fn is_eligible(tables: &Tables, task: &ScheduledTask) -> bool {
    if !tables.is_pinned(task) && !is_guarded(tables, task.job()) {
        return false;
    }
    // A victim's room belongs to the task that preempted it.
    let mut states = task.events.iter().map(|event| event.status);
    !states.any(|status| status == ScheduleStatus::Preempting)
}

impl Holds {
    /// Derives the holds from the tables.
    pub(crate) fn of(tables: &Tables, overhead: Resources) -> Self {
        let mut holds = Self {
            overhead,
            ..Self::default()
        };
        let newest_first = |job| {
            let ended = tables.job(job).into_iter().flat_map(|it| it.ended());
            ended.rev().filter_map(|(_, id)| tables.task(id))
        };
        for pin in tables.data().iter() {
            if is_placed(tables, &pin.job, pin.instance) {
                continue;
            }
            if let Some(last) = newest_first(&pin.job).find(|it| it.instance == pin.instance) {
                holds.add(tables, last);
            }
        }
        for update in tables.updates().active() {
            for task in newest_first(&update.key().job) {
                // This task and all further ones ended before the update began.
                if task.last_event_at() < Some(update.created()) {
                    break;
                }
                holds.add(tables, task);
            }
        }
        holds
    }

    /// Reserves the resources of a terminated task if its instance needs them.
    fn add(&mut self, tables: &Tables, task: &ScheduledTask) {
        let Some(agent) = &task.agent else {
            return;
        };
        if !is_eligible(tables, task) {
            return;
        }
        let (key, need) = (key_of(task), needs(&task.config, self.overhead));
        if self.is_needed(tables, &key, need) {
            let on_agent = self.by_agent.entry(agent.clone()).or_default();
            let held = on_agent.entry(key).or_default();
            // A smaller new version that crashes must not shrink the room for the rollback.
            *held = held.max_each(need);
        }
    }

    /// Whether an instance is about to get another task, or may be rolled back to a larger one.
    fn is_needed(&self, tables: &Tables, (job, instance): &InstanceKey, held: Resources) -> bool {
        match tables.active_instance(job, *instance) {
            // The new task is placed. If it is smaller, a rollback needs the difference.
            Some(task) if task.status.is_assigned() => {
                is_guarded(tables, job) && !needs(&task.config, self.overhead).fits(&held)
            }
            // The next task is pending or throttled.
            Some(task) => tables.is_pinned(task) || is_guarded(tables, job),
            // An update has killed the old task and has yet to add the new one.
            None => tables.updates().active_of(job).is_some(),
        }
    }

    /// Returns the reserved resources of an agent that are not in use, among the holds that `counts` selects.
    fn sum(
        &self,
        tables: &Tables,
        agent: &AgentId,
        counts: impl Fn(&InstanceKey) -> bool,
    ) -> Resources {
        let none = Resources::default();
        let Some(on_agent) = self.by_agent.get(agent) else {
            return none;
        };
        let mut by_job = BTreeMap::new();
        for (key, held) in on_agent {
            if counts(key) && self.is_needed(tables, key, *held) {
                let (total, vacant) = by_job.entry(&key.0).or_insert((none, none));
                *total = total.plus(*held);
                if !is_placed(tables, &key.0, key.1) {
                    *vacant = vacant.plus(*held);
                }
            }
        }
        let mut sum = none;
        for (job, (mut unused, vacant)) in by_job {
            // The host's load already includes the new tasks that run within these holds.
            for task in tables.tasks_on_agent(agent) {
                if task.job() == job && self.covers(tables, task) {
                    unused = unused.minus(needs(&task.config, self.overhead));
                }
            }
            // An instance that is not placed keeps its whole hold, however many of the job's new tasks run here.
            sum = sum.plus(unused.max_each(vacant));
        }
        sum
    }

    /// Whether a new task of an update runs within the larger holds of its job, so that its exit frees nothing.
    pub(crate) fn covers(&self, tables: &Tables, task: &ScheduledTask) -> bool {
        let Some(holds) = task.agent.as_ref().and_then(|it| self.by_agent.get(it)) else {
            return false;
        };
        let (job, need) = (task.job(), needs(&task.config, self.overhead));
        let Some(record) = tables.updates().active_of(job) else {
            return false;
        };
        let desired = record.update().desired.as_ref().map(|it| &it.config);
        // Only the update's new tasks run within holds. An old task frees its resources when it exits.
        if desired != Some(&task.config) {
            return false;
        }
        let mut own = holds.range((job.clone(), 0)..=(job.clone(), InstanceId::MAX));
        own.any(|(key, held)| !need.fits(held) && self.is_needed(tables, key, *held))
    }

    /// Whether the resources of a stopping task will stay reserved for its instance.
    pub(crate) fn will_keep(&self, tables: &Tables, task: &ScheduledTask) -> bool {
        if !is_eligible(tables, task) {
            return false;
        }
        // A secondary task's instance is represented by another task, which decides whether a hold is needed.
        if task.is_secondary {
            return self.is_needed(tables, &key_of(task), needs(&task.config, self.overhead));
        }
        // Only an update replaces a killed task.
        if task.status == ScheduleStatus::Killing {
            return tables.updates().active_of(task.job()).is_some();
        }
        // A restarted or drained task is rescheduled.
        true
    }

    /// Returns the resources that are reserved for other jobs.
    pub(crate) fn held_by_others(
        &self,
        tables: &Tables,
        agent: &AgentId,
        job: &JobKey,
    ) -> Resources {
        self.sum(tables, agent, |key| key.0 != *job)
    }

    /// Returns the reserved resources that an unpinned task may not use. Such instances of a job share their holds.
    pub(crate) fn held(&self, tables: &Tables, agent: &AgentId, config: &TaskConfig) -> Resources {
        self.sum(tables, agent, |(job, instance)| {
            if *job != config.job {
                return true;
            }
            // A new instance must not take the room of a sibling whose data is on this host.
            !config.runtime.data.is_empty() && tables.data().get(job, *instance).is_some()
        })
    }

    /// Returns the reserved resources that a pinned task may not use. This is zero if the task fits within its own
    /// hold, so that instances on a downsized host do not block each other.
    pub(crate) fn held_against(
        &self,
        tables: &Tables,
        agent: &AgentId,
        task: &ScheduledTask,
    ) -> Resources {
        let (key, need) = (key_of(task), needs(&task.config, self.overhead));
        let own = self.by_agent.get(agent).and_then(|it| it.get(&key));
        if own.is_some_and(|own| own.fits(&need)) {
            return Resources::default();
        }
        self.sum(tables, agent, |other| *other != key)
    }
}

impl Engine {
    /// Creates a hold when a task leaves its host.
    pub(crate) fn follow_holds(&mut self, change: &TaskChange) {
        let Some(before) = &change.before else {
            return;
        };
        let after = change.after.as_ref();
        let is_on_host = after.is_some_and(|it| it.status.is_assigned());
        if before.status.is_assigned() && !is_on_host {
            self.leader.holds.add(&self.head, before);
        }
    }

    /// Releases the holds that are no longer needed.
    pub(crate) fn review_holds(&mut self, now: Now) {
        let holds = &mut self.leader.holds;
        if holds.by_agent.is_empty()
            || now.mono.since(holds.reviewed) < timeouts::HOLD_REVIEW_INTERVAL
        {
            return;
        }
        holds.reviewed = now.mono;
        let mut has_released = false;
        for (agent, mut kept) in std::mem::take(&mut holds.by_agent) {
            let before = kept.len();
            kept.retain(|key, held| holds.is_needed(&self.head, key, *held));
            if kept.len() < before {
                self.leader.hosts.touch(&agent);
                has_released = true;
            }
            if !kept.is_empty() {
                holds.by_agent.insert(agent, kept);
            }
        }
        if has_released {
            self.on_capacity_freed(now);
        }
    }
}
