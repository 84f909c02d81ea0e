//! Machines as the scheduler knows them.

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
    /// The id with this text.
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    /// The text.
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

/// One run of an agent's program: a launch planned for another session is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AgentSession(pub u64);

/// A property of a machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attribute {
    /// Its name, such as `rack`.
    pub name: String,
    /// Its values; never empty.
    pub values: BTreeSet<String>,
}

/// A machine's stage of maintenance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MaintenanceMode {
    /// In service.
    #[default]
    None,
    /// Will be taken out; used only if nothing else fits.
    Scheduled,
    /// Its tasks are being moved away.
    Draining,
    /// Empty.
    Drained,
}

/// A machine as the scheduler stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostAttributes {
    /// The machine's name.
    pub host: String,
    /// The agent on it.
    pub agent: AgentId,
    /// Its properties, by name.
    pub attributes: Vec<Attribute>,
    /// Whether it is in service.
    pub mode: MaintenanceMode,
}

/// An operator's request to drain a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaintenanceRequest {
    /// The machine's name.
    pub host: String,
    /// The SLA policy of tasks that have none themselves.
    pub default_policy: SlaPolicy,
    /// After this many seconds SLA policies are ignored; zero for at once.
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
