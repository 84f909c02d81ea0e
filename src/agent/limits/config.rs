//! Settings of the limits on tasks.

use aurora_executor::confinement::ProcessLimits;
use aurora_executor::supervise::limits::MB;
use std::time::Duration;

/// Limits on the resources of tasks.
#[derive(Clone, Debug)]
pub struct LimitConfig {
    /// Parent of the control groups of all tasks; without it, tasks have no control groups.
    pub cgroup_root: Option<String>,
    /// Whether a task gets no more processor time than it asked for, even if nobody else wants it.
    pub is_cpu_capped: bool,
    /// Processes and threads of one task, by its control group; zero for no limit.
    pub pids: u32,
    /// Memory for the executor, in bytes, in addition to what the task asked for.
    pub executor_memory: u64,
    /// Open files of one process; zero to leave what the agent itself has.
    pub open_files: u64,
    /// Processes and threads of one user; zero to leave what the agent itself has.
    pub processes_of_user: u64,
    /// Whether processes may leave core dumps, where the system lets them.
    pub is_core_dumped: bool,
    /// Interval between measurements of sandboxes; zero for none.
    pub disk_interval: Duration,
    /// Interval between checks of the memory of tasks.
    pub memory_interval: Duration,
}

impl LimitConfig {
    /// The limits of each process of a task.
    pub(crate) fn process_limits(&self) -> ProcessLimits {
        let limit = |number: u64| (number > 0).then_some(number);
        ProcessLimits {
            open_files: limit(self.open_files),
            processes_of_user: limit(self.processes_of_user),
            is_core_dumped: self.is_core_dumped,
            is_first_to_go: false,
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
            is_core_dumped: false,
            disk_interval: Duration::from_secs(60),
            memory_interval: Duration::from_secs(5),
        }
    }
}
