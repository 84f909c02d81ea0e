//! Reads one log forward across its files and runs, in spans of lines that share a timestamp.

use super::log::{Log, Segment};
use super::start::{self, LogOffset};
use aurora_executor::log_index::{IndexReader, Stamp};
use aurora_model::mask::CONTEXT_BYTES;
use aurora_protocol::log_details::PartDetails;
use aurora_protocol::task_calls::{LogPart, LogPosition, LogStart, TaskPosition};
use std::collections::VecDeque;
use std::io;

/// Size of a single read.
const READ_BYTES: u64 = 32 << 10;

/// The next range of a log that shares one timestamp.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    /// Sort key across all logs. Without an index, the file's modification time replaces the timestamp.
    pub(super) order_us: u64,
    pub(super) stamp: Option<Stamp>,
    length: u64,
}

/// The data available at a cursor.
pub(super) enum Next {
    /// This many bytes of complete lines.
    Lines(usize),
    /// This many bytes of a line that exceeds the limit.
    LongLine(usize),
    /// This many bytes of a line that is unterminated in this file.
    Unfinished(usize),
}

/// A position in a log.
pub(super) struct Cursor<'a> {
    log: &'a Log,
    segment: Segment,
    index: Option<IndexReader>,
    offset: u64,
    /// Read-ahead; `buffer[consumed..]` starts at `offset`.
    buffer: Vec<u8>,
    consumed: usize,
    later_segments: VecDeque<Segment>,
    later_runs: VecDeque<u32>,
    /// Output before `offset` was deleted unread, and no part has reported that yet.
    is_torn: bool,
    /// The client's position after applying the parts returned so far.
    reported: Option<LogOffset>,
}

/// Opens the next run that has files.
fn open_next(log: &Log, runs: &mut VecDeque<u32>) -> io::Result<VecDeque<Segment>> {
    while let Some(run) = runs.pop_front() {
        let segments = log.files.open(run, None)?;
        if !segments.is_empty() {
            return Ok(segments.into());
        }
    }
    Ok(VecDeque::new())
}

impl<'a> Cursor<'a> {
    /// Opens the log at the client's last position or requested start. Returns `None` if it has no files.
    pub(super) fn open(log: &'a Log, from: &TaskPosition) -> io::Result<Option<Self>> {
        let is_own = |it: &&LogPosition| it.process == log.process && it.output == log.output;
        let reported = from.positions.iter().find(is_own).map(|known| LogOffset {
            run: known.run,
            file: known.file,
            offset: known.offset,
        });
        let runs = log.files.runs()?;
        let start = match reported {
            None if from.begin != LogStart::default() => start::find(log, &runs, &from.begin)?,
            known => known,
        };
        let mut later_runs = VecDeque::from(runs);
        let mut segments = VecDeque::new();
        if let Some(start) = start {
            later_runs.retain(|run| *run > start.run);
            segments = log.files.open(start.run, Some(start.file))?.into();
        }
        if segments.is_empty() {
            segments = open_next(log, &mut later_runs)?;
        }
        let Some(segment) = segments.pop_front() else {
            return Ok(None);
        };
        let resumed = start.filter(|it| it.file == segment.id);
        // A file that is shorter than before has been truncated.
        let resumed_offset = resumed
            .map(|it| it.offset)
            .filter(|at| *at <= segment.length);
        Ok(Some(Self {
            log,
            segment,
            index: None,
            offset: resumed_offset.unwrap_or(0),
            buffer: Vec::new(),
            consumed: 0,
            later_segments: segments,
            later_runs,
            is_torn: start.is_some() && resumed.is_none(),
            reported,
        }))
    }

    /// Moves to the next unread byte, and returns its span. Returns `None` at the end of the log.
    pub(super) fn peek(&mut self) -> io::Result<Option<Span>> {
        while self.offset >= self.segment.length {
            if self.later_segments.is_empty() {
                self.later_segments = open_next(self.log, &mut self.later_runs)?;
            }
            let Some(next) = self.later_segments.pop_front() else {
                return Ok(None);
            };
            self.is_torn |= next.run - self.segment.run > 1;
            (self.segment, self.index, self.offset) = (next, None, 0);
            (self.buffer, self.consumed) = (Vec::new(), 0);
        }
        // ORDER: after reading the file's length, so that the index covers all of it.
        if self.index.is_none() {
            self.index = self.log.files.index(&self.segment);
        }
        let indexed = self.index.as_mut().and_then(|it| it.lookup(self.offset));
        let modified_ms = u64::try_from(self.segment.modified_ms).unwrap_or(0);
        Ok(Some(match indexed {
            Some((stamp, end)) => Span {
                order_us: stamp.steady_us,
                stamp: Some(stamp),
                length: end - self.offset,
            },
            None => Span {
                order_us: modified_ms.saturating_mul(1_000),
                stamp: None,
                length: READ_BYTES,
            },
        }))
    }

    /// Measures the lines that start within `span` and fit into `limit` bytes. `limit` must not be zero.
    pub(super) fn measure(&mut self, span: Span, limit: u64) -> io::Result<Next> {
        let rest = self.segment.length - self.offset;
        let limit = limit.min(rest) as usize;
        let mut searched = span.length.min(limit as u64) as usize - 1;
        while searched < limit {
            self.fill(searched + 1)?;
            let unread = &self.buffer[self.consumed..];
            let window = &unread[searched..unread.len().min(limit)];
            if let Some(at) = window.iter().position(|byte| *byte == b'\n') {
                return Ok(Next::Lines(searched + at + 1));
            }
            searched += window.len();
        }
        let window = &self.buffer[self.consumed..][..limit];
        Ok(match window.iter().rposition(|byte| *byte == b'\n') {
            Some(at) => Next::Lines(at + 1),
            None if limit as u64 == rest => Next::Unfinished(limit),
            None => Next::LongLine(limit),
        })
    }

    /// Makes at least `count` unread bytes available.
    fn fill(&mut self, count: usize) -> io::Result<()> {
        while self.buffer.len() - self.consumed < count {
            self.buffer.drain(..std::mem::take(&mut self.consumed));
            let from = self.offset + self.buffer.len() as u64;
            let bytes = self.segment.file.read_part(from, READ_BYTES)?;
            if bytes.is_empty() {
                return Err(io::Error::other("the file was truncated while reading"));
            }
            self.buffer.extend(bytes);
        }
        Ok(())
    }

    /// Whether the current file is no longer written, because there is a newer one.
    pub(super) fn is_superseded(&self) -> bool {
        !self.later_segments.is_empty() || !self.later_runs.is_empty()
    }

    /// Whether a line can continue in the next file.
    pub(super) fn run_continues(&self) -> bool {
        self.later_segments.iter().any(|next| next.length > 0)
    }

    fn position(&self) -> LogOffset {
        LogOffset {
            run: self.segment.run,
            file: self.segment.id,
            offset: self.offset,
        }
    }

    /// Whether the parts so far leave the client with an outdated position.
    pub(super) fn has_moved(&self) -> bool {
        self.reported != Some(self.position())
    }

    /// Whether the next bytes directly follow `part`.
    pub(super) fn continues(&self, part: &LogPart) -> bool {
        let is_own = part.end.process == self.log.process && part.end.output == self.log.output;
        is_own && !self.has_moved()
    }

    /// Starts an empty part at the current position.
    pub(super) fn start_part(&mut self) -> LogPart {
        self.reported = Some(self.position());
        LogPart {
            bytes: Vec::new(),
            end: LogPosition {
                process: self.log.process.clone(),
                output: self.log.output,
                run: self.segment.run,
                file: self.segment.id,
                offset: self.offset,
            },
            is_torn: std::mem::take(&mut self.is_torn),
            details: PartDetails::default(),
        }
    }

    /// Moves `count` measured bytes to `part`.
    pub(super) fn take(&mut self, count: usize, part: &mut LogPart) -> io::Result<()> {
        let bytes = &self.buffer[self.consumed..][..count];
        if let Some(mask) = &self.log.mask {
            let (file, context) = (&self.segment.file, CONTEXT_BYTES as u64);
            let start = self.offset.saturating_sub(context);
            let before = file.read_part(start, self.offset - start)?;
            let after = file.read_part(self.offset + count as u64, context)?;
            let quoted = before.len()..before.len() + count;
            part.bytes
                .extend(mask.apply(&[&before, bytes, &after].concat(), quoted));
        } else {
            part.bytes.extend_from_slice(bytes);
        }
        self.consumed += count;
        self.offset += count as u64;
        part.end.offset = self.offset;
        self.reported = Some(self.position());
        Ok(())
    }
}
