//! Tests of one connection over in-memory pipes, with input split at every size, and with malformed input.

use super::connection::Connection;
use super::pipe;
use super::server::Shared;
use super::server_tests::Echo;
use super::{Limits, Peer};
use crate::rt::{self, Shutdown};
use aurora_base::rng::Rng;
use futures_lite::{AsyncReadExt, AsyncWriteExt, FutureExt};
use std::sync::Arc;
use std::time::Duration;

/// Sends `input` in pieces, half-closes the connection, and returns the responses.
fn responses(input: &[u8], piece: usize) -> String {
    let limits = Limits {
        head_bytes_max: 4096,
        body_bytes_max: 4096,
        // This timer expires in every wait; a read that it interrupts must not lose data.
        line_grace: Duration::from_millis(1),
        linger: Duration::from_millis(1),
        ..Limits::default()
    };
    let (echo, _entered, _open) = Echo::new();
    let shared = Shared::new(Arc::new(echo), limits);
    let (_trigger, shutdown) = Shutdown::new();
    let (mut near, far) = pipe::pair(piece);
    rt::block_on(async {
        near.write_all(input).await.unwrap();
        near.close().await.unwrap();
        let peer = Peer::default();
        let served = async {
            // An error only means that the test closed its end first.
            drop(Connection::new(far, peer, &shared, &shutdown).run().await);
            std::future::pending().await
        };
        let mut out = Vec::new();
        async { near.read_to_end(&mut out).await }
            .or(served)
            .await
            .unwrap();
        String::from_utf8_lossy(&out).into_owned()
    })
}

/// Removes the Date headers from responses.
fn plain(responses: &str) -> String {
    responses
        .lines()
        .filter(|line| !line.starts_with("date: "))
        .map(|line| format!("{line}\n"))
        .collect()
}

#[test]
fn responses_do_not_depend_on_input_splitting() {
    let input = b"\r\nGET /health HTTP/1.1\r\nHost: a\r\n\r\n\
        POST /echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n\
        POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc\
        HEAD / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n\
        GET /stream HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let whole = plain(&responses(input, 100_000));
    assert_eq!(whole.matches("HTTP/1.1 200 OK").count(), 5, "{whole}");
    for piece in [1, 2, 3, 7, 50] {
        assert_eq!(
            plain(&responses(input, piece)),
            whole,
            "in chunks of {piece}"
        );
    }
}

#[test]
fn error_beyond_the_head_limit_does_not_change_the_status() {
    let input = format!("GET /{} HTTP/1.1\n", "a".repeat(5_000));
    for piece in [100, 100_000] {
        let response = responses(input.as_bytes(), piece);
        assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
    }
}

#[test]
fn request_line_can_arrive_slowly() {
    // The grace period expires many times between the bytes, but applies only to a complete line.
    assert!(responses(b"GET /health HTTP/1.0\r\n", 1).ends_with("OK\n"));
}

#[test]
fn malformed_input_never_panics() {
    let mut rng = Rng::from_seed(2026);
    let seeds: [&[u8]; 3] = [
        b"POST /echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n",
        b"GET /health HTTP/1.0\r\n\r\nGET / HTTP/1.1\r\nHost: b\r\n\r\n",
        b"POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabcGET /",
    ];
    for _ in 0..1500 {
        let mut bytes = seeds[rng.index(seeds.len())].to_vec();
        for _ in 0..=rng.index(4) {
            let at = rng.index(bytes.len());
            match rng.below(3) {
                0 => bytes[at] = rng.next_u64().to_le_bytes()[0],
                1 => drop(bytes.drain(at..)),
                _ => bytes.insert(at, b"\r\n :;0\0"[rng.index(7)]),
            }
            if bytes.is_empty() {
                break;
            }
        }
        let response = responses(&bytes, 1 + rng.index(64));
        assert!(
            response.is_empty() || response.starts_with("HTTP/1.1 "),
            "{bytes:?}: {response}"
        );
    }
}
