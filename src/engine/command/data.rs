//! Commands about data directories.

use aurora_model::{InstanceId, JobKey};
use std::collections::BTreeSet;

/// A change of the data directories of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataCommand {
    /// Pins an instance to another host. Nothing is copied.
    Move {
        /// The job.
        job: JobKey,
        /// The instance.
        instance: InstanceId,
        /// The host that has a copy of the directories.
        host: String,
    },
    /// Removes directories.
    Remove {
        /// The job.
        job: JobKey,
        /// The instances; empty for all.
        instances: BTreeSet<InstanceId>,
        /// The names; empty for all.
        names: BTreeSet<String>,
        /// Drops the records at once, and leaves the files on their hosts.
        forget: bool,
    },
}
