//! The definition of a task.

use aurora_model::job_data::Process;
use std::time::Duration;

/// The task's own shutdown endpoints, asked before any signal is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lifecycle {
    /// How long to wait after the first endpoint took the request.
    pub graceful_wait: Duration,
    /// How long to wait after the second one did.
    pub shutdown_wait: Duration,
}

/// Rules for when a task counts as healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HealthPolicy {
    /// Pause between the end of a check and the start of the next.
    pub interval: Duration,
    /// Number of first checks whose failures do not count.
    pub grace_checks: u32,
    /// More failures in a row than this end the task.
    pub max_consecutive_failures: u32,
    /// Successes in a row that make the task running.
    pub min_consecutive_successes: u32,
}

/// Condition for a task to count as running, in addition to its processes: a health check, for example.
///
/// The supervisor decides when a check is due and what its result means; how it is made is the executor's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StatusCheck {
    /// Text before the reason of a failure.
    pub failure: &'static str,
    /// Rules for when it is due and how its results count.
    pub policy: HealthPolicy,
}

/// An exposed port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PortPolicy {
    /// Its name in the job.
    pub name: String,
    /// The number that was assigned to the task.
    pub number: u16,
    /// How long its open connections may delay a stop.
    pub drain: Duration,
}

/// The ports that must be ready before a task is running. Their checks are numbered after the status checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExposedPorts {
    /// The ports.
    pub ports: Vec<PortPolicy>,
    /// The task fails if they are not ready this long after its first process started.
    pub ready_timeout: Duration,
}

/// A task: its processes, their order and their limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TaskDefinition {
    /// At least one.
    pub processes: Vec<Process>,
    /// Chains of names. Each process starts only after the one before it has finished.
    pub orders: Vec<Vec<String>>,
    /// Number of failed regular processes that fails the task; 0 is no limit.
    pub max_failures: u32,
    /// Most processes that run at the same time; 0 is no limit.
    pub max_concurrency: usize,
    /// Time for Cleaning and Finalizing together, when the task ends by itself.
    pub finalization_wait: Duration,
    /// The same when it is killed.
    pub kill_wait: Duration,
    /// Shutdown endpoints that are called before signals are sent, if the task has any.
    pub lifecycle: Option<Lifecycle>,
    /// Status checks. The task is running when all of them are good, and fails when one is bad. Without any, it is
    /// running once a process has started.
    pub checks: Vec<StatusCheck>,
    /// Exposed ports. Status checks start once they are ready.
    pub exposed: ExposedPorts,
    /// Whether the task is listed for service discovery.
    pub is_announced: bool,
    /// The task fails if it is still active after this time.
    pub timeout: Option<Duration>,
}
