//! Timeouts, intervals and delays.

use std::time::Duration;

// Clients

/// Delay after running out of file descriptors. Clients wait in the backlog in the meantime.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// How long a client waits for a backend.
pub(crate) const CLIENT_HOLD: Duration = Duration::from_secs(30);
/// Replaces the backend's own keep-alive timeout while an HTTP client has no backend.
pub(crate) const CLIENT_IDLE: Duration = Duration::from_secs(300);
/// Time for one side to read more of the last data of the other, which has failed. The reset would discard it.
pub(crate) const LINGER: Duration = Duration::from_secs(30);
pub(crate) const LINGER_POLL_MIN: Duration = Duration::from_millis(1);

// Backends

/// Allows one retransmitted SYN.
pub(crate) const BACKEND_CONNECT: Duration = Duration::from_millis(1_500);
/// How long a backend is avoided after a failed connection attempt.
pub(crate) const BACKEND_AVOIDANCE: Duration = Duration::from_secs(5);
/// Interval between attempts on a failing backend when there is no other.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

// Links between hosts

/// Time for the handshake of a link, and for the other host's connection to the task.
pub(crate) const LINK: Duration = Duration::from_secs(3);
const _: () = assert!(LINK.as_millis() > BACKEND_CONNECT.as_millis());
/// How long a replaced shared key opens links, because hosts do not all get a new key at once.
pub(crate) const KEY_OVERLAP: Duration = Duration::from_secs(30);

// Dead peers

/// Keepalive detects a dead peer within a minute.
pub(crate) const KEEPALIVE_IDLE: Duration = Duration::from_secs(20);
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Keepalive does not apply while data is unacknowledged, and the kernel retransmits for 15 minutes.
pub(crate) const ACK_MS: u32 = 10_000;
/// How long another host may send nothing, not even a keepalive probe.
pub(crate) const SILENCE: Duration = Duration::from_secs(40);
const _: () = assert!(SILENCE.as_millis() > KEEPALIVE_IDLE.as_millis());
/// Interval between checks whether another host has gone silent.
pub(crate) const SILENCE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

// Request counts

/// Minimum interval between reports of counts. It bounds how long a broken version keeps its traffic.
pub(crate) const COUNTS_INTERVAL: Duration = Duration::from_millis(100);
/// A period ends once it is this old and has enough requests.
pub(crate) const COUNTS_PERIOD_MIN: Duration = Duration::from_secs(5);
/// Minimum interval between the counts for the agent's usage report.
pub(crate) const NEW_COUNTS_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between passes over all connections, while a request waits or a task stops.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_millis(250);

// Stopping tasks

/// Time for a server that has received its stop signal to close its connections gracefully.
pub(crate) const CLOSE_AFTER_DRAIN: Duration = Duration::from_secs(2);
/// A transfer has stalled once its sender has been silent for this long.
pub(crate) const SENDER_STALL: Duration = Duration::from_secs(10);
/// A transfer has stalled once its receiver has accepted nothing for this long. Network buffers hold megabytes, so a
/// slow receiver frees space only occasionally.
pub(crate) const RECEIVER_STALL: Duration = Duration::from_secs(60);

// Warnings

pub(crate) const REJECTION_WARNING_INTERVAL: Duration = Duration::from_secs(60);
pub(crate) const OVERLOAD_WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval between two reports of a missing source address.
pub(crate) const SOURCE_REPORT_INTERVAL: Duration = Duration::from_secs(10);
