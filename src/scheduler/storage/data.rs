//! Pins: the host that stores the data directories of an instance.

use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::{AgentId, DataClaim, InstanceId, InstanceKey, JobKey, TaskId};
use imbl::{OrdMap, OrdSet};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The data directories of one instance. Tasks that declare data run only on their host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataPin {
    pub job: JobKey,
    pub instance: InstanceId,
    /// The host's agent. It identifies the host across renames.
    pub agent: AgentId,
    /// The host's name. It identifies the host after its agent's work directory was reset.
    pub host: String,
    /// The directories by name. Never empty.
    pub directories: BTreeMap<String, DataState>,
    /// The identity and generation of each directory that has them.
    pub claims: BTreeMap<String, DataClaim>,
    /// The last task that was assigned with new generations. Cleared when it reports that it has opened the
    /// directories, which writes those generations to the disk.
    pub opener: Option<TaskId>,
    /// The application that the job's file had named when the job was removed.
    pub former_application: Option<String>,
}

/// The state of a data directory, as known to the scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataState {
    /// This task may have created it, but its agent has not reported that yet.
    Unconfirmed(TaskId),
    /// It was created, and must never be created again.
    Exists,
    /// A user removed it, and the agent has not confirmed the deletion yet.
    Removing,
    /// The agent could not delete it, for this reason. Otherwise like `Exists`.
    RemovalFailed(String),
}

impl DataPin {
    /// Whether an agent may run the instance: the pin's own, or its successor after a reset of the host's work
    /// directory. A clone of the machine has the same name too, but its task would run on a second copy of the data.
    pub fn accepts(&self, agent: &AgentId, host: &str, is_clone: bool) -> bool {
        *agent == self.agent || (host == self.host && !is_clone)
    }

    /// Returns a pin without directories. It needs at least one before it is stored.
    pub fn new(job: JobKey, instance: InstanceId, agent: AgentId, host: String) -> Self {
        Self {
            job,
            instance,
            agent,
            host,
            directories: BTreeMap::new(),
            claims: BTreeMap::new(),
            opener: None,
            former_application: None,
        }
    }

    /// Whether the directory `name` is in this state.
    pub fn has_state(&self, name: &str, state: &DataState) -> bool {
        self.directories.get(name) == Some(state)
    }

    /// Returns the job and instance.
    pub fn key(&self) -> InstanceKey {
        (self.job.clone(), self.instance)
    }

    /// Returns the names of the directories in this state.
    pub fn names_in<'a>(&'a self, state: &'a DataState) -> impl Iterator<Item = &'a String> {
        let matching = self.directories.iter().filter(move |it| it.1 == state);
        matching.map(|(name, _)| name)
    }
}

/// The table of pins.
#[derive(Clone, Debug, Default)]
pub struct DataPins {
    pins: OrdMap<InstanceKey, Arc<DataPin>>,
    by_agent: OrdMap<AgentId, OrdSet<InstanceKey>>,
    removing: OrdSet<InstanceKey>,
}

impl DataPins {
    /// Whether no instance is pinned.
    pub fn is_empty(&self) -> bool {
        self.pins.is_empty()
    }

    pub fn get(&self, job: &JobKey, instance: InstanceId) -> Option<&Arc<DataPin>> {
        self.pins.get(&(job.clone(), instance))
    }

    /// Returns all pins, ordered by job and instance.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<DataPin>> {
        self.pins.values()
    }

    /// Returns the pins of a job, ordered by instance.
    pub fn of_job(&self, job: &JobKey) -> impl Iterator<Item = &Arc<DataPin>> {
        let instances = (job.clone(), 0)..=(job.clone(), InstanceId::MAX);
        self.pins.range(instances).map(|(_, pin)| pin)
    }

    pub fn on_agent(&self, agent: &AgentId) -> impl Iterator<Item = &Arc<DataPin>> {
        let keys = self.by_agent.get(agent).into_iter().flatten();
        keys.filter_map(|key| self.pins.get(key))
    }

    /// Returns the pins with a directory that is pending deletion.
    pub fn removing(&self) -> impl Iterator<Item = &Arc<DataPin>> {
        self.removing.iter().filter_map(|key| self.pins.get(key))
    }

    pub(crate) fn after(
        &self,
        key: Option<InstanceKey>,
    ) -> impl Iterator<Item = (&InstanceKey, &Arc<DataPin>)> {
        let from = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.pins.range((from, Bound::Unbounded))
    }

    pub(crate) fn set(&mut self, pin: &Arc<DataPin>) {
        let key = pin.key();
        self.remove(&key);
        let on_agent = self.by_agent.entry(pin.agent.clone()).or_default();
        let previous = on_agent.insert(key.clone());
        debug_assert!(
            previous.is_none(),
            "the index by agent has kept a removed pin"
        );
        if pin.names_in(&DataState::Removing).next().is_some() {
            self.removing.insert(key.clone());
        }
        self.pins.insert(key, Arc::clone(pin));
    }

    pub(crate) fn remove(&mut self, key: &InstanceKey) {
        let Some(old) = self.pins.remove(key) else {
            return;
        };
        debug_assert!(
            self.by_agent.contains_key(&old.agent),
            "every pin is indexed by its agent"
        );
        self.removing.remove(key);
        if let Some(on_agent) = self.by_agent.get_mut(&old.agent) {
            on_agent.remove(key);
            if on_agent.is_empty() {
                self.by_agent.remove(&old.agent);
            }
        }
    }
}

tagged_struct! {
    DataPin {
        0 job, 1 instance, 2 agent, 3 host, 4 directories, 5 claims since 6, 6 opener since 6,
        7 former_application since 8,
    }
}
tagged_enum!(DataState { 0 Unconfirmed(task), 1 Exists, 2 Removing, 3 RemovalFailed(reason) });
