//! The decisions of one task: which process starts when, what its end means, how the task ends.
//!
//! Sans-IO: a [`Supervisor`] is told what happened and when, and answers with [`Effect`]s in order and the
//! next instant at which it wants to be woken. It never reads a clock, starts a process or sends a signal.
//!
//! ```text
//! Active --plan complete or unhealthy--------------------> Cleaning -> Finalizing -> Ending -> Ended
//!    \--kill or failed health--> Asking (by HTTP, if any) -----^            (budget spent) ----^
//! ```
//!
//! A running task that is announced or exposes ports passes through *Leaving* when it leaves Active: it is withdrawn
//! from service discovery and routes, and its connections get time to finish.
//!
//! *Active* runs the regular plan. *Asking* calls the task's own shutdown endpoints. *Cleaning* sends SIGTERM once
//! to each process and waits until none is left: first to those that lead others, then to the processes that they
//! leave behind, and after half of the time to all, whatever their group or session. *Finalizing* runs the final
//! plan. *Ending* kills what is left, until nothing is. The terminal report is made only then, so a task that is
//! reported to have ended has no process left.
//!
//! Invariants ([`Supervisor::check_invariants`]): a process runs only once at a time, only after all its
//! predecessors finished, never over `max_concurrency`; regular processes start only in Active, final ones
//! only in Finalizing; exactly one terminal report is made, and it is the last.

mod checks;
mod definition;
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
pub use exit::Exit;
pub(crate) use supervisor::{Effect, Endpoint, KillReason, Run, Supervisor};
