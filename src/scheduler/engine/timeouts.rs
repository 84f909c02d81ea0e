//! The timeouts, intervals and delays of this crate.

use std::time::Duration;

use aurora_base::backoff::Backoff;
use aurora_model::TaskTraffic;

// Placement

/// Maximum retry delay of a group after capacity was freed.
pub(crate) const FREED_CAPACITY_RETRY_MAX: Duration = Duration::from_secs(1);
/// Interval after which a group rescans all hosts, so that its pending reasons stay current.
pub(crate) const HOST_RESCAN_INTERVAL: Duration = Duration::from_secs(600);
/// Minimum interval between scans for holds that are no longer needed.
pub(crate) const HOLD_REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// Delay between the batches of a search for victims.
pub(crate) const PREEMPTION_BATCH_DELAY: Duration = Duration::from_millis(20);
/// Extension of a reservation while victims are still stopping.
pub(crate) const RESERVATION_EXTENSION: Duration = Duration::from_secs(10);
/// How long after a cold start a service's further instances wait for hosts that are still booting.
pub(crate) const HOST_BOOT_WAIT: Duration = Duration::from_secs(60);
/// Interval between the placement attempts of instances that wait for booting hosts. A backoff would also delay the
/// other tasks of their group.
pub(crate) const HOST_BOOT_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which instances follow the hosts.
pub(crate) const PER_HOST_REVIEW_INTERVAL: Duration = Duration::from_secs(1);

// Hosts

/// Interval at which connected hosts count as offered again. Monitoring expects `scheduler_resource_offers` to increase
/// while hosts are connected, and to stall when the master that offers them is gone.
pub(crate) const OFFER_INTERVAL: Duration = Duration::from_secs(5);
/// Pause in placements on a host that loses tasks soon after their launch.
pub(crate) const FAILING_HOST_BACKOFF: Backoff =
    Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Time that other tasks wait for the outcome of the trial task.
pub(crate) const FAILING_HOST_TRIAL: Duration = Duration::from_secs(10);
/// Time without losses after which a host's backoff is reset.
pub(crate) const FAILING_HOST_RESET: Duration = Duration::from_secs(600);
/// A task that is lost within this time after its start counts against its host.
pub(crate) const EARLY_LOSS_WINDOW: Duration = Duration::from_secs(60);
/// Minimum time that a host has to retry an interrupted join.
pub(crate) const JOIN_RETRY_PERIOD: Duration = Duration::from_secs(3600);
/// Longer than a deposed leader of an ensemble takes to step down. Its clients must retry instead of failing.
pub(crate) const DEPOSED_LEADER_GRACE: Duration = Duration::from_secs(5);
/// Twice the longest interval at which a rejected agent retries.
pub(crate) const NEWER_LEADER_EVIDENCE: Duration = Duration::from_secs(60);
/// Maximum time that a new leader waits for the agents of exposed tasks before building its first table. Their reports
/// provide readiness and addresses, and forwarders keep their last table meanwhile. It exceeds an agent's maximum
/// reconnect delay.
pub(crate) const FIRST_ROUTES_DELAY_MAX: Duration = Duration::from_secs(3);

// Drains

/// Time for agents to connect to a new leader before drains continue.
pub(crate) const DRAIN_RESUME_DELAY: Duration = Duration::from_secs(5);
/// Interval between checks while a drain waits for a replacement.
pub(crate) const DRAIN_PACE_INTERVAL: Duration = Duration::from_millis(500);
/// Bounds of the delay before a failed probe is repeated. It grows with the age of the drain.
pub(crate) const DRAIN_PROBE_RETRY_MIN: Duration = Duration::from_secs(3);
pub(crate) const DRAIN_PROBE_RETRY_MAX: Duration = Duration::from_secs(60);
const _: () = assert!(DRAIN_PROBE_RETRY_MIN.as_millis() < DRAIN_PROBE_RETRY_MAX.as_millis());

// Updates

/// Interval between the turns of an update that has a progress deadline or uses `overlap`.
pub(crate) const UPDATE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the host of a per-host instance is reserved for its replacement, which would otherwise take a host that has
/// joined meanwhile and leave this one without an instance. Other tasks may use the host meanwhile.
pub(crate) const PER_HOST_HOLD: Duration = Duration::from_secs(90);
/// Minimum pending time before a reason is recorded. Until then, the previous task may still be stopping.
pub(crate) const PENDING_REASON_DELAY: Duration = Duration::from_secs(10);
/// Time for a placement attempt, before the forecast is consulted.
pub(crate) const OVERLAP_PENDING_MIN: Duration = Duration::from_secs(1);
/// Maximum time that a replacement stays pending although the forecast has room for it. The forecast ignores capacity
/// that is merely reserved.
pub(crate) const OVERLAP_PENDING_MAX: Duration = Duration::from_secs(60);
/// Time for the agents to report a port that they cannot open, before an old task is stopped. A port must also be
/// blocked for this long, because an agent needs a moment to notice that a task has released it.
pub(crate) const PORT_REPORT_DELAY: Duration = Duration::from_secs(3);
/// Time for that report before an instance is done. It is shorter, because it delays successful deploys.
pub(crate) const PORT_REPORT_DELAY_MIN: Duration = Duration::from_secs(1);
const _: () = assert!(PORT_REPORT_DELAY_MIN.as_millis() < PORT_REPORT_DELAY.as_millis());
/// Time for a restarted process to fail again, and for the agent to report it.
pub(crate) const PROCESS_WATCH_MIN: Duration = Duration::from_secs(3);
/// Time for a new leader to send its first route table, and for the agents to reply with their counts.
pub(crate) const FIRST_TRAFFIC_DELAY: Duration = Duration::from_secs(5);
/// A host that has not repeated its counts for this long may be cut off, with failed requests that it cannot report.
pub(crate) const TRAFFIC_SILENCE_MIN: Duration = TaskTraffic::REPEAT_INTERVAL.saturating_mul(3);

// Builds

/// Delay of a review, so that one covers many events.
pub(crate) const BUILD_REVIEW_DELAY: Duration = Duration::from_secs(1);
/// Delays before a build that nothing waits for is repeated, after it failed and after it was interrupted.
pub(crate) const FAILED_BUILD_RETRY: Duration = Duration::from_secs(3_600);
pub(crate) const INTERRUPTED_BUILD_RETRY: Duration = Duration::from_secs(30);
/// Minimum delay between attempts on a host. After the clock was set back, each attempt seems to predate the update or
/// drain that waits for it, and would be repeated at once.
pub(crate) const BUILD_RETRY_MIN: Duration = Duration::from_secs(3);
/// A client that has been silent for this long was interrupted. It covers a call to a host that does not respond.
pub(crate) const BUILD_CLIENT_SILENCE: Duration = Duration::from_secs(30);

// Surveys of data directories

/// Bounds of the interval between surveys. It is short after a change, since a busy host may skip the first survey or
/// report outdated sizes, and then doubles.
pub(crate) const SURVEY_INTERVAL_MIN: Duration = Duration::from_secs(5);
pub(crate) const SURVEY_INTERVAL_MAX: Duration = Duration::from_secs(60);
const _: () = assert!(SURVEY_INTERVAL_MIN.as_millis() < SURVEY_INTERVAL_MAX.as_millis());
/// Delay of a survey after a change, so that one survey covers many.
pub(crate) const SURVEY_DELAY: Duration = Duration::from_millis(200);
/// A host has skipped a survey that it has not responded to in this time.
pub(crate) const SURVEY_REPLY: Duration = Duration::from_secs(10);
/// A host that has not responded for this long cannot read its directories.
pub(crate) const SURVEY_STUCK_AFTER: Duration = Duration::from_secs(100);

// History

/// Interval between scans for expired history and cached replies.
pub(crate) const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(60);
/// Delay before the next pruning step while work remains, so that pruning keeps up with terminating tasks.
pub(crate) const PRUNE_CONTINUE_DELAY: Duration = Duration::from_secs(1);
/// Upstream's retention period, for which large clusters are sized. Only a limited number of tasks outlive it.
pub(crate) const OLD_TASK_AGE: Duration = Duration::from_secs(2 * 86_400);
/// Time for a client to read the outcome and the logs after the last task has terminated.
pub(crate) const TEMPORARY_JOB_RETENTION: Duration = Duration::from_secs(600);
/// How long after a change of a job its earlier secret values are kept, so that it can be rolled back or reverted.
pub(crate) const REPLACED_SECRET_RETENTION: Duration = Duration::from_secs(86_400);
/// After this time, a version from an interrupted deploy counts as established, and a failure of the next deploy does
/// not roll it back.
pub(crate) const DEPLOY_CONTINUATION: Duration = Duration::from_secs(3_600);
