//! The stored form of changes and snapshots: what the log's entries hold.
//!
//! A record is one frame (length, CRC-32C) of a postcard [`Envelope`], whose first number is the version. Each
//! version has types of its own, frozen for ever, because postcard misreads changed structs without an error. A
//! record of a later version is refused by name, not guessed at.

mod interner;
#[cfg(test)]
pub(crate) mod tests;
mod v1;

pub use interner::Interner;

use super::op::Op;
use aurora_base::{frame, version};
use serde::Serialize;
use thiserror::Error;

/// The largest record that is read or written, in bytes.
pub const MAX_RECORD_BYTES: usize = 64 << 20;

/// The highest version: more do not fit into the byte that names them.
const VERSIONS_MAX: u32 = 127;

/// The content of an entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Changes, made together or not at all.
    Ops {
        /// The term of the leader that made them, which [`Op::SetLeader`] has put into the tables.
        ///
        /// [`Op::SetLeader`]: super::Op::SetLeader
        term: u64,
        /// The version of the tables after them. Rises by one from record to record.
        version: u64,
        /// The changes, in order.
        ops: Vec<Op>,
    },
    /// A part of the tables as they were.
    Snapshot(Chunk),
}

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The version of the tables.
    pub version: u64,
    /// Tells snapshots of one version apart: an earlier one may not have been finished.
    pub attempt: u64,
    /// Its place, from zero.
    pub index: u32,
    /// Whether it is the last.
    pub last: bool,
    /// The operations that make this part of the tables.
    pub ops: Vec<Op>,
}

/// The reason why bytes are not a record.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StoredError {
    /// The frame is damaged.
    #[error(transparent)]
    Frame(#[from] frame::FrameError),
    /// The frame is cut short or something follows it.
    #[error("record of {have} bytes is not one whole frame")]
    Length {
        /// How many bytes there are.
        have: usize,
    },
    /// The bytes do not follow the format.
    #[error("malformed record: {0}")]
    Malformed(postcard::Error),
    /// An impossible value.
    #[error("record holds an impossible {what}: '{value}'")]
    Value {
        /// The kind of value.
        what: &'static str,
        /// The value.
        value: String,
    },
    /// Written by a later program.
    #[error("record has version {version}, this program knows up to {known}: it needs a newer one")]
    Version {
        /// The version of the record.
        version: u32,
        /// The newest that is known.
        known: u32,
    },
}

/// All versions. Never reorder, never change what is inside one.
///
/// A version is the feature level that a program needs to read it. A level that changes no stored type has no
/// variant of its own: see [`decode`].
#[derive(Serialize)]
enum Envelope<'a> {
    #[serde(borrow)]
    V1(v1::RecordV1<'a>),
}

/// Encodes a record for every program.
pub fn encode(record: &Record) -> Vec<u8> {
    encode_at(record, 1)
}

/// Encodes a record for a log of this feature level. All members of the log can read it.
pub fn encode_at(record: &Record, level: u32) -> Vec<u8> {
    let envelope = Envelope::V1(v1::encode(record));
    let mut payload = postcard::to_stdvec(&envelope).expect("our types have known lengths");
    // Postcard writes numbers up to 127 as this one byte.
    let version = level.clamp(1, VERSIONS_MAX);
    payload[0] = u8::try_from(version - 1).unwrap_or(0);
    let mut bytes = Vec::with_capacity(frame::HEADER_BYTES + payload.len());
    frame::encode(&payload, &mut bytes);
    bytes
}

/// Decodes a record.
///
/// # Errors
///
/// Anything that is not exactly one whole record of a known version.
pub fn decode(bytes: &[u8]) -> Result<Record, StoredError> {
    decode_up_to(bytes, version::feature_level(), None)
}

/// Decodes one of many records.
///
/// # Errors
///
/// As of [`decode`].
pub fn decode_with(bytes: &[u8], interner: &mut Interner) -> Result<Record, StoredError> {
    decode_up_to(bytes, version::feature_level(), Some(interner))
}

/// Decodes a record in a program that knows versions up to `known`.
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
    let Some((index, content)) = payload.split_first() else {
        return Err(length);
    };
    let version = u32::from(*index) + 1;
    if version > known {
        return Err(StoredError::Version { version, known });
    }
    // The types are those of the newest version that is not above the record's.
    let (record, rest) = postcard::take_from_bytes(content).map_err(StoredError::Malformed)?;
    if !rest.is_empty() {
        return Err(StoredError::Malformed(
            postcard::Error::DeserializeBadEncoding,
        ));
    }
    v1::decode(record, interner)
}
