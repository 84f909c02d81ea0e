//! Fetches local, `http` and `https` files into a sandbox before its task starts.
//!
//! During a fetch the sandbox belongs to the agent and is inaccessible to others, so there is no race with the task's
//! user. Ownership of the whole tree is transferred once all files are present. An interrupted fetch restarts with an
//! empty sandbox.
//!
//! URIs that are marked as cacheable go through a cache. That saves requests, not disk space: each task has its own
//! copy.
//!
//! The content of `Files` comes from the scheduler. It is unpacked last, as the task's user.
//!
//! A local file is opened as the task's user, so the kernel checks the permissions.

mod archive;
mod builds;
mod bundles;
mod cache;
#[cfg(test)]
mod cache_tests;
mod data;
mod error;
mod extract;
#[cfg(test)]
mod format_tests;
#[cfg(test)]
mod link_tests;
mod sandbox;
mod source;
#[cfg(test)]
mod tests;
mod unpacked;
mod unpacker;
mod zip;

pub(super) use builds::{BuildLink, LeaderConnection};
pub use bundles::BundleSource;
pub(super) use bundles::TaskFiles;
pub(super) use cache::Cache;
pub(super) use data::DataLink;
pub(super) use sandbox::{FetchJob, fetch};
pub(super) use unpacked::Unpacked;
