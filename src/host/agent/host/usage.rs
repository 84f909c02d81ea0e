//! Samples the usage of tasks, and signals when the last report is outdated.

use super::lingering::Lingering;
use super::restarts::Restarts;
use crate::limits::TaskMeter;
use crate::timeouts;
use crate::wakeup::Wakeup;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::TaskId;
use aurora_net::tls::ServerTls;
use aurora_protocol::inspection::Findings;
use aurora_protocol::usage::{CertificateFault, ProcessFailure, REPORT_INTERVAL, TaskSample};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

/// Why a usage report is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportCause {
    /// The report interval has passed, or a task has changed.
    Routine,
    /// The scheduler requested it.
    Request,
}

/// The usage of all tasks of a host.
#[derive(Debug, Default)]
pub(super) struct UsageTracker {
    tasks: Mutex<BTreeMap<TaskId, TrackedTask>>,
    pub(super) certificate: OnceLock<ServerTls>,
    pub(super) certificate_faults: Mutex<BTreeMap<String, CertificateFault>>,
    pub(super) changes: Wakeup,
}

#[derive(Debug, Default)]
struct TrackedTask {
    restarts: u32,
    failure: Option<ProcessFailure>,
    last_probe: Option<String>,
    reading: Option<Reading>,
    /// A database that the last search found outside the data directories.
    database: Option<String>,
    written_file: Option<String>,
    /// When the next search is due, and the task's CPU time at the last search.
    next_search: Option<(Instant, Option<Duration>)>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Instant,
    cpu_time: Duration,
    cpu_milli: u64,
    memory_bytes: u64,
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

    /// A task that has not run since the last search has written nothing, so an idle host searches nothing.
    pub(super) fn is_search_due(&self, task: &TaskId) -> bool {
        let mut tasks = self.tasks.lock();
        let Some(tracked) = tasks.get_mut(task) else {
            return false;
        };
        let first = (clock::now() + timeouts::FIRST_DATABASE_SEARCH_DELAY, None);
        let (at, cpu_time) = *tracked.next_search.get_or_insert(first);
        clock::now() >= at && tracked.reading.map(|it| it.cpu_time) != cpu_time
    }

    pub(super) fn record_search(&self, task: &TaskId, found: &Findings) {
        let mut tasks = self.tasks.lock();
        let Some(tracked) = tasks.get_mut(task) else {
            return;
        };
        let cpu_time = tracked.reading.map(|it| it.cpu_time);
        tracked.next_search = Some((clock::now() + timeouts::DATABASE_SEARCH_INTERVAL, cpu_time));
        // A search that was cut short does not show that an earlier finding is gone.
        if found.is_incomplete && found.database().is_none() && tracked.database.is_some() {
            return;
        }
        let database = found.database().cloned();
        let written_file = found
            .written_while_serving
            .clone()
            .filter(|_| database.is_none());
        if tracked.database != database || tracked.written_file != written_file {
            tracked.database = database;
            tracked.written_file = written_file;
            self.signal_change();
        }
    }

    pub(super) fn signal_change(&self) {
        self.changes.signal();
    }

    pub(super) fn sample(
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
            disk_bytes: meter.disk.bytes,
            process_restarts: tracked.restarts,
            failure: tracked.failure.clone(),
            last_probe: tracked.last_probe.clone(),
            build: None,
            database: tracked.database.clone(),
            written_file: tracked.written_file.clone(),
        })
    }
}

impl Reading {
    fn is_current(&self, cause: ReportCause) -> bool {
        let age_max = match cause {
            ReportCause::Request => timeouts::CPU_SAMPLE_PERIOD_MIN,
            ReportCause::Routine if self.cpu_milli == 0 => timeouts::IDLE_SAMPLE_AGE_MAX,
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
        let cores = spent.div_duration_f64(period.max(timeouts::CPU_SAMPLE_PERIOD_MIN));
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
