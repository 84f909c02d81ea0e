//! Cron job commands, and the steps that start and close runs.

use crate::TaskChange;
use crate::commands::{check_not_updating, check_quota, check_size};
use crate::step::{Outgoing, Reason, Step};
use aurora_base::clock::Timestamp;
use aurora_model::{
    Cause, CronCollisionPolicy, CronJob, CronOutcome, CronRun, CronTrigger, InstanceId,
    JobConfiguration, JobKey, ScheduleStatus, ScheduledTask, TaskId,
};
use aurora_policy::cron::{
    CATCH_UP_KEY, Missed, Schedule, Verdict, Zone, catch_up_window, collide,
};
use aurora_storage::Op;
use aurora_storage::{Reply, ReplyCode};
use std::collections::BTreeMap;
use std::sync::Arc;

const START_FAILURE: &str = "Failed to start cron job - ";

/// Applies the collision policy to a run that is due, and executes the verdict.
pub(crate) fn trigger(
    step: &mut Step<'_>,
    job: &JobKey,
    trigger: CronTrigger,
    at: Timestamp,
) -> Option<Verdict> {
    let cron = step.tables.cron_job(job).cloned()?;
    let tasks: Vec<_> = step.tables.active_tasks_of_job(job).cloned().collect();
    let mut policy = cron.job.cron_collision_policy;
    // A backup task stays pending while its host is down. Replace that run, so that the other instances are backed up.
    if cron.job.task.runtime.backup.is_some() && tasks.iter().all(|it| !it.status.is_assigned()) {
        policy = CronCollisionPolicy::KillExisting;
    }
    let verdict = collide(policy, cron.waiting().is_some(), !tasks.is_empty());
    step.context.count(
        match verdict {
            Verdict::Overtake => "cron_job_concurrent_runs",
            _ => "cron_job_triggers",
        },
        1,
    );
    if verdict != Verdict::Overtake && !tasks.is_empty() {
        step.context.count("cron_job_collisions", 1);
    }
    let outcome = match verdict {
        Verdict::Cancel => CronOutcome::Cancelled,
        Verdict::KillFirst => CronOutcome::Waiting,
        Verdict::Overtake => CronOutcome::Overtaken,
        Verdict::RejectOverlap => CronOutcome::WouldOverlap,
        Verdict::Start => start(step, &cron.job),
    };
    let cursor = match trigger {
        // A repeated backup has the start time of its round, which must not move the cursor back.
        CronTrigger::Schedule => at.max(cron.cursor),
        CronTrigger::User(_) => cron.cursor,
    };
    let run = CronRun {
        number: cron.next_number(),
        trigger,
        at,
        decided: step.now.wall,
        unplaced: 0,
        is_of_round: false,
        outcome,
    };
    record_run(step, &cron, run, cursor);
    report_unplaced(step, job, verdict, &tasks);
    if verdict == Verdict::KillFirst {
        for task in tasks {
            let reason = Reason::new(Cause::CronCollision, "Killed by cronScheduler");
            step.transition(&task.id, ScheduleStatus::Killing, reason);
        }
    }
    Some(verdict)
}

/// Like [`trigger`], for a backup job whose run is part of the round with the time `at`.
pub(crate) fn trigger_in_round(step: &mut Step<'_>, job: &JobKey, by: CronTrigger, at: Timestamp) {
    trigger(step, job, by, at);
    if let Some(cron) = step.tables.cron_job(job).cloned()
        && let Some(run) = cron.runs.last()
    {
        let run = CronRun {
            is_of_round: true,
            ..run.clone()
        };
        record_run(step, &cron, run, cron.cursor);
    }
}

/// Reports that a run is still waiting for a host when the next one is due.
///
/// Killing a pending task deletes it, and a cancelled run has no tasks, so no stored task fails. Subscribers get a
/// FAILED task that is not stored instead.
fn report_unplaced(
    step: &mut Step<'_>,
    job: &JobKey,
    verdict: Verdict,
    active: &[Arc<ScheduledTask>],
) {
    let is_pending = |task: &&Arc<ScheduledTask>| task.status == ScheduleStatus::Pending;
    let pending: Vec<_> = active.iter().filter(is_pending).collect();
    let Some(first) = pending.first() else {
        return;
    };
    match verdict {
        Verdict::KillFirst => {
            for task in &pending {
                let message = "The cron run found no host before the next run replaced it.";
                publish_failure(step, ScheduledTask::clone(task), message);
            }
            record_unplaced(step, job, pending.len());
        }
        Verdict::Cancel | Verdict::RejectOverlap => {
            let task = ScheduledTask {
                id: TaskId::fresh(job, first.instance, &mut step.context.rng),
                status: ScheduleStatus::Init,
                ancestor: None,
                failure_count: 0,
                events: Vec::new(),
                ..ScheduledTask::clone(first)
            };
            let message = "The cron run was cancelled: the previous run has still found no host.";
            publish_failure(step, task, message);
        }
        Verdict::Overtake | Verdict::Start => {}
    }
}

fn publish_failure(step: &mut Step<'_>, task: ScheduledTask, message: &str) {
    let mut failed = task.clone();
    let reason = Reason::new(Cause::CronCollision, message);
    failed.status = ScheduleStatus::Failed;
    failed
        .events
        .push(step.event(Some(&task), failed.status, reason));
    step.outbox.push(Outgoing::Changed(TaskChange {
        before: Some(Arc::new(task)),
        after: Some(Arc::new(failed)),
    }));
}

fn record_unplaced(step: &mut Step<'_>, job: &JobKey, count: usize) {
    let Some(cron) = step.tables.cron_job(job).cloned() else {
        return;
    };
    let is_started = |run: &&CronRun| matches!(run.outcome, CronOutcome::Started { .. });
    if let Some(run) = cron.runs.iter().rfind(is_started) {
        let run = CronRun {
            unplaced: u32::try_from(count).unwrap_or(u32::MAX),
            ..run.clone()
        };
        record_run(step, &cron, run, cron.cursor);
    }
}

/// Records scheduled times that are too old to catch up on.
pub(crate) fn miss(step: &mut Step<'_>, cron: &CronJob, missed: Missed) {
    step.context.count("cron_job_misfires", missed.count.into());
    let run = CronRun {
        number: cron.next_number(),
        trigger: CronTrigger::Schedule,
        at: missed.last,
        decided: step.now.wall,
        unplaced: 0,
        is_of_round: false,
        outcome: CronOutcome::Missed {
            first: missed.first,
            count: missed.count,
        },
    };
    record_run(step, cron, run, missed.last);
}

/// Closes the open run of a job without active tasks, and starts the waiting one.
pub(crate) fn close(step: &mut Step<'_>, cron: &CronJob) {
    for run in cron.open_runs() {
        let outcome = match run.outcome {
            CronOutcome::Started { at, instances } => CronOutcome::Ended {
                started: at,
                ended: step.now.wall.max(at),
                failed: instances.saturating_sub(finished(step, &cron.job.key, at)),
            },
            CronOutcome::Waiting => start(step, &cron.job),
            _ => continue,
        };
        let run = CronRun {
            outcome,
            ..run.clone()
        };
        record_run(step, cron, run, cron.cursor);
    }
    if cron.job.task.runtime.backup.is_some()
        && let Some(run) = cron.open_runs().last()
    {
        crate::data::rounds::handle_run_end(step, &cron.job.key, run.at);
    }
}

fn record_run(step: &mut Step<'_>, cron: &CronJob, run: CronRun, cursor: Timestamp) {
    let job = cron.job.key.clone();
    step.apply(Op::NoteCronRun { job, run, cursor });
}

fn start(step: &mut Step<'_>, job: &JobConfiguration) -> CronOutcome {
    let instances = crate::cron_instances(&step.tables, job);
    if instances.is_empty() {
        return CronOutcome::Cancelled;
    }
    step.add_tasks(&job.task, instances.iter().copied(), Cause::CronRun.into());
    CronOutcome::Started {
        at: step.now.wall,
        instances: u32::try_from(instances.len()).unwrap_or(u32::MAX),
    }
}

/// Returns the number of FINISHED instances of the run that started at `started`.
fn finished(step: &Step<'_>, job: &JobKey, started: Timestamp) -> u32 {
    let mut last: BTreeMap<InstanceId, ScheduleStatus> = BTreeMap::new();
    let ended = step.tables.job(job).into_iter().flat_map(|job| job.ended());
    for task in ended.filter_map(|(_, id)| step.tables.task(id)) {
        if is_of(step, task, started) {
            last.insert(task.instance, task.status);
        }
    }
    let succeeded = last.values().filter(|s| **s == ScheduleStatus::Finished);
    u32::try_from(succeeded.count()).unwrap_or(u32::MAX)
}

/// Returns the earliest time at which a successful task of an ended run was assigned to a host.
pub(crate) fn first_success_start(
    step: &Step<'_>,
    job: &JobKey,
    run: &CronRun,
) -> Option<Timestamp> {
    let CronOutcome::Ended { started, .. } = run.outcome else {
        return None;
    };
    let mut times = Vec::new();
    let ended = step.tables.job(job)?.ended();
    for task in ended.filter_map(|(_, id)| step.tables.task(id)) {
        if task.status == ScheduleStatus::Finished && is_of(step, task, started) {
            let mut events = task.events.iter();
            times.extend(events.find(|it| it.status.is_assigned()).map(|it| it.at));
        }
    }
    times.into_iter().min()
}

/// Whether a task belongs to the run that started at `started`. Only the instance's first task is checked, because
/// later ones may have earlier timestamps if the clock was set back.
fn is_of(step: &Step<'_>, task: &ScheduledTask, started: Timestamp) -> bool {
    let mut first = task;
    while let Some(before) = first.ancestor.as_ref().and_then(|id| step.tables.task(id)) {
        first = before;
    }
    let is_known = first.ancestor.is_none();
    let made = first.events.first().map(|event| event.at);
    made.is_some_and(|made| made == started || !is_known && made > started)
}

/// Creates or replaces a cron job. With `replace`, the job must already exist.
pub(crate) fn schedule(
    step: &mut Step<'_>,
    job: &JobConfiguration,
    replace: bool,
) -> Result<Reply, Reply> {
    let key = &job.key;
    let Some(text) = job.cron_schedule.as_deref() else {
        return Err(Reply::invalid(format!("Job {key} has no cron schedule")));
    };
    if *key != job.task.job {
        return Err(Reply::invalid(
            "The job key does not match the task's job key.",
        ));
    }
    check_not_updating(step, key)?;
    check_size(step, 0, job.instance_count)?;
    let old = step.tables.cron_job(key).cloned();
    let active = step.tables.active_tasks_of_job(key).next().is_some();
    match old {
        None if replace => return Err(no_such_job("", key)),
        None if active => return Err(Reply::invalid(format!("Job {key} already exists"))),
        _ => {}
    }
    if text.is_empty() {
        let message = format!("Job {key} has an empty cron schedule.");
        return Err(Reply::invalid(message));
    }
    if job.cron_collision_policy == CronCollisionPolicy::RunOverlap {
        let message = "The RUN_OVERLAP collision policy has been removed (AURORA-38).";
        return Err(Reply::invalid(message));
    }
    let schedule = Schedule::parse(text).map_err(|error| Reply::invalid(error.to_string()))?;
    let level = Schedule::required_level(text);
    if let Some(rejection) = step.context.reject_above_level("This cron schedule", level) {
        return Err(rejection);
    }
    let default = step.context.options.cron_catch_up;
    if let Err(error) = catch_up_window(&job.task, default) {
        return Err(Reply::invalid(format!("Metadata {CATCH_UP_KEY}: {error}")));
    }
    let zone = zone_of(step, old.as_deref(), job)?;
    let new = successor(step, old.as_deref(), job, &schedule, zone);
    step.apply(Op::SetCronJob(Arc::new(new)));
    // The stored template already counts toward consumption.
    check_quota(step, &job.task, 0)?;
    let counter = "thrift_workload_createOrUpdateCronTemplate";
    step.context.count(counter, job.instance_count.into());
    Ok(Reply::ok())
}

/// Returns the job's time zone, defaulting to the cluster's. A job keeps the cluster zone that it was scheduled with
/// until it is descheduled.
fn zone_of(
    step: &Step<'_>,
    old: Option<&CronJob>,
    job: &JobConfiguration,
) -> Result<Arc<str>, Reply> {
    if let Some(name) = &job.cron_timezone {
        let zone = Zone::named(name);
        let zone = zone.map_err(|error| Reply::invalid(format!("cron_timezone: {error}")))?;
        return Ok(zone.name().into());
    }
    let kept = old.filter(|old| old.job.cron_timezone.is_none());
    let zone = kept.map_or(&step.context.options.cron_zone, |old| &old.zone);
    Ok(Arc::clone(zone))
}

/// Returns the new stored record of a job.
///
/// An equivalent schedule keeps its cursor. A new schedule or time zone starts from the current time.
fn successor(
    step: &Step<'_>,
    old: Option<&CronJob>,
    job: &JobConfiguration,
    schedule: &Schedule,
    zone: Arc<str>,
) -> CronJob {
    let job = Arc::new(job.clone());
    // Derived from the table version, so that a job that is removed and recreated gets a new version.
    let version = step.tables.version() + 1;
    let Some(old) = old else {
        return CronJob {
            job,
            zone,
            version,
            cursor: step.now.wall,
            runs: Vec::new(),
        };
    };
    let before = old.job.cron_schedule.as_deref().unwrap_or_default();
    let same = Schedule::parse(before).as_ref() == Ok(schedule) && old.zone == zone;
    let (version, cursor) = if same {
        (old.version, old.cursor)
    } else {
        (version.max(old.version + 1), step.now.wall)
    };
    CronJob {
        job,
        zone,
        version,
        cursor,
        runs: old.runs.clone(),
    }
}

/// Removes a cron job. Its active tasks keep running, and a waiting run never starts.
pub(crate) fn deschedule(step: &mut Step<'_>, job: &JobKey) -> Result<Reply, Reply> {
    check_not_updating(step, job)?;
    if step.tables.cron_job(job).is_none() {
        let message = format!("Job {job} is not scheduled with cron");
        return Ok(Reply::with(ReplyCode::Ok, message));
    }
    step.apply(Op::RemoveCronJob { job: job.clone() });
    Ok(Reply::ok())
}

/// Returns a cron job, or the rejection if a user cannot start the job now.
pub(crate) fn check_startable(step: &Step<'_>, job: &JobKey) -> Result<Arc<CronJob>, Reply> {
    if step.tables.stopped_cron_job(job).is_some() {
        return Err(Reply::invalid(format!(
            "Cron job {job} is stopped. Resume its schedule with 'aurora job start' first."
        )));
    }
    let Some(cron) = step.tables.cron_job(job) else {
        return Err(no_such_job(START_FAILURE, job));
    };
    if crate::cron_instances(&step.tables, &cron.job).is_empty() {
        let cause = if step.tables.is_rehearsal() {
            "a rehearsal writes to no repository"
        } else {
            "its directory does not exist yet"
        };
        return Err(Reply::invalid(format!("Job {job} cannot run: {cause}.")));
    }
    Ok(Arc::clone(cron))
}

/// Runs a cron job immediately, subject to its collision policy.
pub(crate) fn start_now(step: &mut Step<'_>, job: &JobKey, user: &str) -> Result<Reply, Reply> {
    check_startable(step, job)?;
    let by = CronTrigger::User(user.to_owned());
    let at = step.now.wall;
    let verdict = trigger(step, job, by, at);
    let verdict = verdict.ok_or_else(|| no_such_job(START_FAILURE, job))?;
    let detail = match verdict {
        Verdict::Start => return Ok(Reply::ok()),
        Verdict::Cancel => "is still active, and its collision policy is CANCEL_NEW: not started",
        Verdict::KillFirst => "is still active: it is killed first, then restarted",
        Verdict::Overtake => {
            "already has a run waiting for the previous one to finish: not started again"
        }
        Verdict::RejectOverlap => "is still active, and its runs must not overlap: not started",
    };
    Ok(Reply::with(ReplyCode::Ok, format!("Job {job} {detail}.")))
}

fn no_such_job(prefix: &str, job: &JobKey) -> Reply {
    Reply::invalid(format!("{prefix}No cron job found for {job}."))
}
