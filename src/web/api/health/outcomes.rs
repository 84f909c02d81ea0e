//! The causes that the runs and updates of a job contribute to its state.

use super::state::{CauseKind, JobCause, JobStates, VISITED_MAX};
use crate::timeouts;
use aurora_base::clock::Timestamp;
use aurora_model::{
    Cause, CronJob, CronOutcome, JobKey, ProblemKind, ScheduleStatus, ScheduledTask,
    UpdateFailureCause, UpdateStatus,
};
use aurora_storage::{JobKind, JobRecord, JobState, UpdateRecord, VersionOutcome};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Returns the failures of a batch or cron job.
pub(super) fn of_runs(states: &JobStates<'_>, record: &JobRecord) -> Vec<JobCause> {
    if let Some(cron) = states.tables.cron_job(record.key()) {
        let failed = cron_stuck(states, cron).or_else(|| cron_failed(states, cron));
        return failed
            .into_iter()
            .chain(cron_missed(states, cron))
            .collect();
    }
    let current = record.current();
    if current.kind() != JobKind::Batch || current.outcome != VersionOutcome::Failed {
        return Vec::new();
    }
    let cause = JobCause::new(CauseKind::RunFailed, "run failed");
    let mut tasks = unfinished(states, record.key(), Timestamp(0)..=Timestamp(i64::MAX));
    vec![match tasks.next() {
        Some(task) => cause.with_task(task),
        None => cause,
    }]
}

/// Returns the tasks of a job that terminated without success in this period, latest first.
fn unfinished<'a>(
    states: &JobStates<'a>,
    job: &JobKey,
    period: RangeInclusive<Timestamp>,
) -> impl Iterator<Item = &'a Arc<ScheduledTask>> + use<'a> {
    let (tables, (from, to)) = (states.tables, period.into_inner());
    let ended = tables.job(job).into_iter().flat_map(|it| it.ended().rev());
    ended
        .take(VISITED_MAX)
        .skip_while(move |(at, _)| *at > to)
        .take_while(move |(at, _)| *at >= from)
        .filter_map(|(_, id)| tables.task(id))
        .filter(|it| it.status != ScheduleStatus::Finished)
}

/// Finds a run without a time limit that has blocked later runs for a long time.
fn cron_stuck(states: &JobStates<'_>, cron: &CronJob) -> Option<JobCause> {
    let latest = &cron.runs.last()?.outcome;
    if !matches!(latest, CronOutcome::Cancelled | CronOutcome::WouldOverlap) {
        return None;
    }
    let mut tasks = states.tables.active_tasks_of_job(&cron.job.key);
    let task = tasks.find(|it| it.status == ScheduleStatus::Running)?;
    let age = states.now.since(task.events.last()?.at);
    if task.config.runtime.timeout_secs > 0 || age < timeouts::CRON_RUN_STUCK {
        return None;
    }
    let cause = JobCause::new(CauseKind::CronFailed, "last run has not ended");
    let detail = "it has been active for over an hour, and later runs are skipped";
    Some(cause.with_task(task).with_detail(Some(detail)))
}

fn cron_failed(states: &JobStates<'_>, cron: &CronJob) -> Option<JobCause> {
    let job = &cron.job.key;
    let (run, period, failed) = cron.runs.iter().rev().find_map(|run| match run.outcome {
        CronOutcome::Ended {
            started,
            ended,
            failed,
        } => Some((run, started..=ended, failed)),
        _ => None,
    })?;
    if run.unplaced > 0 {
        let cause = JobCause::new(CauseKind::CronFailed, "last run found no host");
        return Some(cause.with_detail(Some("no host was available before the next run")));
    }
    if failed == 0 {
        return None;
    }
    let cause = JobCause::new(CauseKind::CronFailed, "last run failed");
    let mut tasks = unfinished(states, job, period).peekable();
    // If no task is left, the run was killed while pending, which is no failure, or its failed tasks were pruned. An
    // open problem indicates the latter.
    let was_reported = tasks.peek().is_none() && states.is_open(ProblemKind::CronFailed, job);
    match tasks.find(|it| !has_cause(it, Cause::Kill)) {
        Some(task) if has_cause(task, Cause::CronCollision) => {
            let detail = "it was still running when the next run was due, and was killed";
            Some(cause.with_task(task).with_detail(Some(detail)))
        }
        Some(task) => Some(cause.with_task(task)),
        None => was_reported.then_some(cause),
    }
}

pub(super) fn has_cause(task: &ScheduledTask, cause: Cause) -> bool {
    task.events.iter().any(|it| it.cause == Some(cause))
}

fn cron_missed(states: &JobStates<'_>, cron: &CronJob) -> Option<JobCause> {
    let mut has_run_since = false;
    let (run, count) = cron.runs.iter().rev().find_map(|run| {
        has_run_since |= matches!(run.outcome, CronOutcome::Ended { .. });
        match run.outcome {
            CronOutcome::Missed { count, .. } => Some((run, count)),
            _ => None,
        }
    })?;
    let is_over = has_run_since && states.now.since(run.decided) >= timeouts::MISSED_RUN_SHOWN_MIN;
    (!is_over).then(|| JobCause::new(CauseKind::CronMissed(count), "last run was missed"))
}

/// Describes the latest update, if it is active or did not succeed. `is_mixed` is whether versions are mixed.
pub(super) fn of_update(
    states: &JobStates<'_>,
    record: &JobRecord,
    is_mixed: bool,
) -> Option<JobCause> {
    let updates = states.tables.updates().of_job(record.key());
    let update = updates.max_by_key(|it| (it.status().is_active(), it.created()))?;
    let (newest, status) = (record.newest(), update.status());
    if status.is_active() {
        let summary = match status {
            _ if states.tables.is_serving(update) => "update in progress: watching the new version",
            UpdateStatus::RollingForward => "update in progress",
            UpdateStatus::RollingBack => "update is rolling back",
            _ if status.is_awaiting_pulse() => "update is waiting for a pulse",
            _ => "update is paused",
        };
        // Show a replacement's last readiness check here: while the old task is healthy, no other cause reports it.
        let mut replacements = states.tables.secondary_tasks(record.key());
        let probe = replacements.find_map(|it| states.usage.last_probe(it, &states.view.readiness));
        return Some(JobCause::new(CauseKind::Updating, summary).with_detail(probe.as_deref()));
    }
    let is_own = newest.update.as_ref() == Some(&update.key().id);
    if *record.state() == JobState::Killed || !is_own && update.created() < newest.created {
        return None;
    }
    // A failed restart leaves no other version behind, and its instances report their own failures.
    if status == UpdateStatus::Failed && update.is_restart() {
        return None;
    }
    // If `aurora stop` aborted a first deploy and `aurora start` then ran that version, the abort no longer matters.
    if status == UpdateStatus::Aborted && !is_mixed && is_started_anew(states, update) {
        return None;
    }
    // The update's failure is obsolete if a later deploy found that the job already matches its file.
    let confirmed_at = record.application().and_then(|it| it.confirmed_at);
    if !is_mixed && confirmed_at > Some(update.modified()) {
        return None;
    }
    let is_in_effect = is_mixed || is_own && newest.number == record.current().number;
    let is_recent = states.now.since(update.modified()) < timeouts::FAILED_UPDATE_SHOWN;
    let what = match status {
        UpdateStatus::RolledBack if is_recent || is_mixed => "was rolled back",
        UpdateStatus::Failed | UpdateStatus::Error if is_recent || is_in_effect => "failed",
        UpdateStatus::Aborted if is_in_effect => "was aborted",
        _ => return None,
    };
    let summary = if is_own {
        format!("update to version {} {what}", newest.number)
    } else {
        format!("last update {what}")
    };
    Some(explain(states, update, &summary))
}

/// Whether an update only added instances, and the job now runs entirely on tasks that were created after its end.
fn is_started_anew(states: &JobStates<'_>, update: &UpdateRecord) -> bool {
    if !update.update().initial.is_empty() {
        return false;
    }
    let tasks = states.tables.active_tasks_of_job(&update.key().job);
    let created = tasks.filter_map(|task| task.events.first());
    let oldest = created.map(|event| event.at).min();
    oldest.is_some_and(|at| at > update.modified())
}

/// Adds the failure that ended an update. The instance and the kind of failure are public, unlike messages.
fn explain(states: &JobStates<'_>, update: &Arc<UpdateRecord>, summary: &str) -> JobCause {
    use UpdateFailureCause as F;
    let events = update.events();
    let rollback = events
        .iter()
        .find(|it| it.status == UpdateStatus::RollingBack);
    let end = rollback.or(events.last());
    let (mut summary, mut detail) = (summary.to_owned(), end.and_then(|it| it.message.as_deref()));
    if let Some(failure) = end.and_then(|it| it.failure.as_ref()) {
        let what = match failure.cause {
            F::TaskExited => "exited",
            // Only a blocked port fails an instance that has no task to blame.
            F::Unplaceable if failure.task.is_none() => "has a port that no host can open",
            F::Unplaceable => "fits no host",
            F::NotReady => "was not ready",
            F::HostUnreachable => "needs an unreachable host",
            F::InstanceDown => "was down",
            F::CrashLoop => "was in a crash loop",
            F::FailedRequests => "failed its requests",
            F::BuildFailed => "could not be built",
        };
        summary.push_str(&format!(" (instance {} {what})", failure.instance));
        let task = failure
            .task
            .as_ref()
            .filter(|_| failure.cause == F::TaskExited);
        let exit = task.and_then(|id| states.tables.task(id)?.events.last()?.message.as_deref());
        detail = exit.or(detail);
    }
    let mut cause = JobCause::new(CauseKind::UpdateFailed, &summary).with_detail(detail);
    let failed = end.and_then(|it| it.failure.as_ref()?.task.as_ref());
    cause.task = failed.and_then(|id| states.tables.task(id)).cloned();
    cause.update = Some(Arc::clone(update));
    cause
}
