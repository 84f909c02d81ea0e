//! Decides whether a version's HTTP requests are failing, during an update's watch period and afterwards.
//!
//! `tests/table` is the test of these rules. Change a rule only if the results of that test improve.

mod log;
#[cfg(test)]
pub(crate) mod tests;

pub use log::{Incident, RequestLog};

use aurora_model::Outcomes;

/// Fewer failures than this are ignored.
pub(crate) const FAILURES_MIN: u64 = 3;
/// A failure rate below this is ignored.
const SHARE_MIN: f64 = 0.05;
/// A failure rate has changed if it has grown or shrunk by this factor.
const CHANGE_FACTOR: f64 = 3.0;
/// From this failure rate on, most requests count as failing. It is never accepted as the baseline.
const MAJORITY_FAILURE_RATE: f64 = 0.5;

/// A number of requests, and how many of them have failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub requests: u64,
    pub failures: u64,
}

impl Tally {
    /// Counts the errors, the broken responses and the requests that their clients abandoned.
    pub(crate) fn of_failures(outcomes: &Outcomes) -> Self {
        let certain = outcomes.errors.saturating_add(outcomes.broken);
        Self {
            requests: outcomes.total(),
            failures: certain.saturating_add(outcomes.given_up),
        }
    }

    /// Returns the failure rate; zero without requests.
    fn share(self) -> f64 {
        self.failures as f64 / self.requests.max(1) as f64
    }

    pub fn has_mostly_failed(self) -> bool {
        self.share() >= MAJORITY_FAILURE_RATE
    }

    /// Returns the highest failure rate that later requests may have by chance. One failure is added to allow for a
    /// small sample.
    pub(crate) fn tolerated_share(self) -> f64 {
        CHANGE_FACTOR * (self.failures as f64 + 1.0) / (self.requests as f64 + 1.0)
    }

    /// Whether the failure rate is clearly above `tolerated_share`.
    pub(crate) fn exceeds(self, tolerated_share: f64) -> bool {
        let tolerated = (tolerated_share * self.requests as f64).floor();
        self.failures as f64 >= tolerated + FAILURES_MIN as f64 && self.share() >= SHARE_MIN
    }
}

/// Lists how many requests have failed in each way.
pub fn describe_failures(outcomes: &Outcomes) -> String {
    let kinds = [
        (outcomes.errors, "with a 5xx status"),
        (outcomes.broken, "closed without a complete response"),
        (outcomes.given_up, "left waiting until the client gave up"),
    ];
    let present = kinds.iter().filter(|(count, _)| *count > 0);
    Vec::from_iter(present.map(|(count, kind)| format!("{count} {kind}"))).join(", ")
}
