//! Whether a task may use a host right now. Attempts, pinned tasks and preemption all ask here.

use super::fixed_ports::{self, PortConflict};
use crate::Engine;
use crate::options::EngineOptions;
use crate::term::LeaderState;
use aurora_base::clock::Now;
use aurora_model::{AgentId, Resources, TaskConfig};
use aurora_policy::placement::AgentHost;
use aurora_storage::Tables;

/// The kind of task that asks for a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claimant {
    /// A task that can run on any suitable host.
    Unpinned { group: u64 },
    /// A task whose data is on the host.
    Pinned { group: u64 },
    /// An updated instance for which the host is reserved.
    Returning,
    /// A task that looks for victims, and is placed only after they have exited.
    Preemptor,
}

/// A temporary reason to skip a host. Unlike a veto, it is not counted in the metrics.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Obstacle<'a> {
    #[error("the host is still stopping a lost task")]
    Stray,
    #[error("{0}")]
    Port(PortConflict<'a>),
    #[error("the host's agent has just disconnected")]
    Unlinked,
    #[error("the host is paused because it recently lost a task")]
    Paused,
    #[error("the host is still starting other tasks")]
    Busy,
    #[error("the host is reserved for a task that preempts others")]
    ReservedForGroup,
    #[error("the host is reserved for an instance that is being updated")]
    ReservedForInstance,
}

/// The state that decides whether hosts have room.
pub(crate) struct Room<'a> {
    pub(super) now: Now,
    pub(super) options: &'a EngineOptions,
    pub(super) leader: &'a LeaderState,
    /// During a step, these are the step's tables, so that its earlier placements count.
    pub(super) tables: &'a Tables,
}

impl Engine {
    /// Returns the room of the hosts between steps.
    pub(crate) fn room(&self, now: Now) -> Room<'_> {
        Room {
            now,
            options: &self.context.options,
            leader: &self.leader,
            tables: &self.head,
        }
    }
}

impl<'a> Room<'a> {
    /// Returns the resources that neither tasks nor strays use. They include the [holds](super::holds).
    pub(crate) fn unused(&self, host: &AgentHost, is_revocable: bool) -> Resources {
        let (leader, options) = (self.leader, self.options);
        let unassigned = leader
            .revocable
            .free_for(self.tables, host, is_revocable, options);
        unassigned.minus(leader.strays.held(&host.agent, options.executor_overhead))
    }

    /// Returns what keeps a task off a host, regardless of resources and attributes.
    pub(crate) fn obstacle(
        &self,
        agent: &AgentId,
        config: &TaskConfig,
        claimant: Claimant,
    ) -> Option<Obstacle<'a>> {
        let leader = self.leader;
        if leader.strays.blocks(agent, &config.job) {
            return Some(Obstacle::Stray);
        }
        if let Some(conflict) = fixed_ports::conflict(self.tables, agent, config) {
            return Some(Obstacle::Port(conflict));
        }
        if leader.unlinked.contains(agent) {
            return Some(Obstacle::Unlinked);
        }
        if leader.failing.is_closed(agent, config, self.now) {
            return Some(Obstacle::Paused);
        }
        // Preemption launches nothing, so it does not add to the host's backlog.
        if claimant != Claimant::Preemptor && leader.launches.busy.contains(agent) {
            return Some(Obstacle::Busy);
        }
        if self.is_reserved_for_group(agent, claimant) {
            return Some(Obstacle::ReservedForGroup);
        }
        if self.is_reserved_for_instance(agent, claimant) {
            return Some(Obstacle::ReservedForInstance);
        }
        None
    }

    fn is_reserved_for_group(&self, agent: &AgentId, claimant: Claimant) -> bool {
        let Some(owner) = self.leader.reservations.group_on(agent) else {
            return false;
        };
        match claimant {
            Claimant::Unpinned { group } | Claimant::Pinned { group } => group != owner,
            // The instance takes back the room that its old task had.
            Claimant::Returning => false,
            // Even the group that reserved this host must use the room of its earlier victims before it preempts more.
            Claimant::Preemptor => true,
        }
    }

    fn is_reserved_for_instance(&self, agent: &AgentId, claimant: Claimant) -> bool {
        // Without update affinity, only per-host jobs reserve hosts, and they must not keep other jobs off them.
        if self.options.update_affinity.is_none() {
            return false;
        }
        match claimant {
            Claimant::Unpinned { .. } | Claimant::Preemptor => {
                self.leader.reservations.has_instance_on(agent)
            }
            // A pinned task has no other host, and a returning one owns a reservation here.
            Claimant::Pinned { .. } | Claimant::Returning => false,
        }
    }
}
