//! What schedulers, agents, executors and clients exchange. Types and encodings only, no I/O.
#![forbid(unsafe_code)]

pub mod agent;
pub mod container;
pub mod driver;
pub mod order;
pub mod task_calls;
