//! The forwarder's HTTP tracking. In an input, `|` separates the turns of the client and the backend.

use crate::input::{Split, fragmented, whole};
use crate::{http, memory};
use aurora_forwarder::http::{MethodKind, Tracker};

const TURNS_MAX: usize = 16;
/// Two partial heads and a replay, in buffers that grow by doubling.
const MEMORY_BYTES_MAX: usize = 224 << 10;

#[derive(Debug)]
struct State {
    is_idle: bool,
    is_between_requests: bool,
    /// Set if the requests can be replayed. After an early response, that depends on where a read ends.
    methods: Option<MethodKind>,
}

/// Returns the state after each turn, until the connection becomes opaque.
fn track(input: &[u8], split: Split) -> Vec<State> {
    let (mut tracker, mut states) = (Tracker::default(), Vec::new());
    let (mut sent, mut is_answered) = (Vec::with_capacity(input.len()), false);
    memory::within(MEMORY_BYTES_MAX, || {
        for (turn, bytes) in input.splitn(TURNS_MAX, |it| *it == b'|').enumerate() {
            for piece in split(bytes) {
                if tracker.is_idle() {
                    sent.clear();
                    is_answered = false;
                }
                let observed = if turn % 2 == 0 {
                    sent.extend_from_slice(piece);
                    tracker.observe_request(piece)
                } else {
                    is_answered = true;
                    tracker.observe_response(piece)
                };
                if observed.is_err() {
                    return;
                }
            }
            let replay = tracker.retry();
            if let Some(replay) = replay {
                assert!(!is_answered, "an answered request is replayed");
                assert_eq!(replay, sent, "the replay differs from the requests");
            }
            states.push(State {
                methods: replay.is_some().then_some(tracker.methods),
                is_idle: tracker.is_idle(),
                is_between_requests: tracker.is_between_requests(),
            });
        }
    });
    states
}

pub(crate) fn check(input: &[u8]) {
    let (expected, found) = (track(input, whole), track(input, fragmented));
    let common = expected.len().min(found.len());
    for (a, b) in expected.iter().zip(&found) {
        let is_same = (a.is_idle, a.is_between_requests) == (b.is_idle, b.is_between_requests)
            && a.methods.zip(b.methods).is_none_or(|(a, b)| a == b);
        assert!(is_same, "the split changes {a:?} to {b:?}");
    }
    // An error in a partial line may be noticed only at its end. The connection must not move meanwhile.
    let mut rest = expected[common..].iter().chain(&found[common..]);
    assert!(
        !rest.any(|it| it.is_idle),
        "an opaque connection is idle with another split"
    );
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let responses: [&[u8]; 5] = [
        b"|HTTP/1.1 200 OK\r\nContent-Length: 2, 2\r\n\r\nok|GET / HT||TP/1.1\r\n\r\n",
        b"|HTTP/1.1 100 Continue\r\n\r\n||HTTP/1.1 204 \r\n\r\n",
        b"|HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n2;a\r\nok\r\n0\r\nA: b\r\n\r\n",
        b"|HTTP/1.0 304 \r\nConnection: keep-alive\r\n\r\n|CONNECT a:1 HTTP/1.1\r\n\r\n",
        b"|HTTP/1.1 101 Switching Protocols\r\n\r\n",
    ];
    let exchanges = |request: Vec<u8>| responses.map(|it| [&request, it].concat());
    http::seeds().into_iter().flat_map(exchanges).collect()
}
