//! Configuration of task resource limits.

use aurora_executor::confinement::ProcessLimits;
use aurora_executor::supervise::limits::MB;
use std::time::Duration;

/// Resource limits for tasks.
#[derive(Clone, Debug)]
pub struct LimitConfig {
    /// Parent of all task cgroups; `None` disables cgroups.
    pub cgroup_root: Option<String>,
    /// Whether a task is capped at its CPU request even when the host is idle.
    pub is_cpu_capped: bool,
    /// Maximum number of processes and threads per task cgroup; zero means unlimited.
    pub pids: u32,
    /// Memory for the executor, in bytes, in addition to the task's request.
    pub executor_memory: u64,
    /// Maximum number of open files per process; zero inherits the agent's limit.
    pub open_files: u64,
    /// Maximum number of processes and threads per user; zero inherits the agent's limit.
    pub processes_of_user: u64,
    /// Whether core dumps are allowed, if the system permits them.
    pub allows_core_dumps: bool,
    /// Interval between disk usage checks; zero disables them.
    pub disk_interval: Duration,
    /// Interval between memory usage and OOM checks.
    pub memory_interval: Duration,
}

impl LimitConfig {
    /// The limits of each process of a task.
    pub(crate) fn process_limits(&self) -> ProcessLimits {
        let limit = |number: u64| (number > 0).then_some(number);
        ProcessLimits {
            open_files: limit(self.open_files),
            processes_of_user: limit(self.processes_of_user),
            allows_core_dumps: self.allows_core_dumps,
            is_preferred_oom_victim: false,
        }
    }
}

impl Default for LimitConfig {
    fn default() -> Self {
        Self {
            cgroup_root: Some("aurora".to_owned()),
            is_cpu_capped: false,
            pids: 4_096,
            executor_memory: 32 * MB,
            open_files: 65_536,
            processes_of_user: 32_768,
            allows_core_dumps: false,
            disk_interval: Duration::from_secs(60),
            memory_interval: Duration::from_secs(5),
        }
    }
}
