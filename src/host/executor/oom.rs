//! Tells whether a process was OOM-killed, and whether its task or its host is at fault.

use super::memory::{BUILD_OOM, MemoryCgroup, UNLIMITED_OOM};
use super::paths::SHARED_MEMORY_LIMIT;
use crate::supervise::Exit;
use aurora_protocol::order::Order;
use std::path::Path;

/// The signal number of SIGKILL.
const KILLED: i32 = 9;
/// The exit status of a shell whose command was killed by SIGKILL.
const CHILD_KILLED: i32 = 137;

/// What an OOM kill means for the task, with its message.
pub(super) enum OomKill {
    Failure(String),
    Loss(String),
}

/// Follows the OOM kill count of a task's cgroup.
pub(super) struct OomWatch {
    cgroup: Option<MemoryCgroup>,
    /// The count at the last process failure.
    seen: u64,
    /// The count at the last restart of the task.
    earlier: u64,
}

impl OomWatch {
    pub(super) fn new(cgroup: Option<MemoryCgroup>) -> Self {
        Self {
            cgroup,
            seen: 0,
            earlier: 0,
        }
    }

    /// Blames no later exit on the kills so far.
    pub(super) fn forget_kills(&mut self) {
        if let Some(Ok(counters)) = self.cgroup.as_ref().map(MemoryCgroup::read) {
            (self.seen, self.earlier) = (counters.kills, counters.kills);
        }
    }

    /// Examines the exit of a child, which `is_run` if it is one of the job's processes.
    pub(super) fn check(&mut self, order: &Order, exit: Exit, is_run: bool) -> Option<OomKill> {
        let cgroup = self.cgroup.as_ref().filter(|_| exit != Exit::Code(0))?;
        let counters = cgroup.read().ok().filter(|it| it.kills > self.earlier)?;
        let seen = std::mem::replace(&mut self.seen, counters.kills);
        let is_killed = matches!(exit, Exit::Signal(KILLED) | Exit::Code(CHILD_KILLED));
        let is_victim = is_killed && counters.kills > seen;
        if order.runtime.burst.ram {
            // A task without a memory limit probably caused the host's shortage. Report it as failed, because a lost
            // task would be replaced indefinitely.
            let message = match order.ram_mb {
                0 => BUILD_OOM,
                _ => UNLIMITED_OOM,
            };
            return (is_victim && is_run).then(|| OomKill::Failure(message.to_owned()));
        }
        // The kernel also counts the kills of `task exec` commands in a Docker container.
        let is_ours = is_victim || !Path::new(SHARED_MEMORY_LIMIT).exists();
        if let Some(exceeded) = counters.exceeded().filter(|_| is_ours) {
            return Some(OomKill::Failure(exceeded.to_string()));
        }
        let shortage = counters.host_oom().filter(|_| is_victim && is_run)?;
        Some(OomKill::Loss(shortage.to_string()))
    }
}
