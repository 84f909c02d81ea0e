//! Timeouts, intervals and delays.

use std::time::Duration;

// Scheduler

/// Grace period for in-flight requests at shutdown.
pub(super) const HTTP_DRAIN: Duration = Duration::from_secs(5);
/// Minimum interval between updates of the log's metrics.
pub(super) const LOG_METRICS_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a leader before the first warning, and interval between warnings.
pub(super) const NO_LEADER_WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between leadership checks while the registry is closed.
pub(super) const DISCOVERY_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Effectively no timeout, since changes wake the loop.
pub(super) const DISCOVERY_IDLE: Duration = Duration::from_secs(86_400);

// Health evaluation

/// Interval between evaluations while there are no problems, and while there are.
pub(super) const HEALTH_IDLE_INTERVAL: Duration = Duration::from_secs(5);
pub(super) const HEALTH_BUSY_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const HEALTH_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// Timeout for log reads and writes, which never complete without a quorum.
pub(super) const HEALTH_LOG_ACCESS: Duration = Duration::from_secs(5);

// Cluster backups

/// Minimum interval between checks for requests and new keys.
pub(super) const BACKUP_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between checks for other changes, and between retries.
pub(super) const BACKUP_PAUSE: Duration = Duration::from_secs(60);
pub(super) const BACKUP_PAUSE_MAX: Duration = Duration::from_secs(900);
/// How long a scheduled backup waits for running deploys.
pub(super) const BACKUP_DEPLOY_WAIT: Duration = Duration::from_secs(900);

// ZooKeeper

/// Delay after the registration's thread could not be started.
pub(super) const ADVERTISE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Two entries can coexist for a moment during a failover.
pub(super) const LEADER_CONFLICT_GRACE: Duration = Duration::from_secs(2);
pub(super) const LEADER_CONFLICT_REMINDER_INTERVAL: Duration = Duration::from_secs(300);
/// Interval between repeats of an unchanged waiting message.
pub(super) const PEER_WAIT_REMINDER_INTERVAL: Duration = Duration::from_secs(60);
/// Keeps short-lived states out of the log.
pub(super) const PEER_WAIT_LOG_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Interval at which systemd's watchdog is fed while waiting.
pub(super) const PEER_WAIT_WATCHDOG_INTERVAL: Duration = Duration::from_secs(1);

// Joining

pub(super) const JOIN_CONNECT: Duration = Duration::from_secs(4);
pub(super) const JOIN_RESPONSE: Duration = Duration::from_secs(20);
/// How long a request is retried during an election.
pub(super) const JOIN_RETRY_PERIOD: Duration = Duration::from_secs(20);
pub(super) const JOIN_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum lifetime of a connection.
pub(super) const JOIN_CONNECTION_LIFETIME: Duration = Duration::from_secs(30);
/// Timeout for a local scheduler that has locked its log but is not responding yet.
pub(super) const SCHEDULER_START: Duration = Duration::from_secs(5);
/// Interval between checks of that scheduler.
pub(super) const SCHEDULER_START_POLL_INTERVAL: Duration = Duration::from_millis(100);
pub(super) const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Minimum interval between progress messages.
pub(super) const JOIN_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a promotion that is due. A learner is healthy too.
pub(super) const VOTER_PROMOTION: Duration = Duration::from_secs(10);

// Reports to systemd

/// Interval between status checks, unless the watchdog needs a shorter one.
pub(super) const STATUS_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between status checks on the leader.
pub(super) const LEADER_STATUS_INTERVAL: Duration = Duration::from_secs(2);
/// With a watchdog timeout below this, an idle loop does not iterate often enough.
pub(super) const SHORT_WATCHDOG: Duration = Duration::from_secs(20);
/// Amount by which the startup timeout is extended whenever there is progress.
pub(super) const STARTUP_EXTENSION: Duration = Duration::from_secs(60);
/// Time without a leader after which startup counts as complete, since the other schedulers may be started later.
pub(super) const LEADERLESS_STARTUP: Duration = Duration::from_secs(10);

// Logging

/// Write timeout for a stalled stderr, in milliseconds.
pub(super) const STDERR_STALL_MS: u16 = 1000;
/// Interval between checks for queued lines before an exit.
pub(super) const STDERR_FLUSH_INTERVAL: Duration = Duration::from_millis(10);
/// Time for the last line to pass through the pipe.
pub(super) const STDERR_FLUSH_GRACE: Duration = Duration::from_millis(20);

// Local commands

pub(super) const QUICKSTART_STEP: Duration = Duration::from_millis(50);
/// Timeout for each step of a request to a local daemon.
pub(super) const LOCAL_PROBE: Duration = Duration::from_secs(1);
pub(super) const THERMOS_POLL_INTERVAL: Duration = Duration::from_millis(50);

const _: () = assert!(BACKUP_PAUSE.as_millis() < BACKUP_PAUSE_MAX.as_millis());
const _: () = assert!(JOIN_RESPONSE.as_millis() < JOIN_CONNECTION_LIFETIME.as_millis());
