//! The stored format of changes and snapshots, which are the payloads of log entries.
//!
//! A record is one frame (length, CRC-32C). Its first byte is the feature level of the log minus one:
//!
//! | level | rest of the record |
//! |---|---|
//! | 1 | format version 1: postcard, with the frozen types in `v1`; only read |
//! | 2 and up | format version 2: a [`Record`] in the [`tagged`](aurora_base::tagged) encoding |
//!
//! A new field or table raises the level, not the format version. A record above this binary's level is rejected.

#[cfg(test)]
pub(crate) mod tests;
mod v1;

pub use aurora_base::tagged::Interner;

use super::op::Op;
use aurora_base::tagged::{DecodeError, Decoder, Encoder, Tagged};
use aurora_base::{frame, tagged_enum, tagged_struct, version};
use thiserror::Error;

/// Maximum size of a record, in bytes.
pub(crate) const MAX_RECORD_BYTES: usize = 64 << 20;

/// The highest feature level that fits into the first byte.
const LEVEL_MAX: u32 = 127;

/// The payload of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// An atomic batch of changes.
    Ops {
        /// The term of the leader that made the changes, as recorded in the tables by [`Op::SetLeader`].
        ///
        /// [`Op::SetLeader`]: super::Op::SetLeader
        term: u64,
        /// The version of the tables after the changes. Incremented by each record.
        version: u64,
        /// The changes, in order.
        ops: Vec<Op>,
    },
    /// A part of a snapshot.
    Snapshot(Chunk),
}

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The version of the tables.
    pub version: u64,
    /// Distinguishes snapshots of the same version, since an earlier one may be unfinished.
    pub attempt: u64,
    /// The zero-based index of this chunk.
    pub index: u32,
    pub last: bool,
    /// The operations that rebuild this part of the tables.
    pub ops: Vec<Op>,
}

tagged_enum!(Record { 0 Ops { 0 term, 1 version, 2 ops }, 1 Snapshot(chunk) });
tagged_struct!(Chunk { 0 version, 1 attempt, 2 index, 3 last, 4 ops });

/// An error decoding a record.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StoredError {
    /// The frame is corrupt.
    #[error(transparent)]
    Frame(#[from] frame::FrameError),
    /// The frame is truncated or has trailing bytes.
    #[error("record of {have} bytes is not exactly one frame")]
    Length {
        /// The size of the input.
        have: usize,
    },
    /// The bytes do not follow the format.
    #[error("malformed record: {0}")]
    Malformed(#[from] DecodeError),
    /// A value is invalid.
    #[error("record has an invalid {what}: '{value}'")]
    Value {
        /// The kind of value.
        what: &'static str,
        value: String,
    },
    /// The record was written by a newer release.
    #[error(
        "record has version {version}, but this program supports up to {known}: a newer release is required"
    )]
    Version {
        /// The version of the record.
        version: u32,
        /// The highest supported version.
        known: u32,
    },
}

/// Encodes a record for a log at feature level `level`.
///
/// # Panics
///
/// If `level` is 1, whose format is only read.
pub fn encode(record: &Record, level: u32) -> Vec<u8> {
    assert!(level > 1, "format version 1 is only read");
    let level = level.min(LEVEL_MAX);
    let prefix = vec![u8::try_from(level - 1).unwrap_or(0)];
    let payload = Encoder::stored(prefix, level).finish(record);
    let mut bytes = Vec::with_capacity(frame::HEADER_BYTES + payload.len());
    frame::encode(&payload, &mut bytes);
    bytes
}

/// Returns the lowest feature level at which `ops` can be stored.
pub fn required_level(ops: &[Op]) -> u32 {
    let mut encoder = Encoder::stored(Vec::new(), LEVEL_MAX);
    ops.iter().for_each(|op| op.encode(&mut encoder));
    encoder.required_level()
}

/// Returns the feature level of the record with this frame payload.
pub(crate) fn level_of(payload: &[u8]) -> u32 {
    payload.first().map_or(1, |byte| u32::from(*byte) + 1)
}

/// Decodes a record.
///
/// # Errors
///
/// The input is not exactly one complete record of a supported version.
pub fn decode(bytes: &[u8]) -> Result<Record, StoredError> {
    decode_up_to(bytes, version::feature_level(), None)
}

/// Decodes a record, sharing its strings with earlier records.
///
/// # Errors
///
/// Same as [`decode`].
pub fn decode_with(bytes: &[u8], interner: &mut Interner) -> Result<Record, StoredError> {
    decode_up_to(bytes, version::feature_level(), Some(interner))
}

/// Decodes a record as a binary that supports versions up to `known` would.
fn decode_up_to(
    bytes: &[u8],
    known: u32,
    interner: Option<&mut Interner>,
) -> Result<Record, StoredError> {
    let length = StoredError::Length { have: bytes.len() };
    let Some((payload, end)) = frame::decode(bytes, 0, MAX_RECORD_BYTES)? else {
        return Err(length);
    };
    if end != bytes.len() {
        return Err(length);
    }
    let Some(content) = payload.get(1..) else {
        return Err(length);
    };
    match level_of(payload) {
        version if version > known => Err(StoredError::Version { version, known }),
        1 => v1::decode(content, interner),
        _ => Ok(Decoder::stored(content, interner).finish()?),
    }
}
