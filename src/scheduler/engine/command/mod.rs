//! Requests that change the cluster.

mod admin;
mod data;
mod job;
mod update;

pub use admin::{
    AdminCommand, AlertChanges, HostRemoval, KeyCommand, Restored, SlaDecision, SlaReply,
    SlaRequest,
};
pub use data::{DataCommand, IncomingTask};
pub use job::{
    DeployCommand, DeployFailure, JobAction, JobCommand, TemporaryCommand, TemporaryKind,
    UndoCommand,
};
pub use update::{UpdateChange, UpdateCommand, UpdateRequest};

use aurora_base::frame;
use aurora_model::{InstanceId, JobConfiguration, JobKey};
use aurora_storage::secrets::{SecretId, StoredSecret};
use std::collections::BTreeSet;
use std::sync::Arc;
use thiserror::Error;

/// A change request that has passed all validation that does not need the tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Adds instances to a job by copying an existing one.
    AddInstances {
        job: JobKey,
        /// The instance to copy.
        instance: InstanceId,
        /// Number of instances to add; must be positive.
        count: i32,
        /// The requesting user.
        user: String,
    },
    /// Creates a job that is not a cron job.
    CreateJob {
        job: JobConfiguration,
        /// The requesting user.
        user: String,
    },
    /// Removes or moves data directories.
    Data(DataCommand),
    /// Changes a job only if it is as a plan saw it.
    Deploy(Box<DeployCommand>),
    /// Undoes a deploy.
    Undo(Box<UndoCommand>),
    /// Removes a cron job. Its active tasks keep running.
    DescheduleCronJob {
        job: JobKey,
        /// The requesting user.
        user: String,
    },
    /// Kills instances of a job.
    KillTasks {
        job: JobKey,
        /// The instances to kill; empty for all.
        instances: BTreeSet<InstanceId>,
        /// The reason, recorded in the task history.
        message: Option<String>,
        /// The requesting user.
        user: String,
    },
    /// Restarts instances.
    RestartShards {
        job: JobKey,
        /// The instances to restart; never empty.
        shards: BTreeSet<InstanceId>,
        /// The requesting user.
        user: String,
    },
    /// Sets or removes a secret.
    Secret(SecretCommand),
    /// An operator command.
    Admin(AdminCommand),
    /// Reverts, scales, stops, starts or removes a job.
    Job(JobCommand),
    /// Starts temporary tasks.
    Temporary(Box<TemporaryCommand>),
    /// Starts or changes a job update.
    Update(UpdateCommand),
    /// Creates or replaces a cron job.
    ScheduleCronJob {
        job: JobConfiguration,
        /// Whether the job must exist already.
        replace: bool,
        /// The requesting user.
        user: String,
    },
    /// Runs a cron job now.
    StartCronJob {
        job: JobKey,
        /// The requesting user.
        user: String,
    },
}

impl Command {
    /// Whether the command may write much to the log, and is never needed to free disk space.
    pub(super) fn adds_data(&self) -> bool {
        match self {
            Self::Deploy(deploy) => deploy.change.as_ref().is_some_and(Self::adds_data),
            Self::Temporary(it) => matches!(it.kind, TemporaryKind::Build(_)),
            other => matches!(
                other,
                Self::AddInstances { .. }
                    | Self::Admin(AdminCommand::Restore(_) | AdminCommand::Snapshot)
                    | Self::CreateJob { .. }
                    | Self::ScheduleCronJob { .. }
                    | Self::Secret(SecretCommand::Set(_))
                    | Self::Update(UpdateCommand::Start { .. })
            ),
        }
    }
}

/// A change to a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretCommand {
    /// Adds the next version, which is already encrypted.
    Set(Arc<StoredSecret>),
    /// Removes all versions, unless a job uses the secret.
    Remove(SecretId),
}

/// The reason why a command has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SubmitError {
    /// The command was not executed, because the queue is full.
    #[error("too many pending requests")]
    Busy,
    /// The command was not executed, because the scheduler is recovering, not the leader, or stopped.
    #[error("Storage is not READY")]
    NotReady,
    /// The command was not executed, because it may need a host whose agent is about to reconnect.
    #[error("waiting for an agent to reconnect")]
    Reconnecting,
    /// The command may or may not have been executed.
    #[error("outcome unknown")]
    Unknown,
}

/// Returns the deduplication key of a request: the sender's id plus a digest of the content, which distinguishes a
/// retry from a different request with the same id.
pub fn request_of(id: &str, content: &[u8]) -> String {
    format!("{id} {:08x}", frame::checksum(content))
}

/// Returns the id part of a key from [`request_of`], including the trailing space.
pub(super) fn id_of(request: &str) -> Option<&str> {
    request.rfind(' ').map(|space| &request[..=space])
}
