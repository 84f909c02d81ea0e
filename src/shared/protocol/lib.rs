//! The messages that schedulers, agents, executors and clients exchange. Types and encodings only, with no I/O.
#![forbid(unsafe_code)]

pub mod agent;
pub mod builds;
pub mod bundles;
pub mod data;
pub mod data_transfer;
pub mod driver;
pub mod housekeeping;
pub mod inspection;
pub mod log_details;
pub mod observer;
pub mod order;
pub mod routes;
pub mod task_calls;
mod timeouts;
pub mod usage;
