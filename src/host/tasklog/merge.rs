//! Merges the logs of a task in the order in which their lines were started.

use super::cursor::{Cursor, Next, Span};
use super::log::Log;
use aurora_base::clock;
use aurora_protocol::log_details::{LineTime, LogOptions};
use aurora_protocol::task_calls::{LogPart, TaskPosition};
use std::io;

/// A line is split only if it is longer than this.
const PIECE_BYTES_MIN: u64 = 32 << 10;
/// Upper bounds on the encoded size of a part without its name and bytes, and of a timestamp.
const PART_OVERHEAD_BYTES: u64 = 48;
const TIME_BYTES: u64 = 16;
/// Maximum rounding difference between a timestamp and the agent's clock.
const ROUNDING_MS: i64 = 2;

/// Settings for reading the logs of one task.
pub struct Merge {
    /// Optional details that the caller requested.
    pub options: LogOptions,
    /// Whether the caller reads to the end instead of following.
    pub is_snapshot: bool,
    /// Whether the task has terminated, so that nothing more is written.
    pub is_terminal: bool,
    /// Whether the logs were stamped by this host's clock.
    pub is_local: bool,
    /// Size limit of the whole response.
    pub bytes_max: u64,
}

/// The output of one task in a response.
pub struct Merged {
    /// New output, in the order in which it was written.
    pub parts: Vec<LogPart>,
    /// Whether all current output has been read.
    pub is_at_end: bool,
}

/// The task's user can modify the files arbitrarily, so an error only skips that log for this call.
fn or_skip<T>(from: &TaskPosition, result: io::Result<Option<T>>) -> Option<T> {
    result.unwrap_or_else(|error| {
        log::debug!("failed to read a log of task {}: {error}", from.task);
        None
    })
}

impl Merge {
    /// Reads until the logs or `budget` are exhausted, and deducts the returned size from `budget`.
    pub fn read(&self, logs: &[Log], from: &TaskPosition, budget: &mut u64) -> Merged {
        let start_ms = clock::wall().as_ms();
        let open = |log| or_skip(from, Cursor::open(log, from));
        let mut cursors: Vec<Cursor<'_>> = logs.iter().filter_map(open).collect();
        let peek = |cursor: &mut Cursor<'_>| or_skip(from, cursor.peek());
        let mut spans: Vec<Option<Span>> = cursors.iter_mut().map(peek).collect();
        let mut parts = Vec::new();
        let is_at_end = loop {
            let pending = (0..).zip(&spans).filter_map(|(at, it)| Some((at, (*it)?)));
            let Some((at, span)) = pending.min_by_key(|(_, span)| span.order_us) else {
                break true;
            };
            if self.is_local && !self.is_terminal && is_concurrent(span, start_ms) {
                break true;
            }
            if *budget == 0 {
                break false;
            }
            let cursor = &mut cursors[at];
            match or_skip(from, self.copy(cursor, span, &mut parts, budget)) {
                Some(()) => spans[at] = peek(cursor),
                None => spans[at] = None,
            }
        };
        // Return a position for every log, so that the next call does not recompute its start from a later end.
        let moved = cursors.iter_mut().filter(|cursor| cursor.has_moved());
        parts.extend(moved.map(Cursor::start_part));
        if let Some(last) = parts.last_mut() {
            last.details.is_caught_up = is_at_end && self.options.partial_lines;
        }
        Merged { parts, is_at_end }
    }

    /// Copies the lines of a span. Returns `None` if the log has only an unfinished line that has to wait.
    fn copy(
        &self,
        cursor: &mut Cursor<'_>,
        span: Span,
        parts: &mut Vec<LogPart>,
        budget: &mut u64,
    ) -> io::Result<Option<()>> {
        let is_complete = self.is_terminal || cursor.is_superseded();
        let takes_unfinished = is_complete || self.is_snapshot || self.options.partial_lines;
        let is_piece = |count: usize| count as u64 >= PIECE_BYTES_MIN.min(self.bytes_max / 2);
        let (count, is_unterminated) = match cursor.measure(span, *budget)? {
            Next::Lines(count) => (count, false),
            Next::LongLine(count) if is_piece(count) => (count, false),
            Next::LongLine(_) => {
                *budget = 0;
                return Ok(Some(()));
            }
            Next::Unfinished(count) if takes_unfinished || is_piece(count) => {
                (count, is_complete && !cursor.run_continues())
            }
            Next::Unfinished(_) => return Ok(None),
        };
        let mut cost = count as u64;
        let last = parts.pop_if(|last| cursor.continues(last));
        let mut part = last.unwrap_or_else(|| {
            let part = cursor.start_part();
            cost += PART_OVERHEAD_BYTES + part.end.process.len() as u64;
            part
        });
        let at_ms = span.stamp.map(|stamp| stamp.wall_ms());
        let times = &mut part.details.times;
        if self.options.times && times.last().and_then(|time| time.at_ms) != at_ms {
            let offset = part.bytes.len() as u32;
            times.push(LineTime { offset, at_ms });
            cost += TIME_BYTES;
        }
        part.details.is_unterminated = is_unterminated && self.options.partial_lines;
        let taken = cursor.take(count, &mut part);
        parts.push(part);
        *budget = budget.saturating_sub(cost);
        taken.map(Some)
    }
}

/// Whether a span was written while the logs were being opened. It is then deferred to the next call, because a log
/// that was opened earlier may have gained an older line.
fn is_concurrent(span: Span, start_ms: i64) -> bool {
    span.stamp.map(|it| it.wall_ms()).is_some_and(|at_ms| {
        at_ms >= start_ms - ROUNDING_MS && at_ms <= clock::wall().as_ms() + ROUNDING_MS
    })
}
