//! Builds the host's usage report.

use super::host::TaskHost;
use super::shared::Shared;
use super::usage::ReportCause;
use crate::limits::disk_space;
use aurora_base::clock::{self};
use aurora_net::rt;
use aurora_net::tls::ServerTls;
use aurora_protocol::usage::{
    CertificateFault, DiskSpace, TASKS_PER_REPORT, TaskFiles, TaskSample, UsageReport,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

impl TaskHost {
    /// Includes the expiry of this certificate in usage reports.
    pub(crate) fn report_certificate(&self, tls: ServerTls) {
        self.shared.usage.certificate.get_or_init(|| tls);
    }

    /// Includes the faults of the edge in usage reports.
    pub(crate) fn report_certificate_faults(&self, faults: BTreeMap<String, CertificateFault>) {
        let mut reported = self.shared.usage.certificate_faults.lock();
        if *reported != faults {
            *reported = faults;
            self.shared.usage.signal_change();
        }
    }

    /// Measures the host and its tasks.
    pub(crate) async fn usage(&self, cause: ReportCause) -> UsageReport {
        let shared = Arc::clone(&self.shared);
        rt::unblock(move || report(&shared, cause)).await
    }

    /// Completes when the last report is outdated. Only one caller may wait.
    pub(crate) async fn usage_changed(&self) {
        self.shared.usage.changes.wait().await;
    }
}

fn report(shared: &Shared, cause: ReportCause) -> UsageReport {
    let usage = &shared.usage;
    super::inspection::search_due_tasks(shared);
    // This report covers all changes so far.
    usage.changes.clear();
    let meters = shared.limiter.meters().into_iter().take(TASKS_PER_REPORT);
    let samples =
        meters.filter_map(|(task, meter)| usage.sample(task, &shared.lingering, &meter, cause));
    UsageReport {
        tasks: samples
            .map(|it| TaskSample {
                build: shared.builds.identity(&it.task),
                ..it
            })
            .collect(),
        disks: disks(shared),
        certificate_expiry: usage.certificate.get().and_then(ServerTls::expiry),
        available_memory_bytes: crate::resources::available_memory(),
        certificate_faults: usage.certificate_faults.lock().clone(),
        checked_roles: Some(shared.checked_roles.results()),
        // Filled in by the session.
        requests: Vec::new(),
        rejected_clients: Vec::new(),
        at: clock::wall(),
    }
}

/// Returns the file systems of the work directory and of the data directory, each once.
fn disks(shared: &Shared) -> Vec<DiskSpace> {
    let mut devices = BTreeSet::new();
    let mut measure = |path: &Path| {
        let is_new = devices.insert(fs::metadata(path).ok()?.dev());
        disk_space(path).filter(|_| is_new)
    };
    let mut work = measure(&shared.config.work_dir);
    if let Some(disk) = work.as_mut().filter(|it| it.is_low()) {
        disk.largest_task = largest_task(shared, disk);
    }
    work.into_iter()
        .chain(measure(&shared.config.data_dir))
        .collect()
}

fn largest_task(shared: &Shared, disk: &DiskSpace) -> Option<TaskFiles> {
    let size = |files: &TaskFiles| {
        if disk.lacks_inodes() {
            disk.inode_bytes(files.count)
        } else {
            files.bytes
        }
    };
    let meters = shared.limiter.meters().into_iter();
    let tasks = meters.map(|(task, meter)| TaskFiles {
        task,
        bytes: meter.disk.total_bytes(),
        count: meter.disk.entries,
    });
    // Do not report a small task, even if it is the largest.
    tasks
        .max_by_key(size)
        .filter(|it| size(it) > disk.low_threshold_bytes() / 2)
}
