//! Orders to agents to run tasks, and agents' reports about them.

use super::container::{Container, Volume};
use super::event::Exit;
use super::job::JobKey;
use super::resources::{NamedPorts, Resources};
use super::runtime::{RuntimeConfig, SecretValue};
use super::task::{FetcherUri, InstanceId, TaskId};
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use std::collections::{BTreeMap, BTreeSet};

/// An order to run a task, with all that the agent needs for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaunchOrder {
    /// The task's id.
    pub task: TaskId,
    /// The job it belongs to. Its role is the user to run as.
    pub job: JobKey,
    /// Which instance it is.
    pub instance: InstanceId,
    /// The executor's name, for ours `AuroraExecutor`.
    pub executor: String,
    /// The executor's input: for ours, the job as JSON.
    pub data: String,
    /// The resources that it may use, without the executor's own share.
    pub resources: Resources,
    /// The ports it was given, by name.
    pub ports: NamedPorts,
    /// Keys and values for display.
    pub metadata: Vec<(String, String)>,
    /// What it runs in.
    pub container: Container,
    /// How the executor is started.
    pub setup: ExecutorSetup,
    /// Files that are put into the sandbox first.
    pub uris: Vec<FetcherUri>,
    /// Whether it runs on revocable resources: it gets CPU time last and is killed first when memory is short.
    pub is_revocable: bool,
    /// The cluster's feature level. The agent stores nothing about the task that a rollback could not read.
    pub feature_level: u32,
    /// Its environment, files, data directories and exposed ports.
    pub runtime: RuntimeConfig,
    /// The values of `runtime.secrets`, by variable. They are added just before the order is sent, and never stored.
    pub secret_values: BTreeMap<String, SecretValue>,
    /// The data directories that an earlier task created. The agent must not create them again.
    pub existing_data: BTreeSet<String>,
}

/// The way to start executors, the same for all tasks of a cluster. The default is the agent's own
/// executor without any flag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecutorSetup {
    /// Flags for the executor, as one text.
    pub flags: String,
    /// A program on the agent's machine that is run in place of the executor and starts it.
    pub path: Option<String>,
    /// Files on the agent's machine that are put beside that program.
    pub resources: Vec<String>,
    /// Directories of the agent's machine that every task with an image sees
    /// (`-global_container_mounts`).
    pub mounts: Vec<Volume>,
}

/// The state of a task on its machine; the names are those of Mesos' `TaskState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TaskState {
    /// Ended badly.
    Failed,
    /// Ended well.
    Finished,
    /// Was killed.
    Killed,
    /// Is gone, and the machine cannot say how.
    Lost,
    /// Runs and is healthy.
    Running,
    /// Is being prepared or not yet healthy.
    Starting,
}

impl TaskState {
    /// Whether the task has ended.
    pub fn is_terminal(self) -> bool {
        !matches!(self, Self::Starting | Self::Running)
    }
}

/// An agent's report about a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskReport {
    /// The task.
    pub task: TaskId,
    /// Rises with each report of one task, across restarts of the agent.
    pub sequence: u64,
    /// Its state.
    pub state: TaskState,
    /// Why, for people.
    pub message: Option<String>,
    /// When it happened.
    pub at: Timestamp,
    /// How the process that decided the outcome exited.
    pub exit: Option<Exit>,
    /// Whether a running task is failing its health or readiness check, and should get no traffic.
    pub is_unready: bool,
    /// Whether the task has opened its data directories. A terminal report without it proves that the task never
    /// used any.
    pub has_data: bool,
    /// Whether a lost task never started because another program held one of its ports.
    pub has_port_conflict: bool,
}

tagged_struct! {
    LaunchOrder {
        0 task, 1 job, 2 instance, 3 executor, 4 data, 5 resources, 6 ports, 7 metadata, 8 container,
        9 setup, 10 uris, 11 is_revocable, 12 feature_level, 13 runtime, 14 secret_values,
        15 existing_data,
    }
    ExecutorSetup { 0 flags, 1 path, 2 resources, 3 mounts }
    TaskReport {
        0 task, 1 sequence, 2 state, 3 message, 4 at, 5 exit, 6 is_unready, 7 has_data,
        8 has_port_conflict,
    }
}
tagged_enum!(TaskState { 0 Failed, 1 Finished, 2 Killed, 3 Lost, 4 Running, 5 Starting });
