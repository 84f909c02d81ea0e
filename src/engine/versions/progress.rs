//! Records how far a deploy has come, and what each job had before it.

use super::application::edit;
use crate::command::{Command, DeployCommand, JobAction, UpdateCommand};
use crate::step::Step;
use crate::timeouts;
use aurora_model::{InstanceRange, JobKey};
use aurora_storage::{
    DeployedChange, EarlierState, JobKind, JobRecord, JobState, PendingChange, Tables,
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
    }
}

/// Whether a deploy that finds a job unchanged continues the unfinished one that has made its last `change`.
pub(super) fn is_continued(step: &Step<'_>, record: &JobRecord, change: &DeployedChange) -> bool {
    let is_recent = step.now.wall.since(change.at) < timeouts::DEPLOY_CONTINUATION;
    if change.is_superseded
        || change.earlier.is_none()
        || !is_recent && record.current().kind() != JobKind::Batch
    {
        return false;
    }
    let mut marks = step
        .tables
        .application_of(record.key())
        .filter_map(JobRecord::pending_change);
    change.missing_job.is_some() || marks.any(|it| it.is_open && it.planned_at <= change.at)
}

/// Clears the marks of a failed deploy whose undo has left no mix of versions.
pub(super) fn forget_undone(step: &mut Step<'_>, job: &JobKey) {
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
            complete(step, job);
        }
    }
}

/// Ends the deploy of the application of `job`. After a failure, the marks remain, because the undo can fail too.
pub(super) fn end(step: &mut Step<'_>, job: &JobKey, has_failed: bool) {
    for record in step.tables.clone().application_of(job) {
        edit(step, record.key(), |it| {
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

/// Marks the jobs that a deploy has yet to change, and its own job unless that is done.
pub(super) fn mark_pending(step: &mut Step<'_>, command: &DeployCommand, application: &str) {
    let changes = step
        .tables
        .application_of(&command.job)
        .filter_map(JobRecord::last_change);
    let own = changes
        .filter(|it| it.missing_job.is_some() || command.id.is_some() && it.deploy == command.id);
    let start = own.map(|it| it.at).min().unwrap_or(step.now.wall);
    for job in &command.remaining {
        edit(step, job, |it| {
            if it.name == application {
                it.pending = Some(PendingChange {
                    is_open: true,
                    planned_at: it.pending.as_ref().map_or(start, |it| it.planned_at),
                });
            }
        });
    }
    for record in step.tables.clone().application_of(&command.job) {
        // The awaited job exists now, or has left the file.
        if let Some(awaited) = record.last_change().and_then(|it| it.missing_job.as_ref())
            && (*awaited == command.job
                || *record.key() == command.job && !command.siblings.contains(awaited))
        {
            edit(step, record.key(), |it| {
                it.last_change
                    .iter_mut()
                    .for_each(|it| it.missing_job = None)
            });
        }
    }
    if !step.tables.is_changing(&command.job) {
        complete(step, &command.job);
    }
}

/// Records that a job has what was last requested for it.
pub(super) fn complete(step: &mut Step<'_>, job: &JobKey) {
    edit(step, job, |it| it.pending = None);
}

/// Keeps the failure of a job's last deploy from undoing what `command` does to that job.
pub(super) fn follow_command(step: &mut Step<'_>, command: &Command) {
    let job = match command {
        Command::AddInstances { job, .. } | Command::DescheduleCronJob { job, .. } => job,
        Command::KillTasks { job, .. } if step.tables.cron_job(job).is_none() => job,
        Command::CreateJob { job, .. } | Command::ScheduleCronJob { job, .. } => &job.key,
        Command::Job(command) if command.action != JobAction::Restart => &command.job,
        Command::Update(UpdateCommand::Start { request, .. }) => &request.config.job,
        _ => return,
    };
    supersede(step, job);
}

pub(super) fn supersede(step: &mut Step<'_>, job: &JobKey) {
    edit(step, job, |it| {
        if let Some(change) = &mut it.last_change {
            change.supersede();
        }
    });
}
