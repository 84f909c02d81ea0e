//! The only part that changes the cluster's state: commands and reports go in; log entries, replies
//! and orders come out.
//!
//! [`handle`] is what the rest of the program sees.

pub mod admin;
mod agent_views;
pub mod backups;
pub mod changes;
pub mod engine;
pub mod handle;
mod metrics;
mod port;
mod run;
pub mod update;

pub use admin::{AdminCommand, Restored, SlaDecision, SlaReply, SlaRequest};
pub use agent_views::AgentViews;
pub use backups::Backups;
pub use engine::{Effect, Engine, EngineOptions, Entry};
pub use handle::{
    Command, Handle, Lifecycle, NotReady, OUTDATED, SubmitError, View, WRONG_KEY, request_of,
};
pub use metrics::{publish_sla, publish_slots, publish_usage};
pub use port::LogPort;
pub use run::{AgentsKey, Options, RunError, SaveKey, SlaCoordinators, framework_id, start};
