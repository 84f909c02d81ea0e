//! Removes the records of jobs that no longer exist.

use super::adopt;
use crate::Engine;
use aurora_base::clock::Now;
use aurora_model::JobKey;
use aurora_storage::{JobKind, JobRecord, JobState, Op, Tables, VersionOp};
use std::cmp::Reverse;

/// Maximum number of records added per step, and maximum number removed.
const RECORDS_PER_STEP: usize = 1_000;

/// Maximum number of succeeded batch jobs without tasks that are kept per role. Without a limit, jobs with generated
/// names would fill the table.
const SUCCEEDED_PER_ROLE: usize = 1_000;

impl Engine {
    /// Removes obsolete records, and stores those of batch jobs from before feature level 3 while
    /// their tasks still show that they succeeded. Returns whether more work is left.
    pub(crate) fn prune_versions(&mut self, now: Now) -> bool {
        let mut obsolete = obsolete(&self.head);
        let unrecorded = unrecorded_successes(&self.head).take(RECORDS_PER_STEP);
        let unrecorded: Vec<JobKey> = unrecorded.cloned().collect();
        let has_more = obsolete.len().max(unrecorded.len()) >= RECORDS_PER_STEP;
        obsolete.truncate(RECORDS_PER_STEP);
        if !obsolete.is_empty() || !unrecorded.is_empty() {
            self.run_step(now, |step| {
                for job in obsolete {
                    step.apply(Op::Version(VersionOp::Remove { job }));
                }
                for job in &unrecorded {
                    adopt(step, job);
                }
            });
        }
        has_more
    }
}

fn has_succeeded(record: &JobRecord) -> bool {
    let mut versions = record.versions().iter();
    record.current().kind() == JobKind::Batch && versions.any(|version| version.is_good)
}

fn obsolete(tables: &Tables) -> Vec<JobKey> {
    let (mut obsolete, mut succeeded) = (Vec::new(), Vec::new());
    for record in tables.stored_records() {
        let job = record.key();
        if tables.job(job).is_some()
            || tables.cron_job(job).is_some()
            || tables.updates().active_of(job).is_some()
        {
            continue;
        }
        match record.state() {
            JobState::Stopped { .. } | JobState::ScaledToZero => {}
            JobState::Active if has_succeeded(record) => succeeded.push(record),
            JobState::Active | JobState::Killed => obsolete.push(job.clone()),
        }
    }
    for of_role in succeeded.chunk_by_mut(|a, b| a.key().role() == b.key().role()) {
        of_role.sort_by_key(|record| Reverse(record.newest().created));
        let oldest = of_role.iter().skip(SUCCEEDED_PER_ROLE);
        obsolete.extend(oldest.map(|record| record.key().clone()));
    }
    obsolete
}

fn unrecorded_successes(tables: &Tables) -> impl Iterator<Item = &JobKey> {
    let jobs = tables.jobs_from(None);
    let ended = jobs.filter_map(|(job, tasks)| (tasks.active_count() == 0).then_some(job));
    ended
        .filter(|job| tables.stored_record(job).is_none())
        .filter(|job| tables.job_record(job).is_some_and(|it| has_succeeded(&it)))
}
