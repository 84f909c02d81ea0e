//! Per-job counters, which are removed together with their job.

use crate::Engine;
use crate::step::StepContext;
use aurora_model::{JobKey, ScheduleStatus, ScheduledTask};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub(crate) struct JobCounters {
    /// Values by job and metric name.
    pub(crate) named: BTreeMap<JobKey, BTreeMap<String, i64>>,
    /// Shared with the view.
    pub(crate) restarts: Arc<BTreeMap<JobKey, u64>>,
}

impl StepContext {
    /// Adds to a counter that belongs to `job`.
    pub(crate) fn count_job(&mut self, job: &JobKey, counter: String, by: u64) {
        let counters = self.job_counters.named.entry(job.clone()).or_default();
        let sum = counters.entry(counter).or_default();
        *sum = sum.saturating_add_unsigned(by);
    }

    /// Counts the replacement of a task, unless it was killed on purpose or never launched.
    pub(crate) fn count_restart(&mut self, ended: &ScheduledTask) {
        let is_rejected = ended.events.last().is_some_and(|it| it.is_rejection());
        if ended.status != ScheduleStatus::Killed && !is_rejected {
            let restarts = Arc::make_mut(&mut self.job_counters.restarts);
            *restarts.entry(ended.job().clone()).or_default() += 1;
        }
    }
}

impl Engine {
    /// Removes the counters of jobs that have neither tasks nor a cron schedule. It checks the tables rather than
    /// single removals, so it also covers a restore and pruning by another leader.
    pub fn prune_job_counters(&mut self) {
        let mut counters = std::mem::take(&mut self.context.job_counters);
        let tables = self.followed().unwrap_or(&self.head);
        let exists = |job: &JobKey| tables.job(job).is_some() || tables.cron_job(job).is_some();
        counters.named.retain(|job, _| exists(job));
        if !counters.restarts.keys().all(exists) {
            Arc::make_mut(&mut counters.restarts).retain(|job, _| exists(job));
        }
        self.context.job_counters = counters;
    }
}
