//! Data directories, which pin an instance to the host that stores them.
//!
//! The step that first assigns a task also stores the pin, with its directories marked
//! [unconfirmed](DataState::Unconfirmed). Only the agent's reports for that task resolve this state, never a timeout:
//! either the task created the directories, and they must exist from then on, or it never will, and they are dropped.
//!
//! A directory that is being removed blocks the tasks that declare it until the agent confirms the removal. Orders to
//! one agent are delivered in sequence, so a deletion cannot affect newer data.
//!
//! The scheduler cannot know when a lost task has actually exited. The agent therefore makes each task wait for the
//! previous user of its directories.

pub(crate) mod backups;
mod commands;
pub(crate) mod incoming;
pub(crate) mod moves;
mod placement;
mod reports;
pub(crate) mod rounds;
pub(crate) mod seed;
pub(crate) mod survey;

pub(crate) use commands::{check_one_per_host, forget_unrestorable, move_pins, run};
pub use placement::{awaits_shared, check_shared};
pub(crate) use placement::{
    claims, existing, issue, matches_pin, needs_creation, pin, pinned_among, pinned_host,
};
pub(crate) use reports::{agent_up, handle_report};

use crate::step::Step;
use aurora_policy::update::InjectedBug;
use aurora_storage::{DataPin, DataState, JobRecord, Op, Tables};
use std::sync::Arc;

/// Stores a pin if it has changed, or removes it if it has no directory left.
fn store(step: &mut Step<'_>, mut pin: DataPin) {
    pin.claims
        .retain(|name, _| pin.directories.contains_key(name));
    debug_assert!(
        pin.claims.values().all(|it| it.confirmed <= it.issued),
        "the next launch must get a generation above the confirmed one"
    );
    let stored = step.tables.data().get(&pin.job, pin.instance);
    if pin.directories.is_empty() {
        let DataPin { job, instance, .. } = pin;
        step.apply(Op::RemoveDataPin { job, instance });
    } else if stored.is_none_or(|stored| **stored != pin) {
        step.apply(Op::SetDataPin(Arc::new(pin)));
    }
}

/// Records the application of a job that is being removed, so that no other application adopts the job's data.
pub(crate) fn handle_job_removal(step: &mut Step<'_>, record: &JobRecord) {
    if let Some(application) = record.application() {
        for pin in step.tables.clone().data().of_job(record.key()) {
            let mut pin = DataPin::clone(pin);
            pin.former_application = application.is_explicit.then(|| application.name.clone());
            store(step, pin);
        }
    }
}

/// Whether a pin identifies the current copy. If the data has moved since a backup, the backup's pin would start the
/// job on the copy that was left behind.
fn survives_restore(pin: &DataPin) -> bool {
    if InjectedBug::RestoreOldPins.is_on() {
        return false;
    }
    pin.claims
        .values()
        .any(|claim| claim.confirmed > 0 || claim.is_accepted)
}

/// Marks all directories of a backup as existing. Since the backup, an unconfirmed one may have been created, and
/// a removed one created again.
///
/// A restore does not change the disks, so what `head` knows about their generations stays.
pub(crate) fn restore<'a>(backup: &'a Tables, head: &'a Tables) -> impl Iterator<Item = Op> + 'a {
    let newer = head.data().iter().filter(|pin| survives_restore(pin));
    // ORDER: if both have a pin for an instance, the one from `head` is applied last and wins.
    let pins = backup.data().iter().chain(newer);
    pins.map(|pin| {
        let mut pin = DataPin::clone(pin);
        for state in pin.directories.values_mut() {
            *state = DataState::Exists;
        }
        Op::SetDataPin(Arc::new(pin))
    })
}
