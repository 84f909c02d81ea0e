//! The only part that changes the cluster's state: commands and reports go in; log entries, replies
//! and orders come out.
//!
//! [`handle`] is what the rest of the program sees.
#![forbid(unsafe_code)]

pub mod backups;
mod changes;
pub mod coordinator;
mod handle;
mod metrics;
mod port;
mod run;

pub use backups::Backups;
pub use handle::{Handle, NotReady};
pub use metrics::{publish_sla, publish_slots, publish_usage};
pub use port::LogPort;
pub use run::{AgentsKey, Options, RunError, SaveKey, SlaCoordinators, start};
