//! Data directory commands.

use aurora_model::{Incoming, InstanceId, JobKey, TaskConfig};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A change to the data directories of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataCommand {
    /// Pins an instance to another host. Nothing is copied.
    Move {
        job: JobKey,
        instance: InstanceId,
        /// The host that has a copy of the directories.
        host: String,
        /// Whether to use that copy even if it is older or has no identity.
        accept: bool,
    },
    /// Removes directories.
    Remove {
        job: JobKey,
        /// The instances; empty for all.
        instances: BTreeSet<InstanceId>,
        /// The names; empty for all.
        names: BTreeSet<String>,
        /// Whether to drop the records immediately and leave the files on their hosts.
        forget: bool,
    },
    /// Starts backup jobs as one round.
    BackUp {
        jobs: BTreeSet<JobKey>,
        /// The requesting user.
        user: String,
    },
}

/// A temporary task that works on new directories for an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncomingTask {
    /// That of the directories' owner, or of its backup job.
    pub config: Arc<TaskConfig>,
    pub instance: InstanceId,
    /// By default, the pinned host if it is connected, or else any suitable one.
    pub host: Option<String>,
    /// The directories that will be installed in the end.
    pub names: Vec<String>,
    pub incoming: Incoming,
    /// Whether a backup job uses the deployed value of its secret, instead of the latest value.
    pub keeps_secret: bool,
}
