//! Finds the start offset in a log for `--tail` and `--since`.

use super::log::{Log, Segment};
use super::timestamp;
use aurora_executor::log_index::IndexReader;
use aurora_protocol::task_calls::LogStart;
use jiff::tz::TimeZone;
use std::io;

/// Size of a single read.
const BLOCK_BYTES: u64 = 64 << 10;
/// Maximum number of bytes searched for the last lines.
const SEARCH_BYTES_MAX: u64 = 64 << 20;
/// An index whose last entry is this much older than its log has lost entries.
const INDEX_LAG_MS_MAX: i64 = 2_000;

/// A position in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogOffset {
    pub(super) run: u32,
    /// Identifies the file.
    pub(super) file: u64,
    /// Byte offset in the file.
    pub(super) offset: u64,
}

/// Finds the start position, searching backward from the newest file. Returns `None` if nothing was written.
pub(super) fn find(log: &Log, runs: &[u32], wanted: &LogStart) -> io::Result<Option<LogOffset>> {
    let mut position = None;
    let mut count = wanted.last_lines.map(LineCounter::new);
    for run in runs.iter().rev() {
        for segment in log.files.open(*run, None)?.iter().rev() {
            let length = segment.length;
            let first = match wanted.since_ms {
                Some(since) => segment.first_since(log.files.index(segment), since)?,
                None => 0,
            };
            // This file is too old, so the position found in a newer file is the start.
            if length > 0 && first == length && position.is_some() {
                return Ok(position);
            }
            let (offset, is_enough) = match &mut count {
                Some(count) => count.back(segment, first, length)?,
                None => (first, false),
            };
            position = Some(LogOffset {
                run: *run,
                file: segment.id,
                offset,
            });
            if is_enough || first > 0 {
                return Ok(position);
            }
        }
    }
    Ok(position)
}

/// Counts lines backward.
struct LineCounter {
    left: u32,
    searched: u64,
    /// The final newline does not start another line.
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

    /// Scans backward from `end` to `first`. Returns where it stopped, and whether all lines were found.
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
        self.file.read_part(start, length.min(BLOCK_BYTES))
    }

    /// Returns the offset of the first line written since `since_ms`, or the file length if there is none.
    fn first_since(&self, index: Option<IndexReader>, since_ms: i64) -> io::Result<u64> {
        if self.modified_ms < since_ms {
            return Ok(self.length);
        }
        let Some(entry) = index.and_then(|mut index| index.first_since(since_ms)) else {
            return self.first_dated_since(since_ms);
        };
        let at_ms = entry.stamp.wall_ms();
        let is_complete = self.modified_ms.saturating_sub(at_ms) <= INDEX_LAG_MS_MAX;
        if at_ms < since_ms && is_complete {
            return Ok(self.length);
        }
        self.line_start(entry.offset.min(self.length))
    }

    /// The start of the line that contains `offset`, or of a character if the line starts too far back.
    fn line_start(&self, offset: u64) -> io::Result<u64> {
        let start = offset.saturating_sub(BLOCK_BYTES);
        let block = self.block(start, offset - start)?;
        Ok(match block.iter().rposition(|byte| *byte == b'\n') {
            Some(at) => start + at as u64 + 1,
            None if start == 0 => 0,
            None => start + block.iter().take_while(|it| **it & 0xc0 == 0x80).count() as u64,
        })
    }

    /// Fallback without an index: finds the first line that starts with a later timestamp. Returns zero if the lines
    /// have none.
    fn first_dated_since(&self, since_ms: i64) -> io::Result<u64> {
        let length = self.length;
        let local = TimeZone::system();
        let (mut low, mut high, mut newer) = (0, length, length);
        // Lines are approximately sorted by time.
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

    /// Returns the offset and time of each timestamped line in the blocks after `start`.
    fn stamps(&self, start: u64, local: &TimeZone) -> io::Result<Vec<(u64, i64)>> {
        let mut block = self.block(start, BLOCK_BYTES)?;
        block.extend(self.block(start + BLOCK_BYTES, BLOCK_BYTES)?);
        let mut found = Vec::new();
        let mut at = start;
        for (index, line) in block.split_inclusive(|it| *it == b'\n').enumerate() {
            // The first line may be partial.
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
