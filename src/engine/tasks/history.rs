//! Pruning of old or excess terminal tasks, and of expired cached replies.
//!
//! A cluster may keep millions of terminal tasks, so no step scans all of them. Tasks are indexed by termination time,
//! which puts the expired ones first. The search for jobs with too many tasks covers a limited number of jobs per step.

use crate::Engine;
use aurora_base::clock::{Now, Timestamp};
use aurora_domain::age::{JUMP_TOLERANCE, is_ahead};
use aurora_model::{JobKey, ScheduledTask, TaskId};
use aurora_storage::{CachedReply, Op};
use std::sync::Arc;

/// Maximum number of terminal tasks removed per step.
const PRUNE_BATCH_SIZE: usize = 1_000;
/// Maximum number of jobs scanned per step.
const SCAN_BATCH_SIZE: usize = 10_000;

impl Engine {
    /// Prunes task history and cached replies. Returns whether more work may remain.
    pub(crate) fn housekeeping(&mut self, now: Now) -> bool {
        self.prune_secrets(now);
        self.prune_temporary_tasks(now);
        self.review_builds(now);
        let forgotten = self.reply_cutoff(now);
        let renewed = self.future_dated_replies(now);
        let mut prune = self.too_old(now);
        self.add_too_many(now, &mut prune, SCAN_BATCH_SIZE);
        let has_more = self.leader.prune_cursor.is_some()
            || prune.len() >= PRUNE_BATCH_SIZE
            || renewed.len() >= PRUNE_BATCH_SIZE;
        if prune.is_empty() && forgotten.is_none() && renewed.is_empty() {
            return has_more;
        }
        self.context.count("tasks_pruned", prune.len() as u64);
        self.run_step(now, |step| {
            prune.iter().for_each(|task| step.remove(task));
            if let Some(before) = forgotten {
                step.apply(Op::ForgetReplies { before });
            }
            for (request, response) in renewed {
                step.apply(Op::SetReply { request, response });
            }
        });
        has_more
    }

    /// Returns the cutoff time for cached replies, if any have expired.
    fn reply_cutoff(&self, now: Now) -> Option<Timestamp> {
        let retention = self.context.options.reply_retention;
        let times = self.head.reply_times().map(|(at, _)| *at);
        let old = times.take_while(|at| self.context.ages.of(now, *at) > retention);
        old.last().map(|at| Timestamp(at.0.saturating_add(1)))
    }

    /// Restamps cached replies that have future timestamps from an incorrect clock, which would delay their expiry.
    fn future_dated_replies(&self, now: Now) -> Vec<(String, CachedReply)> {
        let ahead = self.head.replies_cached_after(now.wall + JUMP_TOLERANCE);
        let responses = ahead.take(PRUNE_BATCH_SIZE).filter_map(|(_, request)| {
            let reply = self.head.cached_reply(request)?.reply.clone();
            let at = now.wall;
            Some((request.clone(), CachedReply { at, reply }))
        });
        responses.collect()
    }

    /// Whether a task that terminated at `at` has exceeded the retention period.
    fn is_too_old(&self, now: Now, at: Timestamp) -> bool {
        let options = &self.context.options;
        let age = self.context.ages.of(now, at);
        age >= options.history_retention.max(options.history_min_retention)
    }

    fn too_old(&self, now: Now) -> Vec<Arc<ScheduledTask>> {
        let old = |(at, _): &&(Timestamp, TaskId)| self.is_too_old(now, *at);
        let ahead = self
            .head
            .ended_after(now.wall + JUMP_TOLERANCE)
            .take_while(old);
        self.head
            .ended()
            .take_while(|(at, _)| !is_ahead(now, *at))
            .take_while(old)
            .chain(ahead)
            .filter_map(|(_, id)| self.head.task(id))
            .take(PRUNE_BATCH_SIZE)
            .map(Arc::clone)
            .collect()
    }

    /// Adds the oldest tasks of jobs that exceed the per-job limit. Scans a limited number of jobs; the next call
    /// resumes where this one stops.
    pub(crate) fn add_too_many(
        &mut self,
        now: Now,
        prune: &mut Vec<Arc<ScheduledTask>>,
        scan_limit: usize,
    ) {
        let options = &self.context.options;
        let from = self.leader.prune_cursor.take();
        let mut next: Option<JobKey> = None;
        for (looked, (key, job)) in self.head.jobs_from(from.as_ref()).enumerate() {
            if looked >= scan_limit || prune.len() >= PRUNE_BATCH_SIZE {
                next = Some(key.clone());
                break;
            }
            let too_many = job.ended_count().saturating_sub(options.history_per_job);
            for (at, id) in job.ended().take(too_many) {
                if self.context.ages.of(now, *at) < options.history_min_retention {
                    break;
                }
                // Expired tasks were already added, unless the batch was full.
                if self.is_too_old(now, *at) {
                    continue;
                }
                if prune.len() >= PRUNE_BATCH_SIZE {
                    next = Some(key.clone());
                    break;
                }
                prune.extend(self.head.task(id).map(Arc::clone));
            }
            if next.is_some() {
                break;
            }
        }
        self.leader.prune_cursor = next;
    }
}
