//! The timeouts, intervals and delays of this crate.

use std::time::Duration;

use aurora_protocol::bundles::FRAME_TIMEOUT;

// The event loop

/// Maximum time spent on agent events per turn. After a failover all agents report all their tasks, and clients should
/// not have to wait for that. The rest of the turn is not counted; otherwise busy clients could starve agents until
/// they time out.
pub(crate) const AGENT_TIME_PER_TURN: Duration = Duration::from_millis(5);
/// Maximum interval between turns, so that a health check can detect a stuck loop.
pub(crate) const TURN_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// Maximum interval between turns of a standalone leader.
pub(crate) const STANDALONE_TURN_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// Interval at which a follower checks for the current leader.
pub(crate) const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum interval between checks of the log's disk.
pub(crate) const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Minimum interval between views.
pub(crate) const VIEW_INTERVAL: Duration = Duration::from_millis(100);
/// Time that a shutdown or a handover waits for log entries in flight.
pub(crate) const SHUTDOWN_DRAIN: Duration = Duration::from_secs(2);
/// Timeout for another member to become ready to lead. After it, this scheduler remains the leader or, during shutdown,
/// exits anyway.
pub(crate) const HANDOVER: Duration = Duration::from_secs(2);
/// Table builds faster than this are not rate limited, so that the table always precedes the kill orders.
pub(crate) const ROUTES_CHEAP_BUILD: Duration = Duration::from_millis(5);
/// Maximum delay of a table. A stopping task does not wait much longer for it.
pub(crate) const ROUTES_DELAY_MAX: Duration = Duration::from_millis(200);
/// The period of the log messages about lost tasks, load and slow writes.
pub(crate) const LOG_SUMMARY_PERIOD: Duration = Duration::from_secs(60);
/// A write to the replicated log that takes this long is logged.
pub(crate) const SLOW_APPEND: Duration = Duration::from_millis(200);
/// Delay before the metrics are first computed.
pub(crate) const FIRST_METRICS_DELAY: Duration = Duration::from_secs(2);

// Keys and members

/// Minimum interval between checks for new hosts and removals.
pub(crate) const KEY_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between attempts to write outdated key files.
pub(crate) const KEY_REPAIR_INTERVAL: Duration = Duration::from_secs(10);
/// Time for a member to leave the log once its removal has begun.
pub(crate) const MEMBER_REMOVAL: Duration = Duration::from_secs(120);
/// Time that a key problem must persist before it is logged, because a scheduler that is catching up replays older
/// keys.
pub(crate) const KEY_PROBLEM_LOG_DELAY: Duration = Duration::from_secs(1);
/// Interval between repeated log messages.
pub(crate) const KEY_PROBLEM_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between attempts to hand over a term that this scheduler must not lead.
pub(crate) const HANDOVER_OFFER_INTERVAL: Duration = Duration::from_secs(2);

// Bundles and builds

pub(crate) const BUNDLE_CONNECT: Duration = Duration::from_secs(5);
/// Timeout for a write or a response. On a slow link both wait for the socket's whole buffer to drain.
pub(crate) const BUNDLE_DRAIN: Duration = Duration::from_secs(120);
/// How long a request waits for a repair, which then continues in the background.
pub(crate) const BUNDLE_REPAIR_WAIT: Duration = Duration::from_secs(10);
/// Interval between heartbeats to an agent that is waiting for a fetch.
pub(crate) const FETCH_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
const _: () = assert!(FETCH_HEARTBEAT_INTERVAL.as_millis() < FRAME_TIMEOUT.as_millis());
/// Interval between syncs, unless the grace period is shorter.
pub(crate) const BUNDLE_SYNC_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum interval between syncs with the same members.
pub(crate) const BUNDLE_SYNC_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Maximum interval between syncs while copies are in progress. A member is not healthy until a sync has counted them.
pub(crate) const BUNDLE_REPAIR_INTERVAL_MAX: Duration = Duration::from_secs(8);
/// Interval between checks for new members. It is short because a manually added member votes before it has its copies.
pub(crate) const BUNDLE_MEMBERS_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between verifications of each stored bundle.
pub(crate) const BUNDLE_SCRUB_INTERVAL: Duration = Duration::from_secs(24 * 3_600);
pub(crate) const BUILD_STATE: Duration = Duration::from_secs(5);
/// Shorter than the receiver's timeout for a frame.
pub(crate) const RELAYED_READ: Duration = Duration::from_secs(20);
const _: () = assert!(RELAYED_READ.as_millis() < FRAME_TIMEOUT.as_millis());

// Restores and former schedulers

/// How long an upload is kept if its restore is not confirmed.
pub(crate) const BACKUP_UPLOAD_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
pub(crate) const SUCCESSION_CALL: Duration = Duration::from_secs(3);
/// A probe is not repeated, and a running cluster that responds too late does not prevent the restore.
pub(crate) const SUCCESSION_PROBE: Duration = Duration::from_secs(10);
/// The pause between attempts. With [`SUCCESSION_CALL`], it limits how long a scheduler leads after its return.
pub(crate) const SUCCESSION_INTERVAL: Duration = Duration::from_secs(1);
/// The same once the last restore is older than [`RECENT_RESTORE`].
pub(crate) const SUCCESSION_LATE_INTERVAL: Duration = Duration::from_secs(15);
pub(crate) const RECENT_RESTORE: Duration = Duration::from_secs(7 * 86_400);

// Resource usage

/// The time span of a history.
pub const HISTORY_SPAN: Duration = Duration::from_secs(3600);
/// A history has at most one point in each period of this length.
pub const HISTORY_RESOLUTION: Duration = Duration::from_secs(30);
/// Minimum interval between refreshes.
pub(crate) const USAGE_REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(3);
/// Each agent extends that interval, which limits refreshes to ten reports a second.
pub(crate) const USAGE_REFRESH_PER_AGENT: Duration = Duration::from_millis(100);
/// How long [`crate::usage::Usage::refreshed`] waits for agents.
pub(crate) const USAGE_REFRESH: Duration = Duration::from_millis(250);
/// A request rate is averaged over at least the time between two reports of a busy host.
pub(crate) const REQUEST_RATE_PERIOD_MIN: Duration = Duration::from_secs(10);
