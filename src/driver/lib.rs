//! The implementations of [`aurora_protocol::driver::Driver`]: [`embedded`] for aurora's own agents, [`mesos`] for an
//! Apache Mesos master. The scheduler does not know which one it uses.
#![forbid(unsafe_code)]

pub mod embedded;
pub mod mesos;
