//! The timeouts, intervals and delays of this crate.

use std::time::Duration;

// Transfers and calls

/// Timeout for one frame. A transfer has no overall timeout.
pub const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// After this long, an agent responds with what it has found so far.
pub const DATABASE_SEARCH: Duration = Duration::from_secs(2);
/// Interval between heartbeats on an idle call connection, in both directions.
pub const CALL_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);
/// Time without any message after which the connection is considered dead.
pub const CALL_IDLE: Duration = Duration::from_secs(180);
const _: () = assert!(CALL_HEARTBEAT_INTERVAL.as_millis() < CALL_IDLE.as_millis());

// Usage reports and crash loops

/// Maximum interval between two reports.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// A run that lasts this long clears the failures of a process or an instance.
pub const STABLE_RUN: Duration = Duration::from_secs(60);
/// Older failures of an instance do not count toward a crash loop.
pub const FAILURE_WINDOW: Duration = Duration::from_secs(3_600);
/// A process that has not been restarted for this long has exhausted its retries.
pub(crate) const PROCESS_RESTART: Duration = Duration::from_secs(600);
