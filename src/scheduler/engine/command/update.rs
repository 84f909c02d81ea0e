//! Commands for job updates.

use aurora_model::{Metadata, TaskConfig, UpdateKey, UpdateSettings};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A request to start an update, with validated settings and task configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateRequest {
    /// The new task configuration, which also identifies the job.
    pub config: Arc<TaskConfig>,
    /// The new number of instances.
    pub instance_count: u32,
    pub settings: UpdateSettings,
    /// User-supplied metadata.
    pub metadata: BTreeSet<Metadata>,
}

/// A state change of an active update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum UpdateChange {
    /// Aborts the update without a rollback.
    Abort,
    Pause,
    Resume,
    /// Rolls the update back.
    Rollback,
}

/// A job update command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpdateCommand {
    /// Changes the state of an update.
    Change {
        key: UpdateKey,
        /// The requested change.
        change: UpdateChange,
        /// The reason, recorded in the update's history.
        message: Option<String>,
        /// The requesting user.
        user: String,
    },
    /// Sends a pulse to an update.
    Pulse { key: UpdateKey },
    Start {
        request: Box<UpdateRequest>,
        /// The reason, recorded in the update's history.
        message: Option<String>,
        /// The requesting user.
        user: String,
    },
}
