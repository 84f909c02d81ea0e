//! Hosts, their attributes and their maintenance state.

use super::task::SlaPolicy;
use arcstr::ArcStr;
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_newtype, tagged_struct};
use std::collections::BTreeSet;
use std::fmt;

/// The id of an agent, which lasts as long as its work directory. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AgentId(ArcStr);

impl AgentId {
    /// Creates an id from a string.
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    /// Returns the id as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<ArcStr> for AgentId {
    fn from(text: ArcStr) -> Self {
        Self(text)
    }
}

impl fmt::Display for AgentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for AgentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Identifies one run of the agent process. A launch planned for another session is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AgentSession(pub u64);

/// A host attribute.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attribute {
    /// The name, such as `rack`.
    pub name: String,
    /// The values; never empty.
    pub values: BTreeSet<String>,
}

/// The maintenance mode of a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MaintenanceMode {
    /// In service.
    #[default]
    None,
    /// Scheduled for maintenance. Tasks are placed on the host only if no other fits.
    Scheduled,
    /// Tasks are being moved off the host.
    Draining,
    /// All tasks have been moved off the host.
    Drained,
}

/// The stored record of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostAttributes {
    /// The host name.
    pub host: String,
    /// The agent that runs on the host.
    pub agent: AgentId,
    /// The attributes, ordered by name.
    pub attributes: Vec<Attribute>,
    pub mode: MaintenanceMode,
}

/// An operator's request to drain a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaintenanceRequest {
    /// The host name.
    pub host: String,
    /// The SLA policy for tasks that do not specify one.
    pub default_policy: SlaPolicy,
    /// Seconds after which SLA policies are ignored; zero ignores them immediately.
    pub timeout_secs: i64,
    /// The time of the request.
    pub created: Timestamp,
}

tagged_newtype!(AgentId, AgentSession);
tagged_struct! {
    Attribute { 0 name, 1 values }
    HostAttributes { 0 host, 1 agent, 2 attributes, 3 mode }
    MaintenanceRequest { 0 host, 1 default_policy, 2 timeout_secs, 3 created }
}
tagged_enum!(MaintenanceMode { 0 None, 1 Scheduled, 2 Draining, 3 Drained });
