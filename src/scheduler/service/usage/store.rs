//! The contents of the usage buffer. No I/O.

use super::history::History;
use super::requests::{self, JobRequests};
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::share::Capacity;
use aurora_model::{AgentId, InstanceId, JobKey, Resources, TaskId, Traffic};
use aurora_protocol::usage::{
    CertificateFault, DiskSpace, FailingVersions, ProcessFailure, REPORT_INTERVAL, RejectedClient,
    UsageReport,
};
use aurora_storage::Tables;
use std::collections::{BTreeMap, BTreeSet};

/// Number of hosts with a history, and of jobs with a history before per-role limits apply. Each history takes about 13
/// KB.
pub const HISTORIES_MAX: usize = 1_000;

/// A report expires after this many report intervals.
const REPORT_LIFETIME_INTERVALS: u32 = 3;

/// A larger change of an agent's clock offset needs a second measurement, as the report may have been delayed.
const CLOCK_JUMP_MS: u64 = 1_000;

/// Amounts of the measured resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    /// Thousandths of a core.
    pub cpu_milli: u64,
    pub memory_bytes: u64,
    /// Sandbox space.
    pub disk_bytes: u64,
}

impl From<Resources> for Amounts {
    fn from(resources: Resources) -> Self {
        let unsigned = |amount: i64| u64::try_from(amount).unwrap_or(0);
        Self {
            cpu_milli: unsigned(resources.cpus.0),
            memory_bytes: unsigned(resources.ram_mb).saturating_mul(1 << 20),
            disk_bytes: unsigned(resources.disk_mb).saturating_mul(1 << 20),
        }
    }
}

impl Amounts {
    fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            cpu_milli: operation(self.cpu_milli, other.cpu_milli),
            memory_bytes: operation(self.memory_bytes, other.memory_bytes),
            disk_bytes: operation(self.disk_bytes, other.disk_bytes),
        }
    }
}

/// The sum over the measured tasks of a job or host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of tasks.
    pub task_count: u64,
    /// The measured usage.
    pub used: Amounts,
    /// The reserved resources.
    pub reserved: Amounts,
}

impl Totals {
    // Wrapping, so that removal undoes addition for any reported value.
    fn add(&mut self, task: &TaskUsage) {
        self.combine(task, u64::wrapping_add);
    }

    fn remove(&mut self, task: &TaskUsage) {
        self.combine(task, u64::wrapping_sub);
    }

    fn combine(&mut self, task: &TaskUsage, operation: fn(u64, u64) -> u64) {
        self.task_count = operation(self.task_count, 1);
        self.used = self.used.combine(task.used, operation);
        self.reserved = self.reserved.combine(task.reserved, operation);
    }
}

/// The latest sample of a task. The task may have exited since.
#[derive(Clone, Debug)]
pub struct TaskUsage {
    pub task: TaskId,
    pub job: JobKey,
    /// The instance number.
    pub instance: InstanceId,
    /// The measured usage.
    pub used: Amounts,
    /// The reserved resources.
    pub reserved: Amounts,
    /// Number of process restarts.
    pub process_restarts: u32,
    /// The latest failure of a process that has not succeeded since. Its timestamps are converted to the leader's
    /// clock.
    pub failure: Option<Box<ProcessFailure>>,
    /// Whether logind may have deleted its shared memory, or may do so.
    pub is_shared_memory_at_risk: bool,
    /// Why the last probe failed, while the task was starting or not ready. The read policy applies.
    pub last_probe: Option<Box<str>>,
    pub build: Option<Box<aurora_model::BuildIdentity>>,
    /// A SQLite database that a service has written outside its data directories. The read policy applies.
    pub database: Option<Box<str>>,
    /// If there is no `database`, another path outside the data directories that the service has written while serving.
    pub written_file: Option<Box<str>>,
}

/// The latest report of an agent.
#[derive(Clone, Debug, Default)]
pub struct HostUsage {
    /// The host name.
    pub host: String,
    /// Arrival time of the report.
    pub received: Instant,
    /// How far the host's clock is ahead of the leader's; negative if it is behind.
    pub clock_offset_ms: i64,
    /// Whether the last measurement disagrees with `clock_offset_ms` and awaits confirmation.
    pub(super) has_clock_jumped: bool,
    /// The file systems of the work directory and the data directory.
    pub disks: Vec<DiskSpace>,
    /// Expiry time of the observer's TLS certificate.
    pub certificate_expiry: Option<Timestamp>,
    /// By domain.
    pub certificate_faults: BTreeMap<String, CertificateFault>,
    pub rejected_clients: Vec<RejectedClient>,
    /// The host's tasks, sorted by id.
    pub tasks: Vec<TaskUsage>,
    /// The sum over `tasks`.
    pub totals: Totals,
}

impl HostUsage {
    /// The sample of a task.
    pub fn task(&self, task: &TaskId) -> Option<&TaskUsage> {
        let index = self.tasks.binary_search_by(|it| it.task.cmp(task));
        self.tasks.get(index.ok()?)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobUsage {
    /// The sum over its measured tasks.
    pub totals: Totals,
    /// Process restarts that this leader has observed.
    pub process_restarts: u64,
}

/// The latest reports and the histories.
#[derive(Debug, Default)]
pub struct UsageStore {
    hosts: BTreeMap<AgentId, HostUsage>,
    jobs: BTreeMap<JobKey, JobUsage>,
    requests: BTreeMap<JobKey, JobRequests>,
    host_histories: BTreeMap<String, History>,
    job_histories: BTreeMap<JobKey, History>,
    /// Roles that get no further history until the next pruning. This saves a count for each report.
    full_roles: BTreeSet<String>,
    /// Why hosts reject a role, by role and host. A result outlives its report, until the host checks the role again.
    pub(super) rejections: BTreeMap<String, BTreeMap<String, String>>,
    pruned_at: Instant,
    first_report: Option<Timestamp>,
    report_count: u64,
}

impl UsageStore {
    /// Returns the number of reports received.
    pub fn report_count(&self) -> u64 {
        self.report_count
    }

    /// The latest report of each agent.
    pub fn hosts(&self) -> impl Iterator<Item = (&AgentId, &HostUsage)> {
        self.hosts.iter()
    }

    /// The latest report of an agent.
    pub fn host(&self, agent: &AgentId) -> Option<&HostUsage> {
        self.hosts.get(agent)
    }

    pub fn job(&self, job: &JobKey) -> Option<&JobUsage> {
        self.jobs.get(job)
    }

    /// Returns `None` if this leader has seen no request to the job.
    pub fn requests(&self, job: &JobKey) -> Option<&JobRequests> {
        self.requests.get(job)
    }

    pub fn all_requests(&self) -> impl Iterator<Item = (&JobKey, &JobRequests)> {
        self.requests.iter()
    }

    pub fn host_history(&self, host: &str) -> Option<&History> {
        self.host_histories.get(host)
    }

    pub fn job_history(&self, job: &JobKey) -> Option<&History> {
        self.job_histories.get(job)
    }

    /// Why a role cannot start tasks, by host.
    pub fn rejections(&self, role: &str) -> Option<&BTreeMap<String, String>> {
        self.rejections.get(role).filter(|it| !it.is_empty())
    }

    fn record_checked_roles(&mut self, host: &str, report: &UsageReport) {
        let Some(results) = &report.checked_roles else {
            // An agent that was downgraded would never correct its results.
            for hosts in self.rejections.values_mut() {
                hosts.remove(host);
            }
            return;
        };
        for (role, result) in results {
            if let Some(reason) = result {
                let hosts = self.rejections.entry(role.clone()).or_default();
                hosts.insert(host.to_owned(), reason.clone());
            } else if let Some(hosts) = self.rejections.get_mut(role) {
                hosts.remove(host);
            }
        }
    }

    /// Replaces the report of an agent. Ignores tasks that `tables` does not assign to it. Returns the state of the
    /// jobs whose requests it has counted.
    pub fn handle_report(
        &mut self,
        now: Now,
        tables: &Tables,
        agent: &AgentId,
        host: &str,
        report: UsageReport,
    ) -> FailingVersions {
        self.report_count += 1;
        self.prune(now.mono, tables);
        self.record_checked_roles(host, &report);
        let first_report = *self.first_report.get_or_insert(now.wall);
        let requests = requests::record(
            &mut self.requests,
            now,
            first_report,
            tables,
            &report.requests,
        );
        let previous = self.remove(agent);
        let offset_ms = report.at.0.saturating_sub(now.wall.0);
        let (known_ms, is_confirmation) = previous
            .as_ref()
            .map_or((0, false), |it| (it.clock_offset_ms, it.has_clock_jumped));
        let has_clock_jumped = !is_confirmation && offset_ms.abs_diff(known_ms) > CLOCK_JUMP_MS;
        let mut usage = HostUsage {
            host: host.to_owned(),
            received: now.mono,
            clock_offset_ms: if has_clock_jumped {
                known_ms
            } else {
                offset_ms
            },
            has_clock_jumped,
            tasks: resolve_tasks(tables, agent, &report, offset_ms),
            disks: report.disks,
            certificate_expiry: report.certificate_expiry,
            certificate_faults: report.certificate_faults,
            rejected_clients: report.rejected_clients,
            totals: Totals::default(),
        };
        for task in &usage.tasks {
            usage.totals.add(task);
            let job = self.jobs.entry(task.job.clone()).or_default();
            job.totals.add(task);
            // The restarts in an agent's first report were counted by the previous leader.
            if let Some(previous) = &previous {
                let counted = previous
                    .task(&task.task)
                    .map_or(0, |it| it.process_restarts);
                job.process_restarts += u64::from(task.process_restarts.saturating_sub(counted));
            }
        }
        let tasks = previous.iter().flat_map(|it| &it.tasks).chain(&usage.tasks);
        let keys = tasks.map(|it| &it.job).chain(requests.keys());
        for key in keys.collect::<BTreeSet<_>>() {
            let totals = self.jobs.get(key).map(|it| it.totals).unwrap_or_default();
            if self.job_histories.contains_key(key) || self.admits_history(key.role()) {
                let history = self.job_histories.entry(key.clone()).or_default();
                history.record(
                    now.mono,
                    &totals,
                    &requests.get(key).copied().unwrap_or_default(),
                );
            }
        }
        if self.host_histories.len() < HISTORIES_MAX || self.host_histories.contains_key(host) {
            let history = self.host_histories.entry(host.to_owned()).or_default();
            history.record(now.mono, &usage.totals, &Traffic::default());
        }
        self.hosts.insert(agent.clone(), usage);
        let failing = |job: &JobKey| self.requests.get(job)?.failing_since_deploy();
        requests
            .keys()
            .map(|job| (job.clone(), failing(job)))
            .collect()
    }

    fn admits_history(&mut self, role: &str) -> bool {
        let (capacity, jobs) = (
            Capacity::new(HISTORIES_MAX as u64),
            self.job_histories.keys(),
        );
        if !self.full_roles.contains(role) && capacity.admit(role, jobs.map(JobKey::role)).is_err()
        {
            self.full_roles.insert(role.to_owned());
        }
        !self.full_roles.contains(role)
    }

    /// Removes the report of an agent, and keeps the histories.
    pub(super) fn remove(&mut self, agent: &AgentId) -> Option<HostUsage> {
        let usage = self.hosts.remove(agent)?;
        for task in &usage.tasks {
            if let Some(job) = self.jobs.get_mut(&task.job) {
                job.totals.remove(task);
            }
        }
        Some(usage)
    }

    fn prune(&mut self, now: Instant, tables: &Tables) {
        if now.since(self.pruned_at) < REPORT_INTERVAL {
            return;
        }
        self.pruned_at = now;
        self.full_roles.clear();
        let lifetime = REPORT_INTERVAL * REPORT_LIFETIME_INTERVALS;
        let hosts = self.hosts.iter();
        let expired = hosts.filter(|(_, it)| now.since(it.received) > lifetime);
        for agent in expired.map(|it| it.0.clone()).collect::<Vec<_>>() {
            self.remove(&agent);
        }
        self.jobs
            .retain(|key, it| it.totals.task_count > 0 || tables.job(key).is_some());
        self.requests
            .retain(|key, _| tables.job_record(key).is_some());
        let has_points = |history: &History| history.points(now).next().is_some();
        self.host_histories.retain(|_, it| has_points(it));
        self.job_histories.retain(|_, it| has_points(it));
    }
}

fn resolve_tasks(
    tables: &Tables,
    agent: &AgentId,
    report: &UsageReport,
    offset_ms: i64,
) -> Vec<TaskUsage> {
    let local = |at: Timestamp| Timestamp(at.0.saturating_sub(offset_ms));
    let resolved = report.tasks.iter().filter_map(|sample| {
        let task = tables.task(&sample.task);
        let task = task.filter(|it| it.agent.as_ref() == Some(agent))?;
        let failure = sample.failure.as_ref().map(|it| ProcessFailure {
            at: local(it.at),
            restarted_at: it.restarted_at.map(local),
            ..it.clone()
        });
        // Only services are reported. Other tasks end by themselves, and are not expected to keep their files.
        let of_service = |path: &Option<String>| {
            path.as_deref()
                .filter(|_| task.config.is_service)
                .map(Box::from)
        };
        Some(TaskUsage {
            task: task.id.clone(),
            job: task.job().clone(),
            instance: task.instance,
            used: Amounts {
                cpu_milli: sample.cpu_milli,
                memory_bytes: sample.memory_bytes,
                disk_bytes: sample.disk_bytes,
            },
            reserved: task.config.resources.into(),
            process_restarts: sample.process_restarts,
            failure: failure.map(Box::new),
            is_shared_memory_at_risk: sample.is_shared_memory_at_risk,
            last_probe: sample.last_probe.as_deref().map(Into::into),
            build: sample.build.clone().map(Box::new),
            database: of_service(&sample.database),
            written_file: of_service(&sample.written_file),
        })
    });
    let mut tasks: Vec<TaskUsage> = resolved.collect();
    tasks.sort_by(|a, b| a.task.cmp(&b.task));
    tasks
}
