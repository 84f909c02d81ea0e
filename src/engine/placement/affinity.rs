//! Update affinity: host reservations that let updated instances return to the same host.
//!
//! When an update kills an instance whose new configuration fits into the old resources and has the same constraints,
//! the host is temporarily reserved for that instance. During that time no other task is placed on the host, and the
//! instance is placed nowhere else. As in upstream, reservations exist only in memory and are lost on failover.
//!
//! Unlike in upstream, a reservation stops applying as soon as its host disconnects or is drained.

use super::capacity::needs;
use crate::Engine;
use crate::timers::Timer;
use aurora_base::clock::{Instant, Now};
use aurora_domain::placement::{AgentHost, Demand, HostIndex, Limits, VetoKind, evaluate};
use aurora_model::{AgentId, InstanceKey, Resources, ScheduledTask, TaskConfig};
use std::collections::BTreeMap;
use std::time::Duration;

/// The host reservations of instances.
#[derive(Debug, Default)]
pub(crate) struct Affinity {
    by_instance: BTreeMap<InstanceKey, (AgentId, Instant)>,
    /// Whether other tasks may use a reserved host. They may without update affinity, when only per-host instances
    /// have reservations.
    is_shared: bool,
    /// Number of reservations per agent.
    agents: BTreeMap<AgentId, usize>,
}

/// The result of checking a task's reservation.
#[derive(Debug)]
pub(crate) enum Reserved<'b> {
    /// The task fits on the reserved host.
    Fits(&'b AgentHost),
    /// Any host may be used: there is no reservation, or the host is disconnected or in maintenance.
    Nothing,
    /// The reserved host has no capacity yet, so the task waits for it.
    Waits,
}

impl Affinity {
    /// Reserves a host for an instance, replacing any earlier reservation.
    fn reserve(&mut self, instance: InstanceKey, agent: AgentId, until: Instant) {
        self.release(&instance);
        *self.agents.entry(agent.clone()).or_default() += 1;
        self.by_instance.insert(instance, (agent, until));
    }

    /// Releases an instance's reservation and returns its agent.
    fn release(&mut self, instance: &InstanceKey) -> Option<AgentId> {
        let (agent, _) = self.by_instance.remove(instance)?;
        if let Some(count) = self.agents.get_mut(&agent) {
            *count -= 1;
            if *count == 0 {
                self.agents.remove(&agent);
            }
        }
        Some(agent)
    }

    /// Whether a host is reserved for any instance.
    pub(crate) fn is_reserved(&self, agent: &AgentId) -> bool {
        !self.is_shared && self.agents.contains_key(agent)
    }

    /// The number of reservations.
    pub(crate) fn len(&self) -> usize {
        self.by_instance.len()
    }

    /// Checks whether a task fits on its reserved host.
    pub(crate) fn check<'b>(
        &self,
        task: &ScheduledTask,
        hosts: &'b HostIndex,
        demand: &Demand<'_>,
        limits: Option<&Limits>,
        free: impl Fn(&AgentHost) -> Resources,
    ) -> Reserved<'b> {
        if self.by_instance.is_empty() {
            return Reserved::Nothing;
        }
        let instance = (task.job().clone(), task.instance);
        let Some((agent, _)) = self.by_instance.get(&instance) else {
            return Reserved::Nothing;
        };
        let Some(agent_host) = hosts.get(agent).filter(|agent_host| agent_host.connected) else {
            return Reserved::Nothing;
        };
        let host = agent_host.candidate();
        let rejection = evaluate(demand, &host, limits, || free(agent_host));
        match rejection.map(|rejection| rejection.kind()) {
            None => Reserved::Fits(agent_host),
            Some(VetoKind::Maintenance) => Reserved::Nothing,
            Some(_) => Reserved::Waits,
        }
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
        self.leader.affinity.is_shared = self.context.options.update_affinity.is_none();
        for (instance, agent) in kept {
            let old = self.head.active_instance(&instance.0, instance.1);
            let stop = old.map(|it| it.config.runtime.stop_timeout());
            let until = now.mono + hold + stop.unwrap_or_default();
            let timer = Timer::Affinity {
                instance: instance.clone(),
            };
            self.leader.affinity.reserve(instance, agent, until);
            self.leader.timers.set(until, timer);
        }
    }

    /// Releases a reservation if it has expired.
    pub(crate) fn reservation_for_instance_expires(&mut self, now: Now, instance: &InstanceKey) {
        let kept = self.leader.affinity.by_instance.get(instance);
        if kept.is_some_and(|(_, until)| *until <= now.mono) {
            self.context
                .count("update_affinity_cache_expiration_removals", 1);
            self.end_reservation(now, instance);
        }
    }

    /// Releases the reservations of instances that have been placed.
    pub(crate) fn end_reservations(&mut self, now: Now, placed: &[InstanceKey]) {
        for instance in placed {
            if self.leader.affinity.by_instance.contains_key(instance) {
                self.context
                    .count("update_affinity_cache_explicit_removals", 1);
                self.end_reservation(now, instance);
            }
        }
    }

    fn end_reservation(&mut self, now: Now, instance: &InstanceKey) {
        self.context.count("update_affinity_cache_removals", 1);
        if let Some(agent) = self.leader.affinity.release(instance) {
            // Groups that skipped this host may retry it.
            self.leader.hosts.touch(&agent);
            self.on_capacity_freed(now);
        }
    }
}
