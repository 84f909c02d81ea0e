//! Finds the content and the end of an HTTP/1 body (RFC 9112, sections 6 and 7), without I/O.
//!
//! `httparse` parses the head. The caller chooses the [`Framing`] from it, because the answer to ambiguous headers
//! depends on its role: a server rejects them, a relay stops tracking, and a health check uses the last one.

/// How a body is delimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// By the chunked transfer coding.
    Chunked,
    /// By closing the connection (responses only).
    End,
    /// By its length in bytes; zero if there is no body.
    Length(u64),
}

impl Framing {
    /// A message without a body.
    pub const EMPTY: Self = Self::Length(0);

    /// Parses the value of `Content-Length`.
    pub fn parse_length(value: &[u8]) -> Option<Self> {
        // `parse` alone would accept a plus sign.
        if !value.iter().all(u8::is_ascii_digit) {
            return None;
        }
        str::from_utf8(value).ok()?.parse().ok().map(Self::Length)
    }
}

/// Whether another response follows one with this status. After 101, another protocol follows instead.
pub const fn is_interim(status: u16) -> bool {
    matches!(status, 100 | 102..=199)
}

/// Whether a final response with this status has no body, regardless of its headers.
pub const fn is_bodiless(status: u16) -> bool {
    matches!(status, 204 | 304)
}

/// The limits and the tolerance for the chunked coding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// For our own server and client: lines are short, and end in CRLF.
    Strict,
    /// For the traffic of others: sizes must be unambiguous, but lines may be long, and trailer fields are not checked.
    Relay,
    /// For handwritten servers: carriage returns are optional, and a size that is zero or invalid ends the body.
    Lenient,
}

impl Dialect {
    /// Maximum length of a line, without its line feed.
    const fn line_bytes_max(self) -> usize {
        match self {
            Self::Strict => SIZE_LINE_MAX,
            Self::Relay => 32 << 10,
            Self::Lenient => 64 << 10,
        }
    }
}

/// Maximum length of a size line in the strict dialect, including extensions.
const SIZE_LINE_MAX: usize = 256;
/// Maximum total length of the trailers in the strict dialect.
const TRAILER_MAX: usize = 8 * 1024;
/// Sixteen hexadecimal digits are 64 bits.
const SIZE_DIGITS_MAX: usize = 16;

/// An error in a chunked body. `at` is a byte offset in the encoded body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    #[error("malformed chunk at byte {at}")]
    Malformed {
        /// Offset of the invalid byte.
        at: u64,
    },
    /// The body exceeds the caller's limit.
    #[error("chunked body larger than {max} bytes at byte {at}")]
    TooLarge {
        /// Offset of the size line that exceeds the limit.
        at: u64,
        /// The limit.
        max: usize,
    },
}

/// The part of a body that the next byte belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Counted { left: u64 },
    UntilClose,
    SizeStart,
    SizeDigits { size: u64 },
    SizePadding { size: u64 },
    Extension { size: u64 },
    Chunk { left: u64 },
    ChunkEnd,
    TrailerStart,
    TrailerField,
    Done,
}

/// A decoder for one body. Feed it until it is done.
#[derive(Clone, Debug)]
pub struct Decoder {
    state: State,
    dialect: Dialect,
    is_after_cr: bool,
    line_bytes: usize,
    trailer_bytes: usize,
    /// Offset in the encoded body.
    at: u64,
    /// Sum of the chunk sizes so far.
    announced: u64,
    max: usize,
}

impl Decoder {
    /// Creates a decoder for a body of any size.
    pub const fn new(framing: Framing, dialect: Dialect) -> Self {
        let state = match framing {
            Framing::Chunked => State::SizeStart,
            Framing::End => State::UntilClose,
            Framing::Length(0) => State::Done,
            Framing::Length(left) => State::Counted { left },
        };
        Self {
            state,
            dialect,
            is_after_cr: false,
            line_bytes: 0,
            trailer_bytes: 0,
            at: 0,
            announced: 0,
            max: usize::MAX,
        }
    }

    /// Rejects a chunked body that is larger than `max` bytes.
    pub const fn with_chunked_limit(self, max: usize) -> Self {
        Self { max, ..self }
    }

    /// Returns whether the body is complete.
    pub fn is_done(&self) -> bool {
        self.state == State::Done
    }

    /// Handles the end of the connection, which completes a body with [`Framing::End`].
    pub fn handle_close(&mut self) {
        if self.state == State::UntilClose {
            self.state = State::Done;
        }
    }

    /// Decodes `input` and appends to `out`. Returns the number of bytes consumed, which is all of them unless the body
    /// ends first.
    ///
    /// # Errors
    ///
    /// [`ChunkError`]. The decoder must not be used after an error.
    pub fn decode(&mut self, input: &[u8], out: &mut Vec<u8>) -> Result<usize, ChunkError> {
        self.advance(input, |content| out.extend_from_slice(content))
    }

    /// Like [`Self::decode`], but discards the content.
    pub fn skip(&mut self, input: &[u8]) -> Result<usize, ChunkError> {
        self.advance(input, |_| {})
    }

    fn advance(&mut self, input: &[u8], mut emit: impl FnMut(&[u8])) -> Result<usize, ChunkError> {
        let mut rest = input;
        while !rest.is_empty() && !self.is_done() {
            let count = match &mut self.state {
                State::Counted { left } | State::Chunk { left } => {
                    let count = u64::min(*left, rest.len() as u64) as usize;
                    *left -= count as u64;
                    emit(&rest[..count]);
                    count
                }
                State::UntilClose => {
                    emit(rest);
                    rest.len()
                }
                _ => {
                    self.state = self.step(rest[0])?;
                    1
                }
            };
            self.state = match self.state {
                State::Counted { left: 0 } => State::Done,
                // The line break after the data may be missing. If present, it is skipped as an empty line.
                State::Chunk { left: 0 } if self.dialect == Dialect::Lenient => State::SizeStart,
                State::Chunk { left: 0 } => State::ChunkEnd,
                state => state,
            };
            self.at += count as u64;
            rest = &rest[count..];
        }
        Ok(input.len() - rest.len())
    }

    /// Returns the state after one byte of the lines around the chunks.
    fn step(&mut self, byte: u8) -> Result<State, ChunkError> {
        let malformed = ChunkError::Malformed { at: self.at };
        let requires_crlf = match self.dialect {
            Dialect::Strict => true,
            Dialect::Relay => self.state != State::TrailerField,
            Dialect::Lenient => false,
        };
        let is_after_cr = std::mem::replace(&mut self.is_after_cr, byte == b'\r');
        let is_bare_cr_or_lf = is_after_cr != (byte == b'\n');
        if (requires_crlf && is_bare_cr_or_lf) || !self.count_within_limit(byte) {
            return Err(malformed);
        }
        match byte {
            b'\r' => Ok(self.state),
            b'\n' => self.after_line(),
            _ if self.dialect == Dialect::Lenient => {
                Ok(self.after_text(byte).unwrap_or(State::Done))
            }
            _ => self.after_text(byte).ok_or(malformed),
        }
    }

    /// Counts a byte of a line. Returns false if the line or the trailers are too long.
    fn count_within_limit(&mut self, byte: u8) -> bool {
        let is_trailer = matches!(self.state, State::TrailerStart | State::TrailerField);
        if is_trailer && self.dialect == Dialect::Strict {
            self.trailer_bytes += 1;
            return self.trailer_bytes <= TRAILER_MAX;
        }
        self.line_bytes = if byte == b'\n' {
            0
        } else {
            self.line_bytes + 1
        };
        self.line_bytes <= self.dialect.line_bytes_max()
    }

    /// Returns the state after a byte within a line, or `None` if it is invalid there.
    fn after_text(&self, byte: u8) -> Option<State> {
        let state = match (self.state, byte) {
            (State::SizeStart, b' ' | b'\t' | b'+') if self.dialect == Dialect::Lenient => {
                self.state
            }
            (State::SizeStart, _) => self.after_digit(0, byte)?,
            (State::SizeDigits { size } | State::SizePadding { size }, b';') => {
                State::Extension { size }
            }
            (State::SizeDigits { size } | State::SizePadding { size }, b' ' | b'\t') => {
                State::SizePadding { size }
            }
            (State::SizeDigits { size }, _) => self.after_digit(size, byte)?,
            // Only `Strict` ignores the rest of a size such as `1 2`: a relay cannot know how the receiver reads it.
            (State::SizePadding { size }, _) if self.dialect == Dialect::Strict => {
                State::Extension { size }
            }
            (State::Extension { .. }, _) => self.state,
            (State::TrailerStart | State::TrailerField, _) => State::TrailerField,
            _ => return None,
        };
        Some(state)
    }

    fn after_digit(&self, size: u64, byte: u8) -> Option<State> {
        if self.line_bytes > SIZE_DIGITS_MAX && self.dialect != Dialect::Lenient {
            return None;
        }
        let digit = char::from(byte).to_digit(16)?;
        let size = size.checked_mul(16)? + u64::from(digit);
        Some(State::SizeDigits { size })
    }

    fn after_line(&mut self) -> Result<State, ChunkError> {
        match self.state {
            State::SizeStart if self.dialect == Dialect::Lenient => Ok(State::SizeStart),
            State::SizeDigits { size }
            | State::SizePadding { size }
            | State::Extension { size } => self.begin_chunk(size),
            State::ChunkEnd => Ok(State::SizeStart),
            State::TrailerField => Ok(State::TrailerStart),
            State::TrailerStart => Ok(State::Done),
            _ => Err(ChunkError::Malformed { at: self.at }),
        }
    }

    fn begin_chunk(&mut self, size: u64) -> Result<State, ChunkError> {
        self.announced = self.announced.saturating_add(size);
        if self.announced > self.max as u64 {
            return Err(ChunkError::TooLarge {
                at: self.at,
                max: self.max,
            });
        }
        Ok(match size {
            0 if self.dialect == Dialect::Lenient => State::Done,
            0 => State::TrailerStart,
            left => State::Chunk { left },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strict(max: usize) -> Decoder {
        Decoder::new(Framing::Chunked, Dialect::Strict).with_chunked_limit(max)
    }

    fn decode_all(input: &[u8], step: usize, max: usize) -> Result<(Vec<u8>, usize), ChunkError> {
        let mut decoder = strict(max);
        let mut out = Vec::new();
        let mut taken = 0;
        for piece in input.chunks(step) {
            taken += decoder.decode(piece, &mut out)?;
            if decoder.is_done() {
                return Ok((out, taken));
            }
        }
        panic!("the body is incomplete");
    }

    #[test]
    fn each_dialect_has_its_own_tolerance() {
        let long = format!("2;{}\r\nok\r\n0\r\n\r\n", "x".repeat(SIZE_LINE_MAX));
        let ok = Some("ok");
        for (coded, expected) in [
            ("2 ;a\r\nok\r\n0\r\n\r\n", [ok, ok, ok]),
            (long.as_str(), [None, ok, ok]),
            ("2\r\nok\r\n0\r\nA: b\n\r\n", [None, ok, ok]),
            (" 2\nok\n\n0\n", [None, None, ok]),
            ("2\r\nok0\r\n", [None, None, ok]),
            ("2 1\r\nok\r\n0\r\n\r\n", [ok, None, Some("")]),
        ] {
            let dialects = [Dialect::Strict, Dialect::Relay, Dialect::Lenient];
            for (dialect, expected) in dialects.into_iter().zip(expected) {
                let mut decoder = Decoder::new(Framing::Chunked, dialect);
                let mut out = Vec::new();
                let is_ok = decoder.decode(coded.as_bytes(), &mut out).is_ok();
                assert_eq!(decoder.is_done(), is_ok, "{dialect:?} {coded:?}");
                let body = is_ok.then_some(str::from_utf8(&out).unwrap());
                assert_eq!(body, expected, "{dialect:?} {coded:?}");
            }
        }
    }

    #[test]
    fn chunks_decode_at_any_split() {
        let coded = b"5\r\nhello\r\n6;name=\"v\"\r\n world\r\n0\r\nx-sum: 1\r\n\r\nGET /";
        for step in 1..coded.len() {
            let (body, taken) = decode_all(coded, step, 100).unwrap();
            assert_eq!(body, b"hello world");
            assert_eq!(taken, coded.len() - 5, "trailing data must not be consumed");
        }
    }

    #[test]
    fn malformed_chunks_are_rejected_with_offset() {
        for (coded, place) in [
            (&b"x\r\n"[..], 0),
            (b"\r\n", 1),
            (b"5\nhello", 1),
            (b"5\r\nhelloX", 8),
            (b"5\r\nhello\rX", 9),
            (b"-1\r\n", 0),
            (b"0x5\r\n", 1),
            (b"11111111111111111\r\n", 16),
            (b"0\r\n\n", 3),
            (b"0\r\na\rb", 5),
        ] {
            let error = decode_all(coded, 1, 1000).unwrap_err();
            assert_eq!(error, ChunkError::Malformed { at: place }, "{coded:?}");
        }
    }

    #[test]
    fn oversized_chunk_is_rejected_before_its_data() {
        let error = decode_all(b"ffffffffffffffff\r\n", 100, 1000).unwrap_err();
        assert_eq!(error, ChunkError::TooLarge { at: 17, max: 1000 });
        assert!(decode_all(b"3\r\nabc\r\n3\r\nabc\r\n0\r\n\r\n", 100, 5).is_err());
        assert!(decode_all(b"3\r\nabc\r\n3\r\nabc\r\n0\r\n\r\n", 100, 6).is_ok());
    }

    #[test]
    fn size_lines_and_trailers_are_bounded() {
        let mut long = b"1;".to_vec();
        long.extend(std::iter::repeat_n(b'x', SIZE_LINE_MAX));
        let mut out = Vec::new();
        assert!(strict(10).decode(&long, &mut out).is_err());
        let mut trailer = b"0\r\n".to_vec();
        for _ in 0..TRAILER_MAX {
            trailer.extend_from_slice(b"a: b\r\n");
        }
        assert!(strict(10).decode(&trailer, &mut out).is_err());
    }
}
