//! A log line whose end has not arrived yet.
//!
//! It is buffered until it is complete, so that other logs cannot split it. If that takes long, as with a progress bar,
//! it is previewed in the meantime.

use crate::timeouts;
use aurora_base::clock::Instant;

/// Longer lines are previewed only once, and never as JSON.
const SHORT_BYTES_MAX: usize = 4 << 10;
/// The longest color sequence that is held back until it is complete.
const ESCAPE_BYTES_MAX: usize = 32;

/// The kind of output, which determines the preview delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutputKind {
    Json,
    OneInstance,
    SeveralInstances,
}

#[derive(Debug)]
pub(super) struct Unfinished {
    pub(super) run: u32,
    pub(super) at_ms: Option<i64>,
    pub(super) bytes: Vec<u8>,
    /// Number of bytes already previewed.
    pub(super) shown: usize,
    /// Start of the delay before the next preview.
    pub(super) since: Instant,
}

impl Unfinished {
    /// Appends bytes. A large chunk restarts the delay, because the line is still being transferred.
    pub(super) fn extend(&mut self, bytes: &[u8], now: Instant) {
        self.bytes.extend_from_slice(bytes);
        if bytes.len() > SHORT_BYTES_MAX {
            self.since = now;
        }
    }

    /// Returns the bytes without a trailing incomplete character, color sequence or line ending.
    pub(super) fn displayable(&self) -> &[u8] {
        let bytes = self.bytes.as_slice();
        let tail = &bytes[bytes.len().saturating_sub(ESCAPE_BYTES_MAX)..];
        let is_parameter = |byte: &u8| byte.is_ascii_digit() || *byte == b';';
        let is_incomplete = |suffix: &[u8]| match suffix {
            [b'\r' | b'\x1b'] => true,
            [b'\x1b', b'[', parameters @ ..] => parameters.iter().all(is_parameter),
            _ => str::from_utf8(suffix)
                .is_err_and(|error| error.valid_up_to() == 0 && error.error_len().is_none()),
        };
        let held = (1..=tail.len()).find(|count| is_incomplete(&tail[tail.len() - count..]));
        &bytes[..bytes.len() - held.unwrap_or(0)]
    }

    /// Returns the time of the next preview, or `None` if there is nothing new to show.
    pub(super) fn preview_at(&self, audience: OutputKind) -> Option<Instant> {
        let displayable = self.displayable();
        if displayable.len() <= self.shown {
            return None;
        }
        let (is_first, is_json) = (self.shown == 0, audience == OutputKind::Json);
        let delay = if as_overwritten(displayable).len() > SHORT_BYTES_MAX {
            (is_first && !is_json).then_some(timeouts::SLOW_PREVIEW_DELAY)?
        } else if is_json && !self.bytes.contains(&b'\r') {
            timeouts::SLOW_PREVIEW_DELAY
        } else if is_first && audience == OutputKind::OneInstance {
            timeouts::QUICK_PREVIEW_DELAY
        } else {
            timeouts::PREVIEW_DELAY
        };
        Some(self.since + delay)
    }
}

/// Returns the visible part of a line that overwrites itself with carriage returns.
pub(super) fn as_overwritten(line: &[u8]) -> &[u8] {
    let text = line.strip_suffix(b"\n").unwrap_or(line);
    let text = text.strip_suffix(b"\r").unwrap_or(text);
    let last = text.iter().rposition(|byte| *byte == b'\r');
    &line[last.map_or(0, |at| at + 1)..]
}
