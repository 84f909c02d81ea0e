//! Runs tasks on this host: one executor per task, each a process that outlives the agent.
//!
//! The work directory holds all persistent state:
//!
//! ```text
//! lock                     held by the agent that has the directory open
//! agent_id                 the agent's ID, generated once
//! fence                    the highest leader term
//! ended                    IDs of terminated tasks, which are never launched again
//! lingering/<user>         marker: the agent has enabled lingering for this user
//! tasks/<task id>          a symlink to the short name, or the directory itself below feature level 3
//! tasks/<short id>/order         what to run, durable before anything starts
//!                 /lock          held by the executor for its lifetime
//!                 /checkpoint    the task's history, written by the executor
//!                 /control       the executor's control socket
//!                 /verdict       a terminal state decided by the agent
//!                 /executor.log  the executor's own log
//!                 /fetched       marker: the order's files are in the sandbox; lists the uploaded ones
//!                 /data          marker: the task has opened its data directories
//!                 /container     the name of its Docker container, until that is removed
//!                 /enter-*       sockets that pass streams to exec commands in a Docker container
//!                 /executor/     a wrapper and its files, if the order has one
//!                 /sandbox/      the working directory and HOME, or their parent; logs in .logs/<process>/<run>/
//! builds/<key>/             the task directory of a Build, whose sandbox holds the result; or that of a step;
//!                           or a layer with the result of a step or with uploads; or the caches of a job
//! slaves/...               symlinks to the tasks in Mesos' layout
//! ```
//!
//! Invariants: an executor is started only in a directory with an order, no verdict, a free lock and no header in the
//! checkpoint, so a task is never started twice. A report is sent only after it is on disk. An executor is alive if the
//! lock is held, and is signaled only if its PID and start time also match the header. A task with neither a live
//! executor nor a terminal record is reported lost only after all its processes are gone.

mod access_check;
mod backup_commands;
mod backups;
mod barrier;
mod build_steps;
mod build_store;
mod builds;
mod config;
mod container;
mod data_access;
mod data_orders;
mod data_store;
mod directory;
mod disk_space;
mod down;
mod ended;
mod error;
mod exec;
mod exposed;
#[expect(
    clippy::module_inception,
    reason = "the module's main type has its own file"
)]
mod host;
mod identity;
mod inspection;
mod isolation;
mod launch;
mod layout;
mod limits;
mod lingering;
mod local_task;
mod masks;
mod missing_users;
mod ports;
mod prepare;
mod quickstart;
mod release;
mod restarts;
mod roles;
mod sandboxes;
mod shared;
mod standalone;
mod starter;
mod support;
mod temporary;
#[cfg(test)]
mod tests;
mod upload_layers;
mod uploads;
mod usage;
mod usage_report;
mod watch;
mod wrapper;

pub(crate) use build_store::layers::mounted_trees;
pub(crate) use build_store::manifest::is_opaque;
pub(crate) use build_store::order::platform;
pub(crate) use builds::log_directories as build_log_directories;
pub use config::HostConfig;
pub(crate) use data_store::id_ranges::read as read_id_ranges;
pub(crate) use directory::TaskDirectory;
pub use disk_space::DiskSpaceMonitor;
pub(crate) use error::with_causes;
pub use error::{HostError, LaunchError, UnknownTask};
pub(crate) use exec::{CommandLaunch, ExecMethod};
pub(crate) use exposed::{ExposedTask, ExposedTasks};
pub use host::TaskHost;
pub use identity::{clear_fence, clear_host_key, has_fence, stored_agent_id};
pub(crate) use identity::{confirm_machine, disown, may_be_copy, open_host_key, original_id};
pub(crate) use isolation::log_tail;
pub(crate) use masks::Masks;
pub use missing_users::MissingUsers;
pub use ports::PortMonitor;
pub(crate) use ports::offered_ports;
pub use quickstart::QUICKSTART_LIMITS;
pub use standalone::{StandaloneError, StandaloneRun, StandaloneTask};
pub(crate) use support::{Support, SupportMonitor};
pub use usage::ReportCause;
