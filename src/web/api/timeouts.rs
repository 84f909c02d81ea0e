//! Timeouts, intervals and delays.

use aurora_base::backoff::Backoff;
use aurora_protocol::inspection::SEARCH_TIMEOUT;
use std::time::Duration;

// Calls

/// How long a large call waits for its turn.
pub(crate) const DECODE_TURN: Duration = Duration::from_secs(10);
/// Shorter than the timeout of a client.
pub(crate) const DATA_MOVE: Duration = Duration::from_secs(10);
pub(crate) const DATA_MOVE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A worker is listed as dead while its agent only restarts.
pub(crate) const AGENT_RESTART_GRACE: Duration = Duration::from_secs(10);
/// Time for connected agents to renew their key and to configure their forwarders.
pub(crate) const KEY_CONFIRMATION: Duration = Duration::from_secs(5);
pub(crate) const KEY_CONFIRMATION_INTERVAL: Duration = Duration::from_millis(50);
pub(crate) const INSPECTION: Duration = SEARCH_TIMEOUT.saturating_add(Duration::from_secs(1));
/// Queries that take at least this long are logged.
pub(crate) const SLOW_QUERY: Duration = Duration::from_millis(25);

// Problems of the cluster

/// How long a new leader waits for the agents to reconnect and report.
pub(crate) const LEADER_WARM_UP: Duration = Duration::from_secs(15);
/// Longer than the restart of a daemon.
pub(crate) const DOWN_GRACE: Duration = Duration::from_secs(8);
/// Longer than an election.
pub(crate) const ELECTION_GRACE: Duration = Duration::from_secs(15);
/// For states that are normal while hosts join or are upgraded.
pub(crate) const HOST_CHANGE_GRACE: Duration = Duration::from_secs(30);
/// Longer than the interval at which an agent dials a follower.
pub(crate) const REDIAL_GRACE: Duration = Duration::from_secs(45);
/// Time for a cluster that was down to catch up.
pub(crate) const CLUSTER_BACKUP_GRACE: Duration = Duration::from_secs(300);
/// Longer than a rotation.
pub(crate) const KEY_ROTATION_GRACE: Duration = Duration::from_secs(3);
/// Time for the cluster's backup to save a new key.
pub(crate) const KEY_BACKUP_GRACE: Duration = Duration::from_secs(60);
/// A scheduler stands down only once it has replayed its log.
pub(crate) const REPLAY_GRACE: Duration = Duration::from_secs(8);

// Problems of jobs

/// A scheduler that has just started may not have applied the settings yet.
pub(crate) const SETTINGS_GRACE: Duration = Duration::from_secs(2);
/// How long agents check one batch of roles. Longer than the interval between evaluations, so that none is skipped.
pub(crate) const ROLE_BATCH_SECS: u64 = 60;
/// A backup is overdue this long after its time, or at the time of the next one if that is sooner.
pub(crate) const DATA_BACKUP_GRACE_MAX: Duration = Duration::from_secs(6 * 3_600);
/// Longer than the wait before an interrupted build is repeated.
pub(crate) const BUILD_GRACE: Duration = Duration::from_secs(180);
/// Longer than a sync of the copies, and than a key rotation.
pub(crate) const SYNC_GRACE: Duration = Duration::from_secs(2);
/// Longer than the restart of a Docker engine.
pub(crate) const RUNTIME_GRACE: Duration = Duration::from_secs(15);
/// Longer than rescheduling takes.
pub(crate) const RESCHEDULE_GRACE: Duration = Duration::from_secs(30);
/// How long a complete rollback is reported.
pub(crate) const ROLLBACK_REPORTED: Duration = Duration::from_secs(3_600);
/// How long after an update's last event the requests that made it fail can still be read.
pub(crate) const FAILED_REQUESTS_SHOWN: Duration = Duration::from_secs(60);
/// Time for a new version to get enough requests for a verdict.
pub(crate) const REQUESTS_WARM_UP: Duration = Duration::from_secs(90);
/// A problem that becomes critical again within this time does not notify again.
pub(crate) const ESCALATION_HOLD: Duration = Duration::from_secs(300);
/// How long a failed batch job is reported.
pub(crate) const FAILED_RUN_REPORTED: Duration = Duration::from_secs(24 * 3_600);

// Job states

/// One fewer failure makes a crash loop once the replacement has been throttled for this long.
pub(crate) const LONG_THROTTLE: Duration = Duration::from_secs(5);
/// The least uptime that ends a crash loop. The instance then counts as recovering until it is stable.
pub(crate) const RECOVERED_UPTIME: Duration = Duration::from_secs(10);
/// Time for a task to pull its image and pass its first health check.
pub(crate) const TASK_START: Duration = Duration::from_secs(600);
/// An update during which no instance serves for this long is an outage.
pub(crate) const OUTAGE_GRACE: Duration = Duration::from_secs(30);
/// A task that is pending for this long without a reason has had no host to try.
pub(crate) const PLACEMENT: Duration = Duration::from_secs(10);
/// How long a failed update counts, unless instances still run what it left behind.
pub(crate) const FAILED_UPDATE_SHOWN: Duration = Duration::from_secs(24 * 3_600);
/// A cron run that blocks later runs is reported only after this time.
pub(crate) const CRON_RUN_STUCK: Duration = Duration::from_secs(3_600);
/// A catch-up run may complete before a missed run has been reported.
pub(crate) const MISSED_RUN_SHOWN_MIN: Duration = Duration::from_secs(60);

// Uptime that rules out a crash loop

/// For a task that no update has watched. It catches a process that exits immediately.
pub(crate) const NEW_TASK_UPTIME: Duration = Duration::from_secs(1);
/// For a task that replaces another.
pub(crate) const REPLACEMENT_UPTIME: Duration = Duration::from_secs(3);
/// Added to `min_duration`: time for a process to start, crash and start again, and for the agent to report it.
pub(crate) const PROCESS_RESTART_MARGIN: Duration = Duration::from_secs(3);
/// A later first restart of a process is not awaited.
pub(crate) const PROCESS_RESTART_MAX: Duration = Duration::from_secs(11);

// Alerts and notifications

/// Time that a problem must be absent to be resolved. Each recurrence triples it.
pub(crate) const ALERT_HOLD_MIN: Duration = Duration::from_secs(10);
pub(crate) const ALERT_HOLD_MAX: Duration = Duration::from_secs(1_800);
/// How long a resolved alert is kept to count recurrences and retry its messages.
pub(crate) const ALERT_RETENTION: Duration = Duration::from_secs(3_600);
pub(crate) const DELIVERY_DELAY_MAX: Duration = Duration::from_secs(60);
pub(crate) const DELIVERY_BACKOFF: Backoff =
    Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// Time for which deliveries must fail before that counts as a problem.
pub(crate) const DELIVERY_FAILURE_GRACE: Duration = Duration::from_secs(15);

const _: () = assert!(ALERT_HOLD_MIN.as_millis() < ALERT_HOLD_MAX.as_millis());
