//! Finds where a log begins of which only the last lines or the last minutes are wanted.

use super::logs::{Log, Segment};
use super::timestamp;
use crate::observe::sandbox;
use aurora_protocol::task_calls::LogStart;
use jiff::tz::TimeZone;
use std::io;
use std::os::unix::fs::MetadataExt;

/// How much is read at once.
const BLOCK_BYTES: u64 = 64 << 10;
/// The last lines are not looked for beyond so many bytes.
const SEARCH_BYTES_MAX: u64 = 64 << 20;

/// A place in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogOffset {
    pub(super) run: u32,
    /// Identifies the file.
    pub(super) file: u64,
    /// How many bytes of the file come before it.
    pub(super) offset: u64,
}

/// Finds the place, from the newest file back. `None` if nothing was written.
pub(super) fn find(log: &Log, runs: &[u32], wanted: &LogStart) -> io::Result<Option<LogOffset>> {
    let mut place = None;
    let mut count = wanted.last_lines.map(LineCounter::new);
    for run in runs.iter().rev() {
        for segment in log.open(*run, None)?.iter().rev() {
            let length = segment.file.metadata()?.len();
            let first = match wanted.since_ms {
                Some(since) => segment.first_since(length, since)?,
                None => 0,
            };
            // Nothing in it is new enough, and more than that is known.
            if length > 0 && first == length && place.is_some() {
                return Ok(place);
            }
            let (offset, is_enough) = match &mut count {
                Some(count) => count.back(segment, first, length)?,
                None => (first, false),
            };
            place = Some(LogOffset {
                run: *run,
                file: segment.id,
                offset,
            });
            if is_enough || first > 0 {
                return Ok(place);
            }
        }
    }
    Ok(place)
}

/// Counts lines backwards.
struct LineCounter {
    left: u32,
    searched: u64,
    /// The end of the very last line begins no other.
    is_last_byte: bool,
}

impl LineCounter {
    fn new(lines: u32) -> Self {
        Self {
            left: lines,
            searched: 0,
            is_last_byte: true,
        }
    }

    /// Goes back from `end` to `first`. Returns where it has stopped, and whether all lines are found.
    fn back(&mut self, segment: &Segment, first: u64, end: u64) -> io::Result<(u64, bool)> {
        if self.left == 0 {
            return Ok((end, true));
        }
        let mut end = end;
        while end > first {
            let start = end.saturating_sub(BLOCK_BYTES).max(first);
            let block = segment.block(start, end - start)?;
            for (index, byte) in block.iter().enumerate().rev() {
                if *byte == b'\n' && !self.is_last_byte {
                    self.left -= 1;
                    if self.left == 0 {
                        return Ok((start + index as u64 + 1, true));
                    }
                }
                self.is_last_byte = false;
            }
            self.searched += end - start;
            end = start;
            if self.searched >= SEARCH_BYTES_MAX {
                return Ok((start, true));
            }
        }
        Ok((first, false))
    }
}

impl Segment {
    fn block(&self, start: u64, length: u64) -> io::Result<Vec<u8>> {
        sandbox::read_part(&self.file, start, Some(length.min(BLOCK_BYTES)))
    }

    /// The first line of a time since then; `length` if all lines are older, 0 if they have no times.
    fn first_since(&self, length: u64, since_ms: i64) -> io::Result<u64> {
        let meta = self.file.metadata()?;
        let written_ms = meta.mtime() * 1_000 + meta.mtime_nsec() / 1_000_000;
        if written_ms < since_ms {
            return Ok(length);
        }
        let local = TimeZone::system();
        let (mut low, mut high, mut newer) = (0, length, length);
        // Lines are in the order of their times, give or take a few.
        while high - low > BLOCK_BYTES {
            let middle = low + (high - low) / 2;
            let mut lines = self.stamps(middle, &local)?.into_iter();
            match lines.next() {
                Some((at, time)) if time < since_ms => low = at.min(high),
                Some((at, _)) => (high, newer) = (middle, at),
                None => high = middle,
            }
        }
        let lines = self.stamps(low, &local)?;
        let first = lines.iter().find(|(_, time)| *time >= since_ms);
        Ok(match (first, lines.is_empty()) {
            (Some((at, _)), _) => *at,
            (None, true) => 0,
            (None, false) => newer,
        })
    }

    /// The lines with a time in the blocks behind `start`, each with its place.
    fn stamps(&self, start: u64, local: &TimeZone) -> io::Result<Vec<(u64, i64)>> {
        let mut block = self.block(start, BLOCK_BYTES)?;
        block.extend(self.block(start + BLOCK_BYTES, BLOCK_BYTES)?);
        let mut found = Vec::new();
        let mut at = start;
        for (index, line) in block.split_inclusive(|it| *it == b'\n').enumerate() {
            // The first one may be the end of a line.
            if (index > 0 || start == 0)
                && let Some(time) = timestamp::read(line, local)
            {
                found.push((at, time));
            }
            at += line.len() as u64;
        }
        Ok(found)
    }
}
