//! Decides which requests count as evidence about a service, and how.
//!
//! A failure counts only if the same method and path have succeeded before. That leaves out scanners, crawlers and
//! old bugs without knowing anything about them.

use super::traffic::Traffic;
use aurora_base::tagged_struct;
use std::hash::{DefaultHasher, Hasher};
use std::ops::AddAssign;
use std::time::Duration;

/// The number of distinct requests that a host remembers for one port.
const KNOWN_MAX: usize = 4_096;
/// The home page always counts, even without an earlier success, so that a site that breaks after a reboot is detected.
const HOME_PAGE: &[u8] = b"GET /";

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestEnd {
    /// A response with this status.
    Response(u16),
    /// The task closed the connection in the body of a response with this status.
    Truncated(u16),
    /// The task closed the connection without a response.
    Closed,
    /// The client has disconnected, and no response has begun within [`Traffic::DELAY`].
    GivenUp,
}

impl RequestEnd {
    /// Whether the service is certainly at fault. 501 and 505 reject the client's method or protocol.
    fn is_server_fault(self) -> bool {
        match self {
            Self::Response(status) => status >= 500 && status != 501 && status != 505,
            Self::Truncated(_) | Self::Closed => true,
            Self::GivenUp => false,
        }
    }
}

/// The outcomes of the requests that count toward a service's health.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// Complete responses with a status below 400.
    pub succeeded: u64,
    /// Responses with a status of 500 or more, except 501 and 505.
    pub errors: u64,
    /// The `errors` with status 503, which a site in maintenance sends on purpose.
    pub unavailable: u64,
    /// Requests whose connection the task closed before the end of the response.
    pub broken: u64,
    /// Requests that their clients abandoned.
    pub given_up: u64,
    /// The 4xx responses to requests that have succeeded before, from the second in a row.
    pub rejected: u64,
    /// Errors and broken responses of requests that are not known to have succeeded. They are not in the total, and
    /// only keep a problem open: a host that has rebooted no longer knows the pages that are broken.
    pub unknown_failures: u64,
}

impl Outcomes {
    pub fn total(&self) -> u64 {
        let all = [
            self.succeeded,
            self.errors,
            self.broken,
            self.given_up,
            self.rejected,
        ];
        all.into_iter().fold(0, u64::saturating_add)
    }
}

impl AddAssign for Outcomes {
    fn add_assign(&mut self, other: Self) {
        let add = |sum: &mut u64, count: u64| *sum = sum.saturating_add(count);
        add(&mut self.succeeded, other.succeeded);
        add(&mut self.errors, other.errors);
        add(&mut self.unavailable, other.unavailable);
        add(&mut self.broken, other.broken);
        add(&mut self.given_up, other.given_up);
        add(&mut self.rejected, other.rejected);
        add(&mut self.unknown_failures, other.unknown_failures);
    }
}

/// The requests that have succeeded on one port. Stores only hashes, and a new hash replaces the old hash in its slot.
#[derive(Clone, Debug, Default)]
pub struct KnownRequests {
    /// The hash table; empty until the first success.
    slots: Vec<Slot>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// A hash of the request; zero if the slot is unused.
    fingerprint: u32,
    /// A bit for each of the last eight successes, set if that response was delayed. Clients abandon long polls and
    /// slow reports even if the service works.
    slow_successes: u8,
    /// Whether the request has had a 4xx status since its last success. A single 4xx may just be a mistyped password.
    was_rejected: bool,
}

impl KnownRequests {
    /// Classifies a request, and remembers a success. `request` is the method and the path, and `waited` the time until
    /// the response began.
    pub fn classify(&mut self, request: &[u8], end: RequestEnd, waited: Duration) -> Outcomes {
        let mut hasher = DefaultHasher::new();
        hasher.write(request);
        let hash = hasher.finish();
        let index = hash as usize % KNOWN_MAX;
        let fingerprint = ((hash >> 32) as u32).max(1);
        let slot = self.slots.get_mut(index);
        let known = slot.filter(|it| it.fingerprint == fingerprint);
        let mut outcomes = Outcomes::default();
        match end {
            RequestEnd::Response(..400) => {
                let earlier = known.map_or(0, |it| it.slow_successes);
                self.slots.resize(KNOWN_MAX, Slot::default());
                self.slots[index] = Slot {
                    fingerprint,
                    slow_successes: earlier << 1 | u8::from(waited >= Traffic::DELAY),
                    was_rejected: false,
                };
                outcomes.succeeded = 1;
            }
            RequestEnd::Response(400..500) => {
                if let Some(slot) = known {
                    outcomes.rejected = slot.was_rejected.into();
                    slot.was_rejected = true;
                }
            }
            _ if known.is_none() && request != HOME_PAGE => {
                outcomes.unknown_failures = end.is_server_fault().into()
            }
            RequestEnd::Response(status) => {
                outcomes.errors = end.is_server_fault().into();
                outcomes.unavailable = (status == Traffic::UNAVAILABLE).into();
            }
            RequestEnd::Truncated(_) | RequestEnd::Closed => outcomes.broken = 1,
            RequestEnd::GivenUp => {
                outcomes.given_up = known.is_none_or(|it| it.slow_successes == 0).into()
            }
        }
        outcomes
    }
}

tagged_struct!(Outcomes { 0 succeeded, 1 errors, 2 unavailable, 3 broken, 4 given_up, 5 rejected, 6 unknown_failures });

#[cfg(test)]
mod tests {
    use super::RequestEnd::{Closed, GivenUp, Response, Truncated};
    use super::*;

    #[test]
    fn failure_counts_only_after_a_success_of_the_same_request() {
        let mut known = KnownRequests::default();
        known.classify(b"GET /a", Response(302), Duration::ZERO);
        known.classify(b"GET /poll", Response(200), Traffic::DELAY);
        for (request, end, expected) in [
            ("GET /a", Response(500), [1, 0, 0, 0]),
            ("GET /a", Truncated(200), [0, 1, 0, 0]),
            ("GET /a", Closed, [0, 1, 0, 0]),
            ("GET /a", GivenUp, [0, 0, 1, 0]),
            ("GET /a", Response(429), [0; 4]),
            ("GET /a", Response(403), [0, 0, 0, 1]),
            ("GET /a", Response(200), [0; 4]),
            ("GET /a", Response(403), [0; 4]),
            ("GET /a", Response(501), [0; 4]),
            ("GET /a", Response(505), [0; 4]),
            ("POST /a", Response(500), [0; 4]),
            ("GET /b", Truncated(200), [0; 4]),
            ("GET /b", Response(404), [0; 4]),
            ("GET /poll", Response(200), [0; 4]),
            ("GET /poll", GivenUp, [0; 4]),
            ("GET /poll", Response(502), [1, 0, 0, 0]),
            ("GET /", Response(500), [1, 0, 0, 0]),
            ("GET /", GivenUp, [0, 0, 1, 0]),
            ("GET /", Response(404), [0; 4]),
        ] {
            let it = known.classify(request.as_bytes(), end, Duration::ZERO);
            assert_eq!(
                [it.errors, it.broken, it.given_up, it.rejected],
                expected,
                "{request} {end:?}"
            );
        }
    }

    #[test]
    fn memory_is_bounded() {
        let mut known = KnownRequests::default();
        for number in 0..3 * KNOWN_MAX {
            known.classify(
                format!("GET /{number}").as_bytes(),
                Response(200),
                Duration::ZERO,
            );
        }
        assert_eq!(known.slots.len(), KNOWN_MAX);
    }
}
