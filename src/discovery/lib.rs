//! How others find what runs here, and hear what happens to it.
//!
//! - [`endpoints`] lists the endpoints of running tasks, for load balancers and Prometheus.
//! - [`webhook`] posts the changes of tasks to a server of the operator's.
//! - [`ports`] says which ports a task announces.
//! - [`zookeeper`] keeps and reads entries there, for tasks and for the scheduler.
//!
//! Nothing here reads the scheduler's tables by itself: the daemon hands on what it is told. The executor uses
//! [`ports`] and [`zookeeper`] alone, which need no runtime.
#![forbid(unsafe_code)]

pub mod endpoints;
pub mod webhook;
