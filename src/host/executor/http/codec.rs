//! Encodes requests and decodes responses, without I/O.
//!
//! Health checks connect to arbitrary servers, so decoding is lenient: lines may end without a carriage return, invalid
//! header lines are skipped, and a truncated body is accepted.

use super::HttpError;
use aurora_base::http_body::{self, Dialect, Framing, is_bodiless, is_interim};
use std::fmt::Display;

/// Size limit for incomplete headers.
const PENDING_BYTES_MAX: usize = 64 << 10;

/// Encodes a request. A POST has a body, which may be empty; each line of `headers` ends in CRLF.
pub(crate) fn encode_request(
    host: impl Display,
    path: &str,
    headers: &str,
    post: Option<&str>,
) -> Vec<u8> {
    let (method, length) = match post {
        Some(body) => ("POST", format!("Content-Length: {}\r\n", body.len())),
        None => ("GET", String::new()),
    };
    let body = post.unwrap_or_default();
    format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n{headers}{length}\r\n{body}").into_bytes()
}

/// A response, with as much of its body as has arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) location: Option<String>,
    /// The names and values of the cookies that it sets. A deleted one is empty.
    pub(crate) cookies: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Response {
    pub(crate) fn text(&self) -> std::borrow::Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }
}

/// An incremental decoder for one response.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    /// Set once the headers are complete. A streaming caller may drain the body.
    pub(crate) response: Option<Response>,
    pending: Vec<u8>,
    body: Option<http_body::Decoder>,
}

impl Decoder {
    pub(crate) fn is_complete(&self) -> bool {
        self.response.is_some() && self.body.as_ref().is_some_and(http_body::Decoder::is_done)
    }

    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), HttpError> {
        self.pending.extend_from_slice(bytes);
        while let consumed @ 1.. = self.step()? {
            self.pending.drain(..consumed);
        }
        (self.pending.len() <= PENDING_BYTES_MAX)
            .then_some(())
            .ok_or(HttpError::NotHttp)
    }

    /// Decodes the headers or body bytes, and returns the number of bytes consumed.
    fn step(&mut self) -> Result<usize, HttpError> {
        let (Some(response), Some(body)) = (&mut self.response, &mut self.body) else {
            return self.decode_head();
        };
        body.decode(&self.pending, &mut response.body)
            .map_err(|_| HttpError::NotHttp)
    }

    fn decode_head(&mut self) -> Result<usize, HttpError> {
        let lines = self.pending.iter().filter(|it| **it == b'\n').count();
        let mut headers = vec![httparse::EMPTY_HEADER; lines];
        let mut head = httparse::Response::new(&mut headers);
        let parsed = httparse::ParserConfig::default()
            .allow_multiple_spaces_in_response_status_delimiters(true)
            .ignore_invalid_headers_in_responses(true)
            .parse_response(&mut head, &self.pending);
        let httparse::Status::Complete(length) = parsed.map_err(|_| HttpError::NotHttp)? else {
            return Ok(0);
        };
        let status = head.code.ok_or(HttpError::NotHttp)?;
        if is_interim(status) {
            return Ok(length);
        }
        let header = |name: &str| {
            let found = head
                .headers
                .iter()
                .rfind(|it| it.name.eq_ignore_ascii_case(name))?;
            Some(String::from_utf8_lossy(found.value).into_owned())
        };
        let coding = header("transfer-encoding").unwrap_or_default();
        let announced = header("content-length").and_then(|it| it.parse().ok());
        let framing = if is_bodiless(status) {
            Framing::EMPTY
        } else if coding.to_ascii_lowercase().ends_with("chunked") {
            Framing::Chunked
        } else {
            announced.map_or(Framing::End, Framing::Length)
        };
        self.body = Some(http_body::Decoder::new(framing, Dialect::Lenient));
        let (location, body) = (header("location"), Vec::new());
        self.response = Some(Response {
            status,
            location,
            cookies: head.headers.iter().filter_map(cookie).collect(),
            body,
        });
        Ok(length)
    }
}

fn cookie(header: &httparse::Header<'_>) -> Option<(String, String)> {
    let text = String::from_utf8_lossy(header.value);
    let (name, value) = text.split(';').next()?.split_once('=')?;
    let is_expiry = |it: &str| it.trim().eq_ignore_ascii_case("max-age=0");
    let value = if text.split(';').any(is_expiry) {
        ""
    } else {
        value
    };
    let is_cookie = header.name.eq_ignore_ascii_case("set-cookie");
    is_cookie.then(|| (name.trim().to_owned(), value.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_cookie_is_empty() {
        let mut decoder = Decoder::default();
        let head = b"HTTP/1.1 302 X\r\nSet-Cookie: a=b=c; Path=/\r\nX: y=z\r\nset-cookie: d=deleted; Max-Age=0\r\n\r\n";
        decoder.push(head).unwrap();
        let expected = [("a", "b=c"), ("d", "")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(decoder.response.unwrap().cookies, expected);
    }

    /// Status, body, and whether the response is complete.
    fn decode(bytes: &[u8]) -> Option<(u16, String, bool)> {
        let mut decoder = Decoder::default();
        decoder.push(bytes).ok()?;
        let response = decoder.response.as_ref()?;
        Some((
            response.status,
            response.text().into(),
            decoder.is_complete(),
        ))
    }

    #[test]
    fn response_is_complete_with_its_last_byte() {
        let complete: [&[u8]; 6] = [
            b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;a=b\r\no\r\n1\r\nk\r\n0\r\n",
            b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length:2\r\n\r\nok",
            b"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 200\r\nContent-Length: 2\r\n\r\nok",
            b"HTTP/1.0 200 OK\nContent-Length: 2\n\nok",
            b"HTTP/1.0  200  OK\nno colon\nContent-Length: 2 \n\nok",
        ];
        for bytes in complete {
            let mut decoder = Decoder::default();
            for byte in bytes {
                assert!(!decoder.is_complete());
                decoder.push(&[*byte]).unwrap();
            }
            assert!(decoder.is_complete());
            assert_eq!(decoder.response.unwrap().body, b"ok");
            assert_eq!(decode(bytes), Some((200, "ok".into(), true)));
        }
        let empty = b"HTTP/1.1 204 No Content\r\n\r\n";
        assert_eq!(decode(empty), Some((204, String::new(), true)));
    }

    #[test]
    fn truncated_or_invalid_body_is_kept() {
        let chunked = "Transfer-Encoding: chunked";
        for (header, sent, body, is_complete) in [
            ("A: b", "ok\n", "ok\n", false),
            ("Content-Length: 9", "broken", "broken", false),
            (chunked, "5\r\nab", "ab", false),
            (chunked, "ffffffffffffffff\r\nx", "x", false),
            (chunked, "zz\r\nx", "", true),
        ] {
            let bytes = format!("HTTP/1.1 500 x\r\n{header}\r\n\r\n{sent}");
            assert_eq!(
                decode(bytes.as_bytes()),
                Some((500, body.into(), is_complete))
            );
        }
    }

    #[test]
    fn other_protocols_and_oversized_heads_are_rejected() {
        assert_eq!(decode(b""), None);
        assert_eq!(decode(b"HTTP/1.1 200 OK\r\n"), None);
        let oversized = [b"HTTP/1.1 200 OK\r\nA: ", &[b'x'; PENDING_BYTES_MAX][..]].concat();
        for bad in [&b"SSH-2.0-x\r\n\r\n"[..], b"\xff\r\n\r\n", &oversized] {
            let pushed = Decoder::default().push(bad);
            assert!(matches!(pushed, Err(HttpError::NotHttp)));
        }
    }
}
