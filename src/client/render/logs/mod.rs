//! Merges the logs of many processes into one stream of complete lines.
//!
//! At most one output line is open, as the preview of an unfinished line, and its continuation is written as it
//! arrives. If another log interrupts a preview, the line is written again in full once it is complete.

mod format;
#[cfg(test)]
mod tests;
mod unfinished;

use crate::context::Context;
use aurora_base::clock::Instant;
use aurora_base::terminal;
use aurora_protocol::task_calls::{LogPart, Output};
pub(crate) use format::Format;
use std::collections::{BTreeMap, BTreeSet};
use unfinished::{OutputKind, Unfinished, as_overwritten};

const DIM: u8 = 2;
/// Longer lines are written in pieces instead of being buffered.
const LINE_BYTES_MAX: usize = 16 << 20;

/// Components of the line prefix.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    /// Width of instance numbers; zero to omit them.
    pub instance_width: usize,
    /// Process names, if there can be more than one.
    pub processes: BTreeSet<String>,
}

/// One log of one task.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    instance: u32,
    task: String,
    process: String,
    output: Output,
}

/// Assembles parts of logs into lines and writes them.
pub(crate) struct Printer {
    format: Format,
    /// Whether notes are dimmed.
    is_dim: bool,
    audience: OutputKind,
    unfinished: BTreeMap<Source, Unfinished>,
    /// The log whose preview is the last line of the output.
    open: Option<Source>,
    /// Formatted output that has not been written yet.
    out: Vec<u8>,
}

impl Printer {
    pub(crate) fn new(format: Format, instance_count: usize, is_dim: bool) -> Self {
        Self {
            audience: match instance_count {
                _ if format.is_json => OutputKind::Json,
                0 | 1 => OutputKind::OneInstance,
                _ => OutputKind::SeveralInstances,
            },
            format,
            is_dim,
            unfinished: BTreeMap::new(),
            open: None,
            out: Vec::new(),
        }
    }

    /// Writes a client message to stderr.
    pub(crate) fn note(&mut self, ctx: &mut Context<'_>, text: &str) {
        self.close_line();
        self.flush(ctx);
        let text = terminal::escape_line(text);
        let line = if self.is_dim {
            format!("\x1b[{DIM}m-- {text}\x1b[0m\n")
        } else {
            format!("-- {text}\n")
        };
        ctx.write_error(line.as_bytes());
    }

    /// Adds the next part of a log. Call [`Self::flush`] afterwards.
    pub(crate) fn push(&mut self, instance: u32, task: &str, part: &LogPart, now: Instant) {
        let source = Source {
            instance,
            task: task.to_owned(),
            process: part.end.process.clone(),
            output: part.end.output,
        };
        let earlier = self.unfinished.get(&source);
        // After a gap or a restart, these bytes are not the rest of the unfinished line.
        if part.is_torn || earlier.is_some_and(|line| line.run != part.end.run) {
            self.finish_line(&source);
        }
        let name = self.format.name(&source);
        let mut offset = 0;
        for piece in part.bytes.split_inclusive(|byte| *byte == b'\n') {
            let at_ms = part.details.time_at(offset);
            let continues = offset == 0 && self.unfinished.contains_key(&source);
            offset += piece.len();
            if piece.ends_with(b"\n") && !continues {
                self.push_line(&source, &name, at_ms, piece);
                continue;
            }
            let line = self.unfinished.entry(source.clone()).or_insert(Unfinished {
                run: part.end.run,
                at_ms,
                bytes: Vec::new(),
                shown: 0,
                since: now,
            });
            line.extend(piece, now);
            if piece.ends_with(b"\n") || part.details.is_unterminated {
                self.finish_line(&source);
            } else if line.bytes.len() > LINE_BYTES_MAX {
                // Output without newlines must not grow the buffer without bound.
                self.spill(&source, now);
            } else if self.open.as_ref() == Some(&source) {
                self.preview(&source, now);
            }
        }
    }

    /// Terminates the unfinished lines of one task, or of all tasks.
    pub(crate) fn finish(&mut self, task: Option<&str>) {
        // The open line comes first, so that nothing interrupts it.
        let all = self.open.iter().chain(self.unfinished.keys());
        let due = all.filter(|source| task.is_none_or(|task| task == source.task));
        for source in due.cloned().collect::<Vec<_>>() {
            self.finish_line(&source);
        }
    }

    /// Previews the unfinished lines whose delay has elapsed.
    pub(crate) fn preview_due(&mut self, now: Instant) {
        let due = self.previews().filter(|(_, at)| *at <= now);
        for source in due.map(|(source, _)| source.clone()).collect::<Vec<_>>() {
            self.preview(&source, now);
        }
    }

    /// Returns the time at which the next preview is due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.previews().map(|(_, at)| at).min()
    }

    /// Writes the buffered output. Returns false if the output is closed.
    pub(crate) fn flush(&mut self, ctx: &mut Context<'_>) -> bool {
        let out = std::mem::take(&mut self.out);
        out.is_empty() || ctx.write(&out)
    }

    fn previews(&self) -> impl Iterator<Item = (&Source, Instant)> {
        let all = self.unfinished.iter();
        all.filter_map(|(source, line)| Some((source, line.preview_at(self.audience)?)))
    }

    fn close_line(&mut self) {
        if self.open.take().is_some() {
            self.out.push(b'\n');
        }
    }

    fn push_line(&mut self, source: &Source, name: &str, at_ms: Option<i64>, line: &[u8]) {
        self.close_line();
        if self.format.is_json {
            self.format.push_json(source, at_ms, line, &mut self.out);
        } else {
            self.format.push_text(name, at_ms, line, &mut self.out);
        }
    }

    fn finish_line(&mut self, source: &Source) {
        let Some(mut line) = self.unfinished.remove(source) else {
            return;
        };
        if !line.bytes.ends_with(b"\n") {
            line.bytes.push(b'\n');
        }
        let (name, rest) = (self.format.name(source), &line.bytes[line.shown..]);
        if self.open.take_if(|open| open == source).is_some() {
            self.format
                .push_more(&name, line.at_ms, rest, &mut self.out);
        } else if rest != b"\n" || self.format.is_json {
            self.push_line(source, &name, line.at_ms, &line.bytes);
        }
    }

    fn preview(&mut self, source: &Source, now: Instant) {
        let Some(mut line) = self.unfinished.remove(source) else {
            return;
        };
        let (name, bytes) = (self.format.name(source), line.displayable());
        if self.open.as_ref() == Some(source) {
            let more = bytes.get(line.shown..).unwrap_or_default();
            self.format
                .push_more(&name, line.at_ms, more, &mut self.out);
        } else {
            // The first text preview is verbatim, so that an uninterrupted log is reproduced byte for byte.
            let is_verbatim = line.shown == 0 && !self.format.is_json;
            let text = if is_verbatim {
                bytes
            } else {
                as_overwritten(bytes)
            };
            self.push_line(source, &name, line.at_ms, text);
            self.open = (!self.format.is_json).then(|| source.clone());
        }
        (line.shown, line.since) = (line.shown.max(bytes.len()), now);
        self.unfinished.insert(source.clone(), line);
    }

    /// Writes and discards the start of a line that is too long to buffer.
    fn spill(&mut self, source: &Source, now: Instant) {
        if !self.format.is_json {
            self.preview(source, now);
        }
        let Some(line) = self.unfinished.get_mut(source) else {
            return;
        };
        let rest = line.bytes.split_off(line.displayable().len());
        let mut start = std::mem::replace(&mut line.bytes, rest);
        line.shown = 0;
        if self.format.is_json {
            start.push(b'\n');
            self.format
                .push_json(source, line.at_ms, &start, &mut self.out);
        }
    }
}
