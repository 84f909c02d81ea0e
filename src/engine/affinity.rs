//! Machines that are reserved for instances that an update replaces, so that they come back to
//! where they were.
//!
//! When an update kills an instance whose new description fits into what the old one held, under
//! the same constraints, its machine is reserved for that instance for a while. Until then nobody
//! else is placed there, and the instance is placed nowhere else. This is only in memory, as
//! upstream's: after a change of leaders instances are placed like others.
//!
//! Unlike upstream's, a reservation ends at once when its machine goes away or is taken out of service.

use super::Engine;
use super::capacity::needs;
use super::timers::Timer;
use aurora_base::clock::{Instant, Now};
use aurora_domain::placement::{Demand, Limits, Machine, MachineIndex, VetoKind, evaluate};
use aurora_model::{AgentId, InstanceKey, Resources, ScheduledTask, TaskConfig};
use std::collections::BTreeMap;
use std::time::Duration;

/// The reservations for instances.
#[derive(Debug, Default)]
pub(super) struct Affinity {
    by_instance: BTreeMap<InstanceKey, (AgentId, Instant)>,
    /// For how many instances each machine is reserved.
    agents: BTreeMap<AgentId, usize>,
}

/// The machine that is reserved for a task, if there is one and it fits.
#[derive(Debug)]
pub(super) enum Reserved<'b> {
    /// The reserved machine fits.
    Fits(&'b Machine),
    /// Any machine may do: none is reserved, or the reserved one is gone or out of service.
    Nothing,
    /// The reserved machine has no room yet: the task waits for it.
    Waits,
}

impl Affinity {
    /// Reserves a machine for an instance, in place of any that was reserved for it.
    fn reserve(&mut self, instance: InstanceKey, agent: AgentId, until: Instant) {
        self.release(&instance);
        *self.agents.entry(agent.clone()).or_default() += 1;
        self.by_instance.insert(instance, (agent, until));
    }

    /// Ends the reservation of an instance and returns its machine.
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

    /// Whether a machine is reserved for any instance.
    pub(super) fn is_reserved(&self, agent: &AgentId) -> bool {
        self.agents.contains_key(agent)
    }

    /// The number of reservations.
    pub(super) fn len(&self) -> usize {
        self.by_instance.len()
    }

    /// Checks whether the machine that is reserved for a task fits.
    pub(super) fn look<'b>(
        &self,
        task: &ScheduledTask,
        machines: &'b MachineIndex,
        demand: &Demand<'_>,
        limits: Option<&Limits>,
        free: impl Fn(&Machine) -> Resources,
    ) -> Reserved<'b> {
        if self.by_instance.is_empty() {
            return Reserved::Nothing;
        }
        let instance = (task.job().clone(), task.instance);
        let Some((agent, _)) = self.by_instance.get(&instance) else {
            return Reserved::Nothing;
        };
        let Some(machine) = machines.get(agent).filter(|machine| machine.connected) else {
            return Reserved::Nothing;
        };
        let host = machine.candidate();
        let refusal = evaluate(demand, &host, limits, || free(machine));
        match refusal.map(|refusal| refusal.kind()) {
            None => Reserved::Fits(machine),
            Some(VetoKind::Maintenance) => Reserved::Nothing,
            Some(_) => Reserved::Waits,
        }
    }
}

/// Whether the new description fits where the old one ran, so that it is worth reserving the
/// machine.
pub(super) fn fits_in_place(old: &TaskConfig, new: &TaskConfig) -> bool {
    old.constraints == new.constraints
        && old.tier == new.tier
        && needs(old, Resources::default()).fits(&needs(new, Resources::default()))
}

impl Engine {
    /// Reserves machines for instances that are being replaced.
    pub(super) fn reserve_for_updates(
        &mut self,
        now: Now,
        kept: Vec<(InstanceKey, AgentId)>,
        hold: Duration,
    ) {
        for (instance, agent) in kept {
            let until = now.mono + hold;
            let timer = Timer::Affinity {
                instance: instance.clone(),
            };
            self.affinity.reserve(instance, agent, until);
            self.timers.set(until, timer);
        }
    }

    /// Ends a reservation if its time is over.
    pub(super) fn reservation_for_instance_expires(&mut self, now: Now, instance: &InstanceKey) {
        let kept = self.affinity.by_instance.get(instance);
        if kept.is_some_and(|(_, until)| *until <= now.mono) {
            self.context
                .count("update_affinity_cache_expiration_removals", 1);
            self.end_reservation(now, instance);
        }
    }

    /// Ends the reservations of instances that have been placed.
    pub(super) fn end_reservations(&mut self, now: Now, placed: &[InstanceKey]) {
        for instance in placed {
            if self.affinity.by_instance.contains_key(instance) {
                self.context
                    .count("update_affinity_cache_explicit_removals", 1);
                self.end_reservation(now, instance);
            }
        }
    }

    fn end_reservation(&mut self, now: Now, instance: &InstanceKey) {
        self.context.count("update_affinity_cache_removals", 1);
        if let Some(agent) = self.affinity.release(instance) {
            // Groups that were kept from it may look again.
            self.machines.touch(&agent);
            self.room_was_made(now);
        }
    }
}
