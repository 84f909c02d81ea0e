//! Service discovery and task notifications.
//!
//! [`endpoints`] lists running tasks for load balancers and Prometheus. [`webhook`] posts task changes to a configured
//! URL. Neither reads the scheduler's tables: the daemon passes the data in.
#![forbid(unsafe_code)]

pub mod endpoints;
mod timeouts;
pub mod webhook;
