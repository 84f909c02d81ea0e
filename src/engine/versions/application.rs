//! The precondition of a deploy, and the application that a job belongs to.

use super::{adopt, apply};
use crate::command::DeployCommand;
use crate::commands;
use crate::step::Step;
use aurora_base::clock::Timestamp;
use aurora_model::{Backup, JobKey};
use aurora_storage::{
    Application, DataPin, DeployedChange, JobKind, JobRecord, JobVersion, Reply, VersionOp,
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
    let change = command.change.as_ref();
    let newest = step.tables.job_record(job).map(|it| it.newest().number);
    let reply = change.map_or_else(Reply::ok, |change| commands::run(step, change));
    if let Some(application) = &command.application {
        let Some(record) = adopt(step, job) else {
            return change.map_or_else(|| super::no_such_job(job), |_| reply);
        };
        let mut application = application.clone();
        if let Some(old) = record.application() {
            application.replaced_data.clone_from(&old.replaced_data);
            application.confirmations = old.confirmations.wrapping_add(change.is_none().into());
            application.last_change.clone_from(&old.last_change);
            application.confirmed_at = old.confirmed_at;
            application.succeeded_at = old.succeeded_at;
            application.replaced_at = old.replaced_at;
        }
        if change.is_none() && step.context.level >= DeployedChange::LEVEL {
            application.confirmed_at = Some(step.now.wall);
        }
        let is_tracked = command.id.is_some() || application.last_change.is_some();
        if change.is_some() && is_tracked && step.context.level >= DeployedChange::LEVEL {
            let number = record.newest().number;
            application.last_change = Some(DeployedChange {
                deploy: command.id.clone(),
                at: step.now.wall,
                version: if Some(number) == newest { 0 } else { number },
            });
        }
        set(step, &record, Some(application));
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

pub(super) fn set(step: &mut Step<'_>, record: &JobRecord, application: Option<Application>) {
    if step.context.level >= Application::LEVEL && record.application() != application.as_ref() {
        let job = record.key().clone();
        apply(step, VersionOp::SetApplication { job, application });
    }
}

/// Records the removal of a directory, unless its job no longer needs it.
pub(crate) fn follow_data_removal(step: &mut Step<'_>, pin: &DataPin, name: &str) {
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

/// Marks the batch jobs that fill a directory which starts empty. The others must not run again over kept data.
pub(crate) fn mark_data_users(step: &mut Step<'_>, owner: &JobKey, name: &String) {
    for record in Vec::from_iter(step.tables.stored_records().cloned()) {
        let (job, current) = (record.key(), record.current());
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
            set(step, &record, Some(application));
        }
    }
}

/// Marks the deployed batch jobs beside `job`. The job may have no record, so the plan decides whether it is part of
/// their application. Data that was restored to its state at `time` has the effects of the runs before that.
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
            if application.replaced_data.is_empty() && step.context.level >= Backup::LINEAGE_LEVEL {
                application.replaced_at = Some(step.now.wall);
            }
            application.replaced_data.insert(job.clone());
        } else if time <= application.replaced_at && record.last_success() <= oldest {
            // An earlier replacement is undone, in all directories. A later state would lack the run's effect too.
            application.replaced_data.remove(job);
        }
        set(step, &record, Some(application));
    }
}

/// Clears the marks of a batch job, all of whose instances run again.
pub(super) fn follow_run(step: &mut Step<'_>, job: &JobKey) {
    if let Some(record) = step.tables.stored_record(job).cloned()
        && let Some(mut application) = record.application().cloned()
    {
        application.replaced_data.clear();
        set(step, &record, Some(application));
    }
}

/// Records when a batch job has succeeded, because its tasks are pruned long before its data's backups expire.
pub(super) fn follow_success(step: &mut Step<'_>, job: &JobKey) {
    if step.context.level >= Backup::LINEAGE_LEVEL
        && let Some(record) = step.tables.stored_record(job).cloned()
        && let Some(mut application) = record.application().cloned()
    {
        application.succeeded_at = Some(step.now.wall);
        set(step, &record, Some(application));
    }
}
