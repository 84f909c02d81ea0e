//! The agent: offers one machine to the scheduler and runs tasks on it.
//!
//! [`host`] starts, adopts and ends executors and keeps everything that must survive a restart in the work
//! directory. Before a task starts, `fetch` brings its files into the sandbox. [`cgroup`] and [`limits`] enforce
//! what tasks asked for. `calls` answers those who want to see into tasks. [`os`] is the only place below the agent
//! with unsafe code. [`proto`] defines the messages between agents and schedulers, and [`session`] is the agent's side
//! of that connection.

mod calls;
pub mod cgroup;
pub mod containers;
mod daemon;
mod fetch;
pub mod host;
mod init;
pub mod limits;
pub mod observe;
mod os;
pub mod resources;
mod runner;
pub mod session;
mod stop;

pub use daemon::{AgentError, AgentOptions, run};
pub use init::{is_below_first, is_first, run_as_first};
pub use runner::TaskRunner;

#[cfg(test)]
mod tests;
