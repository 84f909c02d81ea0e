//! Reads an HTTP answer from as many of its bytes as are there.
//!
//! It is lenient, as it reads the answers of any server: lines may end without a carriage return, and a body that
//! ends before its length is taken as it is.

/// A server's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    /// Where the server redirects to.
    pub(crate) location: Option<String>,
    pub(crate) body: String,
}

const NO_HTTP: &str = "it is no HTTP answer";

/// The head of an answer.
pub(crate) struct Head {
    pub(crate) status: u16,
    location: Option<String>,
    length: Option<usize>,
    is_chunked: bool,
}

/// Splits off the first line of `bytes`; none while it has no end.
fn split_line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let line = &bytes[..end];
    Some((line.strip_suffix(b"\r").unwrap_or(line), &bytes[end + 1..]))
}

impl Head {
    /// Returns the head and the bytes after it; none while it is not complete.
    pub(crate) fn read(mut bytes: &[u8]) -> Result<Option<(Self, &[u8])>, &'static str> {
        let Some((first, mut rest)) = split_line(bytes) else {
            return Ok(None);
        };
        let first = String::from_utf8_lossy(first);
        let mut words = first.split_ascii_whitespace();
        let is_http = words.next().is_some_and(|it| it.starts_with("HTTP/"));
        let status = words.next().and_then(|it| it.parse().ok());
        let mut head = Self {
            status: status.filter(|_| is_http).ok_or(NO_HTTP)?,
            location: None,
            length: None,
            is_chunked: false,
        };
        loop {
            bytes = rest;
            let Some((line, behind)) = split_line(bytes) else {
                return Ok(None);
            };
            if line.is_empty() {
                return Ok(Some((head, behind)));
            }
            rest = behind;
            let line = String::from_utf8_lossy(line);
            let Some((name, value)) = line.split_once(':') else {
                continue;
            };
            let value = value.trim();
            match name.to_ascii_lowercase().as_str() {
                "content-length" => head.length = value.parse().ok(),
                "location" => head.location = Some(value.to_owned()),
                "transfer-encoding" => {
                    head.is_chunked |= value.to_ascii_lowercase().ends_with("chunked");
                }
                _ => {}
            }
        }
    }

    /// The body as far as it is in `bytes`, and whether that is all of it.
    fn body(&self, bytes: &[u8]) -> (Vec<u8>, bool) {
        if matches!(self.status, 204 | 304) {
            return (Vec::new(), true);
        }
        if self.is_chunked {
            return join_chunks(bytes);
        }
        match self.length {
            Some(length) if bytes.len() >= length => (bytes[..length].to_vec(), true),
            Some(_) | None => (bytes.to_vec(), false),
        }
    }
}

fn join_chunks(mut bytes: &[u8]) -> (Vec<u8>, bool) {
    let mut body = Vec::new();
    while let Some((line, rest)) = split_line(bytes) {
        let size = String::from_utf8_lossy(line);
        let size = size.split(';').next().unwrap_or_default().trim();
        let Ok(size) = usize::from_str_radix(size, 16) else {
            // Nonsense: more of it would not help.
            return (body, true);
        };
        if size == 0 {
            return (body, true);
        }
        body.extend_from_slice(&rest[..size.min(rest.len())]);
        let Some((_, next)) = rest.get(size..).and_then(split_line) else {
            break;
        };
        bytes = next;
    }
    (body, false)
}

impl Answer {
    /// Reads what has come. None if more has to come, which after the end of the connection (`is_end`) it cannot.
    pub(crate) fn read(mut bytes: &[u8], is_end: bool) -> Result<Option<Self>, &'static str> {
        loop {
            let Some((head, rest)) = Head::read(bytes)? else {
                return if is_end { Err(NO_HTTP) } else { Ok(None) };
            };
            // An interim answer: the real one follows.
            if matches!(head.status, 100 | 102..=199) {
                bytes = rest;
                continue;
            }
            let (body, is_whole) = head.body(rest);
            let answer = Self {
                status: head.status,
                location: head.location,
                body: String::from_utf8_lossy(&body).into_owned(),
            };
            return Ok((is_whole || is_end).then_some(answer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> (u16, String) {
        let answer = Answer::read(bytes, true).unwrap().unwrap();
        (answer.status, answer.body)
    }

    #[test]
    fn an_answer_is_read_as_soon_as_it_is_whole_and_not_before() {
        let whole: [&[u8]; 5] = [
            b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;a=b\r\no\r\n1\r\nk\r\n0\r\n",
            b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length:2\r\n\r\nok",
            b"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 200\r\nContent-Length: 2\r\n\r\nok",
            b"HTTP/1.0 200 OK\nContent-Length: 2\n\nok",
        ];
        for bytes in whole {
            for end in 0..bytes.len() - 1 {
                assert_eq!(Answer::read(&bytes[..end], false), Ok(None), "{end}");
            }
            let answer = Answer::read(bytes, false).unwrap().unwrap();
            assert_eq!((answer.status, answer.body.as_str()), (200, "ok"));
        }
        let empty = b"HTTP/1.1 204 No Content\r\n\r\n";
        assert_eq!(Answer::read(empty, false).unwrap().unwrap().body, "");
    }

    #[test]
    fn the_end_of_the_connection_ends_an_answer_too() {
        assert_eq!(
            read(b"HTTP/1.1 200 OK\r\nA: b\r\n\r\nok\n"),
            (200, "ok\n".to_owned())
        );
        let short = b"HTTP/1.1 500 x\r\nContent-Length: 9\r\n\r\nbroken";
        assert_eq!(read(short), (500, "broken".to_owned()));
        let torn = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nab";
        assert_eq!(read(torn), (200, "ab".to_owned()));
    }

    #[test]
    fn nonsense_is_no_answer() {
        for bad in [
            &b""[..],
            b"HTTP/1.1 200 OK\r\n",
            b"SSH-2.0-x\r\n\r\n",
            b"\xff\r\n\r\n",
        ] {
            assert_eq!(Answer::read(bad, true), Err(NO_HTTP));
        }
        let wrong = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\nx";
        assert_eq!(read(wrong), (200, "x".to_owned()));
        let wrong = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\nx";
        assert_eq!(read(wrong), (200, String::new()));
    }
}
