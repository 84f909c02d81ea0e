//! Collision handling for a run that is due while the previous one may still be active.

use aurora_model::CronCollisionPolicy;

/// The action to take for a run that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    /// Skip the run and let the current one continue.
    Cancel,
    /// Kill the current run, and create the new tasks once it has terminated.
    KillFirst,
    /// Skip the run, because an earlier one is still waiting to start.
    Overtake,
    /// Skip the run, because runs must not overlap.
    RejectOverlap,
    /// Create the run's tasks.
    Start,
}

/// Decides how to handle a run that is due.
///
/// `waits` is whether an earlier run is waiting for its predecessor to terminate. `active` is whether the job has
/// active tasks.
pub fn collide(policy: CronCollisionPolicy, waits: bool, active: bool) -> Verdict {
    match policy {
        _ if waits => Verdict::Overtake,
        _ if !active => Verdict::Start,
        CronCollisionPolicy::CancelNew => Verdict::Cancel,
        CronCollisionPolicy::KillExisting => Verdict::KillFirst,
        // Only jobs from old logs have this policy.
        CronCollisionPolicy::RunOverlap => Verdict::RejectOverlap,
    }
}
