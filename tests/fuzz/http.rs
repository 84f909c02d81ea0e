//! The HTTP server's codec: heads, bodies, uploads and pipelining.

use crate::input::{Split, Stream, find, fragmented, whole};
use crate::memory;
use aurora_base::sync::Mutex;
use aurora_forwarder::http::{Opaque, Tracker};
use aurora_net::http1::{
    self, Handler, HandlerOutcome, Limits, Method, Peer, Request, Response, Version,
};
use aurora_net::rt;
use std::sync::Arc;
use std::time::Duration;

const HEAD_BYTES_MAX: usize = 1 << 10;
/// More than one piece, so that a body can need a reservation before it is complete.
const BODY_BYTES_MAX: usize = http1::PIECE_BYTES + (8 << 10);
const REQUESTS_MAX: usize = 8;

#[derive(Debug, PartialEq)]
struct Received {
    method: Method,
    target: String,
    version: Version,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

impl Received {
    fn encode(&self) -> Vec<u8> {
        let minor = u8::from(self.version == Version::Http11);
        let mut head = format!(
            "{} {} HTTP/1.{minor}\r\n",
            self.method.as_str(),
            self.target
        );
        for (name, value) in &self.headers {
            head.extend([name, ":", value, "\r\n"]);
        }
        let is_chunked = self
            .headers
            .iter()
            .any(|it| it.0.eq_ignore_ascii_case("transfer-encoding"));
        let (start, end) = match (is_chunked, self.body.len()) {
            (false, _) => (String::new(), ""),
            (true, 0) => (String::new(), "0\r\n\r\n"),
            (true, size) => (format!("{size:x}\r\n"), "\r\n0\r\n\r\n"),
        };
        [
            head.as_bytes(),
            b"\r\n",
            start.as_bytes(),
            &self.body,
            end.as_bytes(),
        ]
        .concat()
    }
}

#[derive(Debug, Default, PartialEq)]
struct Transcript {
    statuses: Vec<u16>,
    requests: Vec<Received>,
}

#[derive(Default)]
struct Recorder(Mutex<Transcript>);

impl Handler for Recorder {
    async fn handle(&self, request: Request) -> HandlerOutcome {
        let Request {
            method,
            target,
            version,
            headers,
            mut body,
            upload,
            ..
        } = request;
        assert!(body.len() <= BODY_BYTES_MAX);
        assert!(target.starts_with('/') || target == "*", "{target}");
        while let Some(upload) = &upload {
            match upload.read().await {
                Ok(chunk) if chunk.is_empty() => break,
                Ok(chunk) => body.extend(chunk),
                Err(_) => return HandlerOutcome::Hangup,
            }
        }
        for length in headers.all("content-length") {
            assert_eq!(length.parse(), Ok(body.len()));
        }
        assert!(!headers.iter().any(|it| it.1.contains(['\r', '\n', '\0'])));
        let headers = headers
            .iter()
            .map(|it| (it.0.into(), it.1.into()))
            .collect();
        let requests = &mut self.0.lock().requests;
        requests.push(Received {
            method,
            target,
            version,
            headers,
            body,
        });
        let close = requests.len() == REQUESTS_MAX;
        Response {
            close,
            ..Response::empty(204)
        }
        .into()
    }

    fn is_upload(&self, path: &str) -> bool {
        path == "/upload"
    }

    fn record_response(&self, status: u16, _: Duration) {
        self.0.lock().statuses.push(status);
    }
}

fn serve(input: &[u8], split: Split, head_bytes_max: usize) -> Transcript {
    let limits = Limits {
        head_bytes_max,
        body_bytes_max: BODY_BYTES_MAX,
        ..Limits::default()
    };
    let (recorder, stream) = (Arc::<Recorder>::default(), Stream::new(split(input)));
    let serving = http1::serve_stream(stream, Peer::default(), Arc::clone(&recorder), limits);
    // A declared length alone must not cause an allocation.
    memory::within((96 << 10) + 6 * input.len(), || rt::block_on(serving)).unwrap();
    std::mem::take(&mut recorder.0.lock())
}

pub(crate) fn check(input: &[u8]) {
    let transcript = serve(input, whole, HEAD_BYTES_MAX);
    assert_eq!(
        transcript,
        serve(input, fragmented, HEAD_BYTES_MAX),
        "the split changes the result"
    );
    let requests = transcript.requests;
    if requests.is_empty() {
        return;
    }
    let encoded = Vec::from_iter(requests.iter().map(Received::encode)).concat();
    // A bare request line gains an empty line.
    assert_eq!(
        serve(&encoded, whole, HEAD_BYTES_MAX + 2).requests,
        requests,
        "round trip"
    );

    // The server is at a boundary after a further request, if it receives that.
    let extended = [input, b"GET /last HTTP/1.1\r\nHost: a\r\n\r\n"].concat();
    let requests = serve(&extended, whole, HEAD_BYTES_MAX).requests;
    if requests.last().is_some_and(|it| it.target == "/last") && find(input, b"/last").is_none() {
        assert_ne!(
            has_requests(&extended, requests.len()),
            Ok(false),
            "the forwarder finds other boundaries"
        );
    }
}

/// Whether the forwarder, which has its own rules for heads, finds exactly `count` requests.
fn has_requests(input: &[u8], count: usize) -> Result<bool, Opaque> {
    let mut tracker = Tracker::default();
    tracker.observe_request(input)?;
    for _ in 0..count {
        if tracker.is_idle() {
            return Ok(false);
        }
        tracker.observe_response(b"HTTP/1.1 204 No Content\r\n\r\n")?;
    }
    Ok(tracker.is_idle())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds: &[&[u8]] = &[
        b"GET /health HTTP/1.0\r\n",
        b"\r\nHEAD /a?b=c HTTP/1.0\r\nConnection: keep-alive\r\n\r\nOPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n",
        b"DELETE http://a:1/b HTTP/1.1\r\nHost: a\r\nA:\r\nB: \xc3\xa9\r\nConnection: te, close\r\n\r\n",
        b"GET / HTTP/1.1\r\nHost: a\r\nA: b\r\n~~\x06\x30\r\n",
        b"GET /a~~\x01\x3a HTTP/1.1\r\nHost: a\r\n\r\n",
        b"POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\nabc",
        b"PUT /upload HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabcGET / HTTP/1.0\r\n\r\n",
        b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
        b"PATCH / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nA ;x=y\r\n0123456789\r\n0\r\nA: b\r\n\r\n",
        b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 69121\r\n\r\na~~\x01\xf0",
        b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n10e01\r\na~~\x01\xf0\r\n0\r\n\r\n",
    ];
    seeds.iter().map(|it| it.to_vec()).collect()
}
