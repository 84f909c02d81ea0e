//! What an agent finds in running tasks, on request. The types are frozen.

use serde::{Deserialize, Serialize};

pub use crate::timeouts::DATABASE_SEARCH as SEARCH_TIMEOUT;

/// Maximum number of tasks in one call. Their paths must fit into one response.
pub const TASKS_PER_CALL: usize = 400;

/// The kind of the note on a database outside a data directory.
pub const DATABASE_NOTE: &str = "database_not_persistent";

/// What to look for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InspectionScope {
    /// Databases and replaced libraries.
    All,
    /// For tasks that are about to stop, whose libraries no longer matter.
    Databases,
}

/// A request to inspect tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectionCall {
    /// The task IDs, in the order of their inspection.
    pub tasks: Vec<String>,
    /// Applies to all of them.
    pub scope: InspectionScope,
}

/// The result for one task. Each path is the first one found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspection {
    /// The task ID.
    pub task: String,
    /// A SQLite database that the task has written, and that its successor will not have.
    pub database: Option<String>,
    /// A library or program of the host that was replaced after the task loaded it.
    pub replaced_library: Option<String>,
}
