//! Decides which requests count as evidence about a service, and how.
//!
//! A failure counts only if the same method and path have succeeded before. That leaves out scanners, crawlers and
//! old bugs without knowing anything about them. A client that keeps failing on a path that works for others counts
//! once.

use super::traffic::Traffic;
use aurora_base::tagged_struct;
use std::hash::{DefaultHasher, Hasher};
use std::ops::AddAssign;
use std::time::Duration;

/// The number of distinct requests that a host remembers for one port.
const KNOWN_MAX: usize = 4_096;
/// The number of slots that a request can occupy.
const BUCKET_SLOTS: usize = 8;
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
    /// Errors and broken responses that are `repeated`, or whose requests are not known to have succeeded. They are not
    /// in the total, and only keep a problem open: a host that has rebooted no longer knows the pages that are broken.
    pub unknown_failures: u64,
    /// Failures of the client that also had the previous failure, on a path that has worked for other clients. They are
    /// not in the total.
    pub repeated: u64,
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
        add(&mut self.repeated, other.repeated);
    }
}

/// A hash of what identifies the sender of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientHash(pub u32);

/// The requests that have succeeded on one port. Stores only hashes.
#[derive(Clone, Debug, Default)]
pub struct KnownRequests {
    /// The hash table; empty until the first request.
    buckets: Vec<Bucket>,
    /// The client of the latest failure of a known request.
    failed_client: Option<ClientHash>,
}

/// Requests with the same hash index. Each further success moves a request forward, and a new request replaces one from
/// the back. The many pages of a crawler therefore replace each other, and not the pages that visitors use.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket([Slot; BUCKET_SLOTS]);

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// A hash of the request; zero if the slot is unused.
    fingerprint: u32,
    /// The client of the latest success.
    client: ClientHash,
    /// A bit for each of the last eight successes and repeated failures, set for a success after that of another
    /// client.
    client_changes: u8,
    /// A bit for each of the last eight successes, set if that response was delayed. Clients abandon long polls and
    /// slow reports even if the service works.
    slow_successes: u8,
    /// Whether the request has had a 4xx status since its last success. A single 4xx may just be a mistyped password.
    was_rejected: bool,
}

impl Slot {
    fn is_used_only_by(&self, client: ClientHash) -> bool {
        self.client == client && self.client_changes == 0
    }
}

impl Bucket {
    fn position(&self, fingerprint: u32) -> Option<usize> {
        self.0.iter().position(|it| it.fingerprint == fingerprint)
    }

    fn record_success(&mut self, fingerprint: u32, client: ClientHash, is_slow: bool) {
        let Some(at) = self.position(fingerprint) else {
            let own = || self.0.iter().rposition(|it| it.is_used_only_by(client));
            let at = self.position(0).or_else(own).unwrap_or(BUCKET_SLOTS - 1);
            self.0[at] = Slot {
                fingerprint,
                client,
                slow_successes: is_slow.into(),
                ..Slot::default()
            };
            return;
        };
        let earlier = self.0[at];
        self.0[at] = Slot {
            fingerprint,
            client,
            client_changes: earlier.client_changes << 1 | u8::from(client != earlier.client),
            slow_successes: earlier.slow_successes << 1 | u8::from(is_slow),
            was_rejected: false,
        };
        self.0.swap(at, at.saturating_sub(1));
    }
}

impl KnownRequests {
    /// Classifies a request, and remembers a success. `request` is the method and the path, and `waited` the time until
    /// the response began.
    pub fn classify(
        &mut self,
        request: &[u8],
        client: ClientHash,
        end: RequestEnd,
        waited: Duration,
    ) -> Outcomes {
        let mut hasher = DefaultHasher::new();
        hasher.write(request);
        let hash = hasher.finish();
        let fingerprint = ((hash >> 32) as u32).max(1);
        let count = KNOWN_MAX / BUCKET_SLOTS;
        self.buckets.resize(count, Bucket::default());
        let bucket = &mut self.buckets[hash as usize % count];
        let known = bucket.position(fingerprint).map(|at| &mut bucket.0[at]);
        let has_other_clients = known.as_ref().is_some_and(|it| !it.is_used_only_by(client));
        let mut outcomes = Outcomes::default();
        match end {
            RequestEnd::Response(..400) => {
                bucket.record_success(fingerprint, client, waited >= Traffic::DELAY);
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
        let has_failed = outcomes.errors + outcomes.broken + outcomes.given_up > 0;
        if has_failed && self.failed_client.replace(client) == Some(client) && has_other_clients {
            // The main caller of a broken path must not be excused for good by another client's earlier success.
            if let Some(at) = bucket.position(fingerprint) {
                bucket.0[at].client_changes <<= 1;
            }
            return Outcomes {
                unknown_failures: end.is_server_fault().into(),
                repeated: 1,
                ..Outcomes::default()
            };
        }
        outcomes
    }
}

tagged_struct! {
    Outcomes { 0 succeeded, 1 errors, 2 unavailable, 3 broken, 4 given_up, 5 rejected, 6 unknown_failures, 7 repeated }
}

#[cfg(test)]
mod tests {
    use super::RequestEnd::{Closed, GivenUp, Response, Truncated};
    use super::*;

    /// Classifies a request that has not waited.
    fn send(known: &mut KnownRequests, client: u32, request: &str, end: RequestEnd) -> Outcomes {
        known.classify(request.as_bytes(), ClientHash(client), end, Duration::ZERO)
    }

    #[test]
    fn failure_counts_only_after_a_success_of_the_same_request() {
        let mut known = KnownRequests::default();
        send(&mut known, 0, "GET /a", Response(302));
        known.classify(b"GET /poll", ClientHash(0), Response(200), Traffic::DELAY);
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
            let it = send(&mut known, 0, request, end);
            assert_eq!(
                [it.errors, it.broken, it.given_up, it.rejected],
                expected,
                "{request} {end:?}"
            );
        }
    }

    #[test]
    fn client_that_keeps_failing_counts_once_if_the_path_has_other_clients() {
        // Each letter is a client. The first list succeeds, and the second one fails.
        for (succeeding, failing, counted) in [
            ("a", "bbbb", 1),
            ("abbbbb", "bbbb", 1),
            ("abbbbbbbb", "bbbb", 3),
            ("a", "bcbc", 4),
            ("a", "bbab", 3),
            ("b", "bbbb", 4),
            ("abbbbbbbbb", "bbbb", 4),
        ] {
            for end in [Response(500), Closed, GivenUp] {
                let (mut known, mut sum) = (KnownRequests::default(), Outcomes::default());
                for client in succeeding.chars() {
                    send(&mut known, client.into(), "GET /", Response(200));
                }
                for client in failing.chars() {
                    sum += send(&mut known, client.into(), "GET /", end);
                }
                let found = (sum.total(), sum.repeated);
                assert_eq!(found, (counted, 4 - counted), "{succeeding} {failing}");
            }
        }
    }

    #[test]
    fn crawler_does_not_evict_the_pages_of_visitors() {
        let pages = Vec::from_iter((0..50).map(|number| format!("GET /checkout/{number}")));
        // Client 0 is the visitor. A page is safe if it has had a second success, or if the crawler has one address.
        for (visits, address_count, first_address) in [(1, 1, 1), (3, 1, 0), (3, 10_000, 1)] {
            let mut known = KnownRequests::default();
            let crawl = |known: &mut KnownRequests, numbers: std::ops::Range<u32>| {
                for number in numbers {
                    let client = first_address + number % address_count;
                    send(known, client, &format!("GET /tag/{number}"), Response(200));
                }
            };
            crawl(&mut known, 0..10_000);
            for page in &pages {
                for _ in 0..visits {
                    send(&mut known, 0, page, Response(200));
                }
            }
            crawl(&mut known, 10_000..30_000);
            let errors = pages
                .iter()
                .map(|page| send(&mut known, 0, page, Response(500)).errors);
            // Two pages in one bucket may compete for a slot.
            let errors: u64 = errors.sum();
            assert!(errors >= 47, "{errors} after {visits} visits");
            assert_eq!(known.buckets.len() * BUCKET_SLOTS, KNOWN_MAX);
        }
    }
}
