//! Retry policy for failed requests.

use crate::RegistryError;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::rng::Rng;
use std::time::Duration;

/// The remaining retries of one request.
pub(crate) struct Retry {
    remaining: u32,
    /// No retry starts later than this after the first attempt.
    budget: Duration,
    start: Instant,
    delay: Duration,
}

impl Retry {
    pub(crate) fn new(is_interactive: bool) -> Self {
        let (remaining, budget) = if is_interactive {
            (2, timeouts::INTERACTIVE_RETRY_BUDGET)
        } else {
            (5, timeouts::RETRY_BUDGET)
        };
        Self {
            remaining,
            budget,
            start: clock::now(),
            delay: Duration::ZERO,
        }
    }

    /// Sleeps until the next attempt, for at least `minimum`. Returns false immediately if no retries remain.
    pub(crate) fn wait(
        &mut self,
        minimum: Duration,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<bool, RegistryError> {
        // Jitter keeps the hosts of a rollout from retrying together.
        self.delay = timeouts::RETRY_BACKOFF.next(self.delay, &mut Rng::from_os());
        let delay = self.delay.max(minimum);
        let elapsed = clock::now().since(self.start);
        if self.remaining == 0 || delay > timeouts::RETRY_DELAY_MAX || elapsed + delay > self.budget
        {
            return Ok(false);
        }
        self.remaining -= 1;
        let end = clock::now() + delay;
        while clock::now() < end {
            if is_cancelled() {
                return Err(RegistryError::Cancelled);
            }
            std::thread::sleep(end.since(clock::now()).min(timeouts::CANCEL_POLL_INTERVAL));
        }
        Ok(true)
    }
}
