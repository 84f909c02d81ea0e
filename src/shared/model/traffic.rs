//! The outcomes of HTTP requests, by which a version is judged in its watch and afterwards.

use super::request_outcomes::{Outcomes, RequestEnd};
use super::task::TaskId;
use aurora_base::tagged::{DecodeError, Decoder, Encoder, Tagged};
use aurora_base::{tagged_enum, tagged_struct};
use std::ops::AddAssign;
use std::time::Duration;

/// Counts of HTTP requests by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// All responses, whatever their status.
    pub responses: u64,
    /// The responses with a status of 500 or more.
    pub errors: u64,
    /// The `errors` with status 503, which a site in maintenance sends on purpose.
    pub unavailable: u64,
    /// Requests after which the task closed the connection at once, or for which no task was available.
    pub unanswered: u64,
    /// The responses with a 3xx status.
    pub redirects: u64,
    /// The responses with a 4xx status.
    pub client_errors: u64,
    /// The `client_errors` with status 400, 403 or 404. COMPAT: nothing reads it, but hosts of 0.9.0 send it.
    pub misses: u64,
    /// Requests that have waited for [`Self::DELAY`], whether or not they have ended since.
    pub delayed: u64,
    /// Delayed requests that their clients abandoned within [`Self::LONG_POLL_MIN`].
    pub abandoned: u64,
    /// Delayed requests that their clients abandoned after [`Self::LONG_POLL_MIN`].
    pub expired: u64,
    /// Delayed requests that the task closed without a response.
    pub dropped: u64,
    /// Responses with a status below 400 whose connection the task closed in the body.
    pub truncated: u64,
    pub durations: Durations,
    /// The requests that count toward the service's health, or `None` if they were not classified.
    pub classified: Option<Outcomes>,
}

impl Traffic {
    /// A request that waits this long for its response to begin is delayed.
    pub const DELAY: Duration = Duration::from_secs(2);
    /// A long-polling client waits longer than this before it gives up.
    pub const LONG_POLL_MIN: Duration = Duration::from_secs(15);
    /// The status of a site that is starting, overloaded or in maintenance.
    pub const UNAVAILABLE: u16 = 503;

    /// Returns the counts of one response.
    pub fn of_response(status: u16) -> Self {
        Self {
            responses: 1,
            errors: (status >= 500).into(),
            unavailable: (status == Self::UNAVAILABLE).into(),
            redirects: (300..400).contains(&status).into(),
            client_errors: (400..500).contains(&status).into(),
            misses: matches!(status, 400 | 403 | 404).into(),
            ..Self::default()
        }
    }

    /// Returns the requests that count toward the service's health. Without a classification, all errors count.
    pub fn outcomes(&self) -> Outcomes {
        self.classified.unwrap_or(Outcomes {
            succeeded: self.successes().saturating_sub(self.client_errors),
            errors: self.errors,
            unavailable: self.unavailable,
            broken: self.unanswered,
            given_up: self.abandoned,
            ..Outcomes::default()
        })
    }

    /// The requests that have ended without a response after a delay.
    pub fn timed_out(&self) -> u64 {
        let given_up = self.abandoned.saturating_add(self.expired);
        given_up.saturating_add(self.dropped)
    }

    pub fn successes(&self) -> u64 {
        self.responses.saturating_sub(self.errors)
    }

    /// The delayed requests that have not ended.
    pub fn waiting(&self) -> u64 {
        let ended = self.durations.delayed().saturating_add(self.timed_out());
        self.delayed.saturating_sub(ended)
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        let mut outcomes = self.outcomes();
        outcomes += other.outcomes();
        self.classified = Some(outcomes);
        let add = |sum: &mut u64, count: u64| *sum = sum.saturating_add(count);
        add(&mut self.responses, other.responses);
        add(&mut self.errors, other.errors);
        add(&mut self.unavailable, other.unavailable);
        add(&mut self.unanswered, other.unanswered);
        add(&mut self.redirects, other.redirects);
        add(&mut self.client_errors, other.client_errors);
        add(&mut self.misses, other.misses);
        add(&mut self.delayed, other.delayed);
        add(&mut self.abandoned, other.abandoned);
        add(&mut self.expired, other.expired);
        add(&mut self.dropped, other.dropped);
        add(&mut self.truncated, other.truncated);
        add(&mut self.durations.sum_micros, other.durations.sum_micros);
        let buckets = self.durations.buckets.iter_mut();
        for (sum, count) in buckets.zip(other.durations.buckets) {
            add(sum, count);
        }
    }
}

/// A histogram of the time from the end of a request to the beginning of its response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durations {
    pub sum_micros: u64,
    /// The number of responses in each bucket of [`Self::BOUNDS_MS`], followed by the number of slower responses. Not
    /// cumulative.
    pub buckets: [u64; Self::BOUNDS_MS.len() + 1],
}

impl Durations {
    /// The upper bounds of the buckets, which must be the same in all releases. One bound equals [`Traffic::DELAY`].
    pub const BOUNDS_MS: [u64; 11] = [5, 10, 25, 50, 100, 250, 500, 1_000, 2_000, 5_000, 10_000];

    pub fn record(&mut self, duration: Duration, responses: u64) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.sum_micros += micros * responses;
        self.buckets[Self::bucket(micros)] += responses;
    }

    fn bucket(micros: u64) -> usize {
        Self::BOUNDS_MS.partition_point(|bound| bound * 1_000 <= micros)
    }

    /// The responses to delayed requests.
    pub fn delayed(&self) -> u64 {
        let first = Self::bucket(Traffic::DELAY.as_micros() as u64);
        let counts = self.buckets[first..].iter().copied();
        counts.fold(0, u64::saturating_add)
    }
}

impl Tagged for Durations {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(&(self.sum_micros, self.buckets));
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (sum_micros, buckets) = input.scalar()?;
        Ok(Self {
            sum_micros,
            buckets,
        })
    }

    fn empty() -> Option<Self> {
        Some(Self::default())
    }

    fn is_empty_value(&self) -> bool {
        *self == Self::default()
    }
}

/// How a request may have failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Symptom {
    /// A status of 500 or more.
    Error,
    /// The task closed the connection before the end of the response.
    Unanswered,
    /// The client gave up.
    Delayed,
    /// A 4xx status.
    Miss,
}

/// Requests that may have failed. Their path can contain a token, so it must be neither stored nor logged.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestExample {
    pub symptom: Symptom,
    /// The method and the path, without the query.
    pub request: String,
    /// The HTTP status; zero without a response.
    pub status: u16,
    /// The number of such requests.
    pub count: u64,
}

impl RequestExample {
    /// Maximum number of examples in one list.
    pub const LIST_MAX: usize = 5;

    pub fn new(request: &[u8], end: RequestEnd) -> Self {
        let (symptom, status) = match end {
            RequestEnd::Response(status @ 500..) => (Symptom::Error, status),
            RequestEnd::Response(status) => (Symptom::Miss, status),
            RequestEnd::Truncated(status) => (Symptom::Unanswered, status),
            RequestEnd::Closed => (Symptom::Unanswered, 0),
            RequestEnd::GivenUp => (Symptom::Delayed, 0),
        };
        Self {
            symptom,
            request: String::from_utf8_lossy(request).into_owned(),
            status,
            count: 1,
        }
    }

    /// Whether both are the same request with the same result.
    pub fn has_same_result(&self, other: &Self) -> bool {
        (self.symptom, self.status, &self.request) == (other.symptom, other.status, &other.request)
    }

    /// Adds this example to a list that is sorted by descending frequency. In a full list, replaces the last entry.
    pub fn add_to(self, list: &mut Vec<Self>) {
        if let Some(same) = list.iter_mut().find(|it| it.has_same_result(&self)) {
            same.count = same.count.saturating_add(self.count);
        } else {
            list.truncate(Self::LIST_MAX - 1);
            list.push(self);
        }
        list.sort_by_key(|it| std::cmp::Reverse(it.count));
    }
}

/// The latest requests that one host has forwarded to a task whose port an update is watching.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskTraffic {
    pub task: TaskId,
    /// The exposed port.
    pub port: u16,
    pub traffic: Traffic,
    /// All requests to the task so far.
    pub total: Traffic,
    pub examples: Vec<RequestExample>,
    /// Whether the task has sent a response since the update began to watch the port.
    pub has_responded: bool,
}

impl TaskTraffic {
    /// During a watch, an agent repeats its counts at this interval, even if it has none. That tells a dead host from
    /// an idle one, long before its connection times out.
    pub const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
}

/// The requests to a port of one host since its last report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortTraffic {
    /// The exposed port.
    pub port: u16,
    /// `None` for requests that reached no task.
    pub task: Option<TaskId>,
    pub traffic: Traffic,
    /// The requests that have failed most often.
    pub examples: Vec<RequestExample>,
}

/// The response that a visitor would get from a task, according to its first successful readiness probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeResult {
    /// The status after the redirects within the site.
    pub status: u16,
    /// Whether the redirects form a loop, or lead to an address that visitors cannot reach.
    pub is_loop: bool,
}

impl ProbeResult {
    /// Whether visitors get a page, or a redirect to another site.
    pub fn has_succeeded(self) -> bool {
        self.status < 400 && !self.is_loop
    }

    /// Whether no visitor can get the page, with or without a login.
    pub fn is_page_missing(self) -> bool {
        self.is_misconfigured() || self.status == 404
    }

    /// Whether the response shows a misconfigured site, even without a comparison to the previous version. 404 is
    /// normal for an API.
    pub fn is_misconfigured(self) -> bool {
        self.is_loop || self.status == 400
    }

    /// Whether visitors get no page. A required login or a rate limit is not a failure.
    pub fn has_failed(self) -> bool {
        self.is_loop || matches!(self.status, 400 | 403 | 404 | 500..)
    }
}

tagged_enum!(Symptom { 0 Error, 1 Unanswered, 2 Delayed, 3 Miss });
tagged_struct! {
    Traffic optional {
        0 responses, 1 errors, 2 unanswered, 3 redirects, 4 client_errors, 5 misses, 6 delayed, 7 abandoned, 8 dropped,
        9 durations, 10 expired, 11 unavailable, 12 truncated, 13 classified,
    }
    RequestExample { 0 symptom, 1 request, 2 status, 3 count }
    TaskTraffic { 0 task, 1 port, 2 traffic, 3 total, 4 examples, 5 has_responded }
    PortTraffic { 0 port, 1 task, 2 traffic, 3 examples }
    ProbeResult { 0 status, 1 is_loop }
}
