//! The peer port before authentication: the preamble, the ID of a join token or ticket, and the Noise handshake.

use crate::input::{Split, Stream, fragmented, whole};
use crate::memory;
use aurora_net::keys::{KEY_BYTES, KeyKind, SecretKey};
use aurora_net::token::Token;
use aurora_net::{Protocol, noise, rt};
use futures_lite::AsyncReadExt;
use std::sync::{Arc, LazyLock};

const PREAMBLE_BYTES: usize = 16;
/// The preamble, an ID and one message of the maximum size.
const ANONYMOUS_BYTES_MAX: usize = 128;

/// What real dialers send before the first response: for each protocol, without and with a host key.
static OPENINGS: LazyLock<Vec<((Protocol, bool), Vec<u8>)>> = LazyLock::new(|| {
    let record = |protocol: Protocol, is_host: bool| {
        let host = is_host.then(|| Arc::new(key(KeyKind::Host, 0).into()));
        let key = key(protocol.key_kind(), TOKEN_ID).with_host(host);
        let mut stream = Stream::new(Vec::new());
        rt::block_on(noise::dial(&mut stream, protocol, &key)).unwrap_err();
        ((protocol, is_host), stream.written)
    };
    Protocol::ALL
        .into_iter()
        .flat_map(|it| [record(it, false), record(it, true)])
        .collect()
});
const TOKEN_ID: u64 = 7;

fn key(kind: KeyKind, id: u64) -> SecretKey {
    match kind {
        KeyKind::Token => Token::derive(&key(KeyKind::Replica, 0), id).key(),
        _ => SecretKey::from_bytes(kind, [1; KEY_BYTES]),
    }
}

#[derive(Debug, Default, PartialEq)]
struct Outcome {
    /// Whether the first message was created with the key.
    is_verified: bool,
    error: Option<String>,
    read_bytes: usize,
    written_bytes: usize,
}

/// Runs the steps of the listener, which itself needs a socket.
fn accept(input: &[u8], split: Split) -> Outcome {
    let (mut stream, mut is_verified) = (Stream::new(split(input)), false);
    let openings = &*OPENINGS;
    let accepting = async {
        let (mut preamble, mut id) = ([0; PREAMBLE_BYTES], TOKEN_ID);
        stream.read_exact(&mut preamble).await.ok()?;
        let parsed = Protocol::from_preamble(&preamble);
        let dialed = openings.iter().find(|it| it.1.starts_with(&preamble));
        assert_eq!(parsed, dialed.map(|it| it.0), "round trip");
        let (protocol, is_host) = parsed?;
        if protocol.key_kind() == KeyKind::Token {
            id = noise::read_key_id(&mut stream).await.ok()?;
        }
        let keys = [key(protocol.key_kind(), id)];
        let result =
            noise::accept(&mut stream, protocol, is_host, &keys, || is_verified = true).await;
        assert!(
            !is_verified || id == TOKEN_ID,
            "a token is valid for another ID"
        );
        Some(
            result
                .expect_err("a replay completes the handshake")
                .to_string(),
        )
    };
    let error = memory::within(32 << 10, || rt::block_on(accepting));
    let read_bytes = input.len() - stream.unread.iter().map(|it| it.len()).sum::<usize>();
    Outcome {
        is_verified,
        error,
        read_bytes,
        written_bytes: stream.written.len(),
    }
}

pub(crate) fn check_peer(input: &[u8]) {
    let outcome = accept(input, whole);
    assert_eq!(
        outcome,
        accept(input, fragmented),
        "the split changes the result"
    );
    if !outcome.is_verified {
        assert!(
            !OPENINGS.iter().any(|it| input.starts_with(&it.1)),
            "a valid message is rejected"
        );
        assert!(
            outcome.read_bytes <= ANONYMOUS_BYTES_MAX && outcome.written_bytes <= 2,
            "{outcome:?}"
        );
    }
}

/// Also reads the input as the text of a token.
pub(crate) fn check_join(input: &[u8]) {
    check_peer(input);
    let text = String::from_utf8_lossy(input);
    if let Ok(token) = text.parse::<Token>() {
        assert_eq!(token.to_string(), text.trim().to_ascii_lowercase());
    }
}

fn seeds(has_id: bool, other: &[u8]) -> Vec<Vec<u8>> {
    let mut seeds = vec![other.to_vec()];
    for ((protocol, is_host), opening) in &*OPENINGS {
        if (protocol.key_kind() == KeyKind::Token) == has_id {
            // A confirmation of the right size.
            let size = if *is_host { 64 } else { 16 };
            seeds.push([opening.clone(), vec![0, size], vec![1; size.into()]].concat());
        }
    }
    seeds
}

pub(crate) fn peer_seeds() -> Vec<Vec<u8>> {
    seeds(false, b"GET / HTTP/1.1\r\n\r\n")
}

pub(crate) fn join_seeds() -> Vec<Vec<u8>> {
    let token = Token::derive(&key(KeyKind::Replica, 0), TOKEN_ID);
    seeds(true, token.to_string().as_bytes())
}
