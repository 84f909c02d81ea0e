//! Decides whether requests fail, in the watch of an update and for the rest of a version's life.

mod log;
#[cfg(test)]
mod table;
#[cfg(test)]
pub(crate) mod tests;

pub use log::{Failing, RequestLog};

use aurora_model::Traffic;

/// Fewer failures are never clearly worse.
const FAILURES_MIN: u64 = 5;
/// The least increase of the failure rate that counts.
const INCREASE_MIN: f64 = 0.05;
/// The least increase in standard errors. It is high, because the test is repeated with every report.
const SIGNIFICANCE_MIN: f64 = 3.3;

/// A number of requests with a known outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub requests: u64,
    pub failures: u64,
}

impl Tally {
    /// This many failures suffice if no request succeeds.
    pub(crate) const FAILURES_WITHOUT_SUCCESS: u64 = 3;

    /// Leaves out the requests that hang.
    pub fn of(traffic: &Traffic) -> Self {
        Self {
            requests: traffic.responses.saturating_add(traffic.unanswered),
            failures: traffic.failures(),
        }
    }

    pub(crate) fn with_failures(self, count: u64) -> Self {
        Self {
            requests: self.requests.saturating_add(count),
            failures: self.failures.saturating_add(count),
        }
    }

    pub(crate) fn without(self, part: Self) -> Self {
        Self {
            requests: self.requests.saturating_sub(part.requests),
            failures: self.failures.saturating_sub(part.failures),
        }
    }

    pub(crate) fn successes(self) -> u64 {
        self.requests.saturating_sub(self.failures)
    }

    /// The share of failures; zero without requests.
    pub(crate) fn rate(self) -> f64 {
        self.failures as f64 / self.requests.max(1) as f64
    }

    pub fn has_mostly_failed(self) -> bool {
        self.rate() >= 0.5
    }

    /// Whether these fail so much more often than `old` that chance does not explain it.
    pub(crate) fn is_clearly_worse(self, old: Self) -> bool {
        if self.failures < FAILURES_MIN {
            return false;
        }
        // An old version without requests counts as one success, so only a version that hardly works is worse.
        let (new_count, old_count) = (self.requests as f64, old.requests.max(1) as f64);
        let (new_rate, old_rate) = (self.rate(), old.rate());
        let increase = new_rate - old_rate;
        // If the old version also fails requests, the failure rate must double or the success rate must halve.
        let tolerated = old_rate.min((1.0 - old_rate) / 2.0).max(INCREASE_MIN);
        if increase < tolerated {
            return false;
        }
        // The two-proportion z-test. The pooled variance alone is too small for the first few requests.
        let variance = |rate: f64, count: f64| rate * (1.0 - rate) / count;
        let rate = (self.failures as f64 + old.failures as f64) / (new_count + old_count);
        let pooled = variance(rate, new_count) + variance(rate, old_count);
        let separate = variance(new_rate, new_count) + variance(old_rate, old_count);
        increase >= SIGNIFICANCE_MIN * pooled.max(separate).sqrt()
    }
}
