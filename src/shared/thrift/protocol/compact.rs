//! The compact protocol: variable-length integers and delta-encoded field IDs.

use super::reader::{Decode, Reader};
use crate::error::ThriftError;
use crate::value::{Input, Kind, Output, Read};

const PROTOCOL_ID: u8 = 0x82;
const VERSION: u8 = 1;
const STOP: u8 = 0;
const TRUE: u8 = 1;
const FALSE: u8 = 2;

const fn type_number(kind: Kind) -> u8 {
    match kind {
        Kind::Bool => TRUE,
        Kind::Byte => 3,
        Kind::I16 => 4,
        Kind::I32 => 5,
        Kind::I64 => 6,
        Kind::Double => 7,
        Kind::String => 8,
        Kind::List => 9,
        Kind::Set => 10,
        Kind::Map => 11,
        Kind::Struct => 12,
    }
}

const fn kind_of(number: u8) -> Option<Kind> {
    Some(match number {
        TRUE | FALSE => Kind::Bool,
        3 => Kind::Byte,
        4 => Kind::I16,
        5 => Kind::I32,
        6 => Kind::I64,
        7 => Kind::Double,
        8 => Kind::String,
        9 => Kind::List,
        10 => Kind::Set,
        11 => Kind::Map,
        12 => Kind::Struct,
        _ => return None,
    })
}

/// Writes values in the compact protocol.
#[derive(Default)]
pub(crate) struct CompactOutput {
    bytes: Vec<u8>,
    /// The ID of the last field in each open struct.
    last_ids: Vec<i16>,
    /// A boolean field whose header is deferred, because the header contains the value.
    waiting_bool: Option<i16>,
}

impl CompactOutput {
    /// Writes a message header.
    pub(crate) fn message_begin(&mut self, name: &str, kind: u8, seqid: i32) {
        self.bytes.push(PROTOCOL_ID);
        self.bytes.push(VERSION | (kind << 5));
        self.varint(u64::from(seqid.cast_unsigned()));
        self.string(name);
    }

    /// Returns the encoded bytes.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push((value as u8 & 0x7f) | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    fn head(&mut self, id: i16, number: u8) {
        let last = self.last_ids.last_mut();
        let delta = last.as_ref().map_or(0, |last| id.wrapping_sub(**last));
        if let Some(last) = last {
            *last = id;
        }
        match u8::try_from(delta) {
            Ok(delta @ 1..=15) => self.bytes.push((delta << 4) | number),
            _ => {
                self.bytes.push(number);
                self.i32(i32::from(id));
            }
        }
    }
}

impl Output for CompactOutput {
    fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    fn struct_begin(&mut self) {
        self.last_ids.push(0);
    }

    fn struct_end(&mut self) {
        self.last_ids.pop();
        self.bytes.push(STOP);
    }

    fn field_begin(&mut self, id: i16, _: &'static str, kind: Kind) {
        if kind == Kind::Bool {
            self.waiting_bool = Some(id);
        } else {
            self.head(id, type_number(kind));
        }
    }

    fn seq_begin(&mut self, _: Kind, element: Kind, len: usize) {
        let number = type_number(element);
        match u8::try_from(len) {
            Ok(len @ 0..15) => self.bytes.push((len << 4) | number),
            _ => {
                self.bytes.push(0xf0 | number);
                self.varint(len as u64);
            }
        }
    }

    fn map_begin(&mut self, value: Kind, len: usize) {
        self.varint(len as u64);
        if len > 0 {
            let kinds = (type_number(Kind::String) << 4) | type_number(value);
            self.bytes.push(kinds);
        }
    }

    fn bool(&mut self, value: bool) {
        let number = if value { TRUE } else { FALSE };
        match self.waiting_bool.take() {
            Some(id) => self.head(id, number),
            None => self.bytes.push(number),
        }
    }

    fn i32(&mut self, value: i32) {
        self.i64(i64::from(value));
    }

    fn i64(&mut self, value: i64) {
        self.varint(((value << 1) ^ (value >> 63)).cast_unsigned());
    }

    fn double(&mut self, value: f64) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    fn string(&mut self, value: &str) {
        self.varint(value.len() as u64);
        self.bytes.extend_from_slice(value.as_bytes());
    }
}

/// Reads values in the compact protocol.
pub(crate) type CompactInput<'a> = Reader<'a, CompactState>;

/// The state of a [`CompactInput`].
#[derive(Default)]
pub(crate) struct CompactState {
    /// The value of a boolean field, read with its header.
    pending_bool: Option<bool>,
}

impl CompactInput<'_> {
    /// Reads a message header, and returns the name, kind and sequence number.
    ///
    /// # Errors
    ///
    /// If the header is malformed.
    pub(crate) fn message_begin(&mut self) -> Read<(String, u8, i32)> {
        let (id, version) = (self.byte()?, self.byte()?);
        if id != PROTOCOL_ID || version & 0x1f != VERSION {
            return Err(ThriftError::new(0, "not a compact protocol message"));
        }
        let start = self.at;
        let seqid = u32::try_from(self.varint()?)
            .map_err(|_| ThriftError::new(start, "number is out of range"))?;
        let name = self.string()?;
        Ok((name, version >> 5, seqid.cast_signed()))
    }

    fn byte(&mut self) -> Read<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    fn varint(&mut self) -> Read<u64> {
        let start = self.at;
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                break;
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(ThriftError::new(start, "number is longer than 64 bits"))
    }

    fn zigzag(&mut self) -> Read<i64> {
        let value = self.varint()?;
        Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }
}

impl Decode for CompactInput<'_> {
    fn count(&mut self, least: usize) -> Read<usize> {
        let start = self.at;
        let count = self.varint()?;
        self.counted(start, count, least)
    }

    fn field_head(&mut self, last: i16) -> Read<Option<(Kind, i16)>> {
        let start = self.at;
        let head = self.byte()?;
        let (delta, number) = (head >> 4, head & 0x0f);
        if number == STOP {
            return Ok(None);
        }
        let kind = kind_of(number)
            .ok_or_else(|| ThriftError::new(start, format!("unknown type {number}")))?;
        let id = match delta {
            0 => i16::try_from(self.zigzag()?).ok(),
            _ => last.checked_add(i16::from(delta)),
        };
        let id = id.ok_or_else(|| ThriftError::new(start, "field number is out of range"))?;
        if kind == Kind::Bool {
            self.state.pending_bool = Some(number == TRUE);
        }
        Ok(Some((kind, id)))
    }

    fn seq_head(&mut self) -> Read<(Kind, usize)> {
        let start = self.at;
        let head = self.byte()?;
        let count = match head >> 4 {
            15 => self.varint()?,
            short => u64::from(short),
        };
        let count = self.counted(start, count, 1)?;
        match kind_of(head & 0x0f) {
            Some(kind) => Ok((kind, count)),
            None if count == 0 => Ok((Kind::Byte, 0)),
            None => Err(ThriftError::new(
                start,
                format!("unknown type {}", head & 0x0f),
            )),
        }
    }

    fn map_head(&mut self) -> Read<(Kind, Kind, usize)> {
        let start = self.at;
        let count = self.count(2)?;
        if count == 0 {
            return Ok((Kind::Byte, Kind::Byte, 0));
        }
        let kinds = self.byte()?;
        match (kind_of(kinds >> 4), kind_of(kinds & 0x0f)) {
            (Some(key), Some(value)) => Ok((key, value, count)),
            _ => Err(ThriftError::new(
                start,
                format!("unknown types {kinds:#04x}"),
            )),
        }
    }

    fn skip_integer(&mut self, _: usize) -> Read<()> {
        self.varint().map(drop)
    }

    fn read_bool(&mut self) -> Read<bool> {
        match self.state.pending_bool.take() {
            Some(value) => Ok(value),
            None => Ok(self.byte()? == TRUE),
        }
    }

    fn read_i32(&mut self) -> Read<i32> {
        let start = self.at;
        i32::try_from(self.zigzag()?).map_err(|_| ThriftError::new(start, "number is out of range"))
    }

    fn read_i64(&mut self) -> Read<i64> {
        self.zigzag()
    }

    fn read_double(&mut self) -> Read<f64> {
        self.array().map(f64::from_le_bytes)
    }
}
