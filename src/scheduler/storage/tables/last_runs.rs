//! The last runs of cron and batch jobs, which outlive the retention of other tasks.

use super::Tables;
use crate::versions::{JobKind, JobState};
use aurora_model::{JobKey, ScheduledTask, TaskId};
use std::collections::{BTreeMap, BTreeSet};

impl Tables {
    /// Returns a predicate for whether a terminal task is among the [`Tables::last_runs`]. The predicate visits each
    /// job only once.
    pub fn last_run_predicate(&self) -> impl FnMut(&ScheduledTask) -> bool {
        let mut by_job = BTreeMap::<JobKey, BTreeSet<&TaskId>>::new();
        move |task| {
            if task.config.is_service {
                return false;
            }
            let find = || self.last_run(task.job()).map(|it| &it.id).collect();
            let last_run = by_job.entry(task.job().clone()).or_insert_with(find);
            last_run.contains(&task.id)
        }
    }

    /// Returns the last terminal task of each instance of the jobs that keep their last run.
    pub fn last_runs(&self) -> impl Iterator<Item = &ScheduledTask> {
        self.jobs().flat_map(|job| self.last_run(job))
    }

    fn last_run<'a>(&'a self, job: &JobKey) -> impl Iterator<Item = &'a ScheduledTask> + use<'a> {
        let count = self.instances_with_last_run(job);
        let ended = self.job(job).into_iter().flat_map(|it| it.ended().rev());
        let tasks = ended.filter_map(|(_, id)| self.task(id)).map(|it| &**it);
        let mut seen = BTreeSet::new();
        tasks
            .filter(move |it| it.instance < count && seen.insert(it.instance))
            .take(count as usize)
    }

    /// A batch job counts only as part of an application. Other batch jobs often have generated names, and are never
    /// removed.
    fn instances_with_last_run(&self, job: &JobKey) -> u32 {
        if let Some(cron) = self.cron_job(job) {
            return cron.job.instance_count;
        }
        let Some(record) = self.stored_record(job) else {
            return 0;
        };
        let current = record.current();
        let keeps_run = match current.kind() {
            JobKind::Service => false,
            JobKind::Cron => true,
            JobKind::Batch => record.application().is_some(),
        };
        if keeps_run && *record.state() != JobState::Killed {
            current.job.instance_count
        } else {
            0
        }
    }
}
