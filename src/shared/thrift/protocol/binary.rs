//! The binary protocol: big-endian integers of fixed width.

use super::reader::{Decode, Reader};
use crate::error::ThriftError;
use crate::value::{Input, Kind, Output, Read};

const VERSION_1: u32 = 0x8001_0000;
const VERSION_MASK: u32 = 0xffff_0000;
const STOP: u8 = 0;

/// Encodes the length prefix of a string or collection.
fn length(len: usize) -> [u8; 4] {
    i32::try_from(len)
        .expect("values are far below 2 GiB")
        .to_be_bytes()
}

/// Writes values in the binary protocol.
#[derive(Default)]
pub struct BinaryOutput {
    bytes: Vec<u8>,
}

impl BinaryOutput {
    /// Writes a message header in the strict format.
    pub(crate) fn message_begin(&mut self, name: &str, kind: u8, seqid: i32) {
        let version = VERSION_1 | u32::from(kind);
        self.bytes.extend_from_slice(&version.to_be_bytes());
        self.string(name);
        self.bytes.extend_from_slice(&seqid.to_be_bytes());
    }

    /// Returns the encoded bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

impl Output for BinaryOutput {
    fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    fn struct_end(&mut self) {
        self.bytes.push(STOP);
    }

    fn field_begin(&mut self, id: i16, _: &'static str, kind: Kind) {
        self.bytes.push(kind as u8);
        self.bytes.extend_from_slice(&id.to_be_bytes());
    }

    fn seq_begin(&mut self, _: Kind, element: Kind, len: usize) {
        self.bytes.push(element as u8);
        self.bytes.extend_from_slice(&length(len));
    }

    fn map_begin(&mut self, value: Kind, len: usize) {
        self.bytes.push(Kind::String as u8);
        self.bytes.push(value as u8);
        self.bytes.extend_from_slice(&length(len));
    }

    fn bool(&mut self, value: bool) {
        self.bytes.push(u8::from(value));
    }

    fn i32(&mut self, value: i32) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    fn i64(&mut self, value: i64) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    fn double(&mut self, value: f64) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    fn string(&mut self, value: &str) {
        self.bytes.extend_from_slice(&length(value.len()));
        self.bytes.extend_from_slice(value.as_bytes());
    }
}

/// Reads values in the binary protocol.
pub type BinaryInput<'a> = Reader<'a, BinaryState>;

/// The state of a [`BinaryInput`].
#[derive(Default)]
pub struct BinaryState;

impl BinaryInput<'_> {
    /// Reads a message header in the strict or old format, and returns the name, kind and sequence number.
    ///
    /// # Errors
    ///
    /// If the header is malformed.
    pub(crate) fn message_begin(&mut self) -> Read<(String, u8, i32)> {
        let first = u32::from_be_bytes(self.array()?);
        if first & 0x8000_0000 == 0 {
            self.at = 0;
            let name = self.string()?;
            let [kind] = self.array()?;
            return Ok((name, kind, self.i32()?));
        }
        if first & VERSION_MASK != VERSION_1 {
            return Err(ThriftError::new(0, "not a binary protocol message"));
        }
        let kind = (first & 0xff) as u8;
        Ok((self.string()?, kind, self.i32()?))
    }

    fn kind(&mut self) -> Read<Kind> {
        let [number] = self.array()?;
        Kind::from_number(number)
            .ok_or_else(|| ThriftError::new(self.at - 1, format!("unknown type {number}")))
    }
}

impl Decode for BinaryInput<'_> {
    fn count(&mut self, least: usize) -> Read<usize> {
        let start = self.at;
        let claimed = i32::from_be_bytes(self.array()?);
        let count = u64::try_from(claimed)
            .map_err(|_| ThriftError::new(start, format!("negative length {claimed}")))?;
        self.counted(start, count, least)
    }

    fn field_head(&mut self, _: i16) -> Read<Option<(Kind, i16)>> {
        if self.bytes.get(self.at) == Some(&STOP) {
            self.at += 1;
            return Ok(None);
        }
        let kind = self.kind()?;
        Ok(Some((kind, i16::from_be_bytes(self.array()?))))
    }

    fn seq_head(&mut self) -> Read<(Kind, usize)> {
        let [number] = self.array()?;
        let offset = self.at - 1;
        let count = self.count(1)?;
        match Kind::from_number(number) {
            Some(kind) => Ok((kind, count)),
            None if count == 0 => Ok((Kind::Byte, 0)),
            None => Err(ThriftError::new(offset, format!("unknown type {number}"))),
        }
    }

    fn map_head(&mut self) -> Read<(Kind, Kind, usize)> {
        let [key, value] = self.array()?;
        let offset = self.at - 2;
        let count = self.count(2)?;
        match (Kind::from_number(key), Kind::from_number(value)) {
            (Some(key), Some(value)) => Ok((key, value, count)),
            _ if count == 0 => Ok((Kind::Byte, Kind::Byte, 0)),
            _ => Err(ThriftError::new(
                offset,
                format!("unknown types {key}, {value}"),
            )),
        }
    }

    fn skip_integer(&mut self, bytes: usize) -> Read<()> {
        self.take(bytes).map(drop)
    }

    fn read_bool(&mut self) -> Read<bool> {
        self.array().map(|[byte]| byte != 0)
    }

    fn read_i32(&mut self) -> Read<i32> {
        self.array().map(i32::from_be_bytes)
    }

    fn read_i64(&mut self) -> Read<i64> {
        self.array().map(i64::from_be_bytes)
    }

    fn read_double(&mut self) -> Read<f64> {
        self.array().map(f64::from_be_bytes)
    }
}
