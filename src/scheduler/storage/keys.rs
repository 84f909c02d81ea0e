//! The public keys of hosts, and the last rotation of the keys that they share.

use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::AgentId;
use imbl::OrdMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The daemon that a host key identifies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyOwner {
    /// A member of the log, by its peer address.
    Member(String),
    Agent(AgentId),
}

/// The progress of a removal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyState {
    /// The owner receives new keys.
    #[default]
    Active,
    /// The removal of a member's host has begun. The leader completes it once the member has left the log.
    RemovalAnnounced,
    /// The owner was removed, but the keys that it holds still work.
    AwaitingRevocation,
    /// Those keys were replaced. The record tells the owner so when it returns.
    Revoked,
}

/// The public key of a daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostKeyRecord {
    /// The daemon.
    pub owner: KeyOwner,
    /// The name of its host.
    pub host: String,
    /// In hexadecimal; empty if the owner was removed before it had a key.
    pub public: String,
    /// Whether the owner was removed.
    pub state: KeyState,
}

/// The result of a rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rotation {
    /// The fingerprint of the replica key.
    pub replica_key: String,
    /// That key, encrypted for the public key of each member, if this or an earlier rotation replaced it.
    pub grants: BTreeMap<String, Vec<u8>>,
    /// The agent key and the earlier replica keys, encrypted with the replica key.
    pub sealed: Vec<u8>,
    /// The fingerprints of the earlier agent keys.
    pub retired_agent_keys: Vec<String>,
    /// When the replica key was replaced, until an operator has verified a copy of it.
    pub unsaved_since: Option<Timestamp>,
}

/// The table of keys.
#[derive(Clone, Debug, Default)]
pub struct HostKeys {
    records: OrdMap<KeyOwner, Arc<HostKeyRecord>>,
    by_public: OrdMap<String, KeyOwner>,
    pub(crate) rotation: Option<Arc<Rotation>>,
}

impl HostKeys {
    /// Returns the record of a daemon.
    pub fn get(&self, owner: &KeyOwner) -> Option<&Arc<HostKeyRecord>> {
        self.records.get(owner)
    }

    pub fn find(&self, public: &str) -> Option<&Arc<HostKeyRecord>> {
        self.get(self.by_public.get(public)?)
    }

    /// Returns all records, those of members first.
    pub fn all(&self) -> impl Iterator<Item = &Arc<HostKeyRecord>> {
        self.records.values()
    }

    /// Returns the agents that have not been removed, with their records.
    pub fn agents(&self) -> impl Iterator<Item = (&AgentId, &HostKeyRecord)> {
        self.all().filter_map(|it| match &it.owner {
            KeyOwner::Agent(agent) if it.state == KeyState::Active => Some((agent, &**it)),
            KeyOwner::Agent(_) | KeyOwner::Member(_) => None,
        })
    }

    /// Whether no record was written since `earlier`. Takes constant time.
    pub fn is_unchanged_since(&self, earlier: &Self) -> bool {
        self.records.ptr_eq(&earlier.records)
    }

    /// Returns the last rotation.
    pub fn rotation(&self) -> Option<&Arc<Rotation>> {
        self.rotation.as_ref()
    }

    /// Whether a peer that has proven this public key may act as `agent`. Anyone may while the agent has no active
    /// record.
    pub fn permits(&self, agent: &AgentId, proven: Option<&str>) -> bool {
        let Some(record) = self.get(&KeyOwner::Agent(agent.clone())) else {
            return true;
        };
        record.state != KeyState::Active || record.public == proven.unwrap_or_default()
    }

    pub(crate) fn set(&mut self, record: &Arc<HostKeyRecord>) {
        self.remove(&record.owner);
        self.by_public
            .insert(record.public.clone(), record.owner.clone());
        self.records
            .insert(record.owner.clone(), Arc::clone(record));
    }

    pub(crate) fn remove(&mut self, owner: &KeyOwner) {
        if let Some(old) = self.records.remove(owner)
            && self.by_public.get(&old.public) == Some(owner)
        {
            self.by_public.remove(&old.public);
        }
    }
}

tagged_enum! {
    KeyOwner { 0 Member(address), 1 Agent(id) }
    KeyState { 0 Active, 1 AwaitingRevocation, 2 Revoked, 3 RemovalAnnounced }
}
tagged_struct! {
    HostKeyRecord { 0 owner, 1 host, 2 public, 3 state }
    Rotation { 0 replica_key, 1 grants, 2 sealed, 3 retired_agent_keys, 4 unsaved_since }
}
