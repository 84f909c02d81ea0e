//! The timeouts, intervals and delays of this crate.

use std::time::Duration;

// Clocks and cron

/// The largest difference that does not count as a jump. Allows for clock adjustments and skew between hosts.
pub const JUMP_TOLERANCE: Duration = Duration::from_secs(10);
/// A run that is at most this late is on time, regardless of the catch-up window.
pub const ON_TIME: Duration = Duration::from_secs(10);
/// A backward clock step of at least this size always reruns the repeated instants.
pub(crate) const CRON_RERUN_THRESHOLD: Duration = Duration::from_secs(600);

// Drains

/// A task that is pending for this long fits no host, so the job's other instances cannot move either.
pub(crate) const DRAIN_PLACEMENT: Duration = Duration::from_secs(5);
/// The longest wait for a replacement to run. A job that cannot start must not block maintenance.
pub(crate) const DRAIN_REPLACEMENT: Duration = Duration::from_secs(180);

// Updates and builds

/// Time for which a task must fit no host. Covers the lag of the agents' user lookups.
pub(crate) const UNPLACEABLE_GRACE: Duration = Duration::from_secs(3);
/// Time within which an agent is expected to reconnect after a disconnect or failover.
pub const RECONNECT_GRACE: Duration = Duration::from_secs(30);
/// For this long a disconnected host keeps its part in a build. Agents reconnect whenever their offer changes.
pub const BUILD_HOST_GRACE: Duration = Duration::from_secs(5);
