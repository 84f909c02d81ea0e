//! Timeouts, intervals and delays.

use std::time::Duration;

// Connections between replicas

/// Timeout for each of connecting, the handshake and the `Hello` exchange.
pub(crate) const PEER_CONNECT: Duration = Duration::from_secs(2);
/// Minimum and maximum backoff between attempts.
pub(crate) const PEER_RETRY_MIN: Duration = Duration::from_millis(20);
pub(crate) const PEER_RETRY_MAX: Duration = Duration::from_millis(500);
/// Delay before a peer below the feature level floor is dialed again.
pub(crate) const OUTDATED_PEER_RETRY: Duration = Duration::from_secs(10);
/// Minimum interval between log lines for failed attempts, or for the same kind of rejection.
pub(crate) const PEER_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between keepalives on an idle connection.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(100);
pub(crate) const PEER_WRITE: Duration = Duration::from_secs(10);
/// Minimum interval between heartbeats of the same round: a tenth of an idle leader's heartbeat interval.
pub(crate) const HEARTBEAT_GAP: Duration = Duration::from_millis(5);

// Control connections

/// Timeout for connecting and for the handshake.
pub(crate) const CONTROL_CONNECT: Duration = Duration::from_secs(5);
/// Timeout for idle connections.
pub(crate) const CONTROL_IDLE: Duration = Duration::from_secs(30);
/// Timeout of `control::reach`.
pub(crate) const REACH: Duration = Duration::from_secs(2);
/// Longer than the attempt of the other replica.
pub(crate) const SURVEY_REQUEST: Duration = REACH.saturating_mul(2);
pub(crate) const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

// Leadership

/// The interval at which connected peers are checked for a leader.
pub(crate) const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for a leadership transfer.
pub(crate) const HAND_OVER: Duration = Duration::from_secs(1);

// Membership

/// Interval between maintenance checks.
pub(crate) const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(100);
/// Check interval for a leader without connected peers or pending changes. Events still trigger an immediate check.
pub(crate) const IDLE_MAINTENANCE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval at which a pending change is resubmitted to the core.
pub(crate) const CHANGE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time that a change waits for a new replica to start and catch up.
pub(crate) const CHANGE: Duration = Duration::from_secs(60);
/// Maximum time that the removal of a voter waits for a learner to become ready to replace it.
pub(crate) const SUBSTITUTE: Duration = Duration::from_secs(2);
const _: () = assert!(CHANGE.as_millis() > SUBSTITUTE.as_millis());
/// Grace period for duplicate-replica rejections, since connections of this replica's previous process may linger.
pub(crate) const DUPLICATE_GRACE: Duration = Duration::from_secs(4);
/// Interval at which an unchanged waiting message is logged again.
pub(crate) const WAITING_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum time that a removal waits for the remaining voters to copy the owner's data.
pub(crate) const COPY: Duration = Duration::from_secs(20);
pub(crate) const COPY_RETRY_DELAY: Duration = Duration::from_millis(200);

// Admission of voters

pub(crate) const PROBE: Duration = Duration::from_secs(3);
/// Minimum and maximum interval between probes. The interval grows while nothing changes.
pub(crate) const PROBE_INTERVAL: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(3));
/// Maximum age of the probe that permits a promotion.
pub(crate) const PROBE_AGE_MAX: Duration = Duration::from_secs(1);
/// Time for which an obstacle must persist before it is logged.
pub(crate) const OBSTACLE_LOG_DELAY: Duration = Duration::from_secs(2);

// Disk

/// Maximum delay of deferred evidence while commits keep arriving.
pub(crate) const ATTEST_WITHIN: Duration = Duration::from_millis(10);
/// Delay of deferred evidence once the writer is idle.
pub(crate) const ATTEST_IDLE: Duration = Duration::from_millis(2);
/// Interval between disk usage reports. The query may block until a running commit completes, so only the writer makes
/// it.
pub(crate) const DISK_USAGE_INTERVAL: Duration = Duration::from_secs(1);
/// Polling interval while waiting for fjall's thread.
pub(crate) const FJALL_POLL_INTERVAL: Duration = Duration::from_millis(2);

// The command-line tool

/// Delay between attempts.
pub(crate) const TOOL_RETRY_DELAY: Duration = Duration::from_millis(300);
/// The default timeout of a change.
pub(crate) const TOOL_CHANGE: Duration = Duration::from_secs(120);
const _: () = assert!(TOOL_CHANGE.as_millis() > CHANGE.as_millis());
/// The default timeout of a status request.
pub(crate) const TOOL_STATUS: Duration = Duration::from_secs(10);
/// Time for which a failing check of file copies is retried, for example during an election.
pub(crate) const TOOL_COPIES_RETRY: Duration = Duration::from_secs(5);
/// Delay between attempts to transfer leadership.
pub(crate) const HAND_OVER_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Interval at which an uninitialized replica logs its status.
pub(crate) const EMPTY_NOTICE_INTERVAL: Duration = Duration::from_secs(5);
/// Matches the default of the scheduler's `-feature_level_delay`.
pub(crate) const FEATURE_LEVEL_DELAY: Duration = Duration::from_secs(12 * 3600);
/// Timeouts for starting the writer and for one append.
pub(crate) const BENCHMARK_START: Duration = Duration::from_secs(15);
pub(crate) const BENCHMARK_APPEND: Duration = Duration::from_secs(10);
