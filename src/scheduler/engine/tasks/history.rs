//! Pruning of old or excess terminal tasks, and of expired cached replies.
//!
//! A cluster may keep millions of terminal tasks, so no step scans all of them. Tasks are indexed by termination time,
//! which puts the expired ones first. The search for jobs with too many tasks covers a limited number of jobs per step.

use crate::{Engine, timeouts};
use aurora_base::clock::{Now, Timestamp};
use aurora_model::history::{Outcome, eviction_order};
use aurora_model::{JobKey, ScheduleStatus, ScheduledTask, TaskId};
use aurora_policy::age::{JUMP_TOLERANCE, is_ahead};
use aurora_storage::{CachedReply, Op, Tables};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of terminal tasks removed per step.
const PRUNE_BATCH_SIZE: usize = 1_000;
/// Maximum number of jobs scanned per step.
const SCAN_BATCH_SIZE: usize = 10_000;

fn outcome(tables: &Tables, task: &ScheduledTask) -> Outcome {
    // Rank a retry like the failed attempt before it.
    // If the retry were pruned first, a successful run would look failed.
    if !task.config.is_service
        && task
            .ancestor
            .as_ref()
            .is_some_and(|id| tables.task(id).is_some())
    {
        return Outcome::Failed;
    }
    if task.status == ScheduleStatus::Killed {
        Outcome::Killed
    } else if task.has_succeeded() {
        Outcome::Succeeded
    } else {
        Outcome::Failed
    }
}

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
        self.add_too_many_old(now, &mut prune);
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
        self.context.ages.of(now, at) >= self.context.options.retention()
    }

    fn too_old(&self, now: Now) -> Vec<Arc<ScheduledTask>> {
        let old = |(at, _): &&(Timestamp, TaskId)| self.is_too_old(now, *at);
        let mut is_last_run = self.head.last_run_predicate();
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
            .filter(|task| !is_last_run(task))
            .take(PRUNE_BATCH_SIZE)
            .map(Arc::clone)
            .collect()
    }

    /// Returns the tasks to evict so that `limit` of `ended` remain, or more than a batch of them.
    ///
    /// A task within its minimum retention is evicted later. An older failure must not be evicted in its place.
    fn excess<'a>(
        &self,
        now: Now,
        ended: impl Iterator<Item = &'a (Timestamp, TaskId)>,
        limit: usize,
    ) -> Vec<Arc<ScheduledTask>> {
        let candidates = ended
            .filter(|(at, _)| !self.is_too_old(now, *at))
            .take(limit.saturating_add(PRUNE_BATCH_SIZE + 1))
            .filter_map(|(at, id)| {
                let task = self.head.task(id)?;
                Some((
                    (*at, task),
                    (task.job(), task.instance),
                    outcome(&self.head, task),
                ))
            });
        let mut order = eviction_order(candidates.collect());
        order.truncate(order.len().saturating_sub(limit));
        order
            .into_iter()
            .filter(|(_, (at, _))| self.may_evict(now, *at))
            .map(|(_, (_, task))| Arc::clone(task))
            .collect()
    }

    fn may_evict(&self, now: Now, at: Timestamp) -> bool {
        self.context.ages.of(now, at) >= self.context.options.history_min_retention
    }

    /// Adds the old tasks that exceed the cluster's limit.
    fn add_too_many_old(&self, now: Now, prune: &mut Vec<Arc<ScheduledTask>>) {
        let Some(limit) = self.context.options.history_old_max else {
            return;
        };
        let room = PRUNE_BATCH_SIZE.saturating_sub(prune.len());
        if room == 0 || self.head.task_count() <= limit {
            return;
        }
        let mut is_last_run = self.head.last_run_predicate();
        let added: BTreeSet<&TaskId> = prune.iter().map(|task| &task.id).collect();
        let old = self
            .head
            .ended()
            .take_while(|(at, _)| self.context.ages.of(now, *at) >= timeouts::OLD_TASK_AGE)
            .filter(|(_, id)| !added.contains(id))
            .filter(|(_, id)| self.head.task(id).is_some_and(|it| !is_last_run(it)));
        let excess = self.excess(now, old, limit);
        prune.extend(excess.into_iter().take(room));
    }

    /// Adds the tasks that exceed the limit of their job. Scans a limited number of jobs; the next call resumes where
    /// this one stops.
    pub(crate) fn add_too_many(
        &mut self,
        now: Now,
        prune: &mut Vec<Arc<ScheduledTask>>,
        scan_limit: usize,
    ) {
        let limit = self.context.options.history_per_job;
        let from = self.leader.prune_cursor.take();
        let mut next: Option<JobKey> = None;
        for (looked, (key, job)) in self.head.jobs_from(from.as_ref()).enumerate() {
            if looked >= scan_limit || prune.len() >= PRUNE_BATCH_SIZE {
                next = Some(key.clone());
                break;
            }
            if job.ended_count() <= limit {
                continue;
            }
            let oldest = job.ended().next();
            if oldest.is_some_and(|(at, _)| self.may_evict(now, *at)) {
                prune.extend(self.excess(now, job.ended(), limit));
            }
            if prune.len() > PRUNE_BATCH_SIZE {
                prune.truncate(PRUNE_BATCH_SIZE);
                next = Some(key.clone());
                break;
            }
        }
        self.leader.prune_cursor = next;
    }
}
