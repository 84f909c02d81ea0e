//! What a supervisor asks its runner to do.

use super::checks::CheckId;
use aurora_model::TaskState;

/// One run of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Run {
    /// The index of the process in the definition.
    pub process: usize,
    /// Zero-based run number.
    pub number: u32,
}

/// The task's HTTP shutdown endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    /// Called second: exit immediately.
    Abort,
    /// Called first: shut down gracefully.
    Quit,
}

/// An action for the runner. Effects must be applied in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Run a status check, then call `Supervisor::handle_checked`.
    Check(CheckId),
    /// Check for open connections to these ports, then call `Supervisor::handle_connections`.
    CheckConnections(Vec<u16>),
    /// Record that no process is left, then call `Supervisor::end_if_down` or `Supervisor::allow_restart`.
    Down {
        /// The message of the terminal state.
        message: String,
        /// The process to blame, unless the task has exited after a batch of work.
        crashed: Option<String>,
    },
    /// The task has terminated; this is the last effect.
    End,
    /// Send SIGKILL to every descendant.
    KillAll,
    /// Withdraw the task from service discovery and routes.
    Leave,
    /// Post to an endpoint, then call `Supervisor::handle_posted`.
    Post(Endpoint),
    /// Report that the running task is failing a check for this reason or, with `None`, that it has recovered.
    Readiness(Option<String>),
    /// Record and report a task state.
    Report {
        state: TaskState,
        /// Reason for the transition.
        message: Option<String>,
    },
    /// Prepare a task that was down for its first run.
    Restart,
    /// Start a run, then call `handle_started` or `handle_start_failed`.
    Start(Run),
    /// Cancel any checks in progress.
    StopChecks,
    /// Send SIGKILL to the process group of a run whose leader has just exited.
    Sweep(Run),
    /// Send the stop signal to every child that has not received it: run leaders and orphans.
    Terminate,
    /// Send SIGTERM to every descendant that existed at the first [`Effect::Terminate`] and has not been signaled.
    TerminateAll,
}

impl Effect {
    pub(crate) fn ends_task(&self) -> bool {
        match self {
            Self::Down { .. }
            | Self::End
            | Self::KillAll
            | Self::Leave
            | Self::Post(_)
            | Self::StopChecks
            | Self::Terminate
            | Self::TerminateAll => true,
            Self::Check(_)
            | Self::CheckConnections(_)
            | Self::Readiness(_)
            | Self::Report { .. }
            | Self::Restart
            | Self::Start(_)
            | Self::Sweep(_) => false,
        }
    }
}
