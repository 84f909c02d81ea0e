//! Stores the alerts of the health monitor.

use crate::command::AlertChanges;
use crate::step::Step;
use aurora_storage::{Op, Reply, Tables};
use std::sync::Arc;

pub(crate) fn store(step: &mut Step<'_>, changes: &AlertChanges) -> Result<(), Reply> {
    // Another leader may have changed the alerts since the monitor read them.
    if changes.term != step.tables.term() {
        return Err(Reply::invalid("The alerts belong to an earlier term."));
    }
    for (kind, subject) in changes.removed.iter().cloned() {
        step.apply(Op::RemoveAlert { kind, subject });
    }
    for alert in &changes.changed {
        step.apply(Op::SetAlert(Arc::clone(alert)));
    }
    Ok(())
}

/// Replaces a backup's alerts with the current ones, which match what the receivers were sent.
pub(crate) fn restore<'a>(backup: &'a Tables, head: &'a Tables) -> impl Iterator<Item = Op> + 'a {
    let outdated = backup.alerts().map(|alert| alert.problem.key());
    let removals = outdated.map(|(kind, subject)| Op::RemoveAlert { kind, subject });
    removals.chain(head.alerts().cloned().map(Op::SetAlert))
}
