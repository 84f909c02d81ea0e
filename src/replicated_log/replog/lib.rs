//! The replicated log service: runs [`aurora_paxos`] on a disk and provides a handle to it.
//!
//! The inputs are entries to append under a ballot, and truncation requests. The output is an ordered, bounded channel
//! of [`LogEvent`]s, starting at the first retained entry.
//!
//! A fiber drives the core. A dedicated thread (`writer`) owns the disk and turns all queued requests into one group
//! commit. The core withholds anything that is not yet durable. The disk format is in [`aurora_logstore`]: a
//! write-ahead file in front of a database. Only `keyspace` uses fjall; `integrity` verifies its files before they are
//! opened.
//!
//! **Durability.** An entry is acknowledged after it is synced to the write-ahead file and, in a single-replica log,
//! after the evidence file is synced too. A failed write or sync is never retried: the log emits [`LogEvent::Poisoned`]
//! and the process exits. Opening fails unless the evidence shows that no acknowledged entry is missing.
//!
//! This crate must not interpret entries.
#![forbid(unsafe_code)]

mod cluster;
mod control;
mod error;
mod handle;
mod integrity;
mod keyspace;
mod layout;
pub mod offline;
mod open;
mod peer_list;
mod peers;
mod reinstate;
mod removals;
mod report;
mod reserve;
mod run;
mod successor;
mod timeouts;
pub mod tool;
mod torn;
mod wire;
mod writer;

pub use aurora_paxos::{Ballot, Position, ReplicaId};
pub use cluster::{MemberInfo, Owner, Removal, RemoveError, Standing};
pub use error::{AppendError, InitializeError, OpenError};
pub use handle::{EnsembleStatus, LogEvent, LogHandle, LogStats, ReplicaStatus};
pub use layout::{FILES_DIRECTORY, initialize};
pub use open::{LogOptions, NetworkSetup, is_initialized, is_unused, open};
pub use peer_list::Peers;
pub use successor::Successor;
pub use wire::{MemberStatus, Role, SchedulerSettings};

/// Maximum size of an entry.
pub(crate) const ENTRY_BYTES_MAX: usize = 16 << 20;

#[cfg(test)]
mod tests;
