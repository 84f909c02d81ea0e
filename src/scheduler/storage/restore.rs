//! What a cluster has to remember about the cluster whose backup it has restored.

use aurora_base::clock::Timestamp;
use aurora_base::tagged_struct;
use aurora_model::AgentId;
use std::collections::{BTreeMap, BTreeSet};

/// The lasting effects of restores. It is empty in a cluster that was never restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreRecord {
    /// The peer addresses of former schedulers, each with the time of the restore that declared it lost.
    pub lost: BTreeMap<String, Timestamp>,
    /// Whether this is a trial copy of a cluster that may still be running.
    pub is_rehearsal: bool,
    /// The agents of that cluster, which a rehearsal must not adopt.
    pub foreign_agents: BTreeSet<AgentId>,
    /// When a state with backed-up data was last restored.
    pub restored_at: Option<Timestamp>,
}

impl RestoreRecord {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

tagged_struct!(RestoreRecord { 0 lost, 1 is_rehearsal, 2 foreign_agents, 3 restored_at });
