//! The frames between a follower and the leader.

use crate::timeouts;
use aurora_access::Forwarded;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::{tagged_enum, tagged_struct};
use aurora_net::frames::{FrameReader, FrameWriter};
use aurora_net::http1::{Disconnect, Method, Peer, Request, Version};
use aurora_net::rt;
use std::io;

/// Twice the HTTP limit of a request body, which travels in one frame.
pub(super) const FRAME_BYTES_MAX: usize = 16 << 20;

/// The first byte of a frame.
const MESSAGE: u8 = 0;
const DATA: u8 = 1;

/// A request without its body.
#[derive(Clone, Debug)]
pub(super) struct RequestHead {
    pub(super) forwarded: Forwarded,
    method: String,
    target: String,
    headers: Vec<(String, String)>,
    address: Option<String>,
    /// Only for logs and throttling: it has no meaning on the leader's host.
    uid: Option<u32>,
    tls: bool,
    pub(super) upload_bytes: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct ResponseHead {
    pub(super) status: u16,
    pub(super) headers: Vec<(String, String)>,
    /// Whether `Data` frames follow until `End`. Otherwise one frame holds the body.
    pub(super) is_streamed: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Message {
    Request(Box<RequestHead>),
    Ready,
    /// The request did not run, or was a read.
    NotLeader,
    Continue,
    /// The client has closed its connection, so a long poll can end.
    Disconnected,
    Response(ResponseHead),
    End,
    /// The outcome of the request is unknown.
    Hangup,
}

tagged_struct! {
    RequestHead {
        0 forwarded, 1 method, 2 target, 3 headers, 4 address, 5 uid, 6 tls, 7 upload_bytes,
    }
    ResponseHead { 0 status, 1 headers, 2 is_streamed }
}

tagged_enum! {
    Message {
        0 Request(head), 1 Ready, 2 NotLeader, 3 Continue, 4 Disconnected, 5 Response(head), 6 End,
        7 Hangup,
    }
}

impl RequestHead {
    pub(super) fn new(request: &Request, forwarded: Forwarded) -> Self {
        let headers = request.headers.iter();
        Self {
            forwarded,
            method: request.method.as_str().to_owned(),
            target: request.target.clone(),
            headers: headers.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
            address: request.peer.address.map(|it| it.to_string()),
            uid: request.peer.uid,
            tls: request.peer.tls,
            upload_bytes: request.upload.as_ref().map(|it| it.length()),
        }
    }

    /// The request as the follower received it, without an upload.
    pub(super) fn request(&self, body: Vec<u8>, disconnect: Disconnect) -> io::Result<Request> {
        let address = self.address.as_deref().map(str::parse).transpose();
        Ok(Request {
            method: Method::parse(&self.method).ok_or_else(unexpected)?,
            target: self.target.clone(),
            version: Version::Http11,
            headers: self.headers.iter().map(|(k, v)| (&**k, &**v)).collect(),
            body,
            upload: None,
            peer: Peer {
                address: address.map_err(io::Error::other)?,
                uid: self.uid,
                tls: self.tls,
            },
            disconnect,
        })
    }
}

#[derive(Debug)]
pub(super) enum Frame {
    Message(Message),
    Data(Vec<u8>),
}

pub(super) fn unexpected() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "unexpected frame")
}

/// Reads a frame. Nothing is lost if the future is dropped.
pub(super) async fn receive(reader: &mut FrameReader) -> io::Result<Frame> {
    let decode = |bytes: &[u8]| match bytes.split_first() {
        Some((&DATA, data)) => Ok(Frame::Data(data.to_vec())),
        Some((&MESSAGE, rest)) => {
            let message = Decoder::message(rest).finish();
            message.map(Frame::Message).map_err(io::Error::other)
        }
        _ => Err(unexpected()),
    };
    let frame = reader.receive_with(decode).await;
    frame.map_err(io::Error::other)?
}

/// Buffers a message until the next send.
pub(super) fn feed(writer: &mut FrameWriter, message: &Message) {
    writer.feed(&Encoder::message(vec![MESSAGE]).finish(message));
}

pub(super) async fn send(writer: &mut FrameWriter, message: &Message) -> io::Result<()> {
    feed(writer, message);
    flush(writer).await
}

pub(super) async fn send_data(writer: &mut FrameWriter, data: &[u8]) -> io::Result<()> {
    writer.feed_with(|out| {
        out.push(DATA);
        out.extend_from_slice(data);
    });
    flush(writer).await
}

async fn flush(writer: &mut FrameWriter) -> io::Result<()> {
    let flushed = rt::timeout(timeouts::LINK_WRITE, writer.flush()).await;
    flushed.map_err(io::Error::other)?.map_err(io::Error::other)
}
