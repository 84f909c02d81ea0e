//! Decoding logic shared by the binary and compact protocols.

use super::frames::{Frames, same_kind};
use crate::error::ThriftError;
use crate::value::{FieldHead, FieldInfo, Input, Kind, MAX_DEPTH, Read};

/// The primitives in which the two protocols differ.
pub(super) trait Decode {
    /// Reads the number of items, each of which takes at least `least` bytes.
    fn count(&mut self, least: usize) -> Read<usize>;
    /// Reads the header of the next field; `last` is the id of the previous one.
    fn field_head(&mut self, last: i16) -> Read<Option<(Kind, i16)>>;
    /// Reads the header of a list or set. The element type of an empty one may be anything.
    fn seq_head(&mut self) -> Read<(Kind, usize)>;
    fn map_head(&mut self) -> Read<(Kind, Kind, usize)>;
    fn skip_integer(&mut self, bytes: usize) -> Read<()>;
    fn read_bool(&mut self) -> Read<bool>;
    fn read_i32(&mut self) -> Read<i32>;
    fn read_i64(&mut self) -> Read<i64>;
    fn read_double(&mut self) -> Read<f64>;
}

enum Frame {
    /// The id of the last field.
    Struct(i16),
    /// The number of elements left.
    Elements(usize),
}

/// Reads values in the protocol whose state is `S`.
pub struct Reader<'a, S> {
    pub(super) bytes: &'a [u8],
    pub(super) at: usize,
    frames: Frames<Frame>,
    pub(super) state: S,
}

impl<'a, S> Reader<'a, S> {
    /// Creates a reader for `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self
    where
        S: Default,
    {
        Self {
            bytes,
            at: 0,
            frames: Frames::new(bytes.len()),
            state: S::default(),
        }
    }

    /// Checks that the input is exhausted.
    ///
    /// # Errors
    ///
    /// If there are trailing bytes.
    pub fn end(&self) -> Read<()> {
        if self.at == self.bytes.len() {
            Ok(())
        } else {
            Err(self.error("bytes after the end of the message"))
        }
    }

    pub(super) fn error(&self, reason: impl Into<String>) -> ThriftError {
        ThriftError::new(self.at, reason)
    }

    pub(super) fn take(&mut self, len: usize) -> Read<&'a [u8]> {
        let rest = &self.bytes[self.at..];
        if len > rest.len() {
            return Err(self.error("unexpected end of input"));
        }
        self.at += len;
        Ok(&rest[..len])
    }

    pub(super) fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        let bytes = self.take(N)?;
        Ok(bytes.try_into().expect("take returns the requested length"))
    }

    /// Checks that the rest of the input can hold `count` items of at least `least` bytes.
    pub(super) fn counted(&self, start: usize, count: u64, least: usize) -> Read<usize> {
        let rest = self.bytes.len() - self.at;
        match usize::try_from(count) {
            Ok(count) if count.saturating_mul(least) <= rest => Ok(count),
            _ => {
                let reason = format!("length {count} exceeds the remaining input");
                Err(ThriftError::new(start, reason))
            }
        }
    }

    fn skip_at(&mut self, kind: Kind, depth: usize) -> Read<()>
    where
        Self: Decode,
    {
        if depth > MAX_DEPTH {
            return Err(self.error(format!("nesting deeper than {MAX_DEPTH} levels")));
        }
        match kind {
            Kind::Bool => self.bool().map(drop),
            Kind::Byte => self.take(1).map(drop),
            Kind::I16 => self.skip_integer(2),
            Kind::I32 => self.skip_integer(4),
            Kind::I64 => self.skip_integer(8),
            Kind::Double => self.take(8).map(drop),
            Kind::String => {
                let len = self.count(1)?;
                self.take(len).map(drop)
            }
            Kind::Struct => {
                let mut last = 0;
                while let Some((kind, id)) = self.field_head(last)? {
                    last = id;
                    self.skip_at(kind, depth + 1)?;
                }
                Ok(())
            }
            Kind::Map => {
                let (key, value, count) = self.map_head()?;
                for _ in 0..count {
                    self.skip_at(key, depth + 1)?;
                    self.skip_at(value, depth + 1)?;
                }
                Ok(())
            }
            Kind::Set | Kind::List => {
                let (element, count) = self.seq_head()?;
                for _ in 0..count {
                    self.skip_at(element, depth + 1)?;
                }
                Ok(())
            }
        }
    }
}

impl<S> Input for Reader<'_, S>
where
    Self: Decode,
{
    fn offset(&self) -> usize {
        self.at
    }

    fn struct_begin(&mut self) -> Read<()> {
        self.frames.push(self.at, Frame::Struct(0))
    }

    fn field_begin(&mut self, _: &'static [FieldInfo]) -> Read<Option<FieldHead>> {
        let last = match self.frames.top() {
            Frame::Struct(last) => *last,
            Frame::Elements(_) => 0,
        };
        let head = self.field_head(last)?;
        match head {
            Some((_, id)) => *self.frames.top() = Frame::Struct(id),
            None => self.frames.pop(),
        }
        Ok(head.map(|(kind, id)| FieldHead {
            id: Some(id),
            kind: Some(kind),
        }))
    }

    fn seq_begin(&mut self, element: Kind) -> Read<()> {
        let start = self.at;
        let (found, count) = self.seq_head()?;
        if count > 0 {
            same_kind(start, element, found)?;
        }
        self.frames.push(start, Frame::Elements(count))
    }

    fn seq_next(&mut self) -> Read<bool> {
        if let Frame::Elements(left) = self.frames.top()
            && *left > 0
        {
            *left -= 1;
            return Ok(true);
        }
        self.frames.pop();
        Ok(false)
    }

    fn map_begin(&mut self, value: Kind) -> Read<()> {
        let start = self.at;
        let (key, found, count) = self.map_head()?;
        if count > 0 {
            same_kind(start, Kind::String, key)?;
            same_kind(start, value, found)?;
        }
        self.frames.push(start, Frame::Elements(count))
    }

    fn map_next(&mut self) -> Read<Option<String>> {
        if self.seq_next()? {
            self.string().map(Some)
        } else {
            Ok(None)
        }
    }

    fn bool(&mut self) -> Read<bool> {
        self.read_bool()
    }

    fn i32(&mut self) -> Read<i32> {
        self.read_i32()
    }

    fn i64(&mut self) -> Read<i64> {
        self.read_i64()
    }

    fn double(&mut self) -> Read<f64> {
        self.read_double()
    }

    fn string(&mut self) -> Read<String> {
        let len = self.count(1)?;
        let start = self.at;
        let bytes = self.take(len)?;
        super::text::utf8(start, bytes)
    }

    fn skip(&mut self, kind: Option<Kind>) -> Read<()> {
        let kind = kind.ok_or_else(|| self.error("missing field type"))?;
        self.skip_at(kind, self.frames.depth())
    }

    fn limit_memory(&mut self, bytes: usize) {
        self.frames.limit_memory(bytes);
    }

    fn charge(&mut self, bytes: usize) -> Read<()> {
        self.frames.charge(self.at, bytes)
    }
}
