//! A new update takes over from one with `switch` that has not passed its watch.
//!
//! It inherits the initial state, so that a rollback returns to the last version that did pass. The standbys of that
//! version keep running.

use super::super::step::Step;
use super::{next_event, store_event, versions};
use crate::command::UpdateRequest;
use aurora_model::{InstanceRange, JobUpdate, UpdateStatus};
use aurora_policy::update::{Diff, InjectedBug, is_same_config};
use aurora_storage::{Tables, UpdateRecord};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the active update that `request` ends, if any.
pub fn replaced_update(tables: &Tables, request: &UpdateRequest) -> Option<Arc<UpdateRecord>> {
    let job = &request.config.job;
    let active = tables.updates().active_of(job)?;
    if !active.is_replaceable() {
        return None;
    }
    // An update of selected instances or hosts would leave the others on a version that nothing watches.
    if !request.settings.only.is_empty() || request.config.runtime.is_per_host {
        return None;
    }
    let target = match &active.update().desired {
        Some(desired) => Some(&desired.config),
        // The active update only removes instances, and keeps the first ones as they are.
        None => tables
            .active_tasks_of_job(job)
            .next()
            .map(|task| &task.config),
    };
    let is_repeat = target.is_none_or(|config| is_same_config(config, &request.config))
        && tables.instances_after_update(job, true) == (0..request.instance_count).collect();
    // A client that repeats its request, for example after a lost reply, must find its own update still active.
    if is_repeat {
        return None;
    }
    Some(Arc::clone(active))
}

/// Ends `previous`, and leaves its tasks to the update to `count` instances that follows in this step with `diff`.
pub(super) fn take_over(
    step: &mut Step<'_>,
    previous: &UpdateRecord,
    diff: &mut Diff,
    count: u32,
    user: &str,
) {
    debug_assert!(
        previous.is_replaceable(),
        "only a switch that rolls forward is taken over"
    );
    let (key, message) = (previous.key(), "A newer update has taken over.");
    let has_passed = is_served_revert(&step.tables, previous);
    let status = if has_passed {
        UpdateStatus::RolledForward
    } else {
        UpdateStatus::Aborted
    };
    let event = next_event(step, key, status, Some(user), Some(message));
    store_event(step, key, event);
    versions::follow_update(step, key, status);
    if has_passed {
        return;
    }
    inherit(diff, previous.update(), count);
    if !previous.update().initial.is_empty() {
        versions::discard_update(step, key);
    }
}

/// Whether an update is a revert to a good version that already serves. If the next update fails, it must return to
/// that version, and not to the one that the user reverted.
fn is_served_revert(tables: &Tables, update: &UpdateRecord) -> bool {
    let Some(record) = tables.stored_record(&update.key().job) else {
        return false;
    };
    let target = record.version(record.current().reverts_to);
    tables.is_serving(update) && target.is_some_and(|version| version.is_good)
}

/// Extends the `diff` of an update to `count` instances by those that `previous` changes, with their initial state.
fn inherit(diff: &mut Diff, previous: &JobUpdate, count: u32) {
    if InjectedBug::ForgetWayBack.is_on() {
        return;
    }
    let mut added: BTreeSet<_> = diff
        .add
        .iter()
        .flat_map(|range| range.instances())
        .collect();
    for group in &previous.initial {
        for instance in group.instances() {
            added.remove(&instance);
            let changes = if instance < count {
                &mut diff.update
            } else {
                &mut diff.remove
            };
            changes.insert(instance, Arc::clone(&group.config));
        }
    }
    let new = previous.desired.iter().flat_map(|group| group.instances());
    for instance in new.filter(|id| previous.initial_config(*id).is_none()) {
        match previous.initial.first() {
            // `previous` only added instances, so there is no earlier version, and a rollback keeps what runs now.
            None if instance >= count || diff.update.contains_key(&instance) => {}
            // `previous` added the instance and this update removes it. A rollback gives it the version that passed.
            Some(earlier) if instance >= count => {
                if let Some(config) = diff.remove.get_mut(&instance) {
                    config.clone_from(&earlier.config);
                }
            }
            // Both updates want the added instance, so a rollback removes it.
            Some(_) | None => {
                diff.update.remove(&instance);
                added.insert(instance);
            }
        }
    }
    diff.add = InstanceRange::of(added);
}
