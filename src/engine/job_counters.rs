//! Counters that are named after a job, and removed with it.

use super::Engine;
use super::step::StepContext;
use aurora_model::JobKey;
use std::collections::BTreeMap;

/// Counter values by job and metric name.
pub(super) type JobCounters = BTreeMap<JobKey, BTreeMap<String, i64>>;

impl StepContext {
    /// Adds to a counter that belongs to `job`.
    pub(super) fn count_job(&mut self, job: &JobKey, counter: String, by: u64) {
        let counters = self.job_counters.entry(job.clone()).or_default();
        let sum = counters.entry(counter).or_default();
        *sum = sum.saturating_add_unsigned(by);
    }
}

impl Engine {
    /// Removes the counters of jobs that have neither tasks nor a cron schedule. It checks the tables rather than
    /// single removals, so it also covers a restore and pruning by another leader.
    pub fn prune_job_counters(&mut self) {
        let mut counters = std::mem::take(&mut self.context.job_counters);
        let tables = self.followed().unwrap_or(&self.head);
        counters.retain(|job, _| tables.job(job).is_some() || tables.cron_job(job).is_some());
        self.context.job_counters = counters;
    }
}
