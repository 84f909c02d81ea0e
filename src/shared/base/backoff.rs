//! Truncated binary exponential backoff, computed as in upstream's scheduler.

use super::rng::Rng;
use std::time::Duration;

/// Delays that grow by a random factor of one to two, up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    initial: Duration,
    max: Duration,
}

impl Backoff {
    /// Creates a backoff from `initial` up to `max`. A `max` below `initial` is treated as `initial`.
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Self { initial, max }
    }

    /// Returns the next delay without jitter: `initial` if `last` is zero, otherwise twice `last`.
    pub fn double(&self, last: Duration) -> Duration {
        last.saturating_mul(2).min(self.max).max(self.initial)
    }

    /// Returns the next delay with jitter. `last` is zero for the first retry.
    pub fn next(&self, last: Duration, rng: &mut Rng) -> Duration {
        let half = if last.is_zero() { self.initial } else { last };
        (half + half.mul_f64(rng.unit())).min(self.max.max(self.initial))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_without_jitter_double_up_to_the_limit() {
        let backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(7));
        let after = |last| backoff.double(Duration::from_secs(last)).as_secs();
        assert_eq!([0, 2, 4, 7].map(after), [2, 4, 7, 7]);
    }

    #[test]
    fn jittered_delays_grow_up_to_the_limit() {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
        let mut rng = Rng::from_seed(1);
        let mut last = Duration::ZERO;
        for _ in 0..40 {
            let next = backoff.next(last, &mut rng);
            assert!(next >= last && next <= Duration::from_secs(60));
            last = next;
        }
        assert_eq!(last, Duration::from_secs(60));
    }
}
