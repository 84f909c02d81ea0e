//! Commands that change a job without a new configuration from the client, and the conditions of a deploy.

use super::Command;
use aurora_model::{InstanceId, JobConfiguration, JobKey, UpdateSettings};
use aurora_storage::Application;
use std::collections::BTreeMap;

/// A change to an existing job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobCommand {
    pub job: JobKey,
    /// The change.
    pub action: JobAction,
    /// The requesting user.
    pub user: String,
}

/// The action of a [`JobCommand`]. Except for a revert or restart, it is a no-op if the job is already in that state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobAction {
    /// Redeploys the given version, or by default the previous successful one.
    Revert(Option<u32>),
    /// Replaces the tasks of a service in an update that keeps their configuration.
    Restart,
    /// Sets the instance count.
    Scale(u32),
    /// Kills the tasks and suspends the schedule.
    Stop,
    /// Undoes a stop. The job keeps its secret values.
    Start,
    /// Deploys the current version with the latest values of its secrets. It does not undo a stop.
    ApplySecrets,
    /// Ends the job in any state. Its data stays.
    Remove,
}

/// One step of a deploy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeployCommand {
    pub job: JobKey,
    /// The [revision](aurora_storage::Tables::revision) that the job must have.
    pub revision: Option<String>,
    /// The application to record.
    pub application: Option<Application>,
    /// Whether the change starts an empty data directory in place of an earlier one.
    pub replaces_data: bool,
    /// Identifies the deploy across its jobs.
    pub id: Option<String>,
    /// Replaces the update settings of the current version.
    pub update_settings: Option<UpdateSettings>,
    /// The change to the job, if any.
    pub change: Option<Command>,
    /// Describes the version that the change adds.
    pub message: Option<String>,
    /// The deploy's jobs in this role and environment. They may transfer their domains to this job.
    pub siblings: Vec<JobKey>,
    /// The jobs that the deploy has yet to change, including this job.
    pub remaining: Vec<JobKey>,
}

/// Undoes a deploy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndoCommand {
    /// The ID of the deploy.
    pub id: String,
    /// The jobs that may be rolled back.
    pub jobs: Vec<JobKey>,
    /// Without a failure, the command is a revert, which keeps the current instance counts and secret values, and
    /// removes no job.
    pub failure: Option<DeployFailure>,
    /// The jobs whose rollback the API has rejected, each with its error message.
    pub rejections: BTreeMap<JobKey, String>,
    /// The requesting user.
    pub user: String,
}

/// The failure of a deploy, which may have happened in another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeployFailure {
    pub job: JobKey,
    /// Whether the deploy has only checked the failed job, without changing it.
    pub is_unchanged: bool,
    /// The jobs that the deploy has changed. Another deploy may have overwritten the stored record of those changes.
    pub changed: Vec<JobKey>,
    /// Whether the client has run or awaited a batch job.
    pub has_run_batch: bool,
}

/// Starts temporary tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemporaryCommand {
    /// An unused key in the role and environment of their job.
    pub key: JobKey,
    /// Their purpose.
    pub kind: TemporaryKind,
    /// The requesting user.
    pub user: String,
}

/// The purpose of temporary tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemporaryKind {
    /// Run the build of a job that is about to be deployed, on each of its hosts.
    Build(JobConfiguration),
    /// Keep the build of this job running, for which a client waits. The key is that of its tasks.
    AwaitBuild(JobKey),
    /// Fill or install new data directories.
    Incoming(super::IncomingTask),
    /// Copy the data of an instance to another host.
    Move {
        job: JobKey,
        instance: InstanceId,
        host: String,
        /// Whether the old host is listed as dead, so that the move does not wait for it.
        is_source_dead: bool,
    },
    /// Host one command.
    Run {
        /// The job whose current version the task gets.
        job: JobKey,
        /// Required if several instances have data.
        instance: Option<InstanceId>,
    },
}
