//! Builds the host's usage report, and signals when it is outdated.

use super::host::TaskHost;
use super::lingering::Lingering;
use super::restarts::Restarts;
use super::shared::Shared;
use crate::limits::TaskMeter;
use async_channel::{Receiver, Sender};
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_net::tls::ServerTls;
use aurora_protocol::usage::{
    DiskSpace, ProcessFailure, REPORT_INTERVAL, TASKS_PER_REPORT, TaskSample, UsageReport,
};
use nix::sys::statvfs::statvfs;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Minimum period for a CPU average: `/proc` counts in hundredths of a second.
const SAMPLE_PERIOD_MIN: Duration = Duration::from_secs(1);

/// Lifetime of an idle task's sample, unless the scheduler requests a report. Keeps an idle host cheap.
const IDLE_SAMPLE_AGE_MAX: Duration = Duration::from_secs(170);

/// Why a usage report is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportCause {
    /// The report interval has passed, or a task has changed.
    Routine,
    /// The scheduler requested it.
    Request,
}

/// The usage of all tasks of a host.
#[derive(Debug)]
pub(super) struct UsageTracker {
    tasks: Mutex<BTreeMap<TaskId, TrackedTask>>,
    certificate: OnceLock<ServerTls>,
    changes: (Sender<()>, Receiver<()>),
}

#[derive(Debug, Default)]
struct TrackedTask {
    restarts: u32,
    failure: Option<ProcessFailure>,
    last_probe: Option<String>,
    reading: Option<Reading>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Instant,
    cpu_time: Duration,
    cpu_milli: u64,
    memory_bytes: u64,
}

impl Default for UsageTracker {
    fn default() -> Self {
        Self {
            tasks: Mutex::default(),
            certificate: OnceLock::new(),
            changes: async_channel::bounded(1),
        }
    }
}

impl UsageTracker {
    /// Adds or updates a task whose executor is running.
    pub(super) fn update(&self, task: &TaskId, restarts: &Restarts, last_probe: Option<String>) {
        let mut tasks = self.tasks.lock();
        let current = (restarts.count, restarts.latest_failure());
        let known = tasks.get(task);
        if known.is_none_or(|it| {
            (it.restarts, it.failure.as_ref()) != current || it.last_probe != last_probe
        }) {
            let tracked = tasks.entry(task.clone()).or_default();
            (tracked.restarts, tracked.failure) = (current.0, current.1.cloned());
            tracked.last_probe = last_probe;
            self.signal_change();
        }
    }

    pub(super) fn remove(&self, task: &TaskId) {
        if self.tasks.lock().remove(task).is_some() {
            self.signal_change();
        }
    }

    pub(super) fn signal_change(&self) {
        // A full channel already signals a change.
        self.changes.0.try_send(()).unwrap_or_default();
    }

    fn sample(
        &self,
        task: TaskId,
        lingering: &Lingering,
        meter: &TaskMeter,
        cause: ReportCause,
    ) -> Option<TaskSample> {
        let previous = self.tasks.lock().get(&task)?.reading;
        let reading = match previous {
            Some(reading) if reading.is_current(cause) => reading,
            _ => Reading::take(meter, previous)?,
        };
        let mut tasks = self.tasks.lock();
        let tracked = tasks.get_mut(&task)?;
        tracked.reading = Some(reading);
        Some(TaskSample {
            is_shared_memory_at_risk: lingering.is_at_risk(&task),
            task,
            cpu_milli: reading.cpu_milli,
            memory_bytes: reading.memory_bytes,
            disk_bytes: meter.disk_bytes,
            process_restarts: tracked.restarts,
            failure: tracked.failure.clone(),
            last_probe: tracked.last_probe.clone(),
        })
    }
}

impl Reading {
    fn is_current(&self, cause: ReportCause) -> bool {
        let age_max = match cause {
            ReportCause::Request => SAMPLE_PERIOD_MIN,
            ReportCause::Routine if self.cpu_milli == 0 => IDLE_SAMPLE_AGE_MAX,
            ReportCause::Routine => REPORT_INTERVAL / 4,
        };
        clock::now().since(self.at) < age_max
    }

    fn take(meter: &TaskMeter, previous: Option<Self>) -> Option<Self> {
        let (at, cpu_time) = (clock::now(), meter.cpu_time()?);
        let (spent, period) = match previous {
            Some(it) => (cpu_time.saturating_sub(it.cpu_time), at.since(it.at)),
            None => (cpu_time, meter.age()?),
        };
        let cores = spent.div_duration_f64(period.max(SAMPLE_PERIOD_MIN));
        // A task that has not run has not allocated memory.
        let unchanged = previous.filter(|it| it.cpu_time == cpu_time);
        let memory_bytes = unchanged.map(|it| it.memory_bytes);
        Some(Self {
            at,
            cpu_time,
            cpu_milli: (cores * 1000.0).ceil() as u64,
            memory_bytes: memory_bytes.or_else(|| meter.memory_bytes())?,
        })
    }
}

impl TaskHost {
    /// Includes the expiry of this certificate in usage reports.
    pub(crate) fn report_certificate(&self, tls: ServerTls) {
        self.shared.usage.certificate.get_or_init(|| tls);
    }

    /// Measures the host and its tasks.
    pub(crate) async fn usage(&self, cause: ReportCause) -> UsageReport {
        let shared = Arc::clone(&self.shared);
        rt::unblock(move || report(&shared, cause)).await
    }

    /// Completes when the last report is outdated. Only one caller may wait.
    pub(crate) async fn usage_changed(&self) {
        rt::next(&self.shared.usage.changes.1).await;
    }
}

fn report(shared: &Shared, cause: ReportCause) -> UsageReport {
    let usage = &shared.usage;
    // This report covers all changes so far.
    usage.changes.1.try_recv().unwrap_or_default();
    let meters = shared.limiter.meters().into_iter().take(TASKS_PER_REPORT);
    let samples =
        meters.filter_map(|(task, meter)| usage.sample(task, &shared.lingering, &meter, cause));
    UsageReport {
        tasks: samples.collect(),
        disks: disks([&shared.config.work_dir, &shared.config.data_dir]),
        certificate_expiry: usage.certificate.get().and_then(ServerTls::expiry),
        at: clock::wall(),
    }
}

fn disks(directories: [&Path; 2]) -> Vec<DiskSpace> {
    let mut devices = BTreeSet::new();
    let measure = |path: &Path| {
        let is_new = devices.insert(fs::metadata(path).ok()?.dev());
        let disk = statvfs(path).ok().filter(|_| is_new)?;
        Some(DiskSpace {
            path: path.display().to_string(),
            free_bytes: disk.blocks_available().saturating_mul(disk.fragment_size()),
            total_bytes: disk.blocks().saturating_mul(disk.fragment_size()),
        })
    };
    directories.into_iter().filter_map(measure).collect()
}
