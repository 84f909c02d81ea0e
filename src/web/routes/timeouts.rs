//! Timeouts, intervals and delays.

use std::time::Duration;

// Server

/// Time for open requests to finish once the log is open.
pub(crate) const STARTUP_DRAIN: Duration = Duration::from_millis(500);
/// Interval between metric samples.
pub(crate) const METRICS_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between log messages about responses with status 500.
pub(crate) const SERVER_ERROR_LOG_INTERVAL: Duration = Duration::from_secs(1);

// Forwarding to the leader

/// How long a request waits for a reachable leader.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(4);
pub(crate) const FORWARD_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for connecting to the leader and receiving `Ready`.
pub(crate) const LINK_READY: Duration = Duration::from_secs(10);
/// Interval between leadership checks while the leader is silent.
pub(crate) const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Grace period for an unresponsive leader once another leader is known, and while none is known.
pub(crate) const REPLACED_LEADER_GRACE: Duration = Duration::from_secs(1);
pub(crate) const LEADERLESS_GRACE: Duration = Duration::from_secs(10);
/// How long a scrape waits for the leader's series; well below Prometheus' default timeout.
pub(crate) const LEADER_SCRAPE: Duration = Duration::from_secs(2);
/// Longer than the follower waits for its client's next chunk.
pub(crate) const UPLOAD_CHUNK: Duration = Duration::from_secs(120);
/// The leader closes a link that is idle for this long.
pub(crate) const LINK_IDLE: Duration = Duration::from_secs(60);
pub(crate) const LINK_WRITE: Duration = Duration::from_secs(120);
