//! Job updates: instance ordering, per-instance steps and the overall outcome.
//!
//! [`status`] defines the update state machine, [`instance`] the next step of one instance, and [`strategy`] which
//! instances come next. [`Updater`] combines them for one direction.
//!
//! An [`Updater`] exists only in memory. A new one, created after a pause or a failover, treats all instances as idle
//! and skips those that are already in their desired state. Because the instance order is deterministic, instances that
//! were in progress come before untouched ones, so the strategy's limit on unavailable instances holds across any
//! number of failovers. Durable state is derived from events and task history: which instances failed and how often,
//! and which were touched since an automatic pause.
//!
//! There are four differences from upstream. A rollback starts with the instances that are not running, so that it does
//! not take down too many. A task that was stopped on request (by a drain, a preemption, or the update itself before
//! the rollback) does not count as a failure. Failure counts survive failovers. And an update is blocked as soon as its
//! pulse timeout expires, not at its next event.
//!
//! A guarded update adds these rules:
//!
//! - Instances that are down go first, and count against the batch size, whether the update changes them or not.
//! - Instances that are new or down at the start begin together.
//! - An instance is done only while it is ready, and its failures count until the update ends.
//! - A task that is lost with its host is no failure.
//! - Every wait has a deadline, except for pulses and SLA policies.
//! - Even a failed update replaces every task that it has stopped.
//! - A rollback skips unchanged instances, and does not wait for a host.
//!
//! Its order depends on the state of the job, so a new updater restores the instances in progress from the events.
//!
//! An update with `switch` is guarded. Its batch size limits the replacements that run beside old tasks, and at most
//! one serving instance stops without one. It also fails if the new version fails its requests.

mod config_match;
pub mod consequences;
mod diff;
mod injected_bug;
mod instance;
mod overlap;
mod settings;
mod status;
mod strategy;
#[cfg(test)]
mod tests;
mod traffic;
mod updater;
mod view;

pub use config_match::{group_by_config, is_same_config};
pub use diff::{Diff, diff, group};
pub use injected_bug::InjectedBug;
pub use instance::NextStep;
#[cfg(test)]
pub(crate) use instance::next_step;
pub use overlap::{
    OverlapConflict, exclusive_resource, first_batch, interrupts_service, largest_batch,
    overlap_conflict,
};
pub use settings::{check_metadata, check_settings, irrelevant_instances};
pub use status::{awaiting, can_transition, failed, paused, resumed};
#[cfg(test)]
pub(crate) use strategy::free_slots;
pub use traffic::{Evidence, Verdict, has_lost_page};
pub use updater::{
    Direction, InstanceAction, LOSSES_TOLERATED, Turn, TurnOutcome, UpdateHistory, Updater,
};
pub use view::{Availability, JobView, RECONNECT_GRACE};
