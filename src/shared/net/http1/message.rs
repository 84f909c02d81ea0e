//! Request and response types.

use super::budget::{Budget, Reservation};
use super::disconnect::Disconnect;
use super::peer::Peer;
use super::upload::Upload;
use futures_lite::AsyncRead;
use std::borrow::Cow;
use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::time::Duration;

/// The supported methods. Any other method receives 501.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Delete,
    Get,
    /// HEAD: like GET, but the response has no body.
    Head,
    Options,
    Patch,
    Post,
    Put,
}

impl Method {
    /// Parses a method token, which is case-sensitive.
    pub fn parse(token: &str) -> Option<Self> {
        Some(match token {
            "DELETE" => Self::Delete,
            "GET" => Self::Get,
            "HEAD" => Self::Head,
            "OPTIONS" => Self::Options,
            "PATCH" => Self::Patch,
            "POST" => Self::Post,
            "PUT" => Self::Put,
            _ => return None,
        })
    }

    /// Returns the token.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Delete => "DELETE",
            Self::Get => "GET",
            Self::Head => "HEAD",
            Self::Options => "OPTIONS",
            Self::Patch => "PATCH",
            Self::Post => "POST",
            Self::Put => "PUT",
        }
    }
}

/// The protocol version of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// HTTP/1.0
    Http10,
    /// HTTP/1.1
    Http11,
}

/// Headers in their original order. Names are compared case-insensitively.
///
/// They are stored as one string with ranges into it, so that a request needs two allocations regardless of the number
/// of headers.
#[derive(Clone, Default)]
pub struct Headers {
    text: String,
    entries: Vec<(Range<usize>, Range<usize>)>,
}

impl Headers {
    /// Creates headers whose names and values are ranges of `text`.
    ///
    /// # Panics
    ///
    /// Reading panics later if a range is outside `text` or not on a character boundary.
    pub fn from_parts(text: String, entries: Vec<(Range<usize>, Range<usize>)>) -> Self {
        Self { text, entries }
    }

    /// Returns the first value of the header `name`.
    pub fn first(&self, name: &str) -> Option<&str> {
        self.iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }

    /// Returns all values of the header `name`.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> + 'a {
        self.iter()
            .filter(move |(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }

    /// Iterates over all names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries
            .iter()
            .map(|(name, value)| (&self.text[name.clone()], &self.text[value.clone()]))
    }

    /// Returns the number of headers.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are no headers.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for Headers {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(pairs: I) -> Self {
        let mut headers = Self::default();
        for (name, value) in pairs {
            let start = headers.text.len();
            let middle = start + name.len();
            headers.text.extend([name, value]);
            let entry = (start..middle, middle..headers.text.len());
            headers.entries.push(entry);
        }
        headers
    }
}

impl fmt::Debug for Headers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// A complete request, including its body.
#[derive(Clone, Debug)]
pub struct Request {
    pub method: Method,
    /// Path and query after [`Handler::normalize`], percent-encoded; starts with `/` (or is `*` for OPTIONS).
    pub target: String,
    /// The peer's HTTP version.
    pub version: Version,
    /// The headers as received, with invalid UTF-8 bytes replaced by `?`.
    pub headers: Headers,
    /// The body, without transfer coding.
    pub body: Vec<u8>,
    /// The unread body of an upload. If set, `body` is empty.
    pub upload: Option<Upload>,
    /// The sender.
    pub peer: Peer,
    /// Lets a long poll end early when its client disconnects.
    pub disconnect: Disconnect,
}

impl Request {
    /// Returns the target's path, percent-encoded.
    pub fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    /// Returns the target's query, percent-encoded and without the question mark.
    pub fn query(&self) -> Option<&str> {
        self.target.split_once('?').map(|(_, query)| query)
    }
}

/// The body of a response.
pub enum Body {
    /// A complete body, sent with a Content-Length.
    Bytes(Vec<u8>),
    /// A streamed body: chunked, or delimited by closing the connection in HTTP/1.0. A stream error aborts the
    /// connection, so that the peer does not mistake a partial body for a complete one.
    Stream(Pin<Box<dyn AsyncRead + Send>>),
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "Bytes({})", bytes.len()),
            Self::Stream(_) => f.write_str("Stream"),
        }
    }
}

/// A response. The codec adds the Content-Length, Transfer-Encoding, Connection and Date headers.
#[derive(Debug)]
pub struct Response {
    /// The status code, from 200 to 599.
    pub status: u16,
    /// Names must be tokens, and values must not contain CR, LF or NUL. Otherwise the peer receives a 500.
    pub headers: Vec<(Cow<'static, str>, Cow<'static, str>)>,
    pub body: Body,
    /// Whether to close the connection after this response.
    pub close: bool,
    /// The memory of a large body, which is held until it is written.
    pub reservation: Reservation,
}

impl Response {
    /// Creates a response without a body.
    pub fn empty(status: u16) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: Body::Bytes(Vec::new()),
            close: false,
            reservation: Reservation::default(),
        }
    }

    /// Creates a response with the given content type and body.
    pub fn bytes(status: u16, content_type: &'static str, body: impl Into<Vec<u8>>) -> Self {
        Self {
            body: Body::Bytes(body.into()),
            ..Self::empty(status)
        }
        .with("content-type", content_type)
    }

    /// Creates a plain text response.
    pub fn text(status: u16, body: impl Into<String>) -> Self {
        Self::bytes(status, "text/plain; charset=utf-8", body.into())
    }

    /// Adds a header.
    #[must_use]
    pub fn with(
        mut self,
        name: impl Into<Cow<'static, str>>,
        value: impl Into<Cow<'static, str>>,
    ) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }
}

/// The result of a handler.
#[derive(Debug)]
pub enum HandlerOutcome {
    /// Close the connection without a response, because the outcome of the request is unknown and neither success nor
    /// failure may be reported.
    Hangup,
    /// Send this response.
    Reply(Response),
}

impl From<Response> for HandlerOutcome {
    fn from(response: Response) -> Self {
        Self::Reply(response)
    }
}

/// The application that handles requests.
pub trait Handler: Send + Sync + 'static {
    /// Handles one request. The future is not dropped when the peer disconnects, only when the drain timeout of a
    /// shutdown expires.
    fn handle(&self, request: Request) -> impl Future<Output = HandlerOutcome> + Send;

    /// Rewrites a request's target to the form by which it is routed. All other methods see only the result.
    fn normalize(&self, target: String) -> String {
        target
    }

    /// Whether a plain HTTP request may be served on a TLS port, as monitors require.
    fn is_public(&self, request: &Request) -> bool {
        self.is_probe(request.path())
    }

    /// Whether `path` is a health probe, which is served even at the connection limit. It must never wait.
    fn is_probe(&self, path: &str) -> bool {
        let _ = path;
        false
    }

    /// Whether a PUT to `path` with a Content-Length is streamed: the handler runs before the body is read, and
    /// must limit its size.
    fn is_upload(&self, path: &str) -> bool {
        let _ = path;
        false
    }

    /// Returns the maximum size of a body for `path`, if it is below the server's limit.
    fn body_bytes_max(&self, path: &str) -> Option<usize> {
        let _ = path;
        None
    }

    /// Whether the sender of a large body, which is still unread, may use the budget of authenticated clients.
    fn is_authenticated(&self, request: &Request) -> impl Future<Output = bool> + Send {
        std::future::ready(request.peer.uid.is_some())
    }

    /// Returns the memory budget, if the handler shares it with another source of requests.
    fn budget(&self) -> Option<Budget> {
        None
    }

    /// Records every response for metrics, including those generated by the codec. `took` is measured from the end of
    /// the request head.
    fn record_response(&self, status: u16, took: Duration) {
        let (_, _) = (status, took);
    }
}
