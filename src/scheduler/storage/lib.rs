//! The cluster state: tables, the operations that change them, and their stored format.
//!
//! [`Tables`] are persistent maps: a clone is cheap and immutable, so readers can hold one while the engine continues.
//! Every change is an [`Op`], which is plain data. [`Tables::apply`] is deterministic, so the same ops in the same
//! order produce the same tables on every host. `stored` defines the frozen encodings.
#![forbid(unsafe_code)]

mod alert;
pub mod backup;
mod cluster_backup;
mod data;
mod invitation;
pub mod keys;
mod op;
mod query;
mod removed_hosts;
mod replay;
mod reply;
mod restore;
pub mod secrets;
pub mod settings;
pub mod stored;
mod tables;
mod updates;
mod usage;
mod versions;

pub use alert::{Alert, AlertStatus};
pub use cluster_backup::ClusterBackup;
pub use data::{DataPin, DataPins, DataState};
pub use invitation::{Invitation, InvitationClaim};
pub use op::{ApplyError, Leader, Op};
pub use query::TaskQuery;
pub use removed_hosts::{RemovedHost, RemovedHosts};
pub use replay::{Replay, ReplayError};
pub use reply::{CachedReply, Reply, ReplyCode, ReplyResult};
pub use restore::RestoreRecord;
pub use tables::{AgentLoad, JobTasks, MixedApplication, Snapshot, Tables};
pub use updates::{UpdateOp, UpdateRecord, Updates};
pub use versions::{
    Application, DeployedChange, EarlierState, JobKind, JobRecord, JobState, JobVersion,
    PendingChange, UndoneJob, VersionOp, VersionOutcome,
};
