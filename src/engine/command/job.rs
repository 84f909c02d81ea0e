//! Commands that change a job without a new configuration from the client.

use aurora_model::JobKey;

/// A change of an existing job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobCommand {
    /// The job.
    pub job: JobKey,
    /// The change.
    pub action: JobAction,
    /// Who requests it.
    pub user: String,
}

/// What a [`JobCommand`] does. Each succeeds without a change if the job is in that state already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobAction {
    /// Deploys this version again, or the previous good one.
    Revert(Option<u32>),
    /// Sets the instance count.
    Scale(u32),
    /// Kills the tasks and suspends the schedule.
    Stop,
    /// Undoes a stop.
    Start,
}
