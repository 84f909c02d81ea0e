//! Resource limits for tasks.
//!
//! With cgroups, the kernel limits memory, CPU time and process counts, and the agent only checks for OOM kills.
//! Without them, the agent sums the memory of each task's processes every few seconds, which guards against accidents
//! but not against malicious tasks. Disk usage is always measured by the agent.

mod commands;
mod config;
mod confinement;
mod disk;
mod limiter;
mod log_advice;
mod memory;
mod meter;
mod oom_kills;

pub(crate) use commands::{CommandCgroup, CommandKind};
pub use config::LimitConfig;
pub use disk::disk_space;
pub(crate) use disk::{usage as disk_usage, usage_and_last_modified};
pub(crate) use limiter::Limiter;
pub(crate) use memory::page_bytes;
pub(crate) use meter::{TaskMeter, uptime};
pub(crate) use oom_kills::OomKills;
