//! System call wrappers: users, limits, terminals and orphaned processes.
#![expect(unsafe_code, reason = "`pre_exec` has no safe interface")]

mod confine;
mod namespaces;
mod orphans;
mod terminal;
mod users;

pub(super) use confine::confine;
pub(super) use namespaces::unshare;
pub(super) use orphans::OrphanProcesses;
pub(super) use terminal::Terminal;
pub use users::UserError;
pub(super) use users::{identity_of, is_missing};
