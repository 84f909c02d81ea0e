//! The age of events that are stored with the time of a wall clock.
//!
//! An event is stored with the time of whoever led then. That clock may have been wrong, and clocks are set: two
//! hours back once the right time is known, a weekend forward when a laptop wakes. So the difference of two times is
//! not an age: it is negative for two hours, or two days for an event of a minute ago. [`Ages`] notes where the wall
//! clock jumped against the monotonic one, and leaves the jumps out. A time that lies in the future was stored before
//! the clock was set back, or by another leader: the event is at least as old as this term.

use aurora_base::clock::{Now, Timestamp};
use std::collections::VecDeque;
use std::time::Duration;

/// The largest difference that is not a jump: clocks are adjusted, and those of several machines differ.
pub const SMALL: Duration = Duration::from_secs(10);

/// The most stretches that are kept.
const KEPT: usize = 32;

/// Returns how long ago an event was that was stored with this time.
pub type Age<'a> = &'a dyn Fn(Timestamp) -> Duration;

/// A period in which the wall clock ran evenly.
#[derive(Clone, Copy, Debug)]
struct ClockInterval {
    from: Now,
    to: Now,
}

/// The history of the clocks since the term began.
#[derive(Clone, Debug, Default)]
pub struct Ages {
    /// Oldest first.
    stretches: VecDeque<ClockInterval>,
}

impl Ages {
    /// Notes the time, at least every few seconds. Returns by how much the clock was set back since the last call.
    pub fn follow(&mut self, now: Now) -> Option<Duration> {
        let stretch = ClockInterval { from: now, to: now };
        let Some(last) = self.stretches.back_mut() else {
            self.stretches.push_back(stretch);
            return None;
        };
        let expected = last.to.wall + now.mono.since(last.to.mono);
        let (back, forward) = (expected.since(now.wall), now.wall.since(expected));
        if back.max(forward) <= SMALL {
            last.to = now;
            return None;
        }
        if self.stretches.len() == KEPT {
            self.stretches.pop_front();
        }
        self.stretches.push_back(stretch);
        (!back.is_zero()).then_some(back)
    }

    /// Returns how long ago an event was that was stored at `at`, as far as that is certain. Time in which the
    /// machine slept does not count.
    pub fn of(&self, now: Now, at: Timestamp) -> Duration {
        let Some(first) = self.stretches.front() else {
            return now.wall.since(at);
        };
        let mut latest_first = self.stretches.iter().rev();
        let present = latest_first.next().filter(|it| it.from.wall <= at);
        if present.is_some() && !is_ahead(now, at) {
            return now.wall.since(at);
        }
        if is_ahead(now, at) {
            let known = latest_first.find(|it| it.has(at));
            return known.map_or(now.mono.since(first.from.mono), |it| it.age(now, at));
        }
        match latest_first.find(|it| it.from.wall <= at) {
            // After the end of its stretch, the clock jumped over it: nobody here stored it.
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

/// Whether a time lies so far in the future that it comes from a wrong clock.
pub fn is_ahead(now: Now, at: Timestamp) -> bool {
    at > now.wall + SMALL
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::clock::Instant;

    const START: i64 = 1_000_000_000;

    /// Clocks that show these seconds since the start of the term.
    fn now(mono: u64, wall: i64) -> Now {
        Now {
            mono: Instant::from_nanos((100 + mono) * 1_000_000_000),
            wall: at(wall),
        }
    }

    fn at(wall: i64) -> Timestamp {
        Timestamp(START + wall * 1_000)
    }

    /// A term in which these moments were seen.
    fn term(seen: &[(u64, i64)]) -> Ages {
        let mut ages = Ages::default();
        for (mono, wall) in seen {
            ages.follow(now(*mono, *wall));
        }
        ages
    }

    #[test]
    fn while_clocks_go_evenly_ages_are_differences() {
        let ages = term(&[(0, 0), (30, 31), (60, 59)]);
        for then in [-90, 0, 20, 59, 60, 65] {
            let age = ages.of(now(60, 60), at(then)).as_secs();
            assert_eq!(age, u64::try_from(60 - then).unwrap_or(0), "{then}");
        }
    }

    #[test]
    fn what_lies_ahead_is_as_old_as_its_stretch_says_or_the_term() {
        let mut ages = term(&[(0, 0), (60, 60)]);
        assert_eq!(
            ages.follow(now(61, -7_139)),
            Some(Duration::from_secs(7_200))
        );
        let seen = now(100, -7_100);
        // Stored by us, a second before the clock was set back.
        assert_eq!(ages.of(seen, at(59)).as_secs(), 41);
        // By somebody before us, whose clock was a day ahead.
        assert_eq!(ages.of(seen, at(86_400)).as_secs(), 100);
        // Since.
        assert_eq!(ages.of(seen, at(-7_130)).as_secs(), 30);
    }

    #[test]
    fn a_leap_forward_makes_nothing_older() {
        let weekend = 62 * 3_600;
        let mut ages = term(&[(0, 0), (60, 60)]);
        assert_eq!(ages.follow(now(61, 61 + weekend)), None);
        let monday = now(70, 70 + weekend);
        assert_eq!(ages.of(monday, at(50)).as_secs(), 20);
        assert_eq!(ages.of(monday, at(-50)).as_secs(), 120);
        assert_eq!(ages.of(monday, at(3_600)).as_secs(), 10);
        assert_eq!(ages.of(monday, at(65 + weekend)).as_secs(), 5);
    }
}
