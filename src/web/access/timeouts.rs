//! Timeouts, intervals and delays.

use std::time::Duration;

// Caches

/// How long valid credentials are cached. A change to the security file clears the cache.
pub(crate) const CREDENTIAL_TTL: Duration = Duration::from_secs(60);
/// How long a name is cached.
pub(crate) const USER_NAME_TTL: Duration = Duration::from_secs(60);

// Failed logins

/// The delay after the first failure beyond the free attempts. It doubles with each further failure.
pub(crate) const LOGIN_DELAY_INITIAL: Duration = Duration::from_millis(250);
/// Maximum delay.
pub(crate) const LOGIN_DELAY_MAX: Duration = Duration::from_secs(10);
/// Time after which the failure count is reset.
pub(crate) const LOGIN_FAILURE_TTL: Duration = Duration::from_secs(15 * 60);
/// The longest time that a throttled request waits before it is rejected.
pub(crate) const THROTTLED_REQUEST: Duration = Duration::from_secs(20);
/// Interval between checks of a throttled request: a concurrent success lifts the throttle early.
pub(crate) const THROTTLE_POLL_INTERVAL: Duration = Duration::from_millis(250);

// Realms

/// Interval between checks for changes to the security file.
pub(crate) const SECURITY_FILE_POLL_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const REALM_RESPONSE: Duration = Duration::from_secs(10);
/// Delay before a failed program is restarted.
pub(crate) const REALM_RESTART_DELAY: Duration = Duration::from_secs(1);

// Audit log

/// The period of the limit on rejected requests in the journal.
pub(crate) const AUDIT_REJECTION_WINDOW: Duration = Duration::from_secs(60);

const _: () = assert!(LOGIN_DELAY_MAX.as_millis() < THROTTLED_REQUEST.as_millis());
