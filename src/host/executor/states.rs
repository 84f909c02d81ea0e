//! Converts between task states in the model and on disk.

use super::checkpoint::TaskStateRecord;
use aurora_model::TaskState;

/// Converts a state to its on-disk form.
pub fn to_record(state: TaskState) -> TaskStateRecord {
    match state {
        TaskState::Failed => TaskStateRecord::Failed,
        TaskState::Finished => TaskStateRecord::Finished,
        TaskState::Killed => TaskStateRecord::Killed,
        TaskState::Lost => TaskStateRecord::Lost,
        TaskState::Running => TaskStateRecord::Running,
        TaskState::Starting => TaskStateRecord::Starting,
    }
}

/// Converts a state from its on-disk form.
pub fn from_record(state: TaskStateRecord) -> TaskState {
    match state {
        TaskStateRecord::Failed => TaskState::Failed,
        TaskStateRecord::Finished => TaskState::Finished,
        TaskStateRecord::Killed => TaskState::Killed,
        TaskStateRecord::Lost => TaskState::Lost,
        TaskStateRecord::Running => TaskState::Running,
        TaskStateRecord::Starting => TaskState::Starting,
    }
}
