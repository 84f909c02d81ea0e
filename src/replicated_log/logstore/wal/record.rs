//! The record format of the write-ahead file, frozen per version.

use crate::append;
use crate::store::Batch;
use crate::stored::{self, StoredError};
use aurora_base::frame;
use serde::{Deserialize, Serialize, Serializer};
use std::sync::Arc;

const VERSION: u8 = 1;
const WHAT: &str = "the write-ahead file";

/// A commit.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// The state that this commit applies to.
    pub follows: u64,
    /// The changes.
    pub batch: Batch,
}

#[derive(Serialize, Deserialize)]
enum RecordEnvelope<'a> {
    #[serde(borrow)]
    V1(RecordV1<'a>),
}

#[derive(Serialize, Deserialize)]
struct RecordV1<'a> {
    follows: u64,
    #[serde(borrow)]
    puts: Vec<(BytesV1<'a>, BytesV1<'a>)>,
    #[serde(borrow)]
    removes: Vec<BytesV1<'a>>,
}

#[derive(Serialize, Deserialize)]
struct BytesV1<'a>(#[serde(serialize_with = "as_bytes")] &'a [u8]);

/// Serializes with a single copy; by default serde makes one call per byte.
fn as_bytes<S: Serializer>(bytes: &&[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// Encodes a commit, replacing the contents of `out`.
pub(crate) fn encode(follows: u64, batch: &Batch, out: &mut Vec<u8>) {
    let puts = batch.puts.iter();
    let removes = batch.removes.iter();
    let envelope = RecordEnvelope::V1(RecordV1 {
        follows,
        puts: puts
            .map(|(key, value)| (BytesV1(key), BytesV1(value)))
            .collect(),
        removes: removes.map(|key| BytesV1(key)).collect(),
    });
    out.clear();
    frame::encode_with(out, |out| append::encoded(&envelope, out));
}

/// Decodes the records at the start of an area, up to the first invalid frame. Returns each with its end offset.
///
/// # Errors
///
/// If the area was written by a newer release.
pub(crate) fn read_all(area: &[u8]) -> Result<Vec<(Record, usize)>, StoredError> {
    let (mut records, mut next) = (Vec::new(), 0);
    while let Ok(Some((payload, end))) = frame::decode(area, next, area.len()) {
        match stored::decode_payload(WHAT, VERSION, payload) {
            Ok(RecordEnvelope::V1(stored)) => records.push((stored.into(), end)),
            // A newer release would have written from the start of the area. Later frames may be stale bytes from
            // before a wraparound, such as a log entry inside an old record.
            Err(newer @ StoredError::Newer { .. }) if next == 0 => return Err(newer),
            Err(StoredError::Newer { .. } | StoredError::Corrupt { .. }) => break,
        }
        next = end;
    }
    Ok(records)
}

impl From<RecordV1<'_>> for Record {
    fn from(stored: RecordV1<'_>) -> Self {
        let puts = stored.puts.into_iter();
        let removes = stored.removes.into_iter();
        Self {
            follows: stored.follows,
            batch: Batch {
                puts: puts
                    .map(|(key, value)| (key.0.to_vec(), Arc::new(value.0.to_vec())))
                    .collect(),
                removes: removes.map(|key| key.0.to_vec()).collect(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch() -> Batch {
        Batch {
            puts: vec![(b"key".to_vec(), Arc::new(b"value".to_vec()))],
            removes: vec![b"old".to_vec()],
        }
    }

    /// Must never change; add a new version instead.
    const GOLDEN_V1: &str = "13000000d84c0d8500ac0201036b65790576616c756501036f6c64";

    #[test]
    fn version_1_encoding_is_stable() {
        let mut bytes = Vec::new();
        encode(300, &batch(), &mut bytes);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, GOLDEN_V1);
        let record = Record {
            follows: 300,
            batch: batch(),
        };
        assert_eq!(read_all(&bytes).unwrap(), [(record, bytes.len())]);
    }

    #[test]
    fn reading_stops_at_first_invalid_frame() {
        let mut one = Vec::new();
        encode(1, &batch(), &mut one);
        let length = one.len();
        let area = [one.clone(), one.clone(), vec![0; 99]].concat();
        assert_eq!(read_all(&area).unwrap().len(), 2);
        for at in 0..2 * length {
            let whole = at / length;
            assert_eq!(read_all(&area[..at]).unwrap().len(), whole);
            let mut torn = area.clone();
            torn[at] ^= 4;
            assert_eq!(read_all(&torn).unwrap().len(), whole, "byte {at}");
        }
        assert!(read_all(&[0; 4096]).unwrap().is_empty());
    }

    #[test]
    fn stale_frame_after_last_record_ends_reading() {
        let mut area = Vec::new();
        encode(1, &batch(), &mut area);
        frame::encode(&[VERSION, 1, 2], &mut area);
        assert_eq!(read_all(&area).unwrap().len(), 1);
    }

    #[test]
    fn newer_record_version_is_an_error() {
        let mut bytes = Vec::new();
        frame::encode(&[VERSION, 1, 2], &mut bytes);
        let error = read_all(&bytes).unwrap_err().to_string();
        assert!(error.contains("newer version"), "{error}");
    }
}
