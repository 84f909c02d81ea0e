//! Launch orders and task reports, which schedulers and agents exchange.

use super::container::{Container, Volume};
use super::event::Exit;
use super::job::JobKey;
use super::resources::{NamedPorts, Resources};
use super::runtime::{RuntimeConfig, SecretValue};
use super::task::{FetcherUri, InstanceId, TaskId};
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use std::collections::{BTreeMap, BTreeSet};

/// An order to launch a task. Contains everything that the agent needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaunchOrder {
    pub task: TaskId,
    /// The task's job. Its role is the user to run as.
    pub job: JobKey,
    /// The instance number.
    pub instance: InstanceId,
    /// The executor's name; `AuroraExecutor` for the built-in one.
    pub executor: String,
    /// The executor's input. For the built-in executor, the job as JSON.
    pub data: String,
    /// The task's resources, excluding the executor overhead.
    pub resources: Resources,
    /// The assigned ports, by name.
    pub ports: NamedPorts,
    /// Keys and values for display.
    pub metadata: Vec<(String, String)>,
    /// The task's container.
    pub container: Container,
    /// The executor launch settings.
    pub setup: ExecutorSetup,
    /// Files to fetch into the sandbox before the task starts.
    pub uris: Vec<FetcherUri>,
    /// Whether the task uses revocable resources. It then has the lowest CPU priority and is killed first under memory
    /// pressure.
    pub is_revocable: bool,
    /// The cluster's feature level. The agent stores nothing about the task that a rollback could not read.
    pub feature_level: u32,
    /// The task's environment, files, data directories and exposed ports.
    pub runtime: RuntimeConfig,
    /// The values of `runtime.secrets`, by variable. They are added just before the order is sent, and never stored.
    pub secret_values: BTreeMap<String, SecretValue>,
    /// The data directories that an earlier task created. The agent must not create them again.
    pub existing_data: BTreeSet<String>,
    /// Whether the task starts beside the one that it replaces, and must not be announced before it is ready.
    pub is_secondary: bool,
    /// Whether an update has yet to accept its version. Its HTTP ports must then answer without an error.
    pub is_on_trial: bool,
    /// Whether the task's update has stopped a working version, so that no instance is serving.
    pub is_outage: bool,
    /// What the agent checks in each data directory, by name. Empty for an agent that cannot.
    pub data_claims: BTreeMap<String, crate::DataClaim>,
    /// Like `secret_values`, for `runtime.named_secrets` and by name.
    pub named_secret_values: BTreeMap<String, SecretValue>,
    /// The stopped task on the same host whose files the new data directories start with.
    pub seed_task: Option<TaskId>,
    /// For a backup, the start of its round, which tags its snapshot.
    pub round: Option<Timestamp>,
    /// Whether its host starts it again after a crash that no leader learns of.
    pub restarts_without_leader: bool,
}

/// Cluster-wide executor launch settings. The default is the agent's built-in executor without flags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecutorSetup {
    /// Executor flags, as a single string.
    pub flags: String,
    /// A wrapper program on the agent's host that starts the executor.
    pub path: Option<String>,
    /// Files on the agent's host to place next to the wrapper.
    pub resources: Vec<String>,
    /// Host directories mounted in every task that has an image (`-global_container_mounts`).
    pub mounts: Vec<Volume>,
}

/// The state of a task on its host. The names match Mesos' `TaskState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TaskState {
    Failed,
    /// The task completed successfully.
    Finished,
    /// The task was killed.
    Killed,
    /// The task is gone and its outcome is unknown.
    Lost,
    /// The task is running and healthy.
    Running,
    /// The task is being prepared or is not yet healthy.
    Starting,
}

impl TaskState {
    /// Whether the task has terminated.
    pub fn is_terminal(self) -> bool {
        !matches!(self, Self::Starting | Self::Running)
    }
}

/// An agent's report about a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskReport {
    pub task: TaskId,
    /// Increases with each report for the task, including across agent restarts.
    pub sequence: u64,
    pub state: TaskState,
    /// A human-readable reason.
    pub message: Option<String>,
    /// Time of the state change.
    pub at: Timestamp,
    /// How the process that decided the outcome exited.
    pub exit: Option<Exit>,
    /// The process that failed the task, unless several did.
    pub failed_process: Option<String>,
    /// Whether a running task is failing its health or readiness check, and should get no traffic.
    pub is_unready: bool,
    /// Whether the task has opened its data directories. A terminal report without it proves that the task never
    /// used any.
    pub has_data: bool,
    /// Whether a lost task never started because another program held one of its ports.
    pub has_port_conflict: bool,
    /// In a terminal report, the final generation of each data directory, by its identity.
    pub generations: BTreeMap<u64, u64>,
    /// In the terminal report of a backup, its result, by the identity of the directory.
    pub backups: BTreeMap<u64, crate::BackupRecord>,
    /// The response that a visitor would get from a running task's first HTTP port.
    pub probe_result: Option<crate::ProbeResult>,
}

impl TaskReport {
    /// A report of a state, without any details.
    pub fn new(task: TaskId, sequence: u64, state: TaskState, at: Timestamp) -> Self {
        Self {
            task,
            sequence,
            state,
            message: None,
            at,
            exit: None,
            failed_process: None,
            is_unready: false,
            has_data: false,
            has_port_conflict: false,
            generations: BTreeMap::new(),
            backups: BTreeMap::new(),
            probe_result: None,
        }
    }
}

tagged_struct! {
    LaunchOrder {
        0 task, 1 job, 2 instance, 3 executor, 4 data, 5 resources, 6 ports, 7 metadata, 8 container,
        9 setup, 10 uris, 11 is_revocable, 12 feature_level, 13 runtime, 14 secret_values,
        15 existing_data, 16 is_secondary, 17 data_claims, 18 named_secret_values, 19 is_on_trial,
        20 seed_task, 21 round, 22 is_outage, 23 restarts_without_leader since 10,
    }
    ExecutorSetup { 0 flags, 1 path, 2 resources, 3 mounts }
    TaskReport {
        0 task, 1 sequence, 2 state, 3 message, 4 at, 5 exit, 6 is_unready, 7 has_data,
        8 has_port_conflict, 9 generations, 10 failed_process, 11 backups, 12 probe_result,
    }
}
tagged_enum!(TaskState { 0 Failed, 1 Finished, 2 Killed, 3 Lost, 4 Running, 5 Starting });
