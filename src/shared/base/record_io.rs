//! RecordIO, the framing of Mesos streams: a decimal length, a newline, then the payload.

/// Maximum record size. All offers of a large cluster arrive in one record.
const RECORD_MAX: usize = 256 << 20;
/// Maximum number of digits in a length.
const DIGITS_MAX: usize = 20;

/// The stream is not valid RecordIO.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.as_str())]
pub enum FramingError {
    MissingLength,
    InvalidLength,
}

impl FramingError {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::MissingLength => "a record has no length",
            Self::InvalidLength => "a record has an invalid length",
        }
    }
}

/// Splits a stream into records, regardless of how it is chunked.
#[derive(Debug, Default)]
pub struct RecordIo {
    buffer: Vec<u8>,
    /// Number of bytes of `buffer` already consumed.
    taken: usize,
}

impl RecordIo {
    /// Appends received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.taken > 0 {
            self.buffer.drain(..self.taken);
            self.taken = 0;
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next record, if it is complete.
    ///
    /// # Errors
    ///
    /// The length prefix is missing or invalid.
    pub fn next_record(&mut self) -> Result<Option<&[u8]>, FramingError> {
        let rest = &self.buffer[self.taken..];
        let head = &rest[..rest.len().min(DIGITS_MAX + 1)];
        let Some(end) = head.iter().position(|byte| *byte == b'\n') else {
            return if head.len() > DIGITS_MAX {
                Err(FramingError::MissingLength)
            } else {
                Ok(None)
            };
        };
        let length = std::str::from_utf8(&rest[..end]).ok();
        let length: Option<usize> = length.and_then(|digits| digits.parse().ok());
        let length = length.filter(|length| *length <= RECORD_MAX);
        let length = length.ok_or(FramingError::InvalidLength)?;
        let Some(record) = rest.get(end + 1..end + 1 + length) else {
            return Ok(None);
        };
        self.taken += end + 1 + length;
        Ok(Some(record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_reassembled_from_any_chunk_size() {
        let stream = b"5\nhello0\n3\na\nb";
        for size in 1..=stream.len() {
            let mut records = RecordIo::default();
            let mut seen = Vec::new();
            for piece in stream.chunks(size) {
                records.push(piece);
                while let Some(record) = records.next_record().unwrap() {
                    seen.push(record.to_vec());
                }
            }
            assert_eq!(seen, [&b"hello"[..], b"", b"a\nb"], "chunk size {size}");
        }
    }

    #[test]
    fn invalid_length_fails_instead_of_blocking() {
        for bad in [
            "x\nabc",
            "-1\n",
            "999999999999999\n",
            "123456789012345678901",
        ] {
            let mut records = RecordIo::default();
            records.push(bad.as_bytes());
            assert!(records.next_record().is_err(), "{bad}");
        }
    }
}
