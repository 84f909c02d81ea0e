//! The state machine of one task: when each process starts, what its exit means, and how the task terminates.
//!
//! Sans-IO: a [`Supervisor`] receives timestamped events, and returns an ordered list of [`Effect`]s and its next
//! deadline. It never reads a clock, starts a process or sends a signal.
//!
//! ```text
//! Active --plan complete or unhealthy--------------------> Cleaning -> Finalizing -> Killing -> Terminated
//!    \--kill or failed health--> Notifying (HTTP, if any) ---^            (budget spent) ----^
//! ```
//!
//! A running task that is announced or exposes ports passes through *Leaving* when it leaves Active: it is withdrawn
//! from service discovery and routes, and its connections get time to drain.
//!
//! *Active* runs the regular plan. *Notifying* calls the task's shutdown endpoints. *Cleaning* sends SIGTERM once to
//! each process and waits until none is left: first to the top-level processes, then to their orphans, and after half
//! of the time to all, regardless of process group or session, unless the job has a `stop_timeout_secs`. *Finalizing*
//! runs the final plan. *Killing* sends SIGKILL until no process is left. The terminal state is reported only then, so
//! a terminal task has no processes.
//!
//! A task that may restart goes from Killing to *Down* instead, if it has ever been running and was not killed. From
//! there it terminates with the same outcome, or returns to Active after a backoff. Its caller chooses which.
//!
//! Invariants ([`Supervisor::check_invariants`]): a process has at most one active run, starts only after all its
//! predecessors have finished, and never exceeds `max_concurrency`; regular processes start only in Active, final ones
//! only in Finalizing; exactly one terminal state is reported, and it is the last report.

mod checks;
mod definition;
mod effect;
mod exit;
mod health;
pub mod limits;
mod plan;
mod ports;
mod supervisor;
#[cfg(test)]
mod tests;

pub(crate) use checks::CheckId;
pub(crate) use definition::{ExposedPorts, PortPolicy};
pub(crate) use definition::{HealthPolicy, Lifecycle, StatusCheck, TaskDefinition};
pub(crate) use effect::{Effect, Endpoint, Run};
pub use exit::Exit;
pub(crate) use ports::RATE_LIMITED;
pub(crate) use supervisor::{KillReason, Supervisor};
