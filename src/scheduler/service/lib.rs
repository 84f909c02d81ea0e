//! The event loop that connects the engine to the replicated log and a driver, plus the backup service and the bundle
//! store.
//!
//! The loop is the only writer of cluster state. Other crates access it through [`Handle`].
#![forbid(unsafe_code)]

pub mod backups;
pub mod bundles;
mod changes;
pub mod coordinator;
mod handle;
pub mod keys;
mod metrics;
mod port;
mod run;
pub mod succession;
mod timeouts;
pub mod usage;

pub use backups::Backups;
pub use handle::{Handle, NotReady};
pub use metrics::{publish_sla, publish_slots, publish_usage};
pub use run::{AgentsKey, Options, RunError, SaveKey, SettingsFollower, SlaCoordinators, start};
