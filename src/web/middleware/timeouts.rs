//! Timeouts, intervals and delays.

use std::time::Duration;

// Calls to agents

/// Timeout for an agent's response, in addition to any long-poll duration.
pub(crate) const AGENT_RESPONSE: Duration = Duration::from_secs(5);
/// Window for batching log responses that arrive from several hosts at about the same time.
pub(crate) const LOG_BATCH_WINDOW: Duration = Duration::from_millis(30);
/// Delay before an unavailable excerpt is requested again.
pub(crate) const EXCERPT_RETRY_DELAY: Duration = Duration::from_secs(30);

// Graphs

/// Interval between samples. An hour of a few hundred metrics takes about a megabyte. Samples are doubles, because the
/// rate of a nanosecond counter is a small difference between large numbers.
pub const GRAPH_SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
