//! Placement of tasks with data directories.

use super::store;
use crate::Engine;
use crate::placement::capacity::is_revocable;
use crate::placement::pending::Group;
use crate::placement::room::{Claimant, Obstacle};
use crate::step::Step;
use aurora_base::clock::Now;
use aurora_model::{
    AgentId, DataClaim, InstanceId, ScheduleStatus, ScheduledTask, TaskConfig, TaskId,
};
use aurora_policy::placement::{
    AgentHost, Demand, HostIndex, Limits, PendingReason, Rejection, evaluate,
};
use aurora_policy::temporary::parent;
use aurora_policy::update::InjectedBug;
use aurora_storage::{DataPin, DataState, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Why an instance cannot use another job's data.
#[derive(Debug, thiserror::Error)]
pub enum SharedDataError {
    #[error("Data {data} does not exist: that instance must declare it and run once")]
    Missing { data: String },
    #[error("Data {data} is on another host, {host}: see 'aurora data move'")]
    Elsewhere { data: String, host: String },
}

/// Whether an agent may run the tasks of a pin.
pub(crate) fn matches_pin(host: &AgentHost, pin: &DataPin) -> bool {
    let is_clone = host.profile.is_clone && !InjectedBug::CloneIsSuccessor.is_on();
    pin.accepts(&host.agent, &host.host, is_clone)
}

/// Returns the connected agent of a pin: the original one, or else its successor.
pub(crate) fn pinned_host<'m>(
    pin: &DataPin,
    tables: &Tables,
    hosts: &'m HostIndex,
) -> Option<&'m AgentHost> {
    pinned_among(pin, tables, |agent| hosts.get(agent))
}

/// Like [`pinned_host`], with a function that looks up an agent.
pub(crate) fn pinned_among<'m>(
    pin: &DataPin,
    tables: &Tables,
    find: impl Fn(&AgentId) -> Option<&'m AgentHost>,
) -> Option<&'m AgentHost> {
    let connected = |agent: &AgentId| find(agent).filter(|it| it.connected);
    let successor = || connected(&tables.host(&pin.host)?.agent).filter(|it| matches_pin(it, pin));
    connected(&pin.agent).or_else(successor)
}

/// Pins the instance of a task that is being assigned, and records the directories that the task may create.
pub(crate) fn pin(step: &mut Step<'_>, task: &ScheduledTask, agent: &AgentId, host: &str) {
    debug_assert!(
        task.config.runtime.own_data().next().is_some(),
        "a task without data of its own would erase the pin of its instance"
    );
    let mut pin = match step.tables.own_pin(task) {
        Some(pin) => DataPin::clone(pin),
        None => {
            let job = parent(&task.config).unwrap_or_else(|| task.job().clone());
            DataPin::new(job, task.instance, agent.clone(), host.to_owned())
        }
    };
    for name in task.config.runtime.own_data() {
        let state = match pin.directories.get(name) {
            None => DataState::Unconfirmed(task.id.clone()),
            // Includes unconfirmed directories, since a successor agent cannot determine whether they were created.
            Some(_) => DataState::Exists,
        };
        pin.directories.insert(name.clone(), state);
    }
    store(step, pin);
}

/// Issues the next generation of its own directories to a task that was just assigned.
pub(crate) fn issue(step: &mut Step<'_>, task: &ScheduledTask) {
    let Some(pin) = step.tables.own_pin(task) else {
        return;
    };
    let mut pin = DataPin::clone(pin);
    for name in task.config.runtime.own_data() {
        let claim = pin.claims.entry(name.clone()).or_default();
        if claim.id == 0 {
            // Zero means that the directory has no identity, so a new ID is odd.
            claim.id = step.context.rng.next_u64() | 1;
        }
        claim.issued = claim.issued.saturating_add(1);
    }
    pin.opener = Some(task.id.clone());
    store(step, pin);
}

/// Returns what the agent must check in a task's directories.
pub(crate) fn claims(tables: &Tables, task: &ScheduledTask) -> BTreeMap<String, DataClaim> {
    let claim = |it: &aurora_model::DataDirectory| {
        let pin = match &it.of {
            Some(owner) => tables.shared_pin(task.job(), task.instance, owner),
            None => tables.own_pin(task),
        };
        let mut claim = *pin?.claims.get(&it.name)?;
        // A directory's first backup expects the repository that the other backups have used. If that has vanished,
        // the backup fails instead of creating an empty one in its place.
        if claim.backup.repository == 0
            && let Some(other) = crate::data::backups::latest_in_repository(tables, &task.config)
        {
            claim.backup.repository = other.repository;
        }
        Some((it.name.clone(), claim))
    };
    task.config.runtime.data.iter().filter_map(claim).collect()
}

/// Checks that every directory that an instance shares exists, and is on the same host as its other directories.
///
/// # Errors
///
/// Returns the cause and the remedy.
pub fn check_shared(
    tables: &Tables,
    config: &TaskConfig,
    instance: InstanceId,
) -> Result<(), SharedDataError> {
    let mut host = tables.own_pin_for(config, instance).map(|it| &it.host);
    for (owner, name) in config.runtime.shared_data() {
        let exists = |pin: &&Arc<DataPin>| {
            matches!(
                pin.directories.get(name),
                Some(DataState::Exists | DataState::RemovalFailed(_))
            )
        };
        let data = format!("'{name}' of {owner}/{instance}");
        let Some(pin) = tables
            .shared_pin(&config.job, instance, owner)
            .filter(exists)
        else {
            return Err(SharedDataError::Missing { data });
        };
        if **host.get_or_insert(&pin.host) != pin.host {
            let host = pin.host.to_string();
            return Err(SharedDataError::Elsewhere { data, host });
        }
    }
    Ok(())
}

/// Whether an instance shares a directory that the first task of its owner is about to create.
pub fn awaits_shared(tables: &Tables, config: &TaskConfig, instance: InstanceId) -> bool {
    config.runtime.shared_data().any(|(owner, name)| {
        let pin = tables.shared_pin(&config.job, instance, owner);
        matches!(
            pin.and_then(|it| it.directories.get(name)),
            Some(DataState::Unconfirmed(_))
        )
    })
}

/// Whether a run must take the place of an instance's first task, because one of its directories does not exist yet.
pub(crate) fn needs_creation(step: &Step<'_>, job: &TaskConfig, instance: InstanceId) -> bool {
    // The instance has a task on a host, and only one task at a time may own its directories.
    if let Some(task) = step.tables.active_instance(&job.job, instance)
        && task.status.is_assigned()
    {
        return false;
    }
    let pin = step.tables.own_pin_for(job, instance);
    let mut is_any_missing = false;
    for name in job.runtime.own_data() {
        match pin.and_then(|it| it.directories.get(name)) {
            None => is_any_missing = true,
            Some(DataState::Exists) => {}
            // A creation or removal is unresolved, and assigning the run would mark the directory as existing.
            Some(_) => return false,
        }
    }
    is_any_missing
}

/// Returns the directories that must already exist when the task starts.
pub(crate) fn existing(tables: &Tables, task: &ScheduledTask) -> BTreeSet<String> {
    let Some(pin) = tables.pin_of(task) else {
        return BTreeSet::new();
    };
    let own = DataState::Unconfirmed(task.id.clone());
    let names = task.config.runtime.data.iter().map(|it| &it.name);
    let existing = names.filter(|name| !pin.has_state(name, &own));
    existing.cloned().collect()
}

impl Engine {
    /// Returns the limit counts for an unpinned task. They include the job's pinned instances that are currently
    /// unassigned, because the task would otherwise take their slot permanently.
    pub(crate) fn limits_for_unpinned(&self, config: &TaskConfig) -> Option<Limits> {
        let tables = &self.head;
        let mut limits = self.leader.limit_counts.get(tables, config)?;
        if config.runtime.data.is_empty() {
            return Some(limits);
        }
        for pin in tables.data().of_job(&config.job) {
            let task = tables.active_instance(&config.job, pin.instance);
            if task.is_none_or(|task| !task.status.is_assigned())
                && let Some(host) = tables.host(&pin.host)
            {
                limits.add(&host.attributes);
            }
        }
        Some(limits)
    }

    /// Returns a group's task and its pin, if it is pinned. A task with data is alone in its group.
    pub(crate) fn pinned_task(&self, group: &Group) -> Option<(&Arc<ScheduledTask>, Arc<DataPin>)> {
        if group.config.runtime.data.is_empty() {
            return None;
        }
        let task = self.head.task(group.tasks.values().next()?)?;
        match self.head.pin_of(task) {
            Some(pin) => Some((task, Arc::clone(pin))),
            None => Some((task, Arc::new(self.seed_pin(task)?))),
        }
    }

    /// Returns the host of a pinned group, or the reason why the group must wait. Returns `None` if it is not pinned.
    pub(crate) fn place_pinned(
        &self,
        now: Now,
        group: &Group,
    ) -> Option<Result<&AgentHost, PendingReason>> {
        let Some((task, pin)) = self.pinned_task(group) else {
            // Without a pin, any host will do, unless the task shares a directory that its owner has yet to create.
            group.config.runtime.shared_data().next()?;
            let task = self.head.task(group.tasks.values().next()?)?;
            let error = check_shared(&self.head, &task.config, task.instance).err()?;
            return Some(Err(PendingReason::Text(error.to_string())));
        };
        let agent_host = self.available_host(now, task, &pin);
        let agent_host = agent_host.and_then(|host| match self.check_capacity(now, task, host) {
            Ok(()) => Ok(host),
            Err(reason) => Err(host.profile.state.obstacle().unwrap_or(reason)),
        });
        Some(agent_host.map_err(|reason| {
            let names: Vec<_> = pin.directories.keys().map(|it| format!("'{it}'")).collect();
            let (names, host) = (names.join(", "), &pin.host);
            if names.is_empty() {
                return PendingReason::Text(format!(
                    "The files for its new data are on host {host}: {reason}"
                ));
            }
            PendingReason::Text(format!("Data {names} is on host {host}: {reason}"))
        }))
    }

    /// Returns the host of a pin if it passes all checks other than resources and attributes.
    pub(crate) fn available_host(
        &self,
        now: Now,
        task: &ScheduledTask,
        pin: &DataPin,
    ) -> Result<&AgentHost, String> {
        let Some(agent_host) = pinned_host(pin, &self.head, &self.leader.hosts) else {
            let namesake = self.head.host(&pin.host).filter(|it| it.agent != pin.agent);
            let namesake = namesake.and_then(|it| self.leader.hosts.get(&it.agent));
            if namesake.is_some_and(|it| it.connected && it.profile.is_clone) {
                return Err(format!(
                    "only a clone of it is connected. If that replaces the original, stop the job and run 'aurora \
                     data move {}/{} {}'",
                    pin.job, pin.instance, pin.host
                ));
            }
            return Err(
                "its agent is not connected. If the host is permanently gone, see 'aurora data restore'; without a \
                 backup, see 'aurora data move' and 'aurora data remove --forget'"
                    .to_owned(),
            );
        };
        check_shared(&self.head, &task.config, task.instance).map_err(|it| it.to_string())?;
        if super::incoming::is_installing(&self.head, &task.config, task.instance) {
            return Err("it is being restored or moved".to_owned());
        }
        if let Some(other) = super::backups::awaited_backup(&self.head, &task.config) {
            return Err(format!("{other} is still using the repository"));
        }
        for other in super::rounds::preceding_tasks(&self.head, task.job()) {
            // A database whose backup cannot start must not block the backup of the files.
            if other.status.is_assigned() || self.can_place_on_data_host(now, other) {
                return Err(format!("{} saves its database first", other.job()));
            }
        }
        let agent = &agent_host.agent;
        let group = self.leader.pending.group_of(task).unwrap_or_default();
        let room = self.room(now);
        let obstacle = room.obstacle(agent, &task.config, Claimant::Pinned { group });
        // Report a stray or a port conflict first: the removal of a directory may be waiting for that task.
        if let Some(obstacle @ (Obstacle::Stray | Obstacle::Port(_))) = obstacle {
            return Err(obstacle.to_string());
        }
        for directory in &task.config.runtime.data {
            match pin.directories.get(&directory.name) {
                Some(DataState::Removing) => {
                    return Err(format!("'{}' is still being removed", directory.name));
                }
                Some(DataState::Unconfirmed(earlier)) if self.may_report(agent, pin, earlier) => {
                    return Err(format!("its agent has not reported on task {earlier} yet"));
                }
                _ => {}
            }
        }
        if let Some(obstacle) = obstacle {
            return Err(obstacle.to_string());
        }
        Ok(agent_host)
    }

    /// Whether nothing keeps a task from being placed on the host of its data.
    fn can_place_on_data_host(&self, now: Now, task: &ScheduledTask) -> bool {
        if task.status != ScheduleStatus::Pending
            || self.unavailable_secrets(&task.config).is_some()
        {
            return false;
        }
        let Some(pin) = self.head.pin_of(task) else {
            return false;
        };
        let host = self.available_host(now, task, pin);
        host.is_ok_and(|it| self.check_capacity(now, task, it).is_ok())
    }

    /// Whether an earlier task was assigned to this agent rather than to its predecessor or successor.
    fn may_report(&self, agent: &AgentId, pin: &DataPin, earlier: &TaskId) -> bool {
        let assigned = self.head.task(earlier).and_then(|it| it.agent.as_ref());
        *agent == pin.agent && assigned.is_none_or(|assigned| assigned == agent)
    }

    fn check_capacity(
        &self,
        now: Now,
        task: &ScheduledTask,
        agent_host: &AgentHost,
    ) -> Result<(), String> {
        let (config, options) = (&*task.config, &self.context.options);
        let limits = self.leader.limit_counts.get(&self.head, config);
        let free = || {
            let (room, holds) = (self.room(now), &self.leader.holds);
            let unused = room.unused(agent_host, is_revocable(config, options));
            unused.minus(holds.held_against(&self.head, &agent_host.agent, task))
        };
        let demand = Demand::new(config, options.executor_overhead);
        match evaluate(&demand, &agent_host.candidate(), limits.as_ref(), free) {
            None => Ok(()),
            Some(Rejection::Drained | Rejection::Draining) => {
                Err("the host is drained for maintenance until 'aurora host activate'".to_owned())
            }
            Some(rejection) => Err(rejection.explain(config.job.role(), &agent_host.host)),
        }
    }
}
