//! The retention of terminal tasks. Reading a task's output takes both its record in the scheduler and its sandbox on
//! the host, so both follow these rules.

use std::collections::BTreeSet;
use std::time::Duration;

/// Default retention period.
pub const RETENTION: Duration = Duration::from_secs(7 * 86_400);
/// Default number of records per job.
pub const TASKS_PER_JOB: usize = 100;

/// How a task terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Succeeded,
    /// Routine in an update, but also the end of a cron run that hangs.
    Killed,
    Failed,
}

/// Takes tasks with their instances and outcomes, oldest first. Returns them with their priorities, in the order in
/// which to evict them.
///
/// The last task of an instance outlives the earlier ones. Otherwise an old failure would appear to be its result.
pub fn eviction_order<T, I: Ord>(tasks: Vec<(T, I, Outcome)>) -> Vec<(u8, T)> {
    let mut instances = BTreeSet::new();
    let mut order = Vec::with_capacity(tasks.len());
    for (task, instance, outcome) in tasks.into_iter().rev() {
        let is_last = instances.insert(instance);
        let priority = match (outcome, is_last) {
            (Outcome::Succeeded, false) => 0,
            (Outcome::Killed, false) => 1,
            (Outcome::Failed, false) | (Outcome::Succeeded | Outcome::Killed, true) => 2,
            (Outcome::Failed, true) => 3,
        };
        order.push((priority, task));
    }
    order.reverse();
    order.sort_by_key(|(priority, _)| *priority);
    order
}
