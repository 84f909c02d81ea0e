//! Holds keep the resources of an instance reserved between one task and the next.
//!
//! A pinned instance cannot run anywhere else, so an update or a restart must not release its capacity. On a full
//! cluster, neither can any instance of a guarded update, which also needs its previous room for a rollback.
//!
//! Holds are not stored: a new leader derives them from the terminal tasks.

use super::capacity::needs;
use crate::{Engine, TaskChange};
use aurora_base::clock::{Instant, Now};
use aurora_model::{
    AgentId, InstanceId, InstanceKey, JobKey, Resources, ScheduleStatus, ScheduledTask, TaskConfig,
};
use aurora_storage::Tables;
use imbl::OrdMap;
use std::collections::BTreeMap;
use std::time::Duration;

/// Minimum interval between scans for holds that are no longer needed.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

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

/// Whether a task is of a kind whose resources are reserved after it. A preempted one must give them up.
fn is_eligible(tables: &Tables, task: &ScheduledTask) -> bool {
    let mut states = task.events.iter().map(|event| event.status);
    (tables.is_pinned(task) || is_guarded(tables, task.job()))
        && !states.any(|status| status == ScheduleStatus::Preempting)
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
            let last = newest_first(&pin.job).find(|it| it.instance == pin.instance);
            last.inspect(|it| holds.add(tables, it));
        }
        for update in tables.updates().active() {
            let ended = newest_first(&update.key().job);
            let ended = ended.take_while(|it| it.last_event_at() >= Some(update.created()));
            ended.for_each(|it| holds.add(tables, it));
        }
        holds
    }

    /// Reserves the resources of a terminated task if its instance needs them.
    fn add(&mut self, tables: &Tables, task: &ScheduledTask) {
        let need = needs(&task.config, self.overhead);
        if let Some(agent) = &task.agent
            && is_eligible(tables, task)
            && self.is_needed(tables, &key_of(task), need)
        {
            let on_agent = self.by_agent.entry(agent.clone()).or_default();
            let held = on_agent.entry(key_of(task)).or_default();
            *held = held.max_each(need);
        }
    }

    /// Whether an instance is about to get another task, or may be rolled back to a larger one.
    fn is_needed(&self, tables: &Tables, (job, instance): &InstanceKey, held: Resources) -> bool {
        match tables.active_instance(job, *instance) {
            Some(task) if task.status.is_assigned() => {
                is_guarded(tables, job) && !needs(&task.config, self.overhead).fits(&held)
            }
            Some(task) => tables.is_pinned(task) || is_guarded(tables, job),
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
        let mut by_job = BTreeMap::new();
        for (key, held) in self.by_agent.get(agent).into_iter().flatten() {
            if counts(key) && self.is_needed(tables, key, *held) {
                let (total, vacant) = by_job.entry(&key.0).or_insert((none, none));
                *total = total.plus(*held);
                if !is_placed(tables, &key.0, key.1) {
                    *vacant = vacant.plus(*held);
                }
            }
        }
        let unused = by_job.into_iter().map(|(job, (total, vacant))| {
            let tasks = tables.tasks_on_agent(agent);
            let within = tasks.filter(|it| it.job() == job && self.covers(tables, it));
            let used = within.map(|it| needs(&it.config, self.overhead));
            used.fold(total, Resources::minus).max_each(vacant)
        });
        unused.fold(none, Resources::plus)
    }

    /// Whether a new task of an update runs within the larger holds of its job, so that its exit frees nothing.
    pub(crate) fn covers(&self, tables: &Tables, task: &ScheduledTask) -> bool {
        let Some(holds) = task.agent.as_ref().and_then(|it| self.by_agent.get(it)) else {
            return false;
        };
        let (job, need) = (task.job(), needs(&task.config, self.overhead));
        let update = tables.updates().active_of(job).map(|it| it.update());
        let mut own = holds.range((job.clone(), 0)..=(job.clone(), InstanceId::MAX));
        update.and_then(|it| Some(&it.desired.as_ref()?.config)) == Some(&task.config)
            && own.any(|(key, held)| !need.fits(held) && self.is_needed(tables, key, *held))
    }

    /// Whether the resources of a stopping task will stay reserved for its instance.
    pub(crate) fn will_keep(&self, tables: &Tables, task: &ScheduledTask) -> bool {
        let is_replaced = || match task.status {
            _ if task.is_secondary => {
                self.is_needed(tables, &key_of(task), needs(&task.config, self.overhead))
            }
            ScheduleStatus::Killing => tables.updates().active_of(task.job()).is_some(),
            _ => true,
        };
        is_eligible(tables, task) && is_replaced()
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
            *job != config.job
                || !config.runtime.data.is_empty() && tables.data().get(job, *instance).is_some()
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
        let fits = own.is_some_and(|own| own.fits(&need));
        self.sum(tables, agent, |other| !fits && *other != key)
    }
}

impl Engine {
    /// Creates a hold when a task leaves its host.
    pub(crate) fn follow_holds(&mut self, change: &TaskChange) {
        let is_on_host = |task: &&ScheduledTask| task.status.is_assigned();
        if let Some(task) = change.before.as_deref().filter(is_on_host)
            && change.after.as_deref().filter(is_on_host).is_none()
        {
            self.leader.holds.add(&self.head, task);
        }
    }

    /// Releases the holds that are no longer needed.
    pub(crate) fn review_holds(&mut self, now: Now) {
        let holds = &mut self.leader.holds;
        if holds.by_agent.is_empty() || now.mono.since(holds.reviewed) < REVIEW_INTERVAL {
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
