//! Rolls one job back to its exact state before a failed deploy: version, secret values, instances and state.

use super::{apply, control, failures, record_update, set_current, set_state};
use crate::command::{UpdateChange, UpdateCommand};
use crate::jobs::{cron_runs, file_times, secrets};
use crate::step::{Reason, Step};
use crate::updates;
use aurora_model::Cause;
use aurora_policy::update::InjectedBug;
use aurora_storage::{
    EarlierState, JobKind, JobRecord, JobState, JobVersion, Reply, VersionOp, VersionOutcome,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Starts to undo the last change of a job. `cause` is recorded in the history of updates.
pub(super) fn restore(
    step: &mut Step<'_>,
    record: &JobRecord,
    earlier: &EarlierState,
    cause: &str,
    user: &str,
) -> Result<(), Reply> {
    let job = record.key();
    let is_forgotten = InjectedBug::RemoveIdleJobs.is_on() && earlier.state != JobState::Active;
    // The version that a deploy replaces is never evicted before the next change.
    let Some(target) = record.earlier_version().filter(|_| !is_forgotten) else {
        control::remove(step, record, user)?;
        discard_current_version(step, record);
        return Ok(());
    };
    let mut target = JobVersion::clone(target);
    if target.job.instance_count != earlier.count {
        target.job.instance_count = earlier.count;
        apply(step, VersionOp::Put(Arc::new(target.clone())));
    }
    if earlier.state != JobState::Active {
        control::stop(step, record, user)?;
        set_state(step, job, earlier.state.clone());
    } else if target.kind() == JobKind::Cron {
        secrets::check_deployed_values(step, &target.job.task)?;
        cron_runs::schedule(step, &target.job, true)?;
    } else {
        secrets::check_deployed_values(step, &target.job.task)?;
        return restore_service(step, record, earlier, &target, cause, user);
    }
    if record.current().number != target.number {
        discard_current_version(step, record);
    }
    set_current(step, job, target.number);
    Ok(())
}

/// Prevents a later revert from selecting the version of the failed deploy.
fn discard_current_version(step: &mut Step<'_>, record: &JobRecord) {
    let mut version = JobVersion::clone(record.current());
    version.outcome = VersionOutcome::RolledBack;
    failures::set_good(step, version, false);
}

fn restore_service(
    step: &mut Step<'_>,
    record: &JobRecord,
    earlier: &EarlierState,
    target: &JobVersion,
    cause: &str,
    user: &str,
) -> Result<(), Reply> {
    let job = record.key();
    let own = record.last_change().and_then(|it| it.update.as_ref());
    if let Some(update) = step.tables.updates().active_of(job)
        && own == Some(&update.key().id)
        && !earlier.was_updating
    {
        let rollback = UpdateCommand::Change {
            key: update.key().clone(),
            change: UpdateChange::Rollback,
            message: Some(cause.to_owned()),
            user: user.to_owned(),
        };
        return updates::run(step, &rollback).map(drop);
    }
    control::check_replaceable(step, job)?;
    let instances = BTreeSet::from_iter(earlier.instances.iter().flat_map(|it| it.instances()));
    let mut config = Arc::clone(&target.job.task);
    file_times::assign(step, &mut config);
    let settings = control::revert_settings(&step.tables, record, target);
    // An update can remove only the highest instances, and the deploy may have filled a gap.
    if instances
        .last()
        .is_some_and(|last| *last as usize >= instances.len())
        && !config.runtime.is_per_host
    {
        let surplus = &step.tables.active_instances(job) - &instances;
        control::kill_instances(
            step,
            job,
            surplus.into_iter(),
            &Reason::new(Cause::Kill, cause).by(user),
        );
    }
    let message = format!("Revert to version {}: {cause}", target.number);
    if let Some(update) =
        control::start_update_to(step, &config, &instances, settings, message, user)?
    {
        record_update(step, &update, earlier.count, target.number);
        // Mark the undone version as bad. If this update fails, that version becomes current and good again.
        let undone = record.current();
        if undone.is_good && undone.number != target.number {
            failures::set_good(step, JobVersion::clone(undone), false);
        }
    }
    Ok(())
}
