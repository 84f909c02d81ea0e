//! Ages of events that are stored with wall-clock timestamps.
//!
//! An event is stamped by the leader of the time, whose clock may have been wrong. Clocks also jump: two hours back
//! after a correction, or a weekend forward when a laptop resumes. The difference between two timestamps is therefore
//! not an age: it can be negative for two hours, or two days for an event that happened a minute ago. [`Ages`] records
//! where the wall clock jumped relative to the monotonic clock and excludes the jumps. A timestamp in the future was
//! stored before the clock was set back, or by another leader; in the latter case the event is at least as old as this
//! term.

use aurora_base::clock::{Now, Timestamp};
use std::collections::VecDeque;
use std::time::Duration;

pub use crate::timeouts::JUMP_TOLERANCE;

/// Maximum number of intervals kept.
const INTERVALS_MAX: usize = 32;

/// Maps the timestamp of a stored event to its age.
pub type Age<'a> = &'a dyn Fn(Timestamp) -> Duration;

/// A period in which the wall clock did not jump.
#[derive(Clone, Copy, Debug)]
struct ClockInterval {
    from: Now,
    to: Now,
}

/// The clock history since the start of the term.
#[derive(Clone, Debug, Default)]
pub struct Ages {
    /// Oldest first.
    intervals: VecDeque<ClockInterval>,
}

impl Ages {
    /// Records the current time. Must be called at least every few seconds. Returns how far the clock was set back
    /// since the last call.
    pub fn observe(&mut self, now: Now) -> Option<Duration> {
        let interval = ClockInterval { from: now, to: now };
        let Some(last) = self.intervals.back_mut() else {
            self.intervals.push_back(interval);
            return None;
        };
        let expected = last.to.wall + now.mono.since(last.to.mono);
        let (back, forward) = (expected.since(now.wall), now.wall.since(expected));
        if back.max(forward) <= JUMP_TOLERANCE {
            last.to = now;
            return None;
        }
        if self.intervals.len() == INTERVALS_MAX {
            self.intervals.pop_front();
        }
        self.intervals.push_back(interval);
        (!back.is_zero()).then_some(back)
    }

    /// Returns a lower bound on the age of an event stored at `at`. Time that the host spent suspended is excluded.
    pub fn of(&self, now: Now, at: Timestamp) -> Duration {
        let Some(first) = self.intervals.front() else {
            return now.wall.since(at);
        };
        let mut latest_first = self.intervals.iter().rev();
        let present = latest_first.next().filter(|it| it.from.wall <= at);
        if present.is_some() && !is_ahead(now, at) {
            return now.wall.since(at);
        }
        if is_ahead(now, at) {
            let known = latest_first.find(|it| it.has(at));
            return known.map_or(now.mono.since(first.from.mono), |it| it.age(now, at));
        }
        match latest_first.find(|it| it.from.wall <= at) {
            // A time after the end of its interval was skipped by a jump, so this scheduler did not store it.
            Some(it) => it.age(now, at.min(it.to.wall)),
            None => first.from.wall.since(at) + now.mono.since(first.from.mono),
        }
    }
}

impl ClockInterval {
    fn has(&self, at: Timestamp) -> bool {
        self.from.wall <= at && at <= self.to.wall
    }

    fn age(&self, now: Now, at: Timestamp) -> Duration {
        now.mono.since(self.to.mono) + self.to.wall.since(at)
    }
}

/// Whether a timestamp is so far in the future that it must come from an incorrect clock.
pub fn is_ahead(now: Now, at: Timestamp) -> bool {
    at > now.wall + JUMP_TOLERANCE
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::clock::Instant;

    const START: i64 = 1_000_000_000;

    /// Returns clock readings, given in seconds since the start of the term.
    fn now(mono: u64, wall: i64) -> Now {
        Now {
            mono: Instant::from_nanos((100 + mono) * 1_000_000_000),
            wall: at(wall),
        }
    }

    fn at(wall: i64) -> Timestamp {
        Timestamp(START + wall * 1_000)
    }

    /// Returns the history of a term with these clock readings.
    fn term(seen: &[(u64, i64)]) -> Ages {
        let mut ages = Ages::default();
        for (mono, wall) in seen {
            ages.observe(now(*mono, *wall));
        }
        ages
    }

    #[test]
    fn age_is_time_difference_without_clock_jumps() {
        let ages = term(&[(0, 0), (30, 31), (60, 59)]);
        for then in [-90, 0, 20, 59, 60, 65] {
            let age = ages.of(now(60, 60), at(then)).as_secs();
            assert_eq!(age, u64::try_from(60 - then).unwrap_or(0), "{then}");
        }
    }

    #[test]
    fn future_timestamp_is_aged_by_its_interval_or_the_term() {
        let mut ages = term(&[(0, 0), (60, 60)]);
        assert_eq!(
            ages.observe(now(61, -7_139)),
            Some(Duration::from_secs(7_200))
        );
        let seen = now(100, -7_100);
        // Stored by this leader, a second before the clock was set back.
        assert_eq!(ages.of(seen, at(59)).as_secs(), 41);
        // Stored by a previous leader whose clock was a day ahead.
        assert_eq!(ages.of(seen, at(86_400)).as_secs(), 100);
        // Stored after the jump.
        assert_eq!(ages.of(seen, at(-7_130)).as_secs(), 30);
    }

    #[test]
    fn forward_clock_jump_does_not_age_events() {
        let weekend = 62 * 3_600;
        let mut ages = term(&[(0, 0), (60, 60)]);
        assert_eq!(ages.observe(now(61, 61 + weekend)), None);
        let monday = now(70, 70 + weekend);
        assert_eq!(ages.of(monday, at(50)).as_secs(), 20);
        assert_eq!(ages.of(monday, at(-50)).as_secs(), 120);
        assert_eq!(ages.of(monday, at(3_600)).as_secs(), 10);
        assert_eq!(ages.of(monday, at(65 + weekend)).as_secs(), 5);
    }
}
