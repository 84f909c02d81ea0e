//! Timeouts, intervals and delays.

use aurora_protocol::observer::TIMEOUT_MS;
use std::time::Duration;

// Relayed pages

/// Longer than the agent's own timeout, because expiry closes its link.
pub(crate) const RELAY_RESPONSE: Duration = Duration::from_millis(TIMEOUT_MS + 5_000);

// Excerpts of task output

/// Longer than the agent's own timeout, because expiry closes its link.
pub(crate) const EXCERPT_FETCH: Duration = Duration::from_secs(30);
/// Minimum interval between two reads of a task, however many pages are open.
pub(crate) const EXCERPT_TTL: Duration = Duration::from_secs(1);
/// The total time that a page waits for agents.
pub(crate) const PAGE_WAIT: Duration = Duration::from_millis(500);
