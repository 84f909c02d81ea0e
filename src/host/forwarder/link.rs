//! The encrypted link that carries one connection from the client's host to the instance's host.
//!
//! ```text
//! dialer                            acceptor
//!   ── Noise message 1 ──▶          followed by the ID of its key, unless that is a shared one
//!   ◀── Noise message 2 ──
//!   ── Open(task, port) ──▶         connects to that task, if it is local and ready; otherwise resets the link
//!   ◀── Connected ──
//!   ◀── data, then End ──▶
//! ```
//!
//! The handshake is `NNpsk0`, as between agents and schedulers. Its first message can be replayed, so the acceptor acts
//! only on `Open`. Every message is a big-endian `u16` length and that many bytes. An empty record announces that the
//! next one is a [`Signal`]. A link that closes without `End` was truncated, and counts as reset.

use crate::trust::{Keys, LinkKey};
use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::tagged_enum;
use aurora_model::{SecretValue, TaskId};
use snow::{Builder, HandshakeState, TransportState};

const PATTERN: &str = "Noise_NNpsk0_25519_AESGCM_SHA256";
const PROLOGUE: &[u8] = b"AURORA1 link";
const HANDSHAKE_BYTES: usize = 48;
const TAG_BYTES: usize = 16;
/// Maximum plaintext of a record.
const RECORD_BYTES_MAX: usize = 16 << 10;
/// Room for decrypting a record in place.
pub(crate) const SLACK_BYTES: usize = TAG_BYTES;
/// Size of a read from the socket: four records, or little for a peer that is not authenticated yet.
const READ_BYTES: usize = 4 * (2 + RECORD_BYTES_MAX + TAG_BYTES);
const HANDSHAKE_READ_BYTES: usize = 256;

/// A control message. Unknown ones are skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// Requests a connection to the task port behind an exposed port.
    Open {
        task: TaskId,
        port: u16,
        /// Whether the client is on the dialer's host.
        is_local: bool,
    },
    Connected,
    /// The task is no longer ready, so an HTTP client should move at the next boundary.
    Drain,
    /// Sent by the connecting forwarder during a drain: whether a request or its response is in progress. Only that
    /// forwarder parses HTTP.
    Exchange(bool),
    /// The sender's side has closed cleanly.
    End {
        /// How many bytes the task had received when it closed.
        received: u64,
    },
}

tagged_enum!(Signal {
    0 Open { 0 task, 1 port, 2 is_local }, 1 Connected, 2 Drain, 3 End { 0 received }, 4 Exchange(is_active),
});

/// The result of [`Link::decode`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decoded {
    /// This many bytes are in the buffer.
    Data(usize),
    Signal(Signal),
    Incomplete,
}

/// The peer has another key, or the input is corrupt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Invalid;

#[derive(Debug)]
enum Phase {
    Accepting(Keys),
    /// With the signal that follows the handshake.
    Dialing(Box<HandshakeState>, Signal),
    Established(Box<TransportState>),
    Failed,
}

/// One end of a link, without I/O.
#[derive(Debug)]
pub(crate) struct Link {
    phase: Phase,
    /// `None` until an acceptor has read the first message.
    pub(crate) key: Option<LinkKey>,
    input: Vec<u8>,
    /// The length of the decoded part of `input`.
    consumed: usize,
    expects_signal: bool,
}

fn builder(key: &SecretValue) -> Option<Builder<'_>> {
    let builder = Builder::new(PATTERN.parse().ok()?)
        .prologue(PROLOGUE)
        .ok()?;
    builder.psk(0, key.0.first_chunk()?).ok()
}

fn write_handshake(state: &mut HandshakeState, pair: Option<u64>, out: &mut Vec<u8>) -> Option<()> {
    let mut message = [0; HANDSHAKE_BYTES + TAG_BYTES];
    let length = state.write_message(&[], &mut message).ok()?;
    let id = Vec::from_iter(pair.into_iter().flat_map(u64::to_be_bytes));
    out.extend(((length + id.len()) as u16).to_be_bytes());
    out.extend(&message[..length]);
    out.extend(id);
    Some(())
}

impl Link {
    fn new(phase: Phase, key: Option<LinkKey>) -> Self {
        Self {
            phase,
            key,
            input: Vec::new(),
            consumed: 0,
            expects_signal: false,
        }
    }

    /// Returns a link that admits a dialer with any of these keys.
    pub(crate) fn accept(keys: Keys) -> Self {
        Self::new(Phase::Accepting(keys), None)
    }

    /// Appends the first message to `out`. `open` is sent once the acceptor has responded.
    pub(crate) fn dial(key: LinkKey, open: Signal, out: &mut Vec<u8>) -> Option<Self> {
        let mut state = builder(&key.secret)?.build_initiator().ok()?;
        write_handshake(&mut state, key.pair, out)?;
        Some(Self::new(Phase::Dialing(Box::new(state), open), Some(key)))
    }

    pub(crate) fn is_established(&self) -> bool {
        matches!(self.phase, Phase::Established(_))
    }

    /// Returns the buffer for received bytes, with spare capacity for one read.
    pub(crate) fn input(&mut self) -> &mut Vec<u8> {
        self.input.drain(..std::mem::take(&mut self.consumed));
        let is_established = self.is_established();
        self.input.reserve_exact(if is_established {
            READ_BYTES
        } else {
            HANDSHAKE_READ_BYTES
        });
        &mut self.input
    }

    /// Frees the buffer of an idle link.
    pub(crate) fn release(&mut self) {
        if self.consumed == self.input.len() {
            (self.input, self.consumed) = (Vec::new(), 0);
        }
    }

    /// Decodes the received bytes. Handshake responses are appended to `out`.
    pub(crate) fn decode(
        &mut self,
        buffer: &mut [u8],
        out: &mut Vec<u8>,
    ) -> Result<Decoded, Invalid> {
        let mut filled = 0;
        while let Some((length, rest)) = self.input[self.consumed..].split_first_chunk() {
            let length = usize::from(u16::from_be_bytes(*length));
            let limit = if self.is_established() {
                RECORD_BYTES_MAX + TAG_BYTES
            } else {
                HANDSHAKE_BYTES + size_of::<u64>()
            };
            if length > limit {
                return Err(Invalid);
            }
            let fits = filled + length <= buffer.len();
            let Some(record) = rest
                .get(..length)
                .filter(|_| fits && (filled == 0 || !self.expects_signal))
            else {
                break;
            };
            self.consumed += 2 + length;
            let Phase::Established(cipher) = &mut self.phase else {
                let record = record.to_vec();
                self.handshake(&record, out).ok_or(Invalid)?;
                continue;
            };
            let count = cipher
                .read_message(record, &mut buffer[filled..])
                .map_err(|_| Invalid)?;
            if !std::mem::replace(&mut self.expects_signal, count == 0) {
                filled += count;
            } else if let Ok(signal) = Decoder::message(&buffer[..count]).finish() {
                return Ok(Decoded::Signal(signal));
            }
        }
        Ok(if filled == 0 {
            Decoded::Incomplete
        } else {
            Decoded::Data(filled)
        })
    }

    fn handshake(&mut self, message: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let (state, open) = match std::mem::replace(&mut self.phase, Phase::Failed) {
            Phase::Accepting(keys) => {
                let (message, id) = message.split_at_checked(HANDSHAKE_BYTES)?;
                let pair = id.try_into().ok().map(u64::from_be_bytes);
                let (mut state, key) = keys.candidates(pair).find_map(|key| {
                    let mut state = builder(&key.secret)?.build_responder().ok()?;
                    state
                        .read_message(message, &mut [])
                        .ok()
                        .map(|_| (state, key))
                })?;
                self.key = Some(key);
                write_handshake(&mut state, None, out)?;
                (state, None)
            }
            Phase::Dialing(mut state, open) => {
                state.read_message(message, &mut []).ok()?;
                (*state, Some(open))
            }
            Phase::Established(_) | Phase::Failed => return None,
        };
        self.phase = Phase::Established(Box::new(state.into_transport_mode().ok()?));
        open.inspect(|it| self.encode_signal(it, out));
        Some(())
    }

    /// Appends the records for `data` to `out`.
    pub(crate) fn encode(&mut self, data: &[u8], out: &mut Vec<u8>) {
        out.reserve(data.len() + data.len().div_ceil(RECORD_BYTES_MAX) * (2 + TAG_BYTES));
        data.chunks(RECORD_BYTES_MAX)
            .for_each(|it| self.seal(it, out));
    }

    pub(crate) fn encode_signal(&mut self, signal: &Signal, out: &mut Vec<u8>) {
        self.seal(&[], out);
        self.seal(&Encoder::message(Vec::new()).finish(signal), out);
    }

    fn seal(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        if let Phase::Established(cipher) = &mut self.phase {
            let length = plain.len() + TAG_BYTES;
            out.extend((length as u16).to_be_bytes());
            let start = out.len();
            out.resize(start + length, 0);
            // Encryption fails only after 2^64 records. The record then stays zeroed, and the peer rejects it.
            cipher
                .write_message(plain, &mut out[start..])
                .unwrap_or_default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::key;

    fn accept(shared: Vec<SecretValue>) -> Link {
        Link::accept(Keys {
            shared,
            ..Keys::default()
        })
    }

    fn open() -> Signal {
        Signal::Open {
            task: TaskId::new("t"),
            port: 80,
            is_local: false,
        }
    }

    /// Delivers `wire` in pieces. Returns the data, the signals and the response.
    fn deliver(
        link: &mut Link,
        wire: &[u8],
        piece: usize,
    ) -> Result<(Vec<u8>, Vec<Signal>, Vec<u8>), Invalid> {
        let (mut data, mut signals, mut out, mut buffer) =
            (vec![], vec![], vec![], vec![0; 40_000]);
        for bytes in wire.chunks(piece) {
            link.input().extend(bytes);
            loop {
                match link.decode(&mut buffer, &mut out)? {
                    Decoded::Data(count) => data.extend(&buffer[..count]),
                    Decoded::Signal(signal) => signals.push(signal),
                    Decoded::Incomplete => break,
                }
            }
        }
        Ok((data, signals, out))
    }

    /// Returns the dialer, the acceptor, and all that the dialer has sent.
    fn pair() -> (Link, Link, Vec<u8>) {
        let (mut acceptor, mut first) = (accept(vec![key(2), key(1)]), Vec::new());
        let shared = LinkKey {
            pair: None,
            secret: key(1),
        };
        let mut dialer = Link::dial(shared, open(), &mut first).unwrap();
        let second = deliver(&mut acceptor, &first, 1).unwrap().2;
        let third = deliver(&mut dialer, &second, 1).unwrap().2;
        assert_eq!(deliver(&mut acceptor, &third, 1).unwrap().1, [open()]);
        (dialer, acceptor, [first, third].concat())
    }

    #[test]
    fn data_and_signals_survive_any_fragmentation_and_are_not_readable() {
        let data = b"marker".repeat(20_000);
        for piece in [7, 20_000, usize::MAX] {
            let ((mut dialer, mut acceptor, _), mut wire) = (pair(), Vec::new());
            dialer.encode(&data[..9], &mut wire);
            dialer.encode_signal(&Signal::Drain, &mut wire);
            dialer.encode(&data[9..], &mut wire);
            assert!(!wire.windows(6).any(|it| it == b"marker"));
            let (received, signals, _) = deliver(&mut acceptor, &wire, piece).unwrap();
            assert!(received == data && signals == [Signal::Drain], "{piece}");
        }
    }

    #[test]
    fn other_keys_replays_and_modified_records_are_rejected() {
        let (mut dialer, mut acceptor, recorded) = pair();
        for key in [key(3), key(1)] {
            assert_eq!(deliver(&mut accept(vec![key]), &recorded, 1), Err(Invalid));
        }
        assert_eq!(
            deliver(&mut accept(vec![key(1)]), b"GET / HTTP/1.1", 9),
            Err(Invalid)
        );
        let mut wire = Vec::new();
        dialer.encode(b"data", &mut wire);
        wire[3] ^= 1;
        assert_eq!(deliver(&mut acceptor, &wire, 1), Err(Invalid));
    }
}
