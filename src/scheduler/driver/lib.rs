//! The implementations of [`aurora_protocol::driver::Driver`]: [`embedded`] for Aurora's own agents, and [`mesos`] for
//! an Apache Mesos master. The scheduler is independent of the implementation.
#![forbid(unsafe_code)]

pub mod embedded;
pub mod mesos;
mod timeouts;
