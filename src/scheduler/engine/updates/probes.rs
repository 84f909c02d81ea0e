//! Judges a new version by its first probe, in every guarded update.
//!
//! The results are soft state, which agents report again to each leader. The update stores that of the old version.

use super::super::Engine;
use super::summary;
use super::view::UpdatedJob;
use crate::TaskChange;
use aurora_model::{
    InstanceConfig, JobKey, ProbeResult, ScheduledTask, TaskId, TaskReport, UpdateFailure,
    UpdateFailureCause, UpdateStatus,
};
use aurora_policy::update::has_lost_page;
use aurora_storage::Tables;
use imbl::OrdMap;
use std::collections::BTreeMap;

/// The result of each task's first probe, by job.
pub(crate) type ProbeResults = OrdMap<JobKey, OrdMap<TaskId, ProbeResult>>;

/// The feature level that stores the old version's result with an update.
pub(super) const OLD_PROBE_LEVEL: u32 = 10;

impl Engine {
    /// Keeps a task's probe result as long as the task's record, because an update may stop the task before it compares
    /// the results.
    pub(crate) fn record_probe_result(&mut self, report: &TaskReport) {
        if let (Some(probe_result), Some(task)) =
            (report.probe_result, self.head.task(&report.task))
        {
            let of_job = self.context.probe_results.entry(task.job().clone());
            of_job.or_default().insert(task.id.clone(), probe_result);
        }
    }

    /// Forgets the probe result of a task whose record is deleted.
    pub(crate) fn follow_probed_task(&mut self, change: &TaskChange) {
        let results = &mut self.context.probe_results;
        if let (Some(task), None) = (&change.before, &change.after)
            && let Some(of_job) = results.get_mut(task.job())
        {
            of_job.remove(&task.id);
            if of_job.is_empty() {
                results.remove(task.job());
            }
        }
    }
}

/// Returns the tasks of a job that have a probe result, oldest first.
fn probed_tasks<'a>(
    tables: &'a Tables,
    results: &ProbeResults,
    job: &JobKey,
    is_wanted: impl Fn(ProbeResult) -> bool,
) -> Vec<(&'a ScheduledTask, ProbeResult)> {
    let of_job = results.get(job).into_iter().flatten();
    let wanted = of_job.filter(|(_, result)| is_wanted(**result));
    let mut found =
        Vec::from_iter(wanted.filter_map(|(id, result)| Some((&**tables.task(id)?, *result))));
    found.sort_by_key(|(task, _)| task.events.first().map(|it| it.at));
    found
}

/// Returns the probe result of the instances that an update replaces. It is a success only if all of theirs are,
/// because instances may differ on purpose, as a leader and its followers do.
pub(super) fn old_probe(
    tables: &Tables,
    results: &ProbeResults,
    initial: &[InstanceConfig],
) -> Option<ProbeResult> {
    let mut latest = BTreeMap::new();
    for (task, result) in probed_tasks(tables, results, &initial.first()?.config.job, |_| true) {
        let is_old = |it: &InstanceConfig| it.contains(task.instance) && it.config == task.config;
        if initial.iter().any(is_old) {
            latest.insert(task.instance, result);
        }
    }
    latest.into_values().min_by_key(|it| it.has_succeeded())
}

/// Returns the name of the probed port, and its `check`.
fn probed_page(group: &InstanceConfig) -> Option<(&str, &str)> {
    let site = group.config.runtime.site()?;
    Some((&site.name, site.check.as_deref().unwrap_or("/")))
}

/// A new task whose probe has lost the page that the old version had.
struct LostPage<'a> {
    task: &'a ScheduledTask,
    old: ProbeResult,
    new: ProbeResult,
}

impl UpdatedJob<'_> {
    pub(super) fn old_probe(&self) -> Option<ProbeResult> {
        let (engine, update) = (self.engine, self.record.update());
        let reported = || old_probe(&engine.head, &engine.context.probe_results, &update.initial);
        update.old_probe.or_else(reported)
    }

    /// Returns the probe result of the newest new task.
    pub(super) fn new_probe(&self) -> Option<ProbeResult> {
        Some(self.newest_probed_task(|_| true)?.1)
    }

    fn newest_probed_task(
        &self,
        is_wanted: impl Fn(ProbeResult) -> bool,
    ) -> Option<(&ScheduledTask, ProbeResult)> {
        let (engine, update) = (self.engine, self.record.update());
        let results = &engine.context.probe_results;
        let probed = probed_tasks(&engine.head, results, &update.key.job, is_wanted);
        probed.into_iter().rfind(|(task, _)| {
            self.is_on_trial(task) && update.initial.iter().all(|it| it.config != task.config)
        })
    }

    fn lost_page(&self) -> Option<LostPage<'_>> {
        let update = self.record.update();
        let is_judged =
            update.settings.judges_probe() && self.record.status() == UpdateStatus::RollingForward;
        // A restart has no other version to return to.
        if !is_judged || self.is_revert() || self.record.is_restart() {
            return None;
        }
        let page = probed_page(update.desired.as_ref()?);
        if update.initial.iter().any(|it| probed_page(it) != page) {
            return None;
        }
        let (task, new) = self.newest_probed_task(ProbeResult::is_page_missing)?;
        let old = self.old_probe()?;
        has_lost_page(old, new).then_some(LostPage { task, old, new })
    }

    /// Returns the failure of a new version that has lost the page which both versions probe.
    pub(super) fn judge_probe(&self) -> Option<UpdateFailure> {
        let LostPage { task, .. } = self.lost_page()?;
        Some(UpdateFailure {
            cause: UpdateFailureCause::FailedRequests,
            instance: task.instance,
            task: Some(task.id.clone()),
        })
    }

    /// Describes the failure that [`Self::judge_probe`] has found.
    pub(super) fn describe_lost_page(&self) -> Option<String> {
        let LostPage { task, old, new } = self.lost_page()?;
        Some(summary::describe_lost_page(old, new, &task.config.runtime))
    }
}
