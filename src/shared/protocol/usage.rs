//! The agent's report on the resource usage of its tasks and the condition of its host.
//!
//! An agent sends one in reply to each [`Order::ReportUsage`](crate::agent::Order::ReportUsage). After the first order
//! on a connection, it also sends one every [`REPORT_INTERVAL`], and shortly after a task starts or exits, one of its
//! processes fails or restarts, or its probe result changes. A host that forwards requests reports more often. Reports
//! are not acknowledged and never enter the log.

use aurora_base::clock::Timestamp;
use aurora_base::tagged_struct;
use aurora_model::{AgentId, BuildIdentity, Exit, JobKey, PortTraffic, TaskId};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use crate::timeouts;

pub use crate::timeouts::{FAILURE_WINDOW, REPORT_INTERVAL, STABLE_RUN};

/// Maximum number of tasks in one report.
pub const TASKS_PER_REPORT: usize = 10_000;

/// Maximum number of file systems in one report.
pub const DISKS_PER_REPORT: usize = 16;

/// Maximum number of rejected clients in one report.
pub const REJECTED_CLIENTS_PER_REPORT: usize = 1_024;

/// A disk with this much free space is not low on space, however large it is.
pub const DISK_LOW_BYTES: u64 = 5 << 30;

/// Consecutive failures that make a crash loop.
pub const LOOP_FAILURES: usize = 3;

/// Returns the uptime that clears the failure of a task. Its successor must clearly outlast it, or a slow loop would
/// clear between failures.
pub fn stable_uptime(failed_after: Duration) -> Duration {
    STABLE_RUN.max(failed_after * 2)
}

/// The latest measurements of one agent. Replaces its previous report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageReport {
    /// The host's wall clock when the report was sent.
    pub at: Timestamp,
    /// The file systems of the work directory and the data directory, each once.
    pub disks: Vec<DiskSpace>,
    /// Expiry time of the observer's TLS certificate.
    pub certificate_expiry: Option<Timestamp>,
    /// The tasks whose executor is running.
    pub tasks: Vec<TaskSample>,
    /// The memory that new processes can get without swapping, if it is known.
    pub available_memory_bytes: Option<u64>,
    /// The domains whose certificate on this host is missing or about to expire.
    pub certificate_faults: BTreeMap<String, CertificateFault>,
    /// The roles of the last user check, each with the reason if it could not start a task on the host. Nothing is
    /// known about other roles. `None` if the agent does not check users.
    pub checked_roles: Option<BTreeMap<String, Option<String>>>,
    /// The HTTP requests that the host has forwarded since its previous report.
    pub requests: Vec<PortTraffic>,
    /// The users that the host has lately kept from restricted ports.
    pub rejected_clients: Vec<RejectedClient>,
}

/// A user whose connections to a restricted port were rejected.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RejectedClient {
    /// The exposed port.
    pub port: u16,
    /// `None` for a task in a private network that has connected to a host's address.
    pub user: Option<String>,
}

/// For some jobs, the version whose HTTP requests have been failing since its deploy, if any.
pub type FailingVersions = BTreeMap<JobKey, Option<u32>>;

/// What is wrong with the certificate of a domain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateFault {
    /// The expiry time of the certificate that is served, if there is one.
    pub expiry: Option<Timestamp>,
    /// Why no new one was obtained.
    pub reason: String,
}

/// The part of a report that decides how many replacements fit beside a host's tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostMemory {
    pub available_bytes: u64,
    /// The bytes that each task uses.
    pub tasks: BTreeMap<TaskId, u64>,
}

impl UsageReport {
    pub fn memory(&self) -> Option<HostMemory> {
        let usage = |sample: &TaskSample| (sample.task.clone(), sample.memory_bytes);
        Some(HostMemory {
            available_bytes: self.available_memory_bytes?,
            tasks: self.tasks.iter().map(usage).collect(),
        })
    }

    /// Returns the process failures that are not over, and the crashes of tasks. A leader learns of a crash late, and
    /// it counts against an update all the same.
    pub fn recent_failures(&self) -> Vec<(TaskId, ProcessFailure)> {
        let failure = |it: &TaskSample| Some((it.task.clone(), it.failure.clone()?));
        let mut all: Vec<_> = self.tasks.iter().filter_map(failure).collect();
        all.retain_mut(|(_, it)| {
            let is_over = it.is_over(self.at);
            if is_over {
                it.streak = 1;
            }
            !is_over || it.task_crashes > 0
        });
        all
    }
}

/// The capacity of a file system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// A directory on the file system.
    pub path: String,
    /// Space available to unprivileged users.
    pub free_bytes: u64,
    /// The total size.
    pub total_bytes: u64,
    pub free_inodes: u64,
    /// Zero if the file system has no limit on inodes.
    pub total_inodes: u64,
    /// The task that uses the most disk space or the most inodes, whichever resource is scarcer.
    pub largest_task: Option<TaskFiles>,
}

/// The files that a task has on the agent's disk, including deleted ones that it keeps open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskFiles {
    pub task: TaskId,
    pub bytes: u64,
    pub count: u64,
}

impl DiskSpace {
    /// Converts inodes to the same share of the disk's size, so that one threshold serves for both.
    pub fn inode_bytes(&self, inodes: u64) -> u64 {
        let each = self.total_bytes.checked_div(self.total_inodes);
        inodes.saturating_mul(each.unwrap_or(0))
    }

    /// The free inodes, converted to bytes by [`Self::inode_bytes`].
    pub fn free_inode_bytes(&self) -> u64 {
        // Some file systems report no inode limit, and others an arbitrary huge limit.
        if self.inode_bytes(1) == 0 {
            return self.total_bytes;
        }
        self.inode_bytes(self.free_inodes)
    }

    /// Whether inodes run out before space does.
    pub fn lacks_inodes(&self) -> bool {
        self.free_inode_bytes() < self.free_bytes
    }

    /// Returns the free space, or the free inodes converted to bytes, whichever is lower.
    pub fn effective_free_bytes(&self) -> u64 {
        self.free_bytes.min(self.free_inode_bytes())
    }

    /// The free space below which the disk is low: a tenth of its size, and at most [`DISK_LOW_BYTES`].
    pub fn low_threshold_bytes(&self) -> u64 {
        (self.total_bytes / 10).min(DISK_LOW_BYTES)
    }

    pub fn is_low(&self) -> bool {
        self.effective_free_bytes() < self.low_threshold_bytes()
    }
}

/// The measurements of one task, including its executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskSample {
    pub task: TaskId,
    /// Average since the previous sample, in thousandths of a core.
    pub cpu_milli: u64,
    /// Memory without inactive page cache.
    pub memory_bytes: u64,
    /// Size of the sandbox at the last disk limit check; zero before the first.
    pub disk_bytes: u64,
    /// Number of process restarts.
    pub process_restarts: u32,
    /// The latest failure of a process that has not succeeded since.
    pub failure: Option<ProcessFailure>,
    /// Whether its user needs to linger, and has not done so at some time since the task started.
    pub is_shared_memory_at_risk: bool,
    /// Why the last probe failed, while the task is starting or not ready. It may quote the task.
    pub last_probe: Option<String>,
    pub build: Option<BuildIdentity>,
    /// A database that the task has written outside its data directories.
    pub database: Option<String>,
    /// If there is no `database`, another path outside the data directories that the task has written while serving.
    pub written_file: Option<String>,
}

/// A failed run of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessFailure {
    /// The name of the process.
    pub process: String,
    /// Number of consecutive failures without a run of [`STABLE_RUN`] between them.
    pub streak: u32,
    /// Time of the failure, on the clock of [`UsageReport::at`].
    pub at: Timestamp,
    /// The exit status, or `None` if the process could not be started.
    pub exit: Option<Exit>,
    /// Start time of the current run, on the same clock; `None` until the process is restarted.
    pub restarted_at: Option<Timestamp>,
    /// The longest repeated run among those failures; `None` for the first failure.
    pub ran_secs: Option<u64>,
    /// How often the whole task has crashed and was restarted without a leader.
    pub task_crashes: u32,
}

impl ProcessFailure {
    /// Whether the process has been stable since, or is not going to be restarted.
    pub fn is_over(&self, now: Timestamp) -> bool {
        match self.restarted_at {
            Some(at) => now.since(at) >= STABLE_RUN,
            None => now.since(self.at) >= timeouts::PROCESS_RESTART,
        }
    }

    /// Whether the process has failed often enough for a crash loop.
    pub fn is_loop(&self) -> bool {
        self.streak as usize >= LOOP_FAILURES
    }

    /// Describes the failure in one line.
    pub fn describe(&self) -> String {
        let exit = match self.exit {
            Some(Exit::Status(status)) => format!(" with exit status {status}"),
            Some(Exit::Signal(signal)) => format!(" by signal {signal}"),
            None => String::new(),
        };
        let name = &self.process;
        match (self.streak, exit.as_str()) {
            (1, _) => format!("process {name} failed{exit}"),
            (streak, "") => format!("process {name} failed {streak} times in a row"),
            (streak, _) => format!("process {name} failed {streak} times in a row, last{exit}"),
        }
    }
}

tagged_struct! {
    UsageReport {
        0 at, 1 disks, 2 certificate_expiry, 3 tasks, 4 available_memory_bytes, 5 certificate_faults, 6 checked_roles,
        7 requests, 8 rejected_clients,
    }
    RejectedClient { 0 port, 1 user }
    CertificateFault { 0 expiry, 1 reason }
    DiskSpace { 0 path, 1 free_bytes, 2 total_bytes, 3 free_inodes, 4 total_inodes, 5 largest_task }
    TaskFiles { 0 task, 1 bytes, 2 count }
    TaskSample {
        0 task, 1 cpu_milli, 2 memory_bytes, 3 disk_bytes, 4 process_restarts, 5 failure, 6 is_shared_memory_at_risk,
        7 last_probe, 8 build, 9 database, 10 written_file,
    }
    ProcessFailure { 0 process, 1 streak, 2 at, 3 exit, 4 restarted_at, 5 ran_secs, 6 task_crashes since 10 }
}

/// Receives reports from a driver. Its methods do not block.
pub trait UsageSink: Debug + Send + Sync {
    /// Handles a report from the agent on `host`.
    fn handle_report(&self, agent: &AgentId, host: &str, report: UsageReport) -> FailingVersions;

    /// Handles the timeout of an agent.
    fn handle_lost(&self, agent: &AgentId);
}
