//! A JSON tokenizer that tracks byte offsets.

use super::text;
use crate::error::ThriftError;
use crate::value::{MAX_DEPTH, Read};

/// Reads tokens in sequence, skipping whitespace.
pub(crate) struct Scanner<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Scanner<'a> {
    /// Creates a scanner for `bytes`.
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// Returns the offset of the next byte.
    pub(crate) fn offset(&self) -> usize {
        self.at
    }

    /// Returns the number of remaining bytes.
    pub(crate) fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Creates an error at the current offset.
    pub(crate) fn error(&self, reason: impl Into<String>) -> ThriftError {
        ThriftError::new(self.at, reason)
    }

    /// Returns the first byte of the next token.
    pub(crate) fn peek(&mut self) -> Read<u8> {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.bytes.get(self.at) {
            self.at += 1;
        }
        match self.bytes.get(self.at) {
            Some(byte) => Ok(*byte),
            None => Err(self.error("unexpected end of input")),
        }
    }

    /// Checks that the input is exhausted.
    pub(crate) fn end(&mut self) -> Read<()> {
        if self.peek().is_ok() {
            return Err(self.error("bytes after the end of the message"));
        }
        Ok(())
    }

    /// Consumes the token `byte`, which must be next.
    pub(crate) fn expect(&mut self, byte: u8) -> Read<()> {
        let found = self.peek()?;
        if found != byte {
            let (expected, found) = (char::from(byte), char::from(found).escape_default());
            return Err(self.error(format!("expected '{expected}', found '{found}'")));
        }
        self.at += 1;
        Ok(())
    }

    /// Consumes the token `byte` if it is next.
    pub(crate) fn accept(&mut self, byte: u8) -> Read<bool> {
        let found = self.peek()? == byte;
        self.at += usize::from(found);
        Ok(found)
    }

    pub(crate) fn string(&mut self) -> Read<String> {
        self.expect(b'"')?;
        let start = self.at;
        let plain = self.bytes[start..]
            .iter()
            .position(|byte| matches!(byte, b'"' | b'\\' | 0..0x20));
        let Some(plain) = plain else {
            self.at = self.bytes.len();
            return Err(self.error("unterminated string"));
        };
        self.at += plain;
        let mut text = self.bytes[start..self.at].to_vec();
        while !self.string_end(&mut text)? {}
        text::utf8(start, &text)
    }

    /// Consumes the next byte or escape of a string. Returns true at the closing quote.
    fn string_end(&mut self, text: &mut Vec<u8>) -> Read<bool> {
        let Some(byte) = self.bytes.get(self.at).copied() else {
            return Err(self.error("unterminated string"));
        };
        self.at += 1;
        match byte {
            b'"' => return Ok(true),
            b'\\' => self.escape(text)?,
            // JSON forbids unescaped control characters, but some writers emit them.
            byte => text.push(byte),
        }
        Ok(false)
    }

    fn escape(&mut self, text: &mut Vec<u8>) -> Read<()> {
        let Some(byte) = self.bytes.get(self.at).copied() else {
            return Err(self.error("unterminated string"));
        };
        self.at += 1;
        match byte {
            b'"' | b'\\' | b'/' => text.push(byte),
            b'b' => text.push(8),
            b'f' => text.push(12),
            b'n' => text.push(b'\n'),
            b'r' => text.push(b'\r'),
            b't' => text.push(b'\t'),
            b'u' => {
                let unit = self.hex4()?;
                let code = match unit {
                    0xd800..0xdc00 => self.low_surrogate(unit)?,
                    _ => u32::from(unit),
                };
                let character = char::from_u32(code)
                    .ok_or_else(|| self.error("unpaired surrogate in a string"))?;
                text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => {
                self.at -= 1;
                return Err(self.error("unknown escape in a string"));
            }
        }
        Ok(())
    }

    fn low_surrogate(&mut self, high: u16) -> Read<u32> {
        if !self.bytes[self.at..].starts_with(b"\\u") {
            return Err(self.error("unpaired surrogate in a string"));
        }
        self.at += 2;
        let low = self.hex4()?;
        if !(0xdc00..0xe000).contains(&low) {
            return Err(self.error("unpaired surrogate in a string"));
        }
        Ok(0x1_0000 + ((u32::from(high) - 0xd800) << 10) + (u32::from(low) - 0xdc00))
    }

    fn hex4(&mut self) -> Read<u16> {
        let digits = self.bytes.get(self.at..self.at + 4);
        let digits = digits.filter(|digits| digits.iter().all(u8::is_ascii_hexdigit));
        let number = digits
            .and_then(|digits| std::str::from_utf8(digits).ok())
            .and_then(|digits| u16::from_str_radix(digits, 16).ok())
            .ok_or_else(|| self.error("expected four hexadecimal digits"))?;
        self.at += 4;
        Ok(number)
    }

    /// Reads the text of a number, validating only its characters.
    fn number(&mut self) -> Read<(usize, &'a str)> {
        self.peek()?;
        let start = self.at;
        let rest = &self.bytes[start..];
        let len = rest
            .iter()
            .position(|byte| !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'))
            .unwrap_or(rest.len());
        if len == 0 {
            return Err(self.error("expected a number"));
        }
        self.at += len;
        let text = std::str::from_utf8(&rest[..len]).expect("the characters of numbers are ASCII");
        Ok((start, text))
    }

    pub(crate) fn integer(&mut self) -> Read<i64> {
        let (start, text) = self.number()?;
        text.parse()
            .map_err(|_| ThriftError::new(start, "expected a 64-bit integer".to_owned()))
    }

    pub(super) fn i32(&mut self) -> Read<i32> {
        let start = self.offset();
        i32::try_from(self.integer()?)
            .map_err(|_| ThriftError::new(start, "number is out of range"))
    }

    /// Reads a floating-point number, or the name of a value that JSON cannot represent.
    pub(crate) fn double(&mut self) -> Read<f64> {
        if self.peek()? == b'"' {
            let start = self.at;
            return match self.string()?.as_str() {
                "NaN" => Ok(f64::NAN),
                "Infinity" => Ok(f64::INFINITY),
                "-Infinity" => Ok(f64::NEG_INFINITY),
                _ => Err(ThriftError::new(start, "expected a number")),
            };
        }
        let (start, text) = self.number()?;
        text.parse()
            .map_err(|_| ThriftError::new(start, "expected a number"))
    }

    /// Consumes `word` (`true`, `false` or `null`) if it is next.
    pub(crate) fn accept_word(&mut self, word: &str) -> Read<bool> {
        self.peek()?;
        let found = self.bytes[self.at..].starts_with(word.as_bytes());
        self.at += if found { word.len() } else { 0 };
        Ok(found)
    }

    /// Skips any value, up to a nesting of [`MAX_DEPTH`] levels, of which `depth` are already used.
    pub(crate) fn skip(&mut self, depth: usize) -> Read<()> {
        let first = self.peek()?;
        let close = match first {
            b'{' => b'}',
            b'[' => b']',
            b'"' => return self.string().map(drop),
            b't' | b'f' | b'n' => {
                for word in ["true", "false", "null"] {
                    if self.accept_word(word)? {
                        return Ok(());
                    }
                }
                return Err(self.error("expected a value"));
            }
            _ => return self.number().map(drop),
        };
        // Thrift's JSON wraps each field's value in an object for its type, so one Thrift level takes two JSON levels.
        if depth > 2 * MAX_DEPTH {
            return Err(self.error(format!("nesting deeper than {MAX_DEPTH} levels")));
        }
        self.at += 1;
        if self.accept(close)? {
            return Ok(());
        }
        loop {
            if first == b'{' {
                self.string()?;
                self.expect(b':')?;
            }
            self.skip(depth + 1)?;
            if self.accept(close)? {
                return Ok(());
            }
            self.expect(b',')?;
        }
    }
}
