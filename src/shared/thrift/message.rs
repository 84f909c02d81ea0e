//! The message envelope: a method, a kind, a sequence number and a struct.

use super::api::Response;
use super::describe::thrift_struct;
use super::error::ThriftError;
use super::protocol::binary::{BinaryInput, BinaryOutput};
use super::protocol::compact::{CompactInput, CompactOutput};
use super::protocol::tagged_json::{TaggedJsonInput, TaggedJsonOutput};
use super::service::{MethodResult, Request};
use super::value::{Input, Output, Read, Value};
use std::fmt;

/// Maximum length of a method name. The reply to an unknown method repeats it twice.
const METHOD_BYTES_MAX: usize = 1 << 10;

/// The encodings of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// `TBinaryProtocol`. Written in strict mode; the old format is also accepted.
    Binary,
    /// `TCompactProtocol`.
    Compact,
    /// `TJSONProtocol`.
    Json,
}

impl Protocol {
    pub const ALL: [Self; 3] = [Self::Binary, Self::Compact, Self::Json];
}

/// The type of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageKind {
    /// A call that expects a reply.
    Call = 1,
    /// The result of a call.
    Reply = 2,
    /// An application exception.
    Exception = 3,
    /// A call that expects no reply.
    Oneway = 4,
}

thrift_struct! {
    /// A protocol-level error that is not one of the method's results.
    ApplicationException {
        1 message "message": opt String,
        2 kind "type": plain i32,
    }
}

impl ApplicationException {
    /// The `kind` for an unknown method.
    pub(crate) const UNKNOWN_METHOD: i32 = 1;

    /// Creates the exception for a call to the unknown `method`.
    pub fn unknown_method(method: &str) -> Self {
        Self {
            message: Some(format!("Invalid method name: '{method}'")),
            kind: Self::UNKNOWN_METHOD,
        }
    }
}

impl fmt::Display for ApplicationException {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = self.message.as_deref().unwrap_or("no message");
        write!(f, "{message} (type {})", self.kind)
    }
}

/// A decoded call.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    /// The method's name.
    pub method: String,
    /// The sequence number, which the reply repeats.
    pub seqid: i32,
    /// The method and its arguments, or `None` if the method is unknown.
    pub request: Option<Request>,
}

/// A decoded reply.
#[derive(Clone, Debug, PartialEq)]
pub struct Reply {
    /// The method's name.
    pub method: String,
    /// The sequence number of the call.
    pub seqid: i32,
    /// The result, or an application exception.
    pub outcome: Result<Response, ApplicationException>,
}

/// Decodes a call that spans all of `bytes`.
///
/// # Errors
///
/// If the bytes are not a call, or the arguments do not match the method.
pub fn decode_call(protocol: Protocol, bytes: &[u8]) -> Result<Call, ThriftError> {
    decode_call_with(protocol, bytes, Request::read)
}

/// Like [`decode_call`], with `read` in place of [`Request::read`]. If that returns `None`, the arguments are skipped.
///
/// # Errors
///
/// If the bytes are not a call, or `read` fails.
pub fn decode_call_with(
    protocol: Protocol,
    bytes: &[u8],
    read: impl FnOnce(&str, &mut dyn Input) -> Read<Option<Request>>,
) -> Result<Call, ThriftError> {
    decode(protocol, bytes, |method, kind, seqid, input| {
        let start = input.offset();
        if method.len() > METHOD_BYTES_MAX {
            return Err(ThriftError::new(start, "method name is too long"));
        }
        match kind {
            MessageKind::Call | MessageKind::Oneway => {}
            MessageKind::Reply | MessageKind::Exception => {
                return Err(ThriftError::new(start, "message is not a call"));
            }
        }
        let request = read(&method, input)?;
        if request.is_none() {
            input.skip(Some(super::value::Kind::Struct))?;
        }
        Ok(Call {
            method,
            seqid,
            request,
        })
    })
}

/// Decodes a reply that spans all of `bytes`.
///
/// # Errors
///
/// If the bytes are not a reply.
pub fn decode_reply(protocol: Protocol, bytes: &[u8]) -> Result<Reply, ThriftError> {
    decode(protocol, bytes, |method, kind, seqid, input| {
        let start = input.offset();
        let outcome = match kind {
            MessageKind::Reply => Ok(MethodResult::read(input)?
                .success
                .ok_or_else(|| ThriftError::new(start, "reply without a result"))?),
            MessageKind::Exception => Err(ApplicationException::read(input)?),
            MessageKind::Call | MessageKind::Oneway => {
                return Err(ThriftError::new(start, "message is not a reply"));
            }
        };
        Ok(Reply {
            method,
            seqid,
            outcome,
        })
    })
}

/// Encodes a call of `request`.
pub fn encode_call(protocol: Protocol, seqid: i32, request: &Request) -> Vec<u8> {
    let head = (request.name(), MessageKind::Call, seqid);
    encode(protocol, head, |out| request.write(out))
}

/// Encodes the reply to call `seqid` of `method`.
pub fn encode_reply(protocol: Protocol, method: &str, seqid: i32, response: &Response) -> Vec<u8> {
    encode(protocol, (method, MessageKind::Reply, seqid), |out| {
        write_result(response, out)
    })
}

pub(super) fn write_result(response: &Response, out: &mut dyn Output) {
    out.struct_begin();
    super::shape::plain::write(response, 0, "success", out);
    out.struct_end();
}

/// Encodes an exception in reply to call `seqid` of `method`.
pub fn encode_exception(
    protocol: Protocol,
    method: &str,
    seqid: i32,
    exception: &ApplicationException,
) -> Vec<u8> {
    let head = (method, MessageKind::Exception, seqid);
    encode(protocol, head, |out| exception.write(out))
}

fn kind_of(number: u8) -> Read<MessageKind> {
    match number {
        1 => Ok(MessageKind::Call),
        2 => Ok(MessageKind::Reply),
        3 => Ok(MessageKind::Exception),
        4 => Ok(MessageKind::Oneway),
        _ => Err(ThriftError::new(
            0,
            format!("unknown message type {number}"),
        )),
    }
}

fn decode<T>(
    protocol: Protocol,
    bytes: &[u8],
    body: impl FnOnce(String, MessageKind, i32, &mut dyn Input) -> Read<T>,
) -> Read<T> {
    match protocol {
        Protocol::Binary => {
            let mut input = BinaryInput::new(bytes);
            let (name, kind, seqid) = input.message_begin()?;
            let value = body(name, kind_of(kind)?, seqid, &mut input)?;
            input.end().map(|()| value)
        }
        Protocol::Compact => {
            let mut input = CompactInput::new(bytes);
            let (name, kind, seqid) = input.message_begin()?;
            let value = body(name, kind_of(kind)?, seqid, &mut input)?;
            input.end().map(|()| value)
        }
        Protocol::Json => {
            let mut input = TaggedJsonInput::new(bytes);
            let (name, kind, seqid) = input.message_begin()?;
            let value = body(name, kind_of(kind)?, seqid, &mut input)?;
            input.message_end().map(|()| value)
        }
    }
}

pub(super) fn encode(
    protocol: Protocol,
    (name, kind, seqid): (&str, MessageKind, i32),
    body: impl FnOnce(&mut dyn Output),
) -> Vec<u8> {
    match protocol {
        Protocol::Binary => {
            let mut out = BinaryOutput::default();
            out.message_begin(name, kind as u8, seqid);
            body(&mut out);
            out.into_bytes()
        }
        Protocol::Compact => {
            let mut out = CompactOutput::default();
            out.message_begin(name, kind as u8, seqid);
            body(&mut out);
            out.into_bytes()
        }
        Protocol::Json => {
            let mut out = TaggedJsonOutput::default();
            out.message_begin(name, kind as u8, seqid);
            body(&mut out);
            out.message_end();
            out.into_bytes()
        }
    }
}
