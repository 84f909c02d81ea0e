//! Decides where pending tasks run, and tracks the capacity that they use or reserve.

pub(crate) mod attempts;
pub(crate) mod capacity;
pub(crate) mod failed_hosts;
pub(crate) mod fixed_ports;
pub(crate) mod holds;
pub(crate) mod launches;
pub(crate) mod limit_counts;
pub(crate) mod memory;
pub(crate) mod pending;
pub(crate) mod preempt;
pub(crate) mod reservations;
pub(crate) mod revocable;
pub(crate) mod room;
pub(crate) mod spread;
