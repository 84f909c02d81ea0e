//! Ends updates that release 0.5.0 lost track of.
//!
//! After loading a snapshot, it could miss a job's active update, which kept its status while the job was changed
//! again. Resuming that update would return the job to an old configuration.

use super::super::Engine;
use aurora_base::clock::Now;
use aurora_model::{UpdateEvent, UpdateStatus};
use aurora_storage::{Op, Tables, UpdateOp, UpdateRecord};
use std::time::Duration;

impl Engine {
    /// Aborts the active updates whose job has been changed since. The job and its versions stay as they are.
    pub(crate) fn abort_superseded_updates(&mut self, now: Now) {
        let records = self.head.updates().all();
        let abort = |record: &UpdateRecord| UpdateOp::Event {
            key: record.key().clone(),
            event: UpdateEvent {
                at: record.modified() + Duration::from_millis(1),
                status: UpdateStatus::Aborted,
                user: None,
                message: Some("Superseded by a later change of the job.".into()),
                failure: None,
                waits_for_build: false,
            },
        };
        let superseded = records.filter(|record| is_superseded(&self.head, record));
        let ops: Vec<_> = superseded.map(|record| Op::Update(abort(record))).collect();
        if !ops.is_empty() {
            self.run_step(now, |step| ops.into_iter().for_each(|op| step.apply(op)));
        }
    }
}

fn is_superseded(tables: &Tables, record: &UpdateRecord) -> bool {
    if !record.status().is_active() {
        return false;
    }
    // Only releases from before the `guarded` field could lose an update. One that has the field would look superseded
    // only if the clock was set back.
    if record.update().settings.guarded.is_some() {
        return false;
    }
    let job = &record.key().job;
    let version = tables
        .stored_record(job)
        .map(|stored| stored.newest().created);
    let updates = tables.updates().of_job(job).map(|update| update.created());
    updates.chain(version).any(|at| at > record.modified())
}
