//! Gzip compression of responses.

use aurora_middleware::stream::LazyBody;
use aurora_net::http1::{Body, Response};
use aurora_net::rt;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::io::Write;
use std::{iter, mem};

/// Smaller responses are not compressed.
const BYTES_MIN: usize = 1024;

/// Larger responses are compressed on another thread, so that they do not delay other requests.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Compresses the body of a response if that makes it smaller.
pub(super) async fn compress_response(mut response: Response) -> Response {
    match &response.body {
        Body::Bytes(bytes) if bytes.len() > INLINE_BYTES_MAX => {
            rt::unblock(move || {
                compress(&mut response);
                response
            })
            .await
        }
        Body::Bytes(_) | Body::Stream(_) => {
            compress(&mut response);
            response
        }
    }
}

/// Whether an `Accept-Encoding` header accepts gzip.
pub(super) fn is_accepted(header: Option<&str>) -> bool {
    let refuses = |parameters: &str| {
        let mut parameters = parameters.split(';').map(str::trim);
        parameters.any(|p| {
            p.strip_prefix("q=")
                .and_then(|q| q.parse::<f32>().ok())
                .is_some_and(|q| q <= 0.0)
        })
    };
    header.unwrap_or_default().split(',').any(|coding| {
        let (name, parameters) = coding.split_once(';').unwrap_or((coding, ""));
        name.trim().eq_ignore_ascii_case("gzip") && !refuses(parameters)
    })
}

fn compress(response: &mut Response) {
    let has_coding = response
        .headers
        .iter()
        .any(|(name, _)| name.eq_ignore_ascii_case("content-encoding"));
    let Body::Bytes(plain) = &response.body else {
        return;
    };
    if has_coding || plain.len() < BYTES_MIN {
        return;
    }
    // The fastest level shrinks task lists to a tenth; higher levels cost more time than they save.
    let mut encoder = GzEncoder::new(Vec::with_capacity(plain.len() / 4), Compression::fast());
    let packed = encoder.write_all(plain).and_then(|()| encoder.finish());
    let packed = packed.expect("writing to memory does not fail");
    if packed.len() < plain.len() {
        response.body = Body::Bytes(packed);
        add_headers(response);
    }
}

/// Compresses the lazy body of `response` chunk by chunk.
pub(super) fn compress_lazy(response: &mut Response, mut body: LazyBody) -> LazyBody {
    add_headers(response);
    let mut open = Some(GzEncoder::new(Vec::new(), Compression::fast()));
    LazyBody(Box::new(iter::from_fn(move || {
        let encoder = open.as_mut()?;
        let packed = match body.0.next() {
            Some(plain) => encoder
                .write_all(&plain)
                .map(|()| mem::take(encoder.get_mut())),
            None => open.take()?.finish(),
        };
        Some(packed.expect("writing to memory does not fail"))
    })))
}

fn add_headers(response: &mut Response) {
    for (name, value) in [("content-encoding", "gzip"), ("vary", "accept-encoding")] {
        response.headers.push((name.into(), value.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn accept_encoding_header_is_parsed() {
        for good in ["gzip", "deflate, gzip;q=1.0, *;q=0.5", "GZIP"] {
            assert!(is_accepted(Some(good)), "{good}");
        }
        for bad in ["", "deflate", "gzip;q=0", "gzip; q=0.0", "xgzip"] {
            assert!(!is_accepted(Some(bad)), "{bad}");
        }
        assert!(!is_accepted(None));
    }

    #[test]
    fn compression_round_trips_and_skips_short_responses() {
        let text = "task ".repeat(1000);
        let mut response = Response::text(200, text.clone());
        compress(&mut response);
        let Body::Bytes(packed) = &response.body else {
            panic!("a stream");
        };
        assert!(packed.len() < 200);
        let mut plain = String::new();
        flate2::read::GzDecoder::new(&packed[..])
            .read_to_string(&mut plain)
            .unwrap();
        assert_eq!(plain, text);
        let mut short = Response::text(200, "OK\n");
        compress(&mut short);
        assert!(matches!(&short.body, Body::Bytes(b) if b == b"OK\n"));
    }
}
