//! The table of hosts that are reserved as a whole. [`Room`](super::room::Room) decides whom they keep out.
//!
//! - After preemption, the victims' host is reserved for the group that needs it, until one of its tasks is placed
//!   there. The reservation is extended while victims are still stopping.
//! - With update affinity, a host is reserved for the instance that an update has killed there, and the instance is
//!   placed nowhere else. Unlike in upstream, it stops waiting as soon as the host disconnects or is drained.
//!
//! As in upstream, reservations expire, and are lost on failover. Neither is true of [holds](super::holds).

use super::capacity::needs;
use crate::timers::Timer;
use crate::{Engine, timeouts};
use aurora_base::clock::{Instant, Now};
use aurora_model::{AgentId, InstanceKey, Resources, ScheduleStatus, ScheduledTask, TaskConfig};
use std::collections::BTreeMap;
use std::time::Duration;

/// The reserved hosts, with the times at which their reservations expire.
#[derive(Debug, Default)]
pub(crate) struct Reservations {
    for_groups: BTreeMap<AgentId, (u64, Instant)>,
    for_instances: BTreeMap<InstanceKey, (AgentId, Instant)>,
    /// Number of entries in `for_instances` per agent; never zero.
    instances_by_agent: BTreeMap<AgentId, usize>,
}

impl Reservations {
    /// Returns the group for which tasks on a host were preempted.
    pub(super) fn group_on(&self, agent: &AgentId) -> Option<u64> {
        self.for_groups.get(agent).map(|(group, _)| *group)
    }

    /// Returns the hosts that are reserved for a group.
    pub(super) fn hosts_of_group(&self, group: u64) -> impl Iterator<Item = &AgentId> {
        let own = self
            .for_groups
            .iter()
            .filter(move |(_, (owner, _))| *owner == group);
        own.map(|(agent, _)| agent)
    }

    /// Whether an updated instance is to return to a host.
    pub(super) fn has_instance_on(&self, agent: &AgentId) -> bool {
        self.instances_by_agent.contains_key(agent)
    }

    /// Returns the host that is reserved for a task's instance.
    pub(super) fn host_of_instance(&self, task: &ScheduledTask) -> Option<&AgentId> {
        // This runs for every placement, so avoid cloning the job key unless an update has reserved a host.
        if self.for_instances.is_empty() {
            return None;
        }
        let (agent, _) = self
            .for_instances
            .get(&(task.job().clone(), task.instance))?;
        Some(agent)
    }

    /// Returns the number of reservations that preemption has made.
    pub(crate) fn count_for_groups(&self) -> usize {
        self.for_groups.len()
    }

    /// Returns the number of reservations that updates have made.
    pub(crate) fn count_for_instances(&self) -> usize {
        self.for_instances.len()
    }

    /// Reserves a host for an instance, replacing any earlier reservation.
    fn add_instance(&mut self, instance: InstanceKey, agent: AgentId, until: Instant) {
        self.remove_instance(&instance);
        *self.instances_by_agent.entry(agent.clone()).or_default() += 1;
        self.for_instances.insert(instance, (agent, until));
    }

    /// Removes an instance's reservation and returns its agent.
    fn remove_instance(&mut self, instance: &InstanceKey) -> Option<AgentId> {
        let (agent, _) = self.for_instances.remove(instance)?;
        let count = self.instances_by_agent.remove(&agent).unwrap_or(0);
        debug_assert!(count > 0, "every reservation is counted for its agent");
        if count > 1 {
            self.instances_by_agent.insert(agent.clone(), count - 1);
        }
        Some(agent)
    }
}

/// Whether the new configuration fits where the old one ran, which makes a reservation worthwhile.
pub(crate) fn fits_in_place(old: &TaskConfig, new: &TaskConfig) -> bool {
    old.constraints == new.constraints
        && old.tier == new.tier
        && needs(old, Resources::default()).fits(&needs(new, Resources::default()))
}

impl Engine {
    /// Reserves hosts for instances that are being replaced.
    pub(crate) fn reserve_for_updates(
        &mut self,
        now: Now,
        kept: Vec<(InstanceKey, AgentId)>,
        hold: Duration,
    ) {
        for (instance, agent) in kept {
            // The new task cannot be placed before the old one has stopped.
            let old = self.head.active_instance(&instance.0, instance.1);
            let stop = old.map(|it| it.config.runtime.stop_timeout());
            let until = now.mono + hold + stop.unwrap_or_default();
            self.leader
                .reservations
                .add_instance(instance.clone(), agent, until);
            self.leader.timers.set(until, Timer::Affinity { instance });
        }
    }

    /// Releases an instance's reservation if it has expired.
    pub(crate) fn reservation_for_instance_expires(&mut self, now: Now, instance: &InstanceKey) {
        let Some((_, until)) = self.leader.reservations.for_instances.get(instance) else {
            return;
        };
        // The timer is that of an earlier reservation, such as the one before a rollback.
        if *until > now.mono {
            return;
        }
        self.release_for_instance(now, instance, "update_affinity_cache_expiration_removals");
    }

    /// Releases the reservations of instances that have been placed.
    pub(super) fn end_reservations(&mut self, now: Now, placed: &[InstanceKey]) {
        for instance in placed {
            self.release_for_instance(now, instance, "update_affinity_cache_explicit_removals");
        }
    }

    fn release_for_instance(&mut self, now: Now, instance: &InstanceKey, counter: &'static str) {
        if let Some(agent) = self.leader.reservations.remove_instance(instance) {
            self.context.count(counter, 1);
            self.context.count("update_affinity_cache_removals", 1);
            self.reopen(now, &agent);
        }
    }

    /// Reserves the host of a group's victims, or extends that reservation.
    pub(super) fn reserve_for_group(&mut self, agent: AgentId, group: u64, until: Instant) {
        let earlier = self
            .leader
            .reservations
            .for_groups
            .insert(agent.clone(), (group, until));
        debug_assert!(
            earlier.is_none_or(|(owner, _)| owner == group),
            "preemption skips reserved hosts"
        );
        self.leader.timers.set(until, Timer::Reservation { agent });
    }

    /// Releases a group's reservation if it has expired and no victim is still stopping.
    pub(crate) fn reservation_expires(&mut self, now: Now, agent: &AgentId) {
        let Some(&(group, until)) = self.leader.reservations.for_groups.get(agent) else {
            return;
        };
        // The timer is that of an earlier preemption on this host.
        if until > now.mono {
            return;
        }
        let has_victims = self
            .head
            .tasks_on_agent(agent)
            .any(|it| it.status == ScheduleStatus::Preempting);
        if has_victims {
            self.reserve_for_group(
                agent.clone(),
                group,
                now.mono + timeouts::RESERVATION_EXTENSION,
            );
            return;
        }
        self.context
            .count("reservation_cache_expiration_removals", 1);
        self.release_for_group(now, agent);
    }

    /// Releases the reservations that are no longer needed after a task stops pending. `agent` is where it was placed,
    /// if anywhere.
    pub(crate) fn release_group_reservations(
        &mut self,
        now: Now,
        group: u64,
        agent: Option<&AgentId>,
    ) {
        if self.leader.reservations.for_groups.is_empty() {
            return;
        }
        if let Some(agent) = agent
            && self.leader.reservations.group_on(agent) == Some(group)
        {
            self.context.count("reservation_cache_explicit_removals", 1);
            self.release_for_group(now, agent);
        }
        // The group's last task was placed or killed, so no task will use its other hosts.
        if self.leader.pending.get(group).is_none() {
            let unused: Vec<AgentId> = self
                .leader
                .reservations
                .hosts_of_group(group)
                .cloned()
                .collect();
            for agent in &unused {
                self.release_for_group(now, agent);
            }
        }
    }

    fn release_for_group(&mut self, now: Now, agent: &AgentId) {
        self.context.count("reservation_cache_removals", 1);
        self.leader.reservations.for_groups.remove(agent);
        self.reopen(now, agent);
    }
}
