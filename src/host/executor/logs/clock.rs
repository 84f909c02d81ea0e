//! Timestamps the output of a task.

use crate::log_index::Stamp;
use aurora_base::clock::{Instant, Now};

/// A smaller difference between the two clocks is measurement error, not a step.
const STEP_MIN_MS: u64 = 50;

#[derive(Clone, Copy, Debug)]
pub(super) struct WriteTime {
    pub(super) now: Instant,
    pub(super) stamp: Stamp,
    /// Start of the period in which no other stream has written, as [`Stamp::steady_us`].
    pub(super) uninterrupted_since_us: u64,
}

/// Issues strictly increasing timestamps, even when the wall clock is stepped.
#[derive(Debug)]
pub(super) struct OutputClock {
    start: Now,
    last: Stamp,
    /// The stream that wrote last, and the start of its uninterrupted output.
    writer: Option<(u64, u64)>,
}

impl OutputClock {
    pub(super) fn new(start: Now) -> Self {
        Self {
            start,
            last: Stamp::default(),
            writer: None,
        }
    }

    pub(super) fn tick(&mut self, stream: u64, now: Now) -> WriteTime {
        let start_us = u64::try_from(self.start.wall.as_ms()).unwrap_or(0) * 1_000;
        let steady_us = start_us + now.mono.since(self.start.mono).as_micros() as u64;
        self.last.steady_us = steady_us.max(self.last.steady_us + 1);
        let step_ms = now.wall.as_ms() - self.last.wall_ms();
        if step_ms.unsigned_abs() >= STEP_MIN_MS {
            self.last.skew_ms += step_ms;
        }
        let same = self.writer.filter(|(writer, _)| *writer == stream);
        let since_us = same.map_or(self.last.steady_us, |(_, since_us)| since_us);
        self.writer = Some((stream, since_us));
        WriteTime {
            now: now.mono,
            stamp: self.last,
            uninterrupted_since_us: since_us,
        }
    }
}
