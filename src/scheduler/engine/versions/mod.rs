//! Records job versions and their outcomes, in the step that causes them.
//!
//! A job from a log or backup below feature level 3 has no stored record, and readers get one derived from the other
//! tables. The first change to such a job stores that record.

mod application;
mod control;
mod failures;
mod new_secrets;
mod progress;
mod prune;
mod restore;
mod undo;

pub(super) use application::{deploy, handle_data_removal, mark_data_replaced, mark_data_users};
pub use control::unfinished_rollback;
pub(super) use control::{run, stop_all};
pub(super) use undo::undo;

use super::step::Step;
use crate::command::{Command, UpdateCommand};
use aurora_model::{JobConfiguration, JobKey, ScheduleStatus, UpdateKey, UpdateStatus};
use aurora_policy::update::is_same_config;
use aurora_storage::{
    JobKind, JobRecord, JobState, JobVersion, Op, Reply, ReplyResult, VersionOp, VersionOutcome,
};
use std::sync::Arc;

/// Number of most recent versions that are kept regardless of their outcome.
const NEWEST_KEPT: usize = 10;

/// The number of newest good versions that are kept, so that a revert has a target after any
/// number of failed deploys.
const GOOD_KEPT: usize = 3;

fn apply(step: &mut Step<'_>, op: VersionOp) {
    step.apply(Op::Version(op));
}

/// Returns the record of a job, and stores it if it was only implied.
fn adopt(step: &mut Step<'_>, job: &JobKey) -> Option<Arc<JobRecord>> {
    let record = step.tables.job_record(job)?;
    if step.tables.stored_record(job).is_none() {
        record.ops().for_each(|op| apply(step, op));
    }
    Some(record)
}

/// Like [`adopt`], for a command that creates the job. A killed job leaves its application, which could otherwise prune
/// an unrelated job of that name. A deploy records its application afterwards.
fn adopt_anew(step: &mut Step<'_>, job: &JobKey) -> Option<Arc<JobRecord>> {
    let record = adopt(step, job)?;
    if *record.state() == JobState::Killed && step.tables.updates().active_of(job).is_none() {
        application::set_application(step, &record, None);
    }
    Some(record)
}

fn no_such_job(job: &JobKey) -> Reply {
    Reply::invalid(format!("Job {job} does not exist."))
}

fn set_state(step: &mut Step<'_>, job: &JobKey, state: JobState) {
    let record = step.tables.stored_record(job);
    if record.is_some_and(|record| *record.state() != state) {
        let job = job.clone();
        apply(step, VersionOp::SetState { job, state });
    }
}

fn set_outcome(step: &mut Step<'_>, version: &JobVersion, outcome: VersionOutcome) {
    if version.outcome != outcome {
        let (job, number) = (version.job.key.clone(), version.number);
        let op = VersionOp::SetOutcome {
            job,
            number,
            outcome,
        };
        apply(step, op);
    }
}

fn set_current(step: &mut Step<'_>, job: &JobKey, number: u32) {
    failures::restore(step, job, number);
    let job = job.clone();
    apply(step, VersionOp::SetCurrent { job, number });
}

/// Runs before a command, while the tables still hold the configuration that it replaces.
pub(super) fn prepare(step: &mut Step<'_>, command: &Command) {
    match command {
        Command::CreateJob { job, .. } => drop(adopt_anew(step, &job.key)),
        Command::ScheduleCronJob { job, .. } => {
            if let Some(record) = adopt_anew(step, &job.key) {
                control::restore_cron_entry(step, &record);
            }
        }
        Command::Update(UpdateCommand::Start { request, .. }) => {
            adopt_anew(step, &request.config.job);
        }
        Command::DescheduleCronJob { job, .. } => {
            if let Some(record) = adopt(step, job) {
                control::restore_cron_entry(step, &record);
            }
        }
        _ => {}
    }
}

/// Runs after a successful command. Configurations are read from the tables, because the command may have filled in
/// fields.
pub(super) fn record(step: &mut Step<'_>, command: &Command, reply: &Reply) {
    progress::handle_job_command(step, command);
    match (command, &reply.result) {
        (Command::CreateJob { job, user }, _) => record_created(step, job, user),
        (Command::ScheduleCronJob { job, user, .. }, _) => record_cron(step, &job.key, user, 0),
        (Command::Update(UpdateCommand::Start { request, .. }), Some(ReplyResult::Update(key))) => {
            record_update(step, key, request.instance_count, 0);
        }
        (Command::DescheduleCronJob { job, .. }, _) if kind(step, job) == Some(JobKind::Cron) => {
            set_state(step, job, JobState::Killed);
        }
        (Command::KillTasks { job, instances, .. }, _)
            if instances.is_empty() || !step.changes.is_empty() =>
        {
            record_kill(step, job);
        }
        _ => {}
    }
}

fn kind(step: &Step<'_>, job: &JobKey) -> Option<JobKind> {
    Some(step.tables.stored_record(job)?.current().kind())
}

/// Marks a job as killed once no instance is left. A cron job keeps its schedule.
fn record_kill(step: &mut Step<'_>, job: &JobKey) {
    let tasks = || step.tables.active_tasks_of_job(job);
    if kind(step, job) == Some(JobKind::Cron)
        || tasks().any(|it| it.status != ScheduleStatus::Killing)
    {
        return;
    }
    set_state(step, job, JobState::Killed);
    if let Some(version) = running_batch(step, job) {
        set_outcome(step, &version, VersionOutcome::Aborted);
    }
}

fn record_created(step: &mut Step<'_>, job: &JobConfiguration, user: &str) {
    let Some(task) = step.tables.active_tasks_of_job(&job.key).next() else {
        return;
    };
    let outcome = if task.config.is_service {
        VersionOutcome::Deployed
    } else {
        VersionOutcome::InProgress
    };
    let job = JobConfiguration {
        task: Arc::clone(&task.config),
        ..job.clone()
    };
    let key = job.key.clone();
    submit(step, JobVersion::new(job, user, step.now.wall, outcome));
    set_state(step, &key, JobState::Active);
    application::handle_batch_run(step, &key);
}

fn record_cron(step: &mut Step<'_>, key: &JobKey, user: &str, reverts_to: u32) {
    let Some(cron) = step.tables.cron_job(key) else {
        return;
    };
    let job = JobConfiguration::clone(&cron.job);
    let version = JobVersion {
        reverts_to,
        ..JobVersion::new(job, user, step.now.wall, VersionOutcome::Deployed)
    };
    submit(step, version);
    set_state(step, key, JobState::Active);
}

fn record_update(step: &mut Step<'_>, key: &UpdateKey, count: u32, reverts_to: u32) {
    let Some(update) = step.tables.updates().get(key).map(|it| it.update()) else {
        return;
    };
    // An update that only removes instances deploys nothing.
    let Some(desired) = &update.desired else {
        return;
    };
    let job = JobVersion::configuration(&desired.config, count);
    let mut version = JobVersion {
        settings: Some(update.settings.clone()),
        update: Some(Arc::clone(&key.id)),
        reverts_to,
        ..JobVersion::new(job, &update.user, step.now.wall, VersionOutcome::InProgress)
    };
    version.message = step.tables.version_message(&version).map(str::to_owned);
    submit(step, version);
}

/// Makes a configuration the current version. It gets a new number unless it is current already.
fn submit(step: &mut Step<'_>, mut new: JobVersion) {
    let key = new.job.key.clone();
    let Some(record) = step.tables.stored_record(&key).cloned() else {
        new.number = 1;
        return apply(step, VersionOp::Put(Arc::new(new)));
    };
    if let Some(original) = record.version(new.reverts_to) {
        new.message.clone_from(&original.message);
    }
    let current = record.current();
    // A revert that aborts an update finds its target already current. Record it as a new version anyway, or a repeated
    // revert would not be recognized and would go back further.
    let ends_update = new.reverts_to != 0 && record.newest().outcome == VersionOutcome::Aborted;
    if current.matches(&new.job) && !ends_update {
        let mut merged = JobVersion::clone(current);
        // A failed scale-up does not invalidate a version that was already deployed.
        if new.update.is_none() || !current.is_good {
            (merged.outcome, merged.update) = (new.outcome, new.update);
        }
        merged.is_good |= new.is_good;
        merged.settings = new.settings.or(merged.settings);
        merged.job = new.job;
        if merged != **current {
            apply(step, VersionOp::Put(Arc::new(merged)));
        }
        return;
    }
    if current.outcome == VersionOutcome::InProgress {
        set_outcome(step, current, VersionOutcome::Aborted);
    }
    failures::demote_if_failing(step, current);
    let number = record.newest().number.saturating_add(1);
    (new.number, new.replaces) = (number, current.number);
    apply(step, VersionOp::Put(Arc::new(new)));
    set_current(step, &key, number);
    evict(step, &record);
}

/// Removes old versions after one was added to `record`. Its current version stays, for a rollback.
fn evict(step: &mut Step<'_>, record: &JobRecord) {
    let mut good: Vec<&JobVersion> = Vec::new();
    for (newer, version) in (1..).zip(record.versions().iter().rev()) {
        // Each failed deploy may leave a copy of the version that it rolled back to, so count equal versions once.
        let has_worked = version.is_good && !version.has_failed_requests;
        let is_target = has_worked && !good.iter().any(|it| it.matches(&version.job));
        good.extend(is_target.then_some(&**version));
        let is_kept = newer < NEWEST_KEPT
            || is_target && good.len() <= GOOD_KEPT
            || version.number == record.current().number;
        if !is_kept {
            let (job, number) = (record.key().clone(), version.number);
            apply(step, VersionOp::Evict { job, number });
        }
    }
}

/// Updates the job's version record after an update changes status.
pub(super) fn follow_update(step: &mut Step<'_>, key: &UpdateKey, status: UpdateStatus) {
    let job = &key.job;
    let Some(record) = step.tables.stored_record(job).cloned() else {
        return;
    };
    let has_tasks = || !step.tables.active_instances(job).is_empty();
    if !status.is_active() && has_tasks() {
        set_state(step, job, JobState::Active);
    }
    let deployed = record.last_change().and_then(|it| it.update.as_ref());
    if status == UpdateStatus::RolledForward && deployed == Some(&key.id) {
        progress::mark_change_complete(step, job);
    }
    let mut versions = record.versions().iter();
    let Some(version) = versions.find(|it| it.update.as_ref() == Some(&key.id)) else {
        return;
    };
    let outcome = VersionOutcome::of_update(status);
    set_outcome(step, version, outcome);
    let is_undone = match outcome {
        VersionOutcome::RolledBack => true,
        VersionOutcome::Aborted | VersionOutcome::Failed => {
            let instances = step.tables.active_tasks_of_job(job);
            let mut kept = instances.filter(|task| task.status != ScheduleStatus::Killing);
            !kept.any(|task| is_same_config(&version.job.task, &task.config))
        }
        VersionOutcome::InProgress | VersionOutcome::Deployed | VersionOutcome::Succeeded => false,
    };
    if is_undone
        && record.current().number == version.number
        && record.version(version.replaces).is_some()
    {
        set_current(step, job, version.replaces);
    }
}

/// Makes the version before that of an unfinished update current again.
pub(super) fn discard_update(step: &mut Step<'_>, key: &UpdateKey) {
    let Some(record) = step.tables.stored_record(&key.job).cloned() else {
        return;
    };
    let current = record.current();
    if current.update.as_ref() == Some(&key.id) && record.version(current.replaces).is_some() {
        set_current(step, &key.job, current.replaces);
    }
}

/// Updates the outcome of batch jobs whose tasks terminated in this step.
///
/// A failure is stored immediately, because the failed task may be pruned before the last one terminates.
pub(super) fn follow_batch_tasks(step: &mut Step<'_>) {
    let mut finished: Vec<Arc<JobVersion>> = Vec::new();
    for index in 0..step.changes.len() {
        let change = &step.changes[index];
        let Some(before) = change.before.as_ref().filter(|it| !it.config.is_service) else {
            continue;
        };
        let status = change.after.as_ref().map(|task| task.status);
        if !before.status.is_active() || status.is_some_and(ScheduleStatus::is_active) {
            continue;
        }
        let job = before.job();
        let Some(version) = running_batch(step, job) else {
            continue;
        };
        let next = step.changes.get(index + 1).and_then(|it| it.after.as_ref());
        let has_yielded = next.is_some_and(|it| it.job() == job && it.instance == before.instance);
        let outcome = match (before.status, status) {
            // The task whose place it had is reinstated, and decides the outcome.
            (_, None) if has_yielded => continue,
            _ if step.tables.active_instance(job, before.instance).is_some() => continue,
            (ScheduleStatus::Killing, _) | (_, None) => VersionOutcome::Aborted,
            (_, Some(ScheduleStatus::Finished)) => {
                if step.tables.job(job).is_none_or(|it| it.active_count() == 0) {
                    finished.push(version);
                }
                continue;
            }
            _ => VersionOutcome::Failed,
        };
        set_outcome(step, &version, outcome);
    }
    for version in finished {
        if let Some(version) = running_batch(step, &version.job.key) {
            set_outcome(step, &version, VersionOutcome::Succeeded);
            application::handle_batch_success(step, &version.job.key);
        }
    }
}

/// Returns the current version of a batch job that is in progress and not stopped.
fn running_batch(step: &Step<'_>, job: &JobKey) -> Option<Arc<JobVersion>> {
    let record = step.tables.stored_record(job)?;
    let version = record.current();
    let is_running = version.outcome == VersionOutcome::InProgress
        && version.kind() == JobKind::Batch
        && !matches!(record.state(), JobState::Stopped { .. });
    is_running.then(|| Arc::clone(version))
}
