//! The agent: offers one host to the scheduler and runs tasks on it.
//!
//! [`session`] is the connection to the leader. [`host`] starts, adopts and stops executors, and keeps its durable
//! state in the work directory. `fetch` and [`containers`] prepare a task, [`cgroup`] and [`limits`] enforce its
//! resources, and `calls` serves logs, exec and cp. `forwarder` supervises the process that forwards exposed ports.
//! Only `os` has unsafe code.

mod calls;
pub mod cgroup;
pub mod containers;
pub mod copy_helper;
mod daemon;
mod edge;
mod fetch;
mod files;
mod forwarder;
pub mod host;
mod init;
pub mod limits;
pub mod observe;
mod os;
mod read_policy;
pub mod resources;
mod runner;
mod secrets;
pub mod session;
pub mod settings;
mod share;
mod stop;
mod timeouts;
mod wakeup;

pub use daemon::{AgentError, AgentOptions, run};
pub use fetch::BundleSource;
pub use init::{is_init, is_under_init, run_as_init};
pub use os::UserError;
pub use runner::TaskRunner;

#[cfg(test)]
mod tests;
