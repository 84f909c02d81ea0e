//! Pruning of old updates.

use super::super::Engine;
use aurora_base::clock::Now;
use aurora_model::UpdateKey;
use aurora_storage::{Op, UpdateOp, UpdateRecord};
use std::sync::Arc;

/// Maximum number of updates removed per step.
const BATCH_SIZE: usize = 1_000;

impl Engine {
    /// Removes terminal updates that have expired, belong to a job without tasks, or exceed the per-job limit. Also
    /// prunes job versions. Returns whether more remain.
    pub(crate) fn prune_updates(&mut self, now: Now) -> bool {
        let has_more_versions = self.prune_versions(now);
        let options = Arc::clone(&self.context.options);
        let tables = &self.head;
        let ended = tables
            .updates()
            .all()
            .filter(|record| !record.status().is_active());
        let mut pruned: Vec<UpdateKey> = Vec::new();
        let mut of_job: Vec<&Arc<UpdateRecord>> = Vec::new();
        let mut ended = ended.peekable();
        while let Some(record) = ended.next() {
            let job = &record.key().job;
            let is_expired = self.context.ages.of(now, record.created()) > options.update_history;
            if is_expired || tables.job(job).is_none() {
                pruned.push(record.key().clone());
            } else {
                of_job.push(record);
            }
            // Updates are ordered by job, so the per-job limit is applied at a job's last one.
            if ended.peek().is_none_or(|next| next.key().job != *job) {
                of_job.sort_by_key(|record| std::cmp::Reverse(record.created()));
                let surplus = of_job.drain(..).skip(options.updates_per_job);
                pruned.extend(surplus.map(|record| record.key().clone()));
            }
        }
        drop(ended);
        let has_more = pruned.len() > BATCH_SIZE || has_more_versions;
        pruned.truncate(BATCH_SIZE);
        if pruned.is_empty() {
            return has_more;
        }
        self.context
            .count("job_updates_pruned", pruned.len() as u64);
        self.run_step(now, |step| {
            for key in pruned {
                step.apply(Op::Update(UpdateOp::Remove { key }));
            }
        });
        has_more
    }
}
