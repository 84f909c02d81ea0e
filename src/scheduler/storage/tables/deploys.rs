//! Finds the applications that a deploy has left on mixed versions.

use super::Tables;
use crate::versions::{JobKind, JobRecord, JobState, VersionOutcome};
use aurora_base::clock::Timestamp;
use aurora_model::JobKey;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An application of which a deploy has changed only a part.
#[derive(Debug)]
pub struct MixedApplication<'a> {
    pub name: &'a str,
    /// The jobs that the deploy has already changed.
    pub ahead: Vec<&'a JobKey>,
    /// The jobs that the deploy has not changed yet.
    pub behind: Vec<&'a JobKey>,
}

impl Tables {
    /// Whether a job has an active update, or is a batch job that runs.
    pub fn is_changing(&self, job: &JobKey) -> bool {
        let is_running_batch = self.stored_record(job).is_some_and(|record| {
            let current = record.current();
            current.kind() == JobKind::Batch
                && current.outcome == VersionOutcome::InProgress
                && !record.is_idle()
        });
        is_running_batch || self.updates.active_of(job).is_some()
    }

    /// Returns the records of all jobs in the application of `job`.
    pub fn application_of(&self, job: &JobKey) -> impl Iterator<Item = &JobRecord> {
        let key = self.stored_record(job).and_then(|it| it.application_key());
        let records = self.stored_records().map(|it| &**it);
        records.filter(move |it| key.is_some() && it.application_key() == key)
    }

    /// Returns the jobs of the applications whose deploy has yet to change or create some of them. That deploy may
    /// still be running, or its client may be gone.
    pub fn jobs_of_open_deploys(&self) -> Vec<&JobRecord> {
        let mut open = BTreeSet::new();
        for record in self.stored_records() {
            if record.pending_change().is_some_and(|it| it.is_open)
                || record
                    .last_change()
                    .is_some_and(|it| it.missing_job.is_some())
            {
                open.extend(record.application_key());
            }
        }
        let records = self.stored_records().map(|it| &**it);
        records
            .filter(|it| it.application_key().is_some_and(|key| open.contains(&key)))
            .collect()
    }

    /// An open deploy that has changed no job for `idle_max` counts as abandoned.
    pub fn has_running_deploy(&self, now: Timestamp, idle_max: Duration) -> bool {
        let mut changes = self
            .jobs_of_open_deploys()
            .into_iter()
            .filter_map(JobRecord::last_change);
        changes.any(|it| now.since(it.at) < idle_max)
    }

    /// Includes the applications whose deploy is still running.
    pub fn mixed_applications(&self) -> Vec<MixedApplication<'_>> {
        let mut applications: BTreeMap<_, Vec<&JobRecord>> = BTreeMap::new();
        for record in self.stored_records() {
            if let Some(key) = record.application_key()
                && *record.state() != JobState::Killed
            {
                applications.entry(key).or_default().push(record);
            }
        }
        let mut mixed = Vec::new();
        for ([.., name], records) in applications {
            let pending = records.iter().filter_map(|it| it.pending_change());
            let changes = records.iter().filter_map(|it| it.last_change());
            let awaiting = Vec::from_iter(changes.filter(|it| it.missing_job.is_some()));
            let starts = pending
                .map(|it| it.planned_at)
                .chain(awaiting.iter().map(|it| it.at));
            let Some(start) = starts.min() else {
                continue;
            };
            let mut ahead = Vec::new();
            let mut behind = Vec::new();
            for record in records {
                let is_new_service = record.current().kind() == JobKind::Service
                    && !record.versions().iter().any(|it| it.is_good);
                match record.pending_change() {
                    // A new service that has failed is reported as a separate problem, and has no old version that
                    // could be mixed.
                    Some(it) if !it.is_open && is_new_service => {}
                    Some(it) if !record.has_advanced_since(it.planned_at) => {
                        behind.push(record.key())
                    }
                    _ if record.has_advanced_since(start) => ahead.push(record.key()),
                    _ => {}
                }
            }
            behind.extend(awaiting.first().and_then(|it| it.missing_job.as_ref()));
            if !ahead.is_empty() && !behind.is_empty() {
                mixed.push(MixedApplication {
                    name,
                    ahead,
                    behind,
                });
            }
        }
        mixed
    }
}
