//! Rate limiting of log messages, so that malicious peers cannot flood the log.

use aurora_base::clock::Instant;
use aurora_base::sync::Mutex;
use std::time::Duration;

/// Allows one log line per interval and counts the suppressed ones.
#[derive(Debug)]
pub struct Throttle {
    interval: Duration,
    state: Mutex<(Option<Instant>, u64)>,
}

impl Throttle {
    /// Creates a throttle that allows one line per `interval`.
    pub const fn new(interval: Duration) -> Self {
        Self {
            interval,
            state: Mutex::new((None, 0)),
        }
    }

    /// Returns `None` if the line must be suppressed, and otherwise the number of lines suppressed since the last one.
    pub fn admit(&self, now: Instant) -> Option<u64> {
        let mut state = self.state.lock();
        match state.0 {
            Some(last) if now.since(last) < self.interval => {
                state.1 += 1;
                None
            }
            _ => {
                state.0 = Some(now);
                Some(std::mem::take(&mut state.1))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_one_line_per_interval_and_counts_the_rest() {
        let throttle = Throttle::new(Duration::from_secs(10));
        let at = |s: u64| Instant::ZERO + Duration::from_secs(s);
        assert_eq!(throttle.admit(at(1)), Some(0));
        assert_eq!(throttle.admit(at(2)), None);
        assert_eq!(throttle.admit(at(3)), None);
        assert_eq!(throttle.admit(at(11)), Some(2));
        assert_eq!(throttle.admit(at(12)), None);
    }
}
