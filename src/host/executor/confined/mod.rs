//! File access on paths that a job controls, for the agent and the executor.
//!
//! **Root never trusts a path that a job controls.** That covers every path from a job file, an archive or an image,
//! every path that passes through a sandbox, a layer or a volume, and every absolute path inside a container. Never
//! pass one to `std::fs` as root, not even to test for existence. Use one of these instead:
//!
//! | situation | use |
//! |---|---|
//! | the task's user could do it alone | [`as_user`], so that the kernel checks permissions |
//! | root builds a tree that the job cannot access yet | [`Root`] and [`Entry`] |
//! | the agent reads from a sandbox | [`open_as_owner`], which combines both |
//! | a tree is deleted | [`remove_tree`] |
//! | a tree gets another owner | [`transfer_ownership`] |
//!
//! Resolve a path once and continue with the descriptor: a check by name followed by a use by name is a race. Never
//! derive a permission from mode bits.
//!
//! Paths are resolved by `openat2`. Where the kernel (before Linux 5.6) or a seccomp profile lacks it, a walk over
//! descriptors enforces the same rules. There is no unconfined fallback.

pub mod acl;
mod entry;
mod owner;
mod resolve;
#[cfg(test)]
mod tests;
mod user;

pub use entry::{Entry, remove_tree};
pub use owner::transfer_ownership;
pub use resolve::Root;
#[cfg(any(test, feature = "testing"))]
pub mod fixture;
pub(crate) use user::exists_for;
pub use user::{as_owner, as_user, open_as_owner};
