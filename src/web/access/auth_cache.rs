//! A cache of valid credentials, and rate limiting of failed authentication attempts.

use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_base::rng::secret_bytes;
use aurora_base::sha256::Sha256;
use aurora_base::sync::Mutex;
use aurora_net::http1::Peer;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of entries in the cache, and in the rate limiter.
const ENTRIES_MAX: usize = 10_000;

/// Number of consecutive failures allowed without a delay, to tolerate typos.
const FREE_ATTEMPTS: u32 = 5;

/// A digest of credentials, keyed with a per-process secret.
pub(super) type Fingerprint = [u8; 32];

/// Valid credentials, stored as fingerprints so that no passwords are retained.
#[derive(Debug)]
pub(super) struct CredentialCache<T = Arc<str>> {
    secret: [u8; 32],
    users: Mutex<HashMap<Fingerprint, (T, Instant)>>,
}

impl<T> Default for CredentialCache<T> {
    fn default() -> Self {
        let mut secret = [0; 32];
        secret_bytes(&mut secret);
        Self {
            secret,
            users: Mutex::default(),
        }
    }
}

impl<T: Clone> CredentialCache<T> {
    /// Returns the fingerprint of an `Authorization` header value.
    pub(super) fn fingerprint(&self, credentials: &str) -> Fingerprint {
        let mut hash = Sha256::of(self.secret);
        hash.update(credentials);
        hash.digest()
    }

    /// Returns the user for recently verified credentials.
    pub(super) fn find(&self, credentials: &Fingerprint, now: Instant) -> Option<T> {
        let users = self.users.lock();
        let (user, until) = users.get(credentials)?;
        (now < *until).then(|| user.clone())
    }

    /// Like [`Self::find`], for credentials that are valid once.
    pub(super) fn take(&self, credentials: &Fingerprint, now: Instant) -> Option<T> {
        let (user, until) = self.users.lock().remove(credentials)?;
        (now < until).then_some(user)
    }

    pub(super) fn insert(&self, credentials: Fingerprint, user: T, now: Instant) {
        let mut users = self.users.lock();
        if users.len() >= ENTRIES_MAX {
            users.retain(|_, (_, until)| now < *until);
        }
        if users.len() < ENTRIES_MAX {
            users.insert(credentials, (user, now + timeouts::CREDENTIAL_TTL));
        }
    }

    pub(super) fn clear(&self) {
        self.users.lock().clear();
    }
}

/// The client and the user name. Different users behind the same address are throttled independently.
type RateLimitKey = (Option<IpAddr>, Option<u32>, String);

#[derive(Debug)]
struct FailedAttempts {
    count: u32,
    last: Instant,
    next: Instant,
}

/// Tracks recent failed authentication attempts.
#[derive(Debug, Default)]
pub(super) struct RateLimiter(Mutex<HashMap<RateLimitKey, FailedAttempts>>);

impl RateLimiter {
    fn key(from: Peer, user: &str) -> RateLimitKey {
        // A realm program may ignore the case of names.
        let user = user.trim().chars().take(100).flat_map(char::to_lowercase);
        (from.address.map(|it| it.ip()), from.uid, user.collect())
    }

    /// Admits one attempt and returns its `cached` result.
    ///
    /// A cache miss counts as a failure until [`Self::record_success`]. Otherwise concurrent or abandoned requests
    /// could test passwords against the cache without being throttled.
    ///
    /// # Errors
    ///
    /// The time until the next attempt is admitted.
    pub(super) fn admit<T>(
        &self,
        from: Peer,
        user: &str,
        now: Instant,
        cached: impl FnOnce() -> Option<T>,
    ) -> Result<Option<T>, Duration> {
        let key = Self::key(from, user);
        let mut all = self.0.lock();
        if let Some(failures) = all.get(&key).filter(|it| now < it.next) {
            return Err(failures.next.since(now));
        }
        if let Some(result) = cached() {
            return Ok(Some(result));
        }
        if all.len() >= ENTRIES_MAX {
            // A flood of other names must not lift a throttle.
            all.retain(|_, it| {
                it.count > FREE_ATTEMPTS && now.since(it.last) < timeouts::LOGIN_FAILURE_TTL
            });
        }
        if all.len() >= ENTRIES_MAX {
            all.clear();
        }
        let failures = all.entry(key).or_insert(FailedAttempts {
            count: 0,
            last: now,
            next: now,
        });
        if now.since(failures.last) >= timeouts::LOGIN_FAILURE_TTL {
            failures.count = 0;
        }
        failures.count = failures.count.saturating_add(1);
        failures.last = now;
        failures.next = now + backoff_after(failures.count);
        Ok(None)
    }

    pub(super) fn record_success(&self, from: Peer, user: &str) {
        self.0.lock().remove(&Self::key(from, user));
    }
}

fn backoff_after(count: u32) -> Duration {
    match count.checked_sub(FREE_ATTEMPTS) {
        None | Some(0) => Duration::ZERO,
        Some(beyond) => timeouts::LOGIN_DELAY_INITIAL
            .saturating_mul(1 << (beyond - 1).min(16))
            .min(timeouts::LOGIN_DELAY_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(1_000_000_000);
    const MISS: fn() -> Option<()> = || None;

    #[test]
    fn cache_matches_exact_credentials_until_expiry() {
        let known = <CredentialCache>::default();
        let credentials = known.fingerprint("Basic c2FsbHk6YXBwbGU=");
        assert_eq!(known.find(&credentials, NOW), None);
        known.insert(credentials, "sally".into(), NOW);
        assert_eq!(known.find(&credentials, NOW).as_deref(), Some("sally"));
        let other = known.fingerprint("Basic c2FsbHk6YXBwbGV=");
        assert_eq!(known.find(&other, NOW), None);
        assert_eq!(
            known.find(&credentials, NOW + timeouts::CREDENTIAL_TTL),
            None
        );
        known.clear();
        assert_eq!(known.find(&credentials, NOW), None);
        assert_ne!(
            <CredentialCache>::default().fingerprint("a"),
            known.fingerprint("a")
        );
    }

    #[test]
    fn delay_grows_with_each_failure() {
        let guesses = RateLimiter::default();
        let from = Peer::from(std::net::SocketAddr::from(([192, 0, 2, 7], 1)));
        let mut now = NOW;
        let mut waits = Vec::new();
        for _ in 0..13 {
            // A cached password is throttled like any other, and does not reset the count.
            let wait = guesses
                .admit(from, "sally", now, || Some(()))
                .err()
                .unwrap_or_default();
            waits.push(wait.as_millis());
            now = now + wait;
            assert_eq!(guesses.admit(from, "sally", now, MISS), Ok(None));
        }
        let expected = [0, 0, 0, 0, 0, 0, 250, 500, 1000, 2000, 4000, 8000, 10_000];
        assert_eq!(waits, expected);
        let is_admitted = |from, user| guesses.admit(from, user, now, MISS).is_ok();
        assert!(!is_admitted(from, "SALLY"));
        assert!(is_admitted(from, "jim") && is_admitted(Peer::default(), "sally"));
        guesses.record_success(from, "sally");
        assert!(is_admitted(from, "sally"));
    }

    #[test]
    fn cache_and_rate_limiter_are_bounded() {
        let (known, guesses) = (<CredentialCache>::default(), RateLimiter::default());
        let attempt = || guesses.admit(Peer::default(), "sally", NOW, MISS);
        while attempt().is_ok() {}
        for number in 0..=ENTRIES_MAX {
            let credentials = known.fingerprint(&number.to_string());
            known.insert(credentials, "x".into(), NOW);
            guesses
                .admit(Peer::default(), &number.to_string(), NOW, MISS)
                .unwrap();
        }
        assert_eq!(known.users.lock().len(), ENTRIES_MAX);
        assert!(guesses.0.lock().len() <= ENTRIES_MAX);
        assert!(attempt().is_err());
    }
}
