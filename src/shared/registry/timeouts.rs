//! Timeouts, intervals and delays of the registry client.

use aurora_base::backoff::Backoff;
use std::time::Duration;

// Requests

pub(crate) const CONNECT: Duration = Duration::from_secs(15);
pub(crate) const READ: Duration = Duration::from_secs(60);
/// The interactive limits are shorter, because a user is waiting.
pub(crate) const INTERACTIVE_CONNECT: Duration = Duration::from_secs(5);
pub(crate) const INTERACTIVE_READ: Duration = Duration::from_secs(15);

// Retries

pub(crate) const RETRY_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(500), Duration::from_secs(8));
/// A longer `Retry-After` fails the request, so that users see the cause instead of a stalled task.
pub(crate) const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
pub(crate) const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// No retry of a request starts after this long.
pub(crate) const RETRY_BUDGET: Duration = Duration::from_secs(150);
pub(crate) const INTERACTIVE_RETRY_BUDGET: Duration = Duration::from_secs(5);

// Credential helpers

/// Long enough to unlock a keychain.
pub(crate) const CREDENTIAL_HELPER: Duration = Duration::from_secs(30);
pub(crate) const CREDENTIAL_HELPER_STDERR: Duration = Duration::from_secs(1);
