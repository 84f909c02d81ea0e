//! Timeouts, intervals and delays.

use std::time::Duration;

// Runtime

pub(crate) const THREAD_IDLE: Duration = Duration::from_secs(12);
/// The period in which wakes are counted to decide whether the thread is busy.
pub(crate) const ACTIVITY_WINDOW: Duration = Duration::from_millis(250);

// Servers

/// Delay after a failed accept, usually caused by running out of file descriptors.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// How long a new connection may be idle before it can be evicted, since its peer may be busy. A flood from one address
/// delays other peers by this much for every `pending_per_address` connections in the accept queue, which is far below
/// their timeout.
pub(crate) const EVICTION_GRACE: Duration = Duration::from_millis(25);
pub(crate) const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which a waiting request repeats its demand to the holders of reservations.
pub(crate) const BUDGET_DEMAND_INTERVAL: Duration = Duration::from_millis(250);

// Keys and certificates

pub(crate) const KEY_RENEWAL: Duration = Duration::from_secs(5);
/// Interval between checks of the files.
pub(crate) const CERTIFICATE_RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// How long before expiry a warning is logged.
pub(crate) const CERTIFICATE_RENEWAL_DUE: Duration = Duration::from_secs(7 * 24 * 3600);
