//! Submits a change to a job and waits for its result, with live progress and the cause of a failure.
//!
//! Everything is derived from what the scheduler reports in each poll, so a wait survives a failover, and a
//! second client can attach to a change that the first one started.

mod advice;
pub(crate) mod backups;
pub(crate) mod batch;
pub(crate) mod failure;
pub(crate) mod job_build;
pub(crate) mod restarts;
mod running;
pub(crate) mod service;
mod watch;
pub(crate) mod watches;
