//! Parsing of request and response heads, including their length and the framing of the body.
//!
//! These are pure functions over untrusted bytes. Errors include the offset at which they were detected.

use super::message::{Headers, Method, Version};
use aurora_base::address::UrlParts;
use aurora_base::http_body::{Framing, is_bodiless};
use std::mem::MaybeUninit;

/// Maximum number of headers. A head with more is rejected with 431.
pub(crate) const HEADERS_MAX: usize = 100;

/// The reason why a head is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    /// A line feed without a preceding carriage return.
    #[error("line feed without carriage return")]
    BareLineFeed,
    /// Content-Length with Transfer-Encoding, or Transfer-Encoding in HTTP/1.0.
    #[error("conflicting body lengths")]
    ConflictingLength,
    /// An invalid start line, or a header that is not `name: value`.
    #[error("malformed head")]
    Malformed,
    /// Content-Length is not a single decimal number.
    #[error("malformed content length")]
    MalformedLength,
    /// HTTP/1.1 without exactly one Host.
    #[error("missing or duplicate host header")]
    MissingHost,
    /// More than [`HEADERS_MAX`] headers.
    #[error("too many headers")]
    TooManyHeaders,
    /// A transfer coding other than `chunked`.
    #[error("unknown transfer coding")]
    UnknownCoding,
    /// An expectation other than `100-continue`.
    #[error("unknown expectation")]
    UnknownExpectation,
    /// An unsupported method.
    #[error("unknown method")]
    UnknownMethod,
    /// Neither HTTP/1.0 nor HTTP/1.1.
    #[error("unknown protocol version")]
    UnknownVersion,
}

impl Fault {
    /// Returns the response status.
    pub(crate) const fn status(self) -> u16 {
        match self {
            Self::BareLineFeed
            | Self::ConflictingLength
            | Self::Malformed
            | Self::MalformedLength
            | Self::MissingHost => 400,
            Self::TooManyHeaders => 431,
            Self::UnknownCoding | Self::UnknownMethod => 501,
            Self::UnknownExpectation => 417,
            Self::UnknownVersion => 505,
        }
    }
}

/// A parse error and its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{fault} at byte {at}")]
pub(crate) struct HeadError {
    /// The kind of error.
    pub fault: Fault,
    /// Offset from the head's first byte.
    pub at: usize,
}

const fn fault(fault: Fault, at: usize) -> HeadError {
    HeadError { fault, at }
}

/// Incrementally finds the end of a head, examining each byte once.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scan {
    line_start: usize,
    seen: usize,
}

impl Scan {
    /// Returns the length of the head at the start of `buf`, including its empty line, or `None` if more bytes are
    /// needed. `buf` must start with the bytes of the previous call.
    ///
    /// # Errors
    ///
    /// On a bare line feed.
    pub(crate) fn advance(&mut self, buf: &[u8]) -> Result<Option<usize>, HeadError> {
        while let Some(found) = buf[self.seen..].iter().position(|byte| *byte == b'\n') {
            let at = self.seen + found;
            if at == 0 || buf[at - 1] != b'\r' || at == self.line_start {
                return Err(fault(Fault::BareLineFeed, at));
            }
            let empty = at - 1 == self.line_start;
            self.line_start = at + 1;
            self.seen = at + 1;
            if empty {
                return Ok(Some(at + 1));
            }
        }
        self.seen = buf.len();
        Ok(None)
    }
}

/// Returns whether `buf` is exactly the request line of an HTTP/1.0 GET or HEAD, which is all that some monitors send.
pub(crate) fn is_bare_http10_line(buf: &[u8]) -> bool {
    buf.strip_suffix(b" HTTP/1.0\r\n").is_some_and(|line| {
        (line.starts_with(b"GET ") || line.starts_with(b"HEAD ")) && !line.contains(&b'\n')
    })
}

#[derive(Clone, Debug)]
pub(crate) struct RequestHead {
    pub method: Method,
    /// Path and query, percent-encoded.
    pub target: String,
    /// The peer's HTTP version.
    pub version: Version,
    /// The headers as received.
    pub headers: Headers,
    /// How the body is delimited.
    pub framing: Framing,
    /// Whether the connection stays open for another request.
    pub keep_alive: bool,
    /// Whether the peer waits for `100 Continue` before sending the body.
    pub expects_continue: bool,
}

#[derive(Clone, Debug)]
pub struct ResponseHead {
    /// The status code, from 100 to 999.
    pub status: u16,
    /// The peer's HTTP version.
    pub version: Version,
    /// The headers as received.
    pub headers: Headers,
    /// How the body is delimited, unless the request was HEAD.
    pub framing: Framing,
    /// Whether the connection stays open for another request.
    pub keep_alive: bool,
}

type Slots<'b> = [MaybeUninit<httparse::Header<'b>>; HEADERS_MAX];

/// Parses a complete request head (see [`Scan`]).
///
/// # Errors
///
/// [`HeadError`] with the kind of error and its offset.
pub(crate) fn parse_request(head: &[u8]) -> Result<RequestHead, HeadError> {
    let mut slots: Slots<'_> = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut raw = httparse::Request::new(&mut []);
    match raw.parse_with_uninit_headers(head, &mut slots) {
        Ok(httparse::Status::Complete(len)) if len == head.len() => {}
        Ok(_) => return Err(fault(Fault::Malformed, head.len())),
        Err(error) => return Err(locate_request(head, error)),
    }
    let version = version_of(raw.version);
    let token = raw.method.unwrap_or_default();
    let method = Method::parse(token).ok_or(fault(Fault::UnknownMethod, 0))?;
    let target = target_of(raw.path.unwrap_or_default(), method)
        .ok_or(fault(Fault::Malformed, token.len() + 1))?;
    let (headers, offsets) = collect(head, raw.headers);
    let summary = HeaderSummary::read(&headers, &offsets, version)?;
    if version == Version::Http11 && summary.hosts != 1 {
        return Err(fault(
            Fault::MissingHost,
            summary.host_at.unwrap_or(head.len()),
        ));
    }
    Ok(RequestHead {
        method,
        target,
        version,
        framing: summary.framing.unwrap_or(Framing::EMPTY),
        keep_alive: summary.keep_alive(version),
        expects_continue: summary.expects_continue && version == Version::Http11,
        headers,
    })
}

/// Parses a complete response head (see [`Scan`]).
///
/// # Errors
///
/// [`HeadError`] with the kind of error and its offset.
pub(crate) fn parse_response(head: &[u8]) -> Result<ResponseHead, HeadError> {
    let mut slots: Slots<'_> = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut raw = httparse::Response::new(&mut []);
    let parsed = httparse::ParserConfig::default()
        .parse_response_with_uninit_headers(&mut raw, head, &mut slots);
    match parsed {
        Ok(httparse::Status::Complete(len)) if len == head.len() => {}
        Ok(_) => return Err(fault(Fault::Malformed, head.len())),
        Err(error) => return Err(locate_response(head, error)),
    }
    let version = version_of(raw.version);
    let status = raw.code.unwrap_or_default();
    if status < 100 {
        return Err(fault(Fault::Malformed, 9));
    }
    let (headers, offsets) = collect(head, raw.headers);
    let summary = HeaderSummary::read(&headers, &offsets, version)?;
    let framing = match summary.framing {
        _ if status < 200 || is_bodiless(status) => Framing::EMPTY,
        Some(framing) => framing,
        None => Framing::End,
    };
    Ok(ResponseHead {
        status,
        version,
        framing,
        keep_alive: summary.keep_alive(version) && framing != Framing::End,
        headers,
    })
}

const fn version_of(minor: Option<u8>) -> Version {
    match minor {
        Some(1) => Version::Http11,
        _ => Version::Http10,
    }
}

/// Returns the path and query of a request target, or `None` if it is not a path, an absolute `http` URL or `*`.
fn target_of(raw: &str, method: Method) -> Option<String> {
    if !raw
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && byte != b'#')
    {
        return None;
    }
    if raw.starts_with('/') || (raw == "*" && method == Method::Options) {
        return Some(raw.to_owned());
    }
    let url = UrlParts::split(raw);
    let scheme = url.scheme?.to_ascii_lowercase();
    let slash = if url.rest.starts_with('/') { "" } else { "/" };
    (matches!(scheme.as_str(), "http" | "https") && !url.authority.is_empty())
        .then(|| format!("{slash}{}", url.rest))
}

/// Copies the headers, and returns the offset of each in the head.
fn collect(head: &[u8], raw: &[httparse::Header<'_>]) -> (Headers, Vec<usize>) {
    let base = raw
        .first()
        .map_or(head.len(), |first| offset(head, first.name.as_bytes()));
    let text = match std::str::from_utf8(&head[base..]) {
        Ok(text) => text.to_owned(),
        Err(_) => head[base..]
            .iter()
            .map(|byte| {
                if byte.is_ascii() {
                    char::from(*byte)
                } else {
                    '?'
                }
            })
            .collect(),
    };
    let mut entries = Vec::with_capacity(raw.len());
    let mut offsets = Vec::with_capacity(raw.len());
    for header in raw {
        let name = offset(head, header.name.as_bytes());
        // An empty value may point outside the head, so its offset is not computed.
        let value = if header.value.is_empty() {
            name
        } else {
            offset(head, header.value)
        };
        entries.push((
            name - base..name - base + header.name.len(),
            value - base..value - base + header.value.len(),
        ));
        offsets.push(name);
    }
    (Headers::from_parts(text, entries), offsets)
}

/// Returns the offset of `part`, a slice of `whole`.
fn offset(whole: &[u8], part: &[u8]) -> usize {
    let at = (part.as_ptr() as usize).wrapping_sub(whole.as_ptr() as usize);
    assert!(at <= whole.len(), "a header lies inside its head");
    at
}

/// Finds the byte at which the parser fails: the last byte of the shortest failing prefix.
fn locate(head: &[u8], error: httparse::Error, fails: impl Fn(&[u8]) -> bool) -> HeadError {
    let (mut low, mut high) = (0, head.len());
    while low + 1 < high {
        let middle = low + (high - low) / 2;
        if fails(&head[..middle]) {
            high = middle;
        } else {
            low = middle;
        }
    }
    let kind = match error {
        httparse::Error::TooManyHeaders => Fault::TooManyHeaders,
        httparse::Error::Version => Fault::UnknownVersion,
        httparse::Error::HeaderName
        | httparse::Error::HeaderValue
        | httparse::Error::NewLine
        | httparse::Error::Status
        | httparse::Error::Token => Fault::Malformed,
    };
    fault(kind, high.saturating_sub(1))
}

fn locate_request(head: &[u8], error: httparse::Error) -> HeadError {
    locate(head, error, |prefix| {
        let mut slots: Slots<'_> = [const { MaybeUninit::uninit() }; HEADERS_MAX];
        let mut raw = httparse::Request::new(&mut []);
        raw.parse_with_uninit_headers(prefix, &mut slots).is_err()
    })
}

fn locate_response(head: &[u8], error: httparse::Error) -> HeadError {
    locate(head, error, |prefix| {
        let mut slots: Slots<'_> = [const { MaybeUninit::uninit() }; HEADERS_MAX];
        let mut raw = httparse::Response::new(&mut []);
        httparse::ParserConfig::default()
            .parse_response_with_uninit_headers(&mut raw, prefix, &mut slots)
            .is_err()
    })
}

/// The connection and framing information in the headers.
#[derive(Debug, Default)]
struct HeaderSummary {
    framing: Option<Framing>,
    hosts: usize,
    host_at: Option<usize>,
    close: bool,
    keep: bool,
    expects_continue: bool,
}

impl HeaderSummary {
    fn read(headers: &Headers, offsets: &[usize], version: Version) -> Result<Self, HeadError> {
        let mut summary = Self::default();
        for ((name, value), at) in headers.iter().zip(offsets) {
            // Matching on the name's length rules out most headers quickly.
            match name.len() {
                4 if name.eq_ignore_ascii_case("host") => {
                    summary.hosts += 1;
                    summary.host_at = Some(*at);
                }
                6 if name.eq_ignore_ascii_case("expect") => {
                    if !value.eq_ignore_ascii_case("100-continue") {
                        return Err(fault(Fault::UnknownExpectation, *at));
                    }
                    summary.expects_continue = true;
                }
                10 if name.eq_ignore_ascii_case("connection") => {
                    for token in value.split(',').map(str::trim) {
                        summary.close |= token.eq_ignore_ascii_case("close");
                        summary.keep |= token.eq_ignore_ascii_case("keep-alive");
                    }
                }
                14 if name.eq_ignore_ascii_case("content-length") => summary.length(value, *at)?,
                17 if name.eq_ignore_ascii_case("transfer-encoding") => {
                    summary.coding(value, *at, version)?;
                }
                _ => {}
            }
        }
        Ok(summary)
    }

    fn length(&mut self, value: &str, at: usize) -> Result<(), HeadError> {
        match self.framing {
            Some(Framing::Chunked) => return Err(fault(Fault::ConflictingLength, at)),
            Some(_) => return Err(fault(Fault::MalformedLength, at)),
            None => {}
        }
        let framing = Framing::parse_length(value.as_bytes());
        self.framing = Some(framing.ok_or(fault(Fault::MalformedLength, at))?);
        Ok(())
    }

    fn coding(&mut self, value: &str, at: usize, version: Version) -> Result<(), HeadError> {
        if self.framing.is_some() || version == Version::Http10 {
            return Err(fault(Fault::ConflictingLength, at));
        }
        if !value.eq_ignore_ascii_case("chunked") {
            return Err(fault(Fault::UnknownCoding, at));
        }
        self.framing = Some(Framing::Chunked);
        Ok(())
    }

    fn keep_alive(&self, version: Version) -> bool {
        !self.close && (version == Version::Http11 || self.keep)
    }
}
