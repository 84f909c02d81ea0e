//! Checks the precondition of a deploy, and records which application each job belongs to.

use super::{adopt, apply, progress};
use crate::command::DeployCommand;
use crate::commands;
use crate::step::Step;
use aurora_base::clock::Timestamp;
use aurora_model::JobKey;
use aurora_storage::{
    Application, DataPin, DeployedChange, JobKind, JobRecord, JobVersion, Reply, ReplyCode, Tables,
    VersionOp,
};
use std::sync::Arc;

/// Runs a step of a deploy. The check and the change are one step of the engine, so nothing can come between them.
pub(crate) fn deploy(step: &mut Step<'_>, command: &DeployCommand) -> Reply {
    let job = &command.job;
    let revision = command.revision.as_ref();
    if revision.is_some_and(|it| *it != step.tables.revision(job)) {
        return Reply::invalid(format!(
            "Job {job} was changed after the plan was made. Deploy again to see the new plan."
        ));
    }
    if command.replaces_data {
        mark_data_replaced(step, job, None);
    }
    progress::clear_undone_changes(step, job);
    if command.change.is_none() {
        progress::handle_unchanged_job(step, command);
    }
    let before = step.tables.clone();
    let reply = match &command.change {
        Some(change) => commands::run_with_siblings(step, change, &command.siblings),
        None => Reply::ok(),
    };
    if reply.code != ReplyCode::Ok {
        return reply;
    }
    if let Some(given) = &command.application {
        let Some(record) = adopt(step, job) else {
            return if command.change.is_some() {
                reply
            } else {
                super::no_such_job(job)
            };
        };
        let mut application = Application {
            name: given.name.clone(),
            is_explicit: given.is_explicit,
            ..record.application().cloned().unwrap_or_default()
        };
        if command.change.is_none() {
            application.confirmations = application.confirmations.wrapping_add(1);
            application.confirmed_at = Some(step.now.wall);
        } else {
            application.last_change = Some(record_change(step, command, &before, &record));
        }
        set_application(step, &record, Some(application));
        progress::mark_pending(step, command, &given.name);
    }
    if let Some(settings) = &command.update_settings
        && let Some(record) = adopt(step, job)
    {
        let mut version = JobVersion::clone(record.current());
        version.settings = Some(settings.clone());
        apply(step, VersionOp::Put(Arc::new(version)));
    }
    reply
}

/// Describes the change that has led from the tables `before` to `record`, and gives a new version its message.
fn record_change(
    step: &mut Step<'_>,
    command: &DeployCommand,
    before: &Tables,
    record: &JobRecord,
) -> DeployedChange {
    let newest = record.newest();
    let known = before.job_record(&command.job);
    let is_new = known.is_none_or(|it| it.newest().number != newest.number);
    let mut change = DeployedChange {
        deploy: command.id.clone(),
        at: step.now.wall,
        version: if is_new { newest.number } else { 0 },
        earlier: None,
        update: None,
        is_superseded: false,
        missing_job: None,
        follows_batch: false,
        removed_since: Default::default(),
    };
    let update = step.tables.updates().active_of(&command.job);
    change.update = update.map(|it| Arc::clone(&it.key().id));
    let is_missing = |job: &&JobKey| {
        step.tables
            .stored_record(job)
            .is_none_or(|it| it.application().is_none())
    };
    change.missing_job = command.remaining.iter().rfind(is_missing).cloned();
    if command.id.is_some() {
        change.follows_batch = progress::has_run_batch(before, command);
        change.earlier = Some(progress::earlier_state(before, &command.job));
    }
    if is_new && newest.message.is_none() && command.message.is_some() {
        let mut version = JobVersion::clone(newest);
        version.message.clone_from(&command.message);
        apply(step, VersionOp::Put(Arc::new(version)));
    }
    change
}

/// Changes what a job records about its application, if the job belongs to an application.
pub(super) fn edit_application(
    step: &mut Step<'_>,
    job: &JobKey,
    change: impl FnOnce(&mut Application),
) {
    if let Some(record) = step.tables.stored_record(job).cloned()
        && let Some(mut application) = record.application().cloned()
    {
        change(&mut application);
        set_application(step, &record, Some(application));
    }
}

pub(super) fn set_application(
    step: &mut Step<'_>,
    record: &JobRecord,
    application: Option<Application>,
) {
    if record.application() != application.as_ref() {
        let job = record.key().clone();
        let application = application.map(Box::new);
        apply(step, VersionOp::SetApplication { job, application });
    }
}

/// Records the removal of a directory, unless its job no longer needs it.
pub(crate) fn handle_data_removal(step: &mut Step<'_>, pin: &DataPin, name: &str) {
    let is_needed = step.tables.job_record(&pin.job).is_none_or(|record| {
        let job = &record.current().job;
        let last = step.tables.active_instances(&pin.job).pop_last();
        let count = last.map_or(job.instance_count, |it| it + 1);
        pin.instance < count && job.task.runtime.own_data().any(|it| it == name)
    });
    if is_needed {
        mark_data_replaced(step, &pin.job, None);
    }
}

/// Marks as due the batch jobs that fill a directory which starts empty. Other batch jobs must not run again on
/// existing data.
pub(crate) fn mark_data_users(step: &mut Step<'_>, owner: &JobKey, name: &String) {
    for record in Vec::from_iter(step.tables.stored_records().cloned()) {
        let job = record.key();
        let current = record.current();
        let mut directories = current
            .job
            .task
            .runtime
            .data
            .iter()
            .filter(|it| it.name == *name);
        let is_user = directories
            .any(|it| job.sibling(it.of.as_deref().unwrap_or(job.name())).as_ref() == Some(owner));
        if is_user
            && current.kind() == JobKind::Batch
            && let Some(mut application) = record.application().cloned()
        {
            application.replaced_data.insert(owner.clone());
            application.replaced_at = None;
            set_application(step, &record, Some(application));
        }
    }
}

/// Records in the deployed batch jobs of its environment that the data of `job` was replaced. `job` may have no record,
/// so the plan decides whether it is part of their application. Data that was restored to its state at `time` has the
/// effects of the runs before that time.
pub(crate) fn mark_data_replaced(step: &mut Step<'_>, job: &JobKey, time: Option<Timestamp>) {
    let claims = step
        .tables
        .data()
        .of_job(job)
        .flat_map(|it| it.claims.values());
    let oldest = claims.filter_map(|it| Some(it.origin?.time)).min();
    let records = step.tables.stored_records().filter(|it| {
        (it.key().role(), it.key().environment()) == (job.role(), job.environment())
            && it.current().kind() == JobKind::Batch
    });
    for record in records.cloned().collect::<Vec<_>>() {
        let Some(mut application) = record.application().cloned() else {
            continue;
        };
        if time.is_none() || record.last_success() > time {
            if application.replaced_data.is_empty() {
                application.replaced_at = Some(step.now.wall);
            }
            application.replaced_data.insert(job.clone());
        } else if time <= application.replaced_at && record.last_success() <= oldest {
            // This restore undoes an earlier replacement of the data, in all directories. A state from after that
            // replacement would also lack the run's effect.
            application.replaced_data.remove(job);
        }
        set_application(step, &record, Some(application));
    }
}

/// Clears the marks that make a batch job due, once all its instances run again.
pub(super) fn handle_batch_run(step: &mut Step<'_>, job: &JobKey) {
    edit_application(step, job, |it| it.replaced_data.clear());
}

/// Records when a batch job has succeeded, because its tasks are pruned long before its data's backups expire.
pub(super) fn handle_batch_success(step: &mut Step<'_>, job: &JobKey) {
    let now = step.now.wall;
    edit_application(step, job, |it| it.succeeded_at = Some(now));
    progress::mark_change_complete(step, job);
}
