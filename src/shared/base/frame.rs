//! Length-prefixed frames with a CRC-32C.
//!
//! Used by all of this project's own formats: peer and agent protocols, checkpoints and stored entries. Layout: `u32`
//! payload length, `u32` CRC-32C of the payload, both little-endian, then the payload.

use thiserror::Error;

/// Size of the frame header.
pub const HEADER_BYTES: usize = 8;

/// A frame decoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    /// The length field exceeds the reader's limit.
    #[error("frame of {length} bytes is over the limit of {limit} at byte {offset}")]
    TooLong {
        /// The length in the frame header.
        length: usize,
        /// The maximum accepted length.
        limit: usize,
        offset: usize,
    },
    /// The payload does not match its checksum.
    #[error("frame at byte {offset} does not match its checksum")]
    Checksum { offset: usize },
}

/// Returns the CRC-32C of `bytes`.
pub fn checksum(bytes: &[u8]) -> u32 {
    crc32c::crc32c(bytes)
}

/// Updates the CRC-32C `sum` with more bytes.
pub fn checksum_append(sum: u32, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(sum, bytes)
}

/// Appends `payload` as one frame to `out`.
///
/// # Panics
///
/// If the payload exceeds 4 GiB; callers must limit its size.
pub fn encode(payload: &[u8], out: &mut Vec<u8>) {
    let length = u32::try_from(payload.len()).expect("callers limit the payload size");
    out.reserve(HEADER_BYTES + payload.len());
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&checksum(payload).to_le_bytes());
    out.extend_from_slice(payload);
}

/// Appends one frame whose payload is written by `fill`, without copying it.
///
/// # Panics
///
/// As [`encode`], and if `fill` removes bytes from `out`.
pub fn encode_with(out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    fill(out);
    let (header, payload) = out[start..].split_at_mut(HEADER_BYTES);
    let length = u32::try_from(payload.len()).expect("callers limit the payload size");
    let (length_at, checksum_at) = header.split_at_mut(4);
    length_at.copy_from_slice(&length.to_le_bytes());
    checksum_at.copy_from_slice(&checksum(payload).to_le_bytes());
}

/// Decodes the frame at `offset` in `bytes`.
///
/// Returns its payload and end offset, or `None` if the frame is incomplete.
///
/// # Errors
///
/// The length exceeds `limit`, or the checksum does not match.
pub fn decode(
    bytes: &[u8],
    offset: usize,
    limit: usize,
) -> Result<Option<(&[u8], usize)>, FrameError> {
    let Some(header) = bytes.get(offset..offset + HEADER_BYTES) else {
        return Ok(None);
    };
    let word = |at: usize| {
        let mut word = [0; 4];
        word.copy_from_slice(&header[at..at + 4]);
        u32::from_le_bytes(word)
    };
    let length = word(0) as usize;
    if length > limit {
        return Err(FrameError::TooLong {
            length,
            limit,
            offset,
        });
    }
    let start = offset + HEADER_BYTES;
    let Some(payload) = bytes.get(start..start + length) else {
        return Ok(None);
    };
    if checksum(payload) != word(4) {
        return Err(FrameError::Checksum { offset });
    }
    Ok(Some((payload, start + length)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_round_trip_in_order() {
        let mut bytes = Vec::new();
        encode(b"one", &mut bytes);
        encode(b"", &mut bytes);
        let (first, next) = decode(&bytes, 0, 10).unwrap().unwrap();
        assert_eq!(first, b"one");
        let (second, end) = decode(&bytes, next, 10).unwrap().unwrap();
        assert!(second.is_empty());
        assert_eq!(end, bytes.len());
        assert_eq!(decode(&bytes, end, 10), Ok(None));
    }

    #[test]
    fn bit_flips_and_truncation_are_detected() {
        let mut bytes = Vec::new();
        encode(b"payload", &mut bytes);
        for cut in 0..bytes.len() {
            assert_eq!(decode(&bytes[..cut], 0, 100), Ok(None));
        }
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(
                !matches!(decode(&bad, 0, 100), Ok(Some((b"payload", _)))),
                "bit {bit}"
            );
        }
    }

    #[test]
    fn oversized_length_is_rejected_before_allocation() {
        let bytes = [0xff; 16];
        assert!(matches!(
            decode(&bytes, 0, 1024),
            Err(FrameError::TooLong { .. })
        ));
    }
}
