//! Records the progress of a deploy, and the state of each job before the deploy.

use super::application::edit_application;
use crate::command::{Command, DeployCommand, JobAction, UpdateCommand};
use crate::step::Step;
use crate::timeouts;
use aurora_model::{InstanceRange, JobKey, UpdateStatus};
use aurora_storage::{
    Application, DeployedChange, EarlierState, JobKind, JobRecord, JobState, PendingChange, Tables,
};

/// Returns the state of a job that a deploy is about to change.
pub(super) fn earlier_state(tables: &Tables, job: &JobKey) -> EarlierState {
    let Some(record) = tables.job_record(job) else {
        return EarlierState::default();
    };
    let update = tables.updates().active_of(job);
    let current = record.current();
    // A job keeps its idle state until the update that starts it has ended.
    let state = match update {
        Some(_) => JobState::Active,
        None => record.state().clone(),
    };
    let instances = tables.instances_after_update(job, true);
    // The first deploy of a service leaves a record even if it is rolled back.
    let has_never_run =
        current.kind() == JobKind::Service && state == JobState::Active && instances.is_empty();
    if state == JobState::Killed || has_never_run {
        return EarlierState::default();
    }
    EarlierState {
        version: current.number,
        count: current.job.instance_count,
        state,
        instances: InstanceRange::of(instances),
        was_updating: update.is_some(),
        behind_since: record.pending_change().map(|it| it.planned_at),
    }
}

/// Updates the last change of a job that a deploy has found unchanged. This deploy relies on the job's version, so a
/// failure of the earlier deploy must not roll that version back.
pub(super) fn handle_unchanged_job(step: &mut Step<'_>, command: &DeployCommand) {
    let tables = step.tables.clone();
    let Some(record) = tables.stored_record(&command.job) else {
        return;
    };
    let Some(change) = record.last_change() else {
        return;
    };
    if change.earlier.is_none() || change.is_superseded || change.deploy == command.id {
        return;
    }
    let take_over = |it: &mut Application| {
        let ids = it.last_change.iter_mut().map(|it| &mut it.deploy);
        let ids = ids.chain(it.pending.iter_mut().map(|it| &mut it.deploy));
        ids.filter(|it| **it == change.deploy)
            .for_each(|it| it.clone_from(&command.id));
    };
    let mut marks = tables
        .application_of(&command.job)
        .filter_map(JobRecord::pending_change);
    let is_unfinished =
        change.missing_job.is_some() || marks.any(|it| it.is_open && it.planned_at <= change.at);
    if command.id.is_none() || !is_unfinished {
        supersede_last_change(step, &command.job);
    } else if is_continued(step, command, change) {
        for record in tables.application_of(&command.job) {
            edit_application(step, record.key(), take_over);
        }
    } else if record.current().kind() == JobKind::Batch {
        // Taking over a batch job's change only prevents rollbacks, so any later deploy may do so.
        edit_application(step, &command.job, take_over);
    } else {
        supersede_last_change(step, &command.job);
    }
}

/// Whether a deploy continues the earlier deploy that made `change`.
fn is_continued(step: &Step<'_>, command: &DeployCommand, change: &DeployedChange) -> bool {
    let tables = &step.tables;
    let mut is_recent = false;
    let mut has_rest = change.missing_job.is_some();
    for record in tables.application_of(&command.job) {
        let own = record.last_change().filter(|it| it.deploy == change.deploy);
        is_recent |=
            own.is_some_and(|it| step.now.wall.since(it.at) < timeouts::DEPLOY_CONTINUATION);
        has_rest |= record
            .pending_change()
            .is_some_and(|it| it.is_open && it.deploy == change.deploy);
    }
    // A deploy that changes more than the leftover jobs is a separate release. Its undo would roll back only a part of
    // the earlier deploy.
    let is_left_over = |job: &JobKey| match tables
        .stored_record(job)
        .filter(|it| it.application().is_some())
    {
        Some(other) => {
            let update = tables.updates().active_of(job);
            other.pending_change().is_some()
                && update.is_none_or(|it| it.status() == UpdateStatus::RollingBack)
        }
        None => change.missing_job.is_some(),
    };
    is_recent && has_rest && command.remaining.iter().all(is_left_over)
}

/// Whether a deploy, or the earlier deploy that it continues, has run one of its batch jobs.
pub(super) fn has_run_batch(tables: &Tables, command: &DeployCommand) -> bool {
    let passed = command
        .siblings
        .iter()
        .filter(|it| !command.remaining.contains(it));
    for record in passed.filter_map(|it| tables.stored_record(it)) {
        if let (Some(application), Some(change)) = (record.application(), record.last_change())
            && record.current().kind() == JobKind::Batch
        {
            // A concurrent deploy may have continued the same change, under its own ID.
            let is_continued = change.earlier.is_some()
                && !change.is_superseded
                && application.confirmed_at >= Some(change.at);
            if is_continued || change.deploy == command.id {
                return true;
            }
        }
    }
    false
}

/// Clears the pending changes of a failed deploy whose undo has left no mix of versions.
pub(super) fn clear_undone_changes(step: &mut Step<'_>, job: &JobKey) {
    let tables = step.tables.clone();
    let is_closed = |it: &&JobRecord| it.pending_change().is_some_and(|it| !it.is_open);
    let marked = Vec::from_iter(
        tables
            .application_of(job)
            .filter(is_closed)
            .map(JobRecord::key),
    );
    if marked.is_empty() {
        return;
    }
    let mixed = tables.mixed_applications();
    for job in marked {
        if !mixed.iter().any(|it| it.behind.contains(&job)) {
            mark_change_complete(step, job);
        }
    }
}

/// Ends the deploy of the application of `job`. After a failure, the pending changes stay recorded, because the undo
/// can fail too.
pub(super) fn end_deploy(step: &mut Step<'_>, job: &JobKey, has_failed: bool) {
    for record in step.tables.clone().application_of(job) {
        edit_application(step, record.key(), |it| {
            match &mut it.pending {
                Some(pending) if has_failed => pending.is_open = false,
                _ => it.pending = None,
            }
            if let Some(change) = &mut it.last_change {
                change.missing_job = None;
            }
        });
    }
}

/// Records a pending change for each job that a deploy has yet to change, including its current job unless that job is
/// done.
pub(super) fn mark_pending(step: &mut Step<'_>, command: &DeployCommand, application: &str) {
    let changes = step
        .tables
        .application_of(&command.job)
        .filter_map(JobRecord::last_change);
    let own = changes
        .filter(|it| it.missing_job.is_some() || command.id.is_some() && it.deploy == command.id);
    let start = own.map(|it| it.at).min().unwrap_or(step.now.wall);
    // A deploy confirms its unchanged jobs before its first change. Those confirmations must still find the pending
    // changes of the previous deploy.
    for job in command
        .remaining
        .iter()
        .filter(|_| command.change.is_some())
    {
        edit_application(step, job, |it| {
            if it.name == application {
                it.pending = Some(PendingChange {
                    deploy: command.id.clone(),
                    is_open: true,
                    planned_at: it.pending.as_ref().map_or(start, |it| it.planned_at),
                });
            }
        });
    }
    for record in step.tables.clone().application_of(&command.job) {
        // The job that the deploy had yet to create exists now, or was removed from the job file.
        if let Some(awaited) = record.last_change().and_then(|it| it.missing_job.as_ref())
            && (*awaited == command.job
                || *record.key() == command.job && !command.siblings.contains(awaited))
        {
            edit_application(step, record.key(), |it| {
                it.last_change
                    .iter_mut()
                    .for_each(|it| it.missing_job = None)
            });
        }
    }
    if !step.tables.is_changing(&command.job) {
        mark_change_complete(step, &command.job);
    }
}

/// Records the removal of a job in its application's last change, so that a revert of that change can report the job.
pub(super) fn handle_job_removal(step: &mut Step<'_>, job: &JobKey) {
    let tables = step.tables.clone();
    let others = tables.application_of(job).filter(|it| it.key() != job);
    if let Some(last) = others.max_by_key(|it| it.last_change().map(|it| it.at)) {
        edit_application(step, last.key(), |it| {
            if let Some(change) = it.last_change.as_mut().filter(|it| it.earlier.is_some()) {
                change.removed_since.insert(job.clone());
            }
        });
    }
}

/// Records that the last change requested for a job is complete.
pub(super) fn mark_change_complete(step: &mut Step<'_>, job: &JobKey) {
    edit_application(step, job, |it| it.pending = None);
}

/// Prevents a failure of a job's last deploy from undoing what `command` does to that job.
pub(super) fn handle_job_command(step: &mut Step<'_>, command: &Command) {
    let job = match command {
        Command::AddInstances { job, .. } | Command::DescheduleCronJob { job, .. } => job,
        Command::KillTasks { job, .. } if step.tables.cron_job(job).is_none() => job,
        Command::CreateJob { job, .. } | Command::ScheduleCronJob { job, .. } => &job.key,
        Command::Job(command) if command.action != JobAction::Restart => &command.job,
        Command::Update(UpdateCommand::Start { request, .. }) => &request.config.job,
        _ => return,
    };
    supersede_last_change(step, job);
}

/// Prevents a failed deploy from undoing the job's last change. A change without an earlier state cannot be undone
/// anyway.
pub(super) fn supersede_last_change(step: &mut Step<'_>, job: &JobKey) {
    edit_application(step, job, |it| {
        if let Some(change) = &mut it.last_change {
            change.is_superseded = change.earlier.is_some();
        }
    });
}
