//! Timeouts, intervals and delays.

use aurora_base::backoff::Backoff;
use std::time::Duration;

// Webhooks

pub(crate) const NOTIFICATION: Duration = Duration::from_secs(10);
/// Backoff between retries, and between connection attempts.
pub(crate) const WEBHOOK_BACKOFF: Backoff =
    Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// The longest `Retry-After` that is honored, so that one response cannot make messages expire.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(15 * 60);
/// An event is dropped when it has waited this long.
pub(crate) const EVENT_AGE_MAX: Duration = Duration::from_secs(24 * 3_600);
const _: () = assert!(EVENT_AGE_MAX.as_millis() > RETRY_AFTER_MAX.as_millis());
