//! Cron in the engine: when jobs are due, and what follows when the last task of a run has ended.
//!
//! Decisions come from the stored cursor and the wall clock, never from memory. Each is one step,
//! so that its outcome, the cursor and the new tasks are in one entry of the log. If the leader is
//! lost before the entry is learned, nothing was decided.
//!
//! The queue below is sorted by the wall clock, which may jump. It is checked at least twice a
//! second, so that a jump is noticed. After a clock was set back, times come again that have been
//! handled already: see [`rewound`].

use super::Engine;
use super::cron_runs as runs;
use crate::TaskChange;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_domain::cron::{Schedule, Zone, catch_up_window, due, rewound};
use aurora_model::{CronJob, CronTrigger, JobKey};
use aurora_storage::Op;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The cron jobs by their next times.
#[derive(Debug, Default)]
pub(super) struct CronQueue {
    jobs: BTreeMap<JobKey, Planned>,
    due: BTreeSet<(Timestamp, JobKey)>,
    /// When the first of them is due, by the monotonic clock.
    deadline: Option<Instant>,
}

/// A job's parsed schedule and its next time.
#[derive(Clone, Debug)]
struct Planned {
    schedule: Schedule,
    zone: Zone,
    next: Timestamp,
}

impl CronQueue {
    /// When the first job is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    fn forget(&mut self, job: &JobKey) {
        if let Some(planned) = self.jobs.remove(job) {
            self.due.remove(&(planned.next, job.clone()));
        }
    }

    /// Queues a job for its next time. Returns false if its schedule cannot be read.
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

    fn aim(&mut self, now: Now) {
        let first = self.due.first();
        self.deadline = first.map(|(at, _)| now.mono + at.since(now.wall));
    }
}

impl Engine {
    /// The value of `-cron_timezone`.
    pub fn cron_zone(&self) -> &str {
        &self.context.options.cron_zone
    }

    /// Queues all jobs at the beginning of a term, and closes runs that ended while nobody led.
    pub(super) fn begin_cron(&mut self, now: Now) {
        let jobs: Vec<Arc<CronJob>> = self.head.cron_jobs().cloned().collect();
        for cron in &jobs {
            if !self.cron.plan(cron) {
                self.context.count("cron_job_launch_failures", 1);
            }
            self.close_cron_runs(now, &cron.job.key);
        }
        self.cron.aim(now);
        // The clock of the leader before may have been ahead of ours.
        let last = self.head.ended_after(now.wall).next_back();
        self.context.set_back = Some(last.map_or(Duration::ZERO, |(at, _)| at.since(now.wall)));
    }

    /// Decides about every run that is due.
    pub(super) fn run_cron(&mut self, now: Now) {
        if let Some(back) = self.context.set_back.take() {
            self.rewind_cron(now, back);
        }
        while !self.is_full() {
            let Some(job) = self.cron.first_due(now.wall) else {
                break;
            };
            self.decide_cron(now, &job);
        }
        self.cron.aim(now);
    }

    /// Lets jobs go on by the right time, after the clock was set back by this much at least.
    fn rewind_cron(&mut self, now: Now, back: Duration) {
        let jobs: Vec<Arc<CronJob>> = self.head.cron_jobs().cloned().collect();
        for cron in jobs {
            if self.is_full() {
                self.context.set_back = Some(back);
                return;
            }
            let planned = self.cron.jobs.get(&cron.job.key);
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

    /// Decides about the scheduled times of a job up to now.
    fn decide_cron(&mut self, now: Now, job: &JobKey) {
        let planned = self.cron.jobs.get(job).cloned();
        let cron = self.head.cron_job(job).cloned();
        let (Some(planned), Some(cron)) = (planned, cron) else {
            return self.cron.forget(job);
        };
        let default = self.context.options.cron_catch_up;
        // It was checked when the job was stored.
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
            self.cron.plan(&cron);
        }
    }

    /// Follows changes of stored cron jobs.
    pub(super) fn follow_cron_ops(&mut self, now: Now, ops: &[Op]) {
        for op in ops {
            match op {
                Op::NoteCronRun { job, .. } | Op::RemoveCronJob { job } => self.plan_cron(job),
                Op::SetCronJob(cron) => self.plan_cron(&cron.job.key),
                _ => continue,
            }
            self.cron.aim(now);
        }
    }

    fn plan_cron(&mut self, job: &JobKey) {
        match self.head.cron_job(job).cloned() {
            None => self.cron.forget(job),
            Some(cron) => {
                if !self.cron.plan(&cron) {
                    self.context.count("cron_job_parse_failures", 1);
                }
            }
        }
    }

    /// Closes the run of a cron job whose last active task has ended.
    pub(super) fn follow_cron_tasks(&mut self, now: Now, changes: &[TaskChange]) {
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
            }
        }
    }

    /// If no task of a cron job is active, ends its open run and starts the one that waits.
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
