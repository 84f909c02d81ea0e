//! Holds keep the resources of a pinned instance reserved between one task and the next.
//!
//! The instance cannot run anywhere else, so an update or a restart must not release its capacity. Holds are not
//! stored: a new leader derives them from the last task of each instance.

use crate::capacity::needs;
use crate::{Engine, TaskChange};
use aurora_base::clock::{Instant, Now};
use aurora_model::{AgentId, InstanceKey, Resources, ScheduleStatus, ScheduledTask};
use aurora_storage::Tables;
use std::collections::BTreeMap;
use std::time::Duration;

/// Minimum interval between scans for holds that are no longer needed.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// The resources that are reserved for pinned instances without an assigned task.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    by_agent: BTreeMap<AgentId, BTreeMap<InstanceKey, Resources>>,
    reviewed: Instant,
}

fn key_of(task: &ScheduledTask) -> InstanceKey {
    (task.job().clone(), task.instance)
}

/// Whether a pinned instance is about to get another task.
fn will_return(tables: &Tables, (job, instance): &InstanceKey) -> bool {
    match tables.active_instance(job, *instance) {
        Some(task) => !task.status.is_assigned() && tables.is_pinned(task),
        None => {
            tables.updates().active_of(job).is_some() && tables.data().get(job, *instance).is_some()
        }
    }
}

impl Holds {
    /// Derives the holds from the tables.
    pub(crate) fn of(tables: &Tables, overhead: Resources) -> Self {
        let mut holds = Self::default();
        for pin in tables.data().iter() {
            if will_return(tables, &pin.key()) {
                let ended = tables.job(&pin.job).into_iter().flat_map(|it| it.ended());
                let mut newest_first = ended.rev().filter_map(|(_, id)| tables.task(id));
                if let Some(last) = newest_first.find(|it| it.instance == pin.instance) {
                    holds.add(last, overhead);
                }
            }
        }
        holds
    }

    /// Reserves the resources of a terminated task, unless it was preempted.
    fn add(&mut self, task: &ScheduledTask, overhead: Resources) {
        let mut states = task.events.iter().map(|event| event.status);
        if let Some(agent) = &task.agent
            && !states.any(|status| status == ScheduleStatus::Preempting)
        {
            let on_agent = self.by_agent.entry(agent.clone()).or_default();
            on_agent.insert(key_of(task), needs(&task.config, overhead));
        }
    }

    fn remove(&mut self, agent: &AgentId, key: &InstanceKey) -> Option<Resources> {
        let on_agent = self.by_agent.get_mut(agent)?;
        let removed = on_agent.remove(key);
        if on_agent.is_empty() {
            self.by_agent.remove(agent);
        }
        removed
    }

    /// Returns the total resources reserved on an agent.
    pub(crate) fn held(&self, agent: &AgentId) -> Resources {
        let holds = self.by_agent.get(agent).into_iter().flatten();
        holds.fold(Resources::default(), |sum, (_, held)| sum.plus(*held))
    }

    /// Returns the reserved resources that a pinned task may not use. This is zero if the task fits within its own
    /// hold, so that instances on a downsized host do not block each other.
    pub(super) fn held_against(
        &self,
        agent: &AgentId,
        task: &ScheduledTask,
        need: Resources,
    ) -> Resources {
        let own = self
            .by_agent
            .get(agent)
            .and_then(|it| it.get(&key_of(task)));
        match own {
            Some(own) if own.fits(&need) => Resources::default(),
            own => self.held(agent).minus(own.copied().unwrap_or_default()),
        }
    }
}

impl Engine {
    /// Creates a hold when a pinned task leaves its host, and releases it when the next one is assigned.
    pub(crate) fn follow_holds(&mut self, now: Now, change: &TaskChange) {
        let on_host = |task: &&ScheduledTask| {
            !task.config.runtime.data.is_empty() && task.status.is_assigned()
        };
        let before = change.before.as_deref().filter(on_host);
        match (before, change.after.as_deref().filter(on_host)) {
            (Some(task), None) if will_return(&self.head, &key_of(task)) => {
                self.leader
                    .holds
                    .add(task, self.context.options.executor_overhead);
            }
            (None, Some(task)) => {
                if let Some(agent) = &task.agent {
                    self.release_hold(now, agent, &key_of(task));
                }
            }
            _ => {}
        }
    }

    /// Releases the holds of instances that will not return.
    pub(crate) fn review_holds(&mut self, now: Now) {
        if self.leader.holds.by_agent.is_empty()
            || now.mono.since(self.leader.holds.reviewed) < REVIEW_INTERVAL
        {
            return;
        }
        self.leader.holds.reviewed = now.mono;
        let mut unneeded = Vec::new();
        for (agent, holds) in &self.leader.holds.by_agent {
            let keys = holds.keys().filter(|key| !will_return(&self.head, key));
            unneeded.extend(keys.map(|key| (agent.clone(), key.clone())));
        }
        for (agent, key) in unneeded {
            self.release_hold(now, &agent, &key);
        }
    }

    fn release_hold(&mut self, now: Now, agent: &AgentId, key: &InstanceKey) {
        if self.leader.holds.remove(agent, key).is_some() {
            self.leader.hosts.touch(agent);
            self.on_capacity_freed(now);
        }
    }
}
