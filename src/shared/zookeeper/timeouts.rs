//! Timeouts, intervals and delays.

use std::time::Duration;

// Connection

/// Minimum and maximum backoff after all servers have failed.
pub(crate) const RECONNECT_DELAYS: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(5));
/// Minimum timeout for a server's handshake response.
pub(crate) const HANDSHAKE_MIN: Duration = Duration::from_secs(1);
/// The handshake timeout until one has been missed. A starting server can accept a connection and never respond.
pub(crate) const FIRST_HANDSHAKE: Duration = Duration::from_secs(2);

// Registration

/// Delay after the servers have rejected the node, the same as upstream's.
pub(crate) const REGISTRATION_RETRY_DELAY: Duration = Duration::from_secs(15);
/// Timeout for closing the session.
pub(crate) const LEAVE: Duration = Duration::from_secs(2);

// Watching a directory

/// Delay before a rejected request is sent again.
pub(crate) const WATCH_RETRY_DELAY: Duration = Duration::from_secs(1);
/// A watcher must notice an election that follows an outage, so it reconnects sooner than an announcer.
pub(crate) const WATCH_RECONNECT_DELAY_MAX: Duration = Duration::from_secs(1);
/// Time allowed for closing the session.
pub(crate) const WATCH_CLOSE: Duration = Duration::from_secs(1);
