//! Extensions of log calls: times and unfinished lines.
//!
//! They follow the frozen message as a trailer.

use crate::task_calls::TaskLog;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
enum Trailer<T> {
    V1(T),
}

/// Options of a log query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOptions {
    /// Send unfinished lines immediately; the client assembles them. Otherwise secrets are masked.
    pub partial_lines: bool,
    /// Fill [`PartDetails::times`].
    pub times: bool,
}

impl LogOptions {
    /// For output that becomes part of a message or a page. The agent masks the task's secrets in it.
    pub const QUOTED: Self = Self {
        partial_lines: false,
        times: false,
    };
}

/// Additional information about a part of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartDetails {
    /// The part ends with an unfinished line that will never be completed.
    pub is_unterminated: bool,
    /// The task had no further output when the call arrived. Set on its last part.
    pub is_caught_up: bool,
    /// The times at which the lines were written, by increasing offset. Each entry applies up to the next one.
    pub times: Vec<LineTime>,
}

/// The time of the lines that start at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineTime {
    /// The offset in the part.
    pub offset: u32,
    /// Milliseconds since the epoch, if the time was recorded.
    pub at_ms: Option<i64>,
}

impl PartDetails {
    /// Returns the time at which the line at `offset` was written, in milliseconds since the epoch.
    pub fn time_at(&self, offset: usize) -> Option<i64> {
        let after = (self.times).partition_point(|time| time.offset as usize <= offset);
        self.times.get(after.checked_sub(1)?)?.at_ms
    }
}

fn append<T: Serialize>(bytes: &mut Vec<u8>, value: T) {
    let trailer = postcard::to_vec(&Trailer::V1(value));
    bytes.extend(trailer.expect("plain values serialize into memory"));
}

/// A missing trailer, or one of a later version, yields the default.
fn read<T: DeserializeOwned + Default>(trailer: &[u8]) -> T {
    postcard::from_bytes(trailer).map_or_else(|_| T::default(), |Trailer::V1(value)| value)
}

pub(crate) fn append_options(bytes: &mut Vec<u8>, options: LogOptions) {
    if options != LogOptions::default() {
        append(bytes, options);
    }
}

pub(crate) fn read_options(trailer: &[u8]) -> LogOptions {
    read(trailer)
}

/// Appends the details of all parts, in the order of the message.
pub(crate) fn append_details(bytes: &mut Vec<u8>, logs: &[TaskLog]) {
    let parts = logs.iter().flat_map(|log| &log.parts);
    let all: Vec<&PartDetails> = parts.map(|part| &part.details).collect();
    if all.iter().any(|it| **it != PartDetails::default()) {
        append(bytes, all);
    }
}

pub(crate) fn read_details(trailer: &[u8], logs: &mut [TaskLog]) {
    let parts = logs.iter_mut().flat_map(|log| &mut log.parts);
    for (part, details) in parts.zip(read::<Vec<PartDetails>>(trailer)) {
        part.details = details;
    }
}
