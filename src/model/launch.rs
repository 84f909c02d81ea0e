//! Orders to agents to run tasks, and agents' reports about them.

use super::container::{Container, Volume};
use super::job::JobKey;
use super::resources::{NamedPorts, Resources};
use super::task::{FetcherUri, InstanceId, TaskId};
use aurora_base::clock::Timestamp;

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
}

impl LaunchOrder {
    /// The metadata key that, with the value `true`, marks a task on revocable resources: it gets
    /// processor time last, and ends first when memory is short.
    pub const REVOCABLE: &str = "org.apache.aurora.revocable";

    /// The metadata key whose value names, for people, a feature that the task needs. An agent
    /// without that feature refuses the task instead of running it without.
    pub const REQUIRES: &str = "org.apache.aurora.requires";

    /// Whether metadata mark a task as revocable. A job that does this itself harms nobody else.
    pub fn says_revocable(metadata: &[(String, String)]) -> bool {
        let named = |(name, value): &(String, String)| name == Self::REVOCABLE && value == "true";
        metadata.iter().any(named)
    }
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
}
