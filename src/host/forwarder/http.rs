//! Tracks HTTP/1 message boundaries in both directions of one connection (RFC 9112, section 6.3).
//!
//! It only observes. Whenever the framing is in doubt it returns [`Opaque`], and the connection is forwarded as plain
//! TCP from then on.

use aurora_base::http_body::{Decoder, Dialect, Framing, is_bodiless, is_interim};
use aurora_model::{ClientHash, Traffic};
use httparse::{Header, Status};
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::MaybeUninit;
use std::net::IpAddr;

const HEAD_BYTES_MAX: usize = 32 << 10;
const HEADERS_MAX: usize = 128;
const PIPELINE_MAX: usize = 1_024;
/// Maximum size of a request that is kept for a retry.
const REPLAY_BYTES_MAX: usize = 16 << 10;
const RETRIES_MAX: u8 = 2;
/// Maximum length of [`Tracker::request`].
const REQUEST_BYTES_MAX: usize = 120;
/// The content types of responses that are not meant to end.
const STREAM_TYPES: [&str; 2] = ["text/event-stream", "multipart/x-mixed-replace"];

/// The effect of repeating a request, in the terms of RFC 9110.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MethodKind {
    #[default]
    Safe,
    /// Can be repeated, although a late repetition can still undo a newer write.
    Idempotent,
    Other,
}

impl MethodKind {
    fn of(method: &str) -> Self {
        match method {
            "GET" | "HEAD" | "OPTIONS" | "TRACE" => Self::Safe,
            "PUT" | "DELETE" => Self::Idempotent,
            _ => Self::Other,
        }
    }
}

/// The connection has no further boundaries: it is not HTTP/1, was upgraded, or ends with this message.
#[derive(Debug, PartialEq, Eq)]
pub struct Opaque;

/// The state of both directions.
#[derive(Debug, Default)]
pub struct Tracker {
    /// The source address of the connection.
    peer: Option<IpAddr>,
    requests: Messages,
    responses: Messages,
    pending: VecDeque<Request>,
    /// All request bytes since the connection was idle, while they are few and unanswered.
    replay: Option<Vec<u8>>,
    /// The method kind that is least safe to retry among the buffered requests.
    pub methods: MethodKind,
    retries: u8,
    /// Request bytes since the connection was idle.
    request_bytes: usize,
    /// The responses so far, for the caller to take.
    pub answered: Traffic,
    /// The method and the path of the latest request, without its query.
    pub request: Vec<u8>,
    /// The sender of the latest request.
    pub client: ClientHash,
    /// The status of the latest response.
    pub status: u16,
    /// Whether the latest response began an event stream or another protocol.
    pub is_stream: bool,
    /// Whether the latest response belongs to [`Self::request`], and not to an earlier pipelined request.
    pub is_for_latest_request: bool,
    /// Whether the connection ends with the latest response.
    pub is_closing: bool,
}

/// The properties of a request that affect its response.
#[derive(Clone, Copy, Debug)]
struct Request {
    is_head: bool,
    is_last: bool,
    /// Whether the request came through the edge or a similar reverse proxy.
    is_proxied: bool,
}

impl Tracker {
    pub fn new(peer: IpAddr) -> Self {
        Self {
            peer: Some(peer),
            ..Self::default()
        }
    }

    /// Whether every request is complete and has received its response.
    pub fn is_idle(&self) -> bool {
        self.is_between_requests() && self.responses.is_at_boundary() && self.pending.is_empty()
    }

    /// Whether the next byte from the client starts a request.
    pub fn is_between_requests(&self) -> bool {
        self.requests.is_at_boundary()
    }

    /// Whether a request has received no byte of its response.
    pub fn is_unanswered(&self) -> bool {
        !self.pending.is_empty() && self.responses.is_at_boundary()
    }

    /// Whether a request is complete, and its response has not begun.
    pub fn is_awaiting_response(&self) -> bool {
        self.is_unanswered() && self.is_between_requests()
    }

    /// Whether a response has announced more of its body than has arrived.
    pub fn is_in_response_body(&self) -> bool {
        self.responses.body.is_some()
    }

    /// Whether the current requests fit into any receive window.
    pub fn is_small(&self) -> bool {
        self.request_bytes <= REPLAY_BYTES_MAX
    }

    /// Returns the bytes to replay to another backend, if this one has not responded.
    pub fn retry(&mut self) -> Option<&[u8]> {
        self.retries = self.retries.saturating_add(1);
        self.replay
            .as_deref()
            .filter(|_| self.retries <= RETRIES_MAX)
    }

    /// Returns the bytes of safe requests that the backend has dropped unanswered. They are resent only once.
    pub fn take_for_resend(&mut self) -> Option<Vec<u8>> {
        let is_repeatable = self.is_awaiting_response() && self.methods == MethodKind::Safe;
        self.replay.take_if(|_| is_repeatable)
    }

    /// Observes bytes from the client.
    pub fn observe_request(&mut self, bytes: &[u8]) -> Result<(), Opaque> {
        if self.is_idle() {
            (self.replay, self.retries, self.request_bytes) = (Some(Vec::new()), 0, 0);
            self.methods = MethodKind::Safe;
            self.is_stream = false;
        }
        self.request_bytes = self.request_bytes.saturating_add(bytes.len());
        self.requests.observe(bytes, |bytes| {
            let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
            let mut head = httparse::Request::new(&mut []);
            let Some(length) = complete(head.parse_with_uninit_headers(bytes, &mut headers))?
            else {
                return Ok(None);
            };
            let method = head.method.unwrap_or_default();
            if method == "CONNECT" || self.pending.len() >= PIPELINE_MAX {
                return Err(Opaque);
            }
            self.methods = self.methods.max(MethodKind::of(method));
            let path = head.path.unwrap_or_default().split(['?', '#']).next();
            self.request.clear();
            for part in [method, " ", path.unwrap_or_default()] {
                let length = part.len().min(REQUEST_BYTES_MAX - self.request.len());
                self.request.extend_from_slice(&part.as_bytes()[..length]);
            }
            self.client = client_hash(self.peer, head.headers);
            self.pending.push_back(Request {
                is_head: method == "HEAD",
                is_last: !is_persistent(head.version, head.headers),
                is_proxied: values(head.headers, "x-real-ip").next().is_some(),
            });
            Ok(Some((
                length,
                body(head.headers)?.unwrap_or(Framing::EMPTY),
            )))
        })?;
        self.replay
            .take_if(|_| self.request_bytes > REPLAY_BYTES_MAX);
        if let Some(replay) = &mut self.replay {
            replay.extend_from_slice(bytes);
        }
        Ok(())
    }

    /// Observes bytes from the backend.
    pub fn observe_response(&mut self, bytes: &[u8]) -> Result<(), Opaque> {
        self.replay = None;
        self.responses.observe(bytes, |bytes| {
            if self.is_closing {
                return Err(Opaque);
            }
            self.is_for_latest_request = self.pending.len() == 1;
            let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
            let mut head = httparse::Response::new(&mut []);
            let config = httparse::ParserConfig::default();
            let parsed = config.parse_response_with_uninit_headers(&mut head, bytes, &mut headers);
            let is_proxied = self.pending.front().is_some_and(|it| it.is_proxied);
            let is_rejected = match parsed {
                Ok(Status::Complete(_)) => is_proxied && has_invalid_framing(head.headers),
                Ok(Status::Partial) => false,
                Err(_) => is_proxied && has_invalid_syntax(bytes),
            };
            if is_rejected {
                // The reverse proxy rejects this response, and sends the visitor a 502 instead.
                self.status = 502;
                self.answered += Traffic::of_response(self.status);
                return Err(Opaque);
            }
            let Some(length) = complete(parsed)? else {
                return Ok(None);
            };
            let code = head.code.unwrap_or_default();
            if is_interim(code) {
                return Ok(Some((length, Framing::EMPTY)));
            }
            self.answered += Traffic::of_response(code);
            self.status = code;
            self.is_stream = code == 101 || is_stream(head.headers);
            if code == 101 {
                return Err(Opaque);
            }
            let request = self.pending.pop_front().ok_or(Opaque)?;
            // The body of the last response is still tracked, to detect truncation.
            self.is_closing = request.is_last || !is_persistent(head.version, head.headers);
            if request.is_head || is_bodiless(code) {
                return Ok(Some((length, Framing::EMPTY)));
            }
            // A response without a length ends with the connection.
            Ok(Some((length, body(head.headers)?.ok_or(Opaque)?)))
        })?;
        if self.is_closing && !self.is_in_response_body() {
            return Err(Opaque);
        }
        Ok(())
    }
}

fn complete<T, E>(parsed: Result<Status<T>, E>) -> Result<Option<T>, Opaque> {
    match parsed {
        Ok(Status::Complete(value)) => Ok(Some(value)),
        Ok(Status::Partial) => Ok(None),
        Err(_) => Err(Opaque),
    }
}

/// The comma-separated values of all headers with this name.
fn values<'a>(headers: &'a [Header<'a>], name: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let named = headers
        .iter()
        .filter(move |it| it.name.eq_ignore_ascii_case(name));
    named.flat_map(|it| it.value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii))
}

/// The visitors behind a proxy share its address, and differ in the headers that it sets. The address is part of the
/// hash, so a client that forges those headers cannot pose as a visitor of the edge.
fn client_hash(peer: Option<IpAddr>, headers: &[Header<'_>]) -> ClientHash {
    let forwarded = ["x-real-ip", "x-forwarded-for"].map(|name| values(headers, name).last());
    let mut hasher = DefaultHasher::new();
    (peer, forwarded).hash(&mut hasher);
    ClientHash(hasher.finish() as u32)
}

/// Whether the head of a response has a line that is not a valid header, as after a line break in a value.
fn has_invalid_syntax(bytes: &[u8]) -> bool {
    let lines = bytes.split_inclusive(|it| *it == b'\n').skip(1);
    let mut head = lines.take_while(|it| it.ends_with(b"\n") && !it.trim_ascii().is_empty());
    head.any(|it| !it.contains(&b':') && !it[0].is_ascii_whitespace())
}

/// Whether proxies reject the framing of a response.
fn has_invalid_framing(headers: &[Header<'_>]) -> bool {
    let codings = values(headers, "transfer-encoding");
    let chunkings = codings.filter(|it| it.eq_ignore_ascii_case(b"chunked"));
    let mut lengths = values(headers, "content-length");
    let first = lengths.next();
    let is_no_number = first.is_some_and(|it| Framing::parse_length(it).is_none());
    chunkings.count() > 1 || is_no_number || lengths.any(|it| Some(it) != first)
}

fn is_stream(headers: &[Header<'_>]) -> bool {
    let Some(value) = values(headers, "content-type").next() else {
        return false;
    };
    let name = value.split(|byte| *byte == b';').next().unwrap_or_default();
    let mut types = STREAM_TYPES.iter();
    types.any(|it| name.trim_ascii().eq_ignore_ascii_case(it.as_bytes()))
}

fn is_persistent(minor_version: Option<u8>, headers: &[Header<'_>]) -> bool {
    let has =
        |option: &[u8]| values(headers, "connection").any(|it| it.eq_ignore_ascii_case(option));
    !has(b"close") && (minor_version == Some(1) || has(b"keep-alive"))
}

/// Returns the kind of body that follows the headers, if they specify one.
fn body(headers: &[Header<'_>]) -> Result<Option<Framing>, Opaque> {
    let mut lengths = values(headers, "content-length");
    match (values(headers, "transfer-encoding").last(), lengths.next()) {
        (None, None) => Ok(None),
        (Some(coding), None) if coding.eq_ignore_ascii_case(b"chunked") => {
            Ok(Some(Framing::Chunked))
        }
        (None, Some(length)) if lengths.all(|other| other == length) => {
            Framing::parse_length(length).map(Some).ok_or(Opaque)
        }
        _ => Err(Opaque),
    }
}

/// The length of a complete head and the framing of its body, or `None` if more bytes are needed.
type Parsed = Result<Option<(usize, Framing)>, Opaque>;

/// The position in one direction's stream of messages.
#[derive(Debug, Default)]
struct Messages {
    /// An incomplete head.
    partial: Vec<u8>,
    /// An incomplete body.
    body: Option<Decoder>,
}

impl Messages {
    fn is_at_boundary(&self) -> bool {
        self.body.is_none() && self.partial.is_empty()
    }

    fn observe(
        &mut self,
        mut bytes: &[u8],
        mut parse_head: impl FnMut(&[u8]) -> Parsed,
    ) -> Result<(), Opaque> {
        while let [first, ..] = bytes {
            let used = match &mut self.body {
                Some(body) => body.skip(bytes).map_err(|_| Opaque)?,
                // Some clients send an empty line after a body.
                None if self.partial.is_empty() && b"\r\n".contains(first) => 1,
                None => self.parse(bytes, &mut parse_head)?,
            };
            self.body.take_if(|body| body.is_done());
            bytes = &bytes[used..];
        }
        Ok(())
    }

    /// Parses a head, which may have started in an earlier read. Returns the number of `bytes` consumed.
    fn parse(
        &mut self,
        bytes: &[u8],
        parser: impl FnOnce(&[u8]) -> Parsed,
    ) -> Result<usize, Opaque> {
        let earlier = self.partial.len();
        let bytes = &bytes[..bytes.len().min(HEAD_BYTES_MAX - earlier)];
        let parsed = if earlier == 0 {
            parser(bytes)?
        } else {
            self.partial.extend_from_slice(bytes);
            // Only a line feed completes anything. Parsing after every byte would take quadratic time.
            if bytes.contains(&b'\n') {
                parser(&self.partial)?
            } else {
                None
            }
        };
        match parsed {
            Some((length, framing)) => {
                self.partial = Vec::new();
                self.body = Some(Decoder::new(framing, Dialect::Relay));
                return length.checked_sub(earlier).ok_or(Opaque);
            }
            None if earlier + bytes.len() == HEAD_BYTES_MAX => return Err(Opaque),
            None if earlier == 0 => self.partial = bytes.to_vec(),
            None => {}
        }
        Ok(bytes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GET: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
    const CHUNKED: &str =
        "Transfer-Encoding: gzip, Chunked\r\n\r\n5;x=y\r\n0\r\n\r\n\r\n0\r\nA: b\r\n\r\n";

    /// Whether the tracker is idle after, and only after, the last piece.
    fn exchange(request: &str, response: &str, piece: usize) -> Result<bool, Opaque> {
        let mut tracker = Tracker::default();
        for bytes in request.as_bytes().chunks(piece) {
            tracker.observe_request(bytes)?;
        }
        for bytes in response.as_bytes().chunks(piece) {
            assert!(!tracker.is_idle(), "{request:?} {response:?} {piece}");
            tracker.observe_response(bytes)?;
        }
        Ok(tracker.is_idle())
    }

    #[test]
    fn finds_the_boundary_for_every_read_size() {
        let with_length = |status| format!("HTTP/1.1 {status} X\r\nContent-Length: 9\r\n\r\n");
        let post = "POST / HTTP/1.1\r\nContent-Length: 3\r\n\r\nGET\r\n";
        let cases: [(&str, &str); 10] = [
            (GET, OK),
            (&GET.repeat(3), &OK.repeat(3)),
            (post, &format!("HTTP/1.1 100 Continue\r\n\r\n{OK}")),
            (&format!("PUT / HTTP/1.1\r\n{CHUNKED}"), OK),
            (GET, &format!("HTTP/1.1 200 OK\r\n{CHUNKED}")),
            ("HEAD / HTTP/1.1\r\n\r\n", &with_length(200)),
            (GET, &with_length(304)),
            (GET, "HTTP/1.1 204 No Content\r\n\r\n"),
            ("GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n", OK),
            ("GET / HTTP/1.1\r\nUpgrade: h2c\r\n\r\n", OK),
        ];
        for (request, response) in cases {
            for piece in 1..200 {
                assert_eq!(exchange(request, response, piece), Ok(true), "{response:?}");
            }
        }
    }

    #[test]
    fn ambiguous_framing_is_opaque() {
        let post = |headers: &str| format!("POST / HTTP/1.1\r\n{headers}\r\n\r\n");
        let cases: [(&str, &str); 16] = [
            ("\x16\x03\x01", ""),
            ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", ""),
            ("CONNECT a:443 HTTP/1.1\r\n\r\n", ""),
            (&post("Content-Length: 1\r\nContent-Length: 2"), ""),
            (&post("Content-Length: +1"), ""),
            (&post("Content-Length: 1\r\nTransfer-Encoding: chunked"), ""),
            (&post("Transfer-Encoding: chunked\r\n\r\n1\r\ntoo long"), ""),
            (&post("Transfer-Encoding: chunked\r\n\r\n"), ""),
            (&post("Transfer-Encoding: chunked\r\n\r\n0;a\nb"), ""),
            (&post(&format!("A: {}", "b".repeat(HEAD_BYTES_MAX))), ""),
            (&GET.repeat(PIPELINE_MAX + 1), ""),
            ("GET / HTTP/1.0\r\n\r\n", OK),
            (GET, "HTTP/1.1 101 Switching Protocols\r\n\r\n"),
            (GET, "HTTP/1.1 200 OK\r\n\r\n"),
            (GET, "HTTP/1.1 204 X\r\nConnection: close\r\n\r\n"),
            (GET, "HTTP/1.0 204 X\r\n\r\n"),
        ];
        for (request, response) in cases {
            for piece in [1, 7, usize::MAX] {
                assert_eq!(
                    exchange(request, response, piece),
                    Err(Opaque),
                    "{request:.80}"
                );
            }
        }
    }

    #[test]
    fn response_that_proxies_reject_is_an_error() {
        for (headers, errors) in [
            (
                "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
                1,
            ),
            ("Content-Length: 1\r\nContent-Length: 2", 1),
            ("Content-Length: NaN", 1),
            ("Content-Length: 1\r\nContent-Length: 1", 0),
            ("Transfer-Encoding: chunked", 0),
            ("Policy: default-src;\nimg-src *", 1),
            ("Content Type: a", 0),
            ("Policy: default-src;\r\n img-src *", 0),
        ] {
            for (request, errors) in [("GET / HTTP/1.1\r\nX-Real-Ip: a\r\n\r\n", errors), (GET, 0)]
            {
                let mut tracker = Tracker::default();
                tracker.observe_request(request.as_bytes()).unwrap();
                let response = format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n");
                tracker
                    .observe_response(response.as_bytes())
                    .unwrap_or_default();
                assert_eq!(tracker.answered.errors, errors, "{headers}");
            }
        }
    }

    #[test]
    fn clients_differ_by_their_address_or_by_the_one_that_a_proxy_has_added() {
        let client = |peer: u8, header: &str| {
            let mut tracker = Tracker::new([127, 0, 0, peer].into());
            let request = format!("GET / HTTP/1.1\r\n{header}\r\n\r\n");
            tracker.observe_request(request.as_bytes()).unwrap();
            tracker.client
        };
        assert_eq!(client(1, "Host: a"), client(1, "Host: b"));
        assert_ne!(client(1, "Host: a"), client(2, "Host: a"));
        assert_ne!(client(1, "X-Real-Ip: a"), client(1, "X-Real-Ip: b"));
        assert_ne!(client(1, "X-Real-Ip: a"), client(2, "X-Real-Ip: a"));
        let forwarded = |list| client(1, &format!("X-Forwarded-For: {list}"));
        assert_ne!(forwarded("a"), forwarded("b"));
        assert_eq!(forwarded("a"), forwarded("forged, a"));
    }

    #[test]
    fn keeps_only_small_unanswered_requests() {
        let retries = |request: &str, response: &str| {
            let mut tracker = Tracker::default();
            tracker.observe_request(request.as_bytes()).unwrap();
            if !response.is_empty() {
                tracker.observe_response(response.as_bytes()).unwrap();
            }
            (0..9)
                .filter(|_| tracker.retry() == Some(request.as_bytes()))
                .count()
        };
        assert_eq!(retries(GET, ""), 2);
        assert_eq!(retries(GET, "H"), 0);
        assert_eq!(retries(&GET.repeat(1_000), ""), 0);
        let mut tracker = Tracker::default();
        for (request, methods) in [
            (GET, MethodKind::Safe),
            ("PUT / HTTP/1.1\r\n\r\n", MethodKind::Idempotent),
            ("POST / HTTP/1.1\r\n\r\n", MethodKind::Other),
            (GET, MethodKind::Other),
        ] {
            tracker.observe_request(request.as_bytes()).unwrap();
            assert_eq!(tracker.methods, methods);
        }
    }
}
