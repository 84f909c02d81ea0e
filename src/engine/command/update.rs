//! Commands for job updates.

use aurora_model::{Metadata, TaskConfig, UpdateKey, UpdateSettings};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A request to start an update. Its settings and description have been checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateRequest {
    /// The new description of the instances; names the job.
    pub config: Arc<TaskConfig>,
    /// The new number of instances.
    pub instance_count: u32,
    /// How it proceeds.
    pub settings: UpdateSettings,
    /// Keys and values that the user attaches.
    pub metadata: BTreeSet<Metadata>,
}

/// A change to an update that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum UpdateChange {
    /// Ends it where it stands.
    Abort,
    /// Stops it.
    Pause,
    /// Lets it go on.
    Resume,
    /// Undoes it.
    Rollback,
}

/// A command about an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpdateCommand {
    /// Changes the state of one.
    Change {
        /// The update.
        key: UpdateKey,
        /// How.
        change: UpdateChange,
        /// Why, for its history.
        message: Option<String>,
        /// Who asks.
        user: String,
    },
    /// Sends a pulse to one.
    Pulse {
        /// The update.
        key: UpdateKey,
    },
    /// Starts one.
    Start {
        /// The request.
        request: Box<UpdateRequest>,
        /// Why, for its history.
        message: Option<String>,
        /// Who asks.
        user: String,
    },
}
