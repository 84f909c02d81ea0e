//! Data directory commands.

use aurora_model::{InstanceId, JobKey};
use std::collections::BTreeSet;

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
}
