//! The executor: a small binary that runs one task.
//!
//! `aurora-executor --task-dir=DIR [FLAGS]` reads the order in that directory, daemonizes, and runs the task's
//! processes until the task terminates. Without the flag, `AURORA_TASK_DIR` specifies the directory. It has one thread,
//! one poll loop, no NSS and no TLS. It outlives its parent: it reports through the checkpoint and receives commands on
//! the control socket.
//!
//! Under an Apache Mesos agent it starts without a directory and receives its order from that agent: see `mesos`.
//! `aurora-executor enter DIR PID COMMAND` runs a command alongside a task's processes, without acting as its executor.
//!
//! Invariants: an executor that does not hold the directory lock does nothing; one that finds a header in the
//! checkpoint starts nothing, because another executor has already claimed the task; the header is on disk before the
//! first process starts. A task is therefore never started twice, however often the launch is retried.

mod announcer;
pub mod backup;
mod capture;
pub mod checkpoint;
pub mod confined;
pub mod confinement;
pub mod control;
mod definition;
pub mod disk_usage;
pub mod engine;
pub mod enter;
mod environment;
pub mod flags;
mod http;
pub mod image;
mod image_process;
mod image_user;
pub mod isolation;
mod journal;
pub mod layout;
pub mod linger;
mod listener;
pub mod log_dirs;
pub mod log_index;
mod logger;
mod logs;
pub mod memory;
mod mesos;
mod mustache;
pub mod network;
mod oom;
pub mod os;
pub mod paths;
mod pids;
mod probe;
mod process_setup;
pub mod readiness;
mod readiness_probe;
pub mod recent_runs;
pub mod root;
mod runner;
pub mod secrets;
mod startup;
pub mod states;
pub mod supervise;
pub mod task_files;
mod terminate;
mod timeouts;
mod wrong_port;

pub use startup::main;

/// Returns the free space below which a disk of `size` bytes is nearly full, and its agent stops tasks.
pub fn disk_margin(size: u64) -> u64 {
    (size / 20).min(5 << 30)
}
