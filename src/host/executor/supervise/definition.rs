//! The definition of a task.

use aurora_model::job_data::Process;
use std::time::Duration;

/// The task's HTTP shutdown endpoints, which are called before any signal is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lifecycle {
    /// Time to wait after the graceful shutdown endpoint accepts the request.
    pub graceful_wait: Duration,
    /// Time to wait after the shutdown endpoint accepts the request.
    pub shutdown_wait: Duration,
}

/// Rules for when a task counts as healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HealthPolicy {
    /// Delay between the end of a check and the start of the next.
    pub interval: Duration,
    /// Number of initial checks whose failures are ignored.
    pub grace_checks: u32,
    /// Number of consecutive failures tolerated; one more fails the task.
    pub max_consecutive_failures: u32,
    /// Number of consecutive successes required for the task to become running.
    pub min_consecutive_successes: u32,
}

/// A condition, such as a health check, that a task must meet to count as running.
///
/// The supervisor schedules checks and interprets their results; the runner performs them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StatusCheck {
    /// Prefix of the failure message.
    pub failure: &'static str,
    /// Schedule and thresholds.
    pub policy: HealthPolicy,
}

/// An exposed port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PortPolicy {
    /// Port name in the job.
    pub name: String,
    /// Port number assigned to the task.
    pub number: u16,
    /// How long its open connections may delay a stop.
    pub drain: Duration,
}

/// The ports that must be ready before a task is running. Their checks are numbered after the status checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExposedPorts {
    pub ports: Vec<PortPolicy>,
    /// The task fails if they are not ready this long after its first process started.
    pub ready_timeout: Duration,
    /// Whether visitors wait for this task, because an update has stopped a version that worked.
    pub is_outage: bool,
}

/// A task: its processes, their order and their limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TaskDefinition {
    /// Never empty.
    pub processes: Vec<Process>,
    /// Ordering constraints as chains of names. Each process starts only after its predecessor has finished.
    pub orders: Vec<Vec<String>>,
    /// Number of failed regular processes that fails the task; 0 means unlimited.
    pub max_failures: u32,
    /// Maximum number of concurrent processes; 0 means unlimited.
    pub max_concurrency: usize,
    /// Combined time budget for Cleaning and Finalizing when the task terminates on its own.
    pub finalization_wait: Duration,
    /// The same budget when the task is killed.
    pub kill_wait: Duration,
    /// Whether all processes are signaled after half of the budget. Otherwise, top-level processes have all of it to
    /// stop their own children.
    pub signals_all: bool,
    /// Shutdown endpoints that are called before signals are sent, if the task has any.
    pub lifecycle: Option<Lifecycle>,
    /// Status checks. The task is running once all pass, and fails when one fails. Without any, it is running once a
    /// process has started.
    pub checks: Vec<StatusCheck>,
    /// Exposed ports. Status checks start once they are ready.
    pub exposed: ExposedPorts,
    /// Whether the task is listed for service discovery.
    pub is_announced: bool,
    /// Whether the task starts no process, and runs until it is killed.
    pub is_idle: bool,
    /// Whether a task that has been running goes down instead of terminating by itself, so that it can be restarted.
    pub may_restart: bool,
    /// The task fails if it is still active after this time.
    pub timeout: Option<Duration>,
}

impl TaskDefinition {
    /// Applies the job's `stop_timeout_secs`, unless it is zero.
    pub(crate) fn apply_stop_timeout(&mut self, timeout: Duration) {
        if timeout.is_zero() {
            return;
        }
        self.kill_wait = timeout;
        // The timeout also applies when a process is stopped because another process of its task has failed.
        self.finalization_wait = self.finalization_wait.max(timeout);
        // Signal only top-level processes: a queue worker, for example, waits for its children to finish their work.
        self.signals_all = false;
    }
}
