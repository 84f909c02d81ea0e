//! Job updates: the order of the instances, the steps of each, and the end of the whole.
//!
//! [`status`] is the table of an update's states, [`instance`] the table of what one instance needs,
//! [`strategy`] says which instances are next, and [`Updater`] puts them together for one direction.
//!
//! An [`Updater`] lives in memory only. A new one, after a pause or a change of leader, takes all instances as idle.
//! It passes over those that are as they should be. As the order of instances is always the same, those that were
//! under way come before any that was not touched. So no more of them are down than the strategy allows, however
//! often leaders change. What must survive follows from events and from the history of tasks: which instances failed
//! and how often, and which were touched since an automatic pause.
//!
//! Four departures from upstream. On the way back, instances that do not run come first, so that none
//! of the others is taken down too many. A task that ended because it was asked to, by a drain, a
//! preemption or the update itself before it turned back, is no failure. Failures count across changes of
//! leader. And an update whose pulses stop is blocked when the time is over, not only when something
//! happens to it next.

mod config_match;
mod diff;
mod instance;
mod settings;
mod status;
mod strategy;
#[cfg(test)]
mod tests;
mod updater;

pub use config_match::{by_description, is_same_config};
pub use diff::{Diff, diff, group};
pub use instance::NextStep;
#[cfg(test)]
pub(crate) use instance::need;
pub use settings::{check_metadata, check_settings, irrelevant};
pub use status::{awaiting, can_go, failed, paused, resumed};
#[cfg(test)]
pub(crate) use strategy::next_group;
pub use updater::{Direction, InstanceAction, Turn, TurnOutcome, UpdateHistory, Updater};
