//! The recent requests of one service, and whether they are failing.
//!
//! Only requests change the answer, never the mere passing of time: a broken site without visitors has not recovered.

use super::{CHANGE_FACTOR, FAILURES_MIN, MAJORITY_FAILURE_RATE, SHARE_MIN, Tally};
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::Outcomes;
use std::collections::VecDeque;
use std::time::Duration;

/// The size of the sliding window, in periods that had requests.
const WINDOW_PERIODS: u32 = 18;
/// The baseline failure rate is a moving average over about this many periods with requests.
const BASELINE_PERIODS: f64 = 360.0;
/// A recovery needs enough requests that the earlier failure rate would have produced this many failures.
const RECOVERY_FAILURES: f64 = 25.0;

/// The recent requests of one service.
#[derive(Clone, Debug)]
pub struct RequestLog {
    failures: Detector,
    rejections: Detector,
}

impl Default for RequestLog {
    fn default() -> Self {
        Self {
            failures: Detector::new(Kind::Failures),
            rejections: Detector::new(Kind::Rejections),
        }
    }
}

impl RequestLog {
    /// Returns the ongoing failures, if there are too many server errors, broken responses and abandoned requests.
    pub fn failing(&self) -> Option<&Incident> {
        self.failures.failing.as_ref()
    }

    /// Returns the ongoing rejections, if there are too many 4xx responses. Visitors can cause such responses.
    pub fn rejecting(&self) -> Option<&Incident> {
        self.rejections.failing.as_ref()
    }

    /// Whether the requests to a version show that it works. A new log may have too few requests to show either success
    /// or failure.
    pub fn is_working(&self, version: u32) -> bool {
        let detector = &self.failures;
        let latest = detector
            .kind
            .tally_for_recovery(&sum_outcomes(&detector.window));
        let is_enough = latest.requests as f64 >= RECOVERY_FAILURES || detector.is_window_full();
        let is_clean = is_enough && latest.share() < SHARE_MIN;
        detector.version == version && detector.failing.is_none() && is_clean
    }

    /// Records that the current version was deployed while this log was kept, even if no earlier version had a request.
    pub fn note_deploy(&mut self) {
        self.failures.has_seen_deploy = true;
        self.rejections.has_seen_deploy = true;
    }

    /// Records requests to a version. Requests to a replaced version are ignored once the `current` version has had a
    /// request.
    pub fn record(&mut self, now: Instant, version: u32, outcomes: Outcomes, current: u32) {
        if outcomes == Outcomes::default() {
            return;
        }
        for detector in [&mut self.failures, &mut self.rejections] {
            if version != detector.version && (version == current || detector.version == 0) {
                detector.begin_version(now, version);
            }
            if version == detector.version {
                detector.record(now, outcomes);
            }
        }
    }
}

/// A span of time in which a service's requests are failing.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Incident {
    /// The version that has failed last.
    pub version: u32,
    /// The version with whose deploy the failures began, if they did.
    pub first_version: Option<u32>,
    /// Whether the previous version failed as often.
    is_inherited: bool,
    since: Instant,
    /// The time from the first request of this incident to the latest.
    pub span: Duration,
    /// The requests to `version` during this incident.
    pub outcomes: Outcomes,
    /// Whether most of the latest requests have failed.
    pub is_severe: bool,
    /// The failure rate up to the latest failure.
    share: f64,
    kind: Kind,
}

impl Incident {
    pub fn tally(&self) -> Tally {
        self.kind.tally(&self.outcomes)
    }

    /// Whether the failures may not be caused by `version`: the previous version had them too, or they look like
    /// maintenance.
    pub fn may_predate_version(&self) -> bool {
        self.is_inherited || self.is_maintenance()
    }

    /// Whether most failures have status 503.
    pub fn is_maintenance(&self) -> bool {
        self.outcomes.unavailable > self.tally().failures / 2
    }
}

/// The outcomes that a detector counts as failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Failures,
    Rejections,
}

impl Kind {
    fn tally(self, outcomes: &Outcomes) -> Tally {
        match self {
            Self::Failures => Tally::of_failures(outcomes),
            Self::Rejections => Tally {
                requests: outcomes.total(),
                failures: outcomes.rejected,
            },
        }
    }

    /// Like [`Self::tally`], but also counts the failures that keep a problem open without being able to open one.
    fn tally_for_recovery(self, outcomes: &Outcomes) -> Tally {
        let mut tally = self.tally(outcomes);
        if self == Self::Failures {
            tally.requests = tally.requests.saturating_add(outcomes.unknown_failures);
            tally.failures = tally.failures.saturating_add(outcomes.unknown_failures);
        }
        tally
    }
}

/// The requests of one [`timeouts::REQUESTS_PERIOD`].
#[derive(Clone, Copy, Debug)]
struct Period {
    at: Instant,
    outcomes: Outcomes,
}

fn sum_outcomes<'a>(periods: impl IntoIterator<Item = &'a Period>) -> Outcomes {
    let mut sum = Outcomes::default();
    for period in periods {
        sum += period.outcomes;
    }
    sum
}

fn period_number(at: Instant) -> u64 {
    at.since(Instant::ZERO).as_secs() / timeouts::REQUESTS_PERIOD.as_secs()
}

/// Compares the failure rate of the latest requests to a version with the baseline.
#[derive(Clone, Debug)]
struct Detector {
    kind: Kind,
    /// The version that is being observed; zero before the first request.
    version: u32,
    /// The time of the version's first request, and the last requests to the version before it.
    deploy: Option<(Instant, Tally)>,
    has_seen_deploy: bool,
    /// The latest periods, oldest first. A period without requests is left out.
    window: VecDeque<Period>,
    /// Decaying sums of the periods that have left the window while nothing was failing.
    baseline_requests: f64,
    baseline_failures: f64,
    failing: Option<Incident>,
}

impl Detector {
    fn new(kind: Kind) -> Self {
        Self {
            kind,
            version: 0,
            deploy: None,
            has_seen_deploy: false,
            window: VecDeque::new(),
            baseline_requests: 0.0,
            baseline_failures: 0.0,
            failing: None,
        }
    }

    fn is_window_full(&self) -> bool {
        self.window.len() >= WINDOW_PERIODS as usize
    }

    fn begin_version(&mut self, now: Instant, version: u32) {
        let last = self.window.back().map(|it| self.kind.tally(&it.outcomes));
        let previous = self.failing.map(|it| it.tally()).or(last);
        let previous = previous.or(self.has_seen_deploy.then(Tally::default));
        self.deploy = previous.map(|it| (now, it));
        self.version = version;
        // 4xx responses may be intended, so they are not carried over to the next version.
        if self.kind == Kind::Rejections {
            self.failing = None;
        }
        while !self.window.is_empty() {
            self.retire_oldest_period();
        }
    }

    fn retire_oldest_period(&mut self) {
        let oldest = self.window.pop_front();
        if let Some(period) = oldest.filter(|_| self.failing.is_none()) {
            let tally = self.kind.tally(&period.outcomes);
            let kept = 1.0 - 1.0 / BASELINE_PERIODS;
            self.baseline_requests = self.baseline_requests * kept + tally.requests as f64;
            self.baseline_failures = self.baseline_failures * kept + tally.failures as f64;
        }
    }

    fn record(&mut self, now: Instant, outcomes: Outcomes) {
        match self.window.back_mut() {
            Some(last) if period_number(last.at) == period_number(now) => last.outcomes += outcomes,
            _ => {
                if self.is_window_full() {
                    self.retire_oldest_period();
                }
                self.window.push_back(Period { at: now, outcomes });
            }
        }
        let Some(mut failing) = self.failing else {
            self.failing = self.detect_incident(now);
            return;
        };
        let wanted = (RECOVERY_FAILURES / failing.share) as u64;
        let latest = self.tally_latest_requests(wanted, failing.since);
        let is_window_later = self.is_window_full() && self.window[0].at > failing.since;
        let is_enough = latest.requests >= wanted || is_window_later;
        let recovered_share = failing.share / CHANGE_FACTOR;
        if is_enough && latest.share() < recovered_share {
            self.failing = None;
            // Drop the old failures, so that they neither reopen the problem nor enter the baseline.
            self.window.drain(..self.window.len() - 1);
            self.deploy = None;
            return;
        }
        if failing.version == self.version {
            failing.outcomes += outcomes;
            failing.span = now.since(failing.since);
            if self.kind.tally(&outcomes).failures > 0 {
                // Without the lower bound, a failure rate that has settled below the threshold could never count as
                // recovered.
                failing.share = failing.tally().share().max(SHARE_MIN);
            }
            failing.is_severe = latest.has_mostly_failed();
        } else if let Some(found) = self.detect_incident(now) {
            // The new version fails too.
            failing = Incident {
                first_version: failing.first_version.or(found.first_version),
                ..found
            };
        }
        self.failing = Some(failing);
    }

    /// Sums the latest periods until they have `wanted` requests. Ignores periods before `since`.
    fn tally_latest_requests(&self, wanted: u64, since: Instant) -> Tally {
        let mut outcomes = Outcomes::default();
        for period in self.window.iter().rev() {
            if outcomes.total() >= wanted || period.at < since {
                break;
            }
            outcomes += period.outcomes;
        }
        self.kind.tally_for_recovery(&outcomes)
    }

    fn detect_incident(&self, now: Instant) -> Option<Incident> {
        let usual = Tally {
            requests: self.baseline_requests as u64,
            failures: self.baseline_failures as u64,
        };
        let tolerated = match self.kind {
            Kind::Failures => usual.tolerated_share().min(MAJORITY_FAILURE_RATE),
            // An API that challenges each client with status 401 rejects half of its requests.
            Kind::Rejections => usual.tolerated_share(),
        };
        if !self
            .kind
            .tally(&sum_outcomes(&self.window))
            .exceeds(tolerated)
        {
            return None;
        }
        let is_bad =
            |it: &Period| self.kind.tally(&it.outcomes).share() >= tolerated.max(SHARE_MIN);
        let first = self.window.iter().position(is_bad)?;
        let last = self.window.iter().rfind(|it| is_bad(it))?;
        let since = self.window[first].at;
        // Neither a burst nor two stray failures are a lasting problem.
        let bad_periods = self.window.iter().filter(|it| is_bad(it)).count() as u64;
        if last.at.since(since) < timeouts::FAILURES_SPAN_MIN || bad_periods < FAILURES_MIN {
            return None;
        }
        let outcomes = sum_outcomes(self.window.range(first..));
        let tally = self.kind.tally(&outcomes);
        let deploy = self
            .deploy
            .filter(|(at, _)| since.since(*at) < timeouts::REQUESTS_PERIOD * WINDOW_PERIODS);
        let is_inherited =
            deploy.is_some_and(|(_, previous)| previous.share() * CHANGE_FACTOR >= tally.share());
        Some(Incident {
            version: self.version,
            first_version: (deploy.is_some() && !is_inherited).then_some(self.version),
            is_inherited,
            since,
            span: now.since(since),
            outcomes,
            is_severe: tally.has_mostly_failed(),
            share: tally.share(),
            kind: self.kind,
        })
    }
}
