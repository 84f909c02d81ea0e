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
pub(crate) mod survey;

pub(crate) use commands::{check_one_per_host, move_pins, run};
pub use placement::{awaits_shared, check_shared};
pub(crate) use placement::{
    claims, existing, is_successor, issue, needs_creation, pin, pinned_among, pinned_host,
};
pub(crate) use reports::{agent_up, handle_report};

use crate::step::Step;
use aurora_domain::update::InjectedBug;
use aurora_storage::{DataPin, DataState, Op, Tables};
use std::sync::Arc;

/// Stores a pin if it has changed, or removes it if it has no directory left.
fn store(step: &mut Step<'_>, mut pin: DataPin) {
    pin.claims
        .retain(|name, _| pin.directories.contains_key(name));
    let stored = step.tables.data().get(&pin.job, pin.instance);
    if pin.directories.is_empty() {
        let DataPin { job, instance, .. } = pin;
        step.apply(Op::RemoveDataPin { job, instance });
    } else if stored.is_none_or(|stored| **stored != pin) {
        step.apply(Op::SetDataPin(Arc::new(pin)));
    }
}

/// Marks all directories of a backup as existing. Since the backup, an unconfirmed one may have been created, and
/// a removed one created again.
///
/// A restore does not change the disks, so what `head` knows about their generations stays.
pub(crate) fn restore<'a>(backup: &'a Tables, head: &'a Tables) -> impl Iterator<Item = Op> + 'a {
    let is_known = |pin: &&Arc<DataPin>| {
        let mut claims = pin.claims.values();
        claims.any(|it| it.confirmed > 0 || it.is_accepted) && !InjectedBug::RestoreOldPins.is_on()
    };
    // A later pin of the same instance replaces the backup's.
    let pins = backup
        .data()
        .iter()
        .chain(head.data().iter().filter(is_known));
    pins.map(|pin| {
        let mut pin = DataPin::clone(pin);
        for state in pin.directories.values_mut() {
            *state = DataState::Exists;
        }
        Op::SetDataPin(Arc::new(pin))
    })
}
