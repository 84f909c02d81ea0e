//! Triggers cron jobs when they are due, and closes a run when its last task terminates.
//!
//! Decisions depend only on the stored cursor and the wall clock, never on in-memory state. Each is one step, so its
//! outcome, the cursor and the new tasks share one log entry. If the leader fails before the entry is learned, the
//! next one either learns it or decides again.
//!
//! The queue is ordered by wall-clock time, which may jump. It is checked on every loop iteration to detect jumps.
//! After the clock is set back, times that were already handled recur: see [`rewound`].

use super::cron_runs as runs;
use crate::Engine;
use crate::TaskChange;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_model::{CronJob, CronTrigger, JobKey};
use aurora_policy::cron::{Schedule, Zone, catch_up_window, due, rewound};
use aurora_storage::Op;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The cron jobs, ordered by next scheduled time.
#[derive(Debug, Default)]
pub(crate) struct CronQueue {
    jobs: BTreeMap<JobKey, Planned>,
    due: BTreeSet<(Timestamp, JobKey)>,
    /// Monotonic time at which the first job is due.
    deadline: Option<Instant>,
}

/// A job's parsed schedule and next scheduled time.
#[derive(Clone, Debug)]
struct Planned {
    schedule: Schedule,
    zone: Zone,
    next: Timestamp,
}

impl CronQueue {
    /// Returns the time at which the first job is due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    fn forget(&mut self, job: &JobKey) {
        if let Some(planned) = self.jobs.remove(job) {
            self.due.remove(&(planned.next, job.clone()));
        }
    }

    /// Queues a job for its next scheduled time. Returns `false` if its schedule cannot be parsed.
    fn plan(&mut self, cron: &CronJob) -> bool {
        let job = &cron.job.key;
        self.forget(job);
        let schedule = cron.job.cron_schedule.as_deref().unwrap_or_default();
        let (Ok(schedule), Ok(zone)) = (Schedule::parse(schedule), Zone::named(&cron.zone)) else {
            return false;
        };
        if let Some(next) = schedule.next_after(&zone, cron.cursor) {
            self.due.insert((next, job.clone()));
            let planned = Planned {
                schedule,
                zone,
                next,
            };
            self.jobs.insert(job.clone(), planned);
        }
        true
    }

    fn first_due(&self, now: Timestamp) -> Option<JobKey> {
        let (at, job) = self.due.first()?;
        (*at <= now).then(|| job.clone())
    }

    fn update_deadline(&mut self, now: Now) {
        let first = self.due.first();
        self.deadline = first.map(|(at, _)| now.mono + at.since(now.wall));
    }
}

impl Engine {
    /// The value of `-cron_timezone`.
    pub fn cron_zone(&self) -> &str {
        &self.context.options.cron_zone
    }

    /// Queues all jobs at the start of a term, and closes runs that completed while there was no leader.
    pub(crate) fn begin_cron(&mut self, now: Now) {
        let jobs: Vec<Arc<CronJob>> = self.head.cron_jobs().cloned().collect();
        for cron in &jobs {
            if !self.leader.cron.plan(cron) {
                self.context.count("cron_job_launch_failures", 1);
            }
            self.close_cron_runs(now, &cron.job.key);
        }
        self.leader.cron.update_deadline(now);
        // The previous leader's clock may have been ahead of this one.
        let last = self.head.ended_after(now.wall).next_back();
        self.context.set_back = Some(last.map_or(Duration::ZERO, |(at, _)| at.since(now.wall)));
    }

    /// Handles every run that is due.
    pub(crate) fn run_cron(&mut self, now: Now) {
        if let Some(back) = self.context.set_back.take() {
            self.rewind_cron(now, back);
        }
        while !self.is_full() {
            let Some(job) = self.leader.cron.first_due(now.wall) else {
                break;
            };
            self.decide_cron(now, &job);
        }
        self.leader.cron.update_deadline(now);
    }

    /// Rewinds the jobs' cursors after the clock was set back by at least `back`.
    fn rewind_cron(&mut self, now: Now, back: Duration) {
        let jobs: Vec<Arc<CronJob>> = self.head.cron_jobs().cloned().collect();
        for cron in jobs {
            if self.is_full() {
                self.context.set_back = Some(back);
                return;
            }
            let planned = self.leader.cron.jobs.get(&cron.job.key);
            let cursor =
                planned.and_then(|it| rewound(&it.schedule, &it.zone, &cron, now.wall, back));
            let Some(cursor) = cursor else {
                continue;
            };
            self.run_step(now, |step| {
                let version = (step.tables.version() + 1).max(cron.version + 1);
                step.apply(Op::SetCronJob(Arc::new(CronJob {
                    cursor,
                    version,
                    ..CronJob::clone(&cron)
                })));
            });
        }
    }

    /// Handles a job's scheduled times up to now.
    fn decide_cron(&mut self, now: Now, job: &JobKey) {
        let planned = self.leader.cron.jobs.get(job).cloned();
        let cron = self.head.cron_job(job).cloned();
        let (Some(planned), Some(cron)) = (planned, cron) else {
            return self.leader.cron.forget(job);
        };
        let default = self.context.options.cron_catch_up;
        // The window was validated when the job was stored.
        let window = catch_up_window(&cron.job.task, default).unwrap_or(default);
        let due = due(
            &planned.schedule,
            &planned.zone,
            cron.cursor,
            now.wall,
            window,
        );
        self.run_step(now, |step| {
            if let Some(missed) = due.missed {
                runs::miss(step, &cron, missed);
            }
            if let Some(at) = due.run {
                runs::trigger(step, job, CronTrigger::Schedule, at);
            }
        });
        if let Some(cron) = self.head.cron_job(job).cloned() {
            self.leader.cron.plan(&cron);
        }
    }

    /// Updates the queue after changes to stored cron jobs.
    pub(crate) fn follow_cron_ops(&mut self, now: Now, ops: &[Op]) {
        for op in ops {
            match op {
                Op::NoteCronRun { job, .. } | Op::RemoveCronJob { job } => self.plan_cron(job),
                Op::SetCronJob(cron) => self.plan_cron(&cron.job.key),
                _ => continue,
            }
            self.leader.cron.update_deadline(now);
        }
    }

    fn plan_cron(&mut self, job: &JobKey) {
        match self.head.cron_job(job).cloned() {
            None => self.leader.cron.forget(job),
            Some(cron) => {
                if !self.leader.cron.plan(&cron) {
                    self.context.count("cron_job_parse_failures", 1);
                }
            }
        }
    }

    /// Closes the run of a cron job whose last active task has terminated.
    pub(crate) fn follow_cron_tasks(&mut self, now: Now, changes: &[TaskChange]) {
        let active = |task: &Option<Arc<aurora_model::ScheduledTask>>| {
            task.as_ref().is_some_and(|task| task.status.is_active())
        };
        for change in changes {
            if let Some(task) = &change.before
                && active(&change.before)
                && !active(&change.after)
            {
                let job = task.job().clone();
                self.close_cron_runs(now, &job);
                // The next backup of the round has been waiting for this backup to end.
                if task.config.runtime.backup.is_some() {
                    let soon = self.context.options.first_schedule_delay;
                    self.leader.pending.retry_soon(now.mono, soon);
                }
            }
        }
    }

    /// If a cron job has no active task, closes its open run and starts the waiting one.
    fn close_cron_runs(&mut self, now: Now, job: &JobKey) {
        let Some(cron) = self.head.cron_job(job).cloned() else {
            return;
        };
        if cron.open_runs().next().is_none() || self.head.active_tasks_of_job(job).next().is_some()
        {
            return;
        }
        self.run_step(now, |step| runs::close(step, &cron));
    }
}
