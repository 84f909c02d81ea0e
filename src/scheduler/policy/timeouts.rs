//! The timeouts, intervals and delays of this crate.

use std::time::Duration;

// Clocks and cron

/// The largest difference that does not count as a jump. Allows for clock adjustments and skew between hosts.
pub const JUMP_TOLERANCE: Duration = Duration::from_secs(10);
/// A run that is at most this late is on time, regardless of the catch-up window.
pub const ON_TIME: Duration = Duration::from_secs(10);
/// A backward clock step of at least this size always reruns the repeated instants.
pub(crate) const CRON_RERUN_THRESHOLD: Duration = Duration::from_secs(600);
/// The delay before each further attempt of a backup. Together they outlast an outage of an hour.
pub(crate) const BACKUP_RETRY_DELAYS: [Duration; 5] = [
    Duration::from_secs(15),
    Duration::from_secs(60),
    Duration::from_secs(240),
    Duration::from_secs(900),
    Duration::from_secs(3_600),
];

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

// Requests

/// How long a new version gets for its first success. The first request may load the application, or fill a cache.
pub(crate) const FIRST_SUCCESS_WAIT: Duration = Duration::from_secs(20);
/// Maximum length of the watch period while no request has succeeded and visitors are still waiting.
pub(crate) const FIRST_RESPONSE_WAIT: Duration = Duration::from_secs(120);
/// The requests to a service are judged in periods of this length. A busy host reports about as often.
pub(crate) const REQUESTS_PERIOD: Duration = Duration::from_secs(10);
/// Failures become a problem once they have gone on for this long. A burst is shorter.
pub(crate) const FAILURES_SPAN_MIN: Duration = Duration::from_secs(30);
