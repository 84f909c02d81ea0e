//! The Noise handshake with a pre-shared key, and the resulting cipher.
//!
//! The pattern is `NNpsk0`: both sides use ephemeral keys, and the pre-shared key is mixed into the first message. A
//! dialer without the key is therefore rejected immediately, before anything is computed or revealed. Recorded traffic
//! stays unreadable if the key leaks later, and only one key has to be distributed. BLAKE2s and ChaCha20-Poly1305 are
//! fast without hardware acceleration. The protocol's preamble is the prologue, so that a connection for one protocol
//! cannot be passed off as another.
//!
//! A first message can be replayed, so the acceptor trusts the dialer only after a third message: an empty record under
//! the new keys. On the wire, every message is a big-endian `u16` length followed by that many bytes. An acceptor that
//! cannot decrypt the first message replies with length zero, in the clear, and closes. This reveals no more than
//! closing does, but lets the dialer report the cause.
//!
//! A dialer with a host key uses `XNpsk0` instead, whose third message proves that key.

use super::keys::SecretKey;
use super::preamble::{HOST_PREFIX, Protocol};
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use snow::{Builder, HandshakeState, StatelessTransportState};
use std::fmt;
use std::io;
use std::sync::Arc;
use thiserror::Error;

const PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_BLAKE2s";
const HOST_PATTERN: &str = "Noise_XNpsk0_25519_ChaChaPoly_BLAKE2s";

/// Size of the authentication tag.
pub(crate) const TAG_BYTES: usize = 16;

/// Maximum size of a record on the wire, excluding its length prefix.
pub(crate) const RECORD_BYTES_MAX: usize = 65_535;

/// Maximum size of a handshake message. Valid ones have up to 64 bytes.
const HANDSHAKE_BYTES_MAX: usize = 96;

/// The reason why a handshake failed.
#[derive(Debug, Error)]
pub enum HandshakeError {
    /// The peer closed the connection.
    #[error("connection closed by peer during the handshake")]
    Closed,
    /// The connection failed.
    #[error("connection failed during the handshake: {0}")]
    Io(#[from] io::Error),
    /// The message is too long for a handshake.
    #[error("handshake message of {0} bytes exceeds the limit of {HANDSHAKE_BYTES_MAX}")]
    TooLong(usize),
    #[error(
        "the peer responded with HTTP: this is a scheduler's -http_port; use its -peer_port (default 8083)"
    )]
    Http,
    /// The two sides hold different keys.
    #[error("the peer does not hold the same {0}; copy the key file from the scheduler")]
    WrongKey(super::keys::KeyKind),
}

/// Encrypts and decrypts individual records in both directions of an established connection.
///
/// Cheap to clone. Each half keeps its own record counter, so a record that is out of order fails to decrypt.
#[derive(Clone)]
pub struct Cipher {
    state: Arc<StatelessTransportState>,
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cipher")
    }
}

/// A record that is corrupt, out of order or forged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("record {0} is corrupt or forged")]
pub struct BadRecord(pub u64);

impl Cipher {
    /// Returns the public host key that the dialer has proven to this acceptor.
    pub(crate) fn host(&self) -> Option<String> {
        self.state.get_remote_static().map(hex::encode)
    }

    /// Encrypts `plain` as record number `nonce`, and appends it to `out` with a length prefix.
    ///
    /// # Panics
    ///
    /// If `plain` does not fit in a record.
    pub fn seal(&self, nonce: u64, plain: &[u8], out: &mut Vec<u8>) {
        let length = plain.len() + TAG_BYTES;
        let prefix = u16::try_from(length).expect("callers split data into records that fit");
        out.extend_from_slice(&prefix.to_be_bytes());
        let start = out.len();
        out.resize(start + length, 0);
        let written = self.state.write_message(nonce, plain, &mut out[start..]);
        assert_eq!(written.ok(), Some(length), "the buffer has the right size");
    }

    /// Decrypts record number `nonce`, given without its length prefix, and appends its content to `out`.
    ///
    /// # Errors
    ///
    /// If the record fails authentication. `out` is then unchanged.
    pub fn open(&self, nonce: u64, record: &[u8], out: &mut Vec<u8>) -> Result<(), BadRecord> {
        let start = out.len();
        let length = record
            .len()
            .checked_sub(TAG_BYTES)
            .ok_or(BadRecord(nonce))?;
        // With space for the tag, the record is decrypted in place.
        out.resize(start + record.len(), 0);
        match self.state.read_message(nonce, record, &mut out[start..]) {
            Ok(read) if read == length => {
                out.truncate(start + length);
                Ok(())
            }
            _ => {
                out.truncate(start);
                Err(BadRecord(nonce))
            }
        }
    }
}

/// The first record number of the dialer's direction; number zero confirmed the handshake.
pub(crate) const DIALER_FIRST: u64 = 1;
/// The first record number of the acceptor's direction.
pub(crate) const ACCEPTOR_FIRST: u64 = 0;

/// Runs the dialer's side: sends the preamble of `protocol` and proves possession of `key`. Has no timeout of its own.
///
/// # Errors
///
/// If the connection fails or closes, or the keys differ.
///
/// # Panics
///
/// If `key` is not of the kind that the protocol uses.
pub async fn dial<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    protocol: Protocol,
    key: &SecretKey,
) -> Result<Cipher, HandshakeError> {
    let wrong_key = || HandshakeError::WrongKey(key.kind());
    let mut state = begin(protocol, key, key.host.is_some(), true);
    let mut message = [0; HANDSHAKE_BYTES_MAX];
    let length = state
        .write_message(&[], &mut message)
        .expect("the first message fits in 96 bytes");
    let mut first = protocol.preamble().to_vec();
    if key.host.is_some() {
        first[..HOST_PREFIX.len()].copy_from_slice(HOST_PREFIX);
    }
    first.extend(key.id.into_iter().flat_map(u64::to_be_bytes));
    push_record(&message[..length], &mut first);
    stream.write_all(&first).await?;
    stream.flush().await?;
    let response = read_short_record(stream, &mut message).await?;
    if response.is_empty() {
        return Err(wrong_key());
    }
    state
        .read_message(response, &mut [])
        .map_err(|_| wrong_key())?;
    let mut confirmation = Vec::new();
    if key.host.is_some() {
        let length = state.write_message(&[], &mut message);
        push_record(
            &message[..length.map_err(|_| wrong_key())?],
            &mut confirmation,
        );
    }
    let cipher = finish(state);
    if confirmation.is_empty() {
        cipher.seal(0, &[], &mut confirmation);
    }
    stream.write_all(&confirmation).await?;
    stream.flush().await?;
    Ok(cipher)
}

/// Reads the ID that [`dial`] sends after the preamble if its key has one.
///
/// # Errors
///
/// If the connection fails or closes.
pub async fn read_key_id(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<u64> {
    let mut id = [0; 8];
    stream.read_exact(&mut id).await?;
    Ok(u64::from_be_bytes(id))
}

/// Runs the acceptor's side, after the preamble has been read. Calls `on_authenticated` once the first message has been
/// verified: it may be a replay, but was created with one of the keys. `is_host` comes from the preamble. Has no
/// timeout of its own.
///
/// # Errors
///
/// If the connection fails or closes, the dialer lacks the key, or the input is not a handshake.
///
/// # Panics
///
/// If `key` is not of the kind that the protocol uses.
pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    protocol: Protocol,
    is_host: bool,
    keys: &[SecretKey],
    on_authenticated: impl FnOnce(),
) -> Result<Cipher, HandshakeError> {
    let wrong_key = || HandshakeError::WrongKey(protocol.key_kind());
    let mut message = [0; HANDSHAKE_BYTES_MAX];
    let first = read_short_record(stream, &mut message).await?;
    let state = keys.iter().find_map(|key| {
        let mut state = begin(protocol, key, is_host, false);
        state.read_message(first, &mut []).ok().map(|_| state)
    });
    let Some(mut state) = state else {
        stream.write_all(&[0, 0]).await?;
        stream.flush().await?;
        return Err(wrong_key());
    };
    on_authenticated();
    let length = state
        .write_message(&[], &mut message)
        .expect("the second message fits in 96 bytes");
    let mut response = Vec::new();
    push_record(&message[..length], &mut response);
    stream.write_all(&response).await?;
    stream.flush().await?;
    let confirmation = read_short_record(stream, &mut message).await?;
    if is_host {
        let proven = state.read_message(confirmation, &mut []);
        return proven.map(|_| finish(state)).map_err(|_| wrong_key());
    }
    let cipher = finish(state);
    let mut nothing = Vec::new();
    match cipher.open(0, confirmation, &mut nothing) {
        Ok(()) if nothing.is_empty() => Ok(cipher),
        _ => Err(wrong_key()),
    }
}

fn begin(protocol: Protocol, key: &SecretKey, is_host: bool, dialer: bool) -> HandshakeState {
    assert_eq!(key.kind(), protocol.key_kind(), "key for {protocol:?}");
    let pattern = if is_host { HOST_PATTERN } else { PATTERN };
    let params = pattern.parse().expect("the pattern is well formed");
    let (shared, own) = (key.bytes(), key.host.as_ref().map(|it| it.private()));
    let built = Builder::new(params)
        .psk(0, &shared)
        .and_then(|b| match &own {
            Some(own) => b.local_private_key(own),
            None => Ok(b),
        })
        .and_then(|b| b.prologue(protocol.preamble()))
        .and_then(|b| {
            if dialer {
                b.build_initiator()
            } else {
                b.build_responder()
            }
        });
    built.expect("pattern, key and prologue are complete")
}

fn finish(state: HandshakeState) -> Cipher {
    let state = state
        .into_stateless_transport_mode()
        .expect("the handshake is complete");
    Cipher {
        state: Arc::new(state),
    }
}

fn push_record(message: &[u8], out: &mut Vec<u8>) {
    let length = u16::try_from(message.len()).expect("handshake messages are short");
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(message);
}

async fn read_short_record<'b, S: AsyncRead + Unpin>(
    stream: &mut S,
    buffer: &'b mut [u8; HANDSHAKE_BYTES_MAX],
) -> Result<&'b [u8], HandshakeError> {
    let mut prefix = [0; 2];
    read_exact(stream, &mut prefix).await?;
    if prefix == *b"HT" {
        return Err(HandshakeError::Http);
    }
    let length = usize::from(u16::from_be_bytes(prefix));
    let message = buffer
        .get_mut(..length)
        .ok_or(HandshakeError::TooLong(length))?;
    read_exact(stream, message).await?;
    Ok(message)
}

async fn read_exact<S: AsyncRead + Unpin>(
    stream: &mut S,
    out: &mut [u8],
) -> Result<(), HandshakeError> {
    stream
        .read_exact(out)
        .await
        .map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => HandshakeError::Closed,
            _ => HandshakeError::Io(error),
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PREAMBLE_BYTES;
    use crate::keys::KeyKind;
    use crate::rt;
    use aurora_base::rng::Rng;
    use futures_lite::future::zip;
    use smol::net::unix::UnixStream;

    fn key(byte: u8) -> SecretKey {
        SecretKey::from_bytes(KeyKind::Agent, [byte; 32])
    }

    async fn accept_after_preamble(
        mut stream: UnixStream,
        protocol: Protocol,
        key: &SecretKey,
    ) -> Result<Cipher, HandshakeError> {
        let mut preamble = [0; PREAMBLE_BYTES];
        stream.read_exact(&mut preamble).await?;
        accept(
            &mut stream,
            protocol,
            false,
            std::slice::from_ref(key),
            || (),
        )
        .await
    }

    type Ends = (
        Result<Cipher, HandshakeError>,
        Result<Cipher, HandshakeError>,
    );

    fn handshake(dialer: SecretKey, acceptor: SecretKey, served: Protocol) -> Ends {
        let (mut near, far) = UnixStream::pair().unwrap();
        rt::block_on(zip(
            async move { dial(&mut near, Protocol::Agent, &dialer).await },
            accept_after_preamble(far, served, &acceptor),
        ))
    }

    #[test]
    fn matching_keys_establish_encrypted_channel() {
        let (near, far) = handshake(key(1), key(1), Protocol::Agent);
        let (near, far) = (near.unwrap(), far.unwrap());
        let mut wire = Vec::new();
        near.seal(1, b"hello", &mut wire);
        assert!(!wire.windows(5).any(|w| w == b"hello"));
        let mut plain = b"kept ".to_vec();
        far.open(1, &wire[2..], &mut plain).unwrap();
        assert_eq!(plain, b"kept hello");
        assert_eq!(far.open(2, &wire[2..], &mut plain), Err(BadRecord(2)));
        assert_eq!(near.open(1, &wire[2..], &mut plain), Err(BadRecord(1)));
        assert_eq!(plain, b"kept hello");
    }

    /// The library's own implementation of the cipher is the reference.
    #[test]
    fn interoperates_with_the_reference_cipher() {
        use snow::resolvers::{DefaultResolver, FallbackResolver, RingResolver};
        // ring provides only the random number generator.
        let resolver = FallbackResolver::new(Box::new(DefaultResolver), Box::new(RingResolver));
        let (key, resolver) = (key(1), Box::new(resolver));
        let shared = key.bytes();
        let reference = Builder::with_resolver(PATTERN.parse().unwrap(), resolver);
        let reference = reference.psk(0, &shared).unwrap();
        let reference = reference.prologue(Protocol::Agent.preamble()).unwrap();
        let mut ends = [
            reference.build_initiator().unwrap(),
            begin(Protocol::Agent, &key, false, false),
        ];
        for (from, to) in [(0, 1), (1, 0)] {
            let mut message = [0; HANDSHAKE_BYTES_MAX];
            let length = ends[from].write_message(&[], &mut message).unwrap();
            ends[to].read_message(&message[..length], &mut []).unwrap();
        }
        let ends = ends.map(finish);
        for (from, to) in [(0, 1), (1, 0)] {
            let (mut wire, mut plain) = (Vec::new(), Vec::new());
            ends[from].seal(258, b"hello", &mut wire);
            ends[to].open(258, &wire[2..], &mut plain).unwrap();
            assert_eq!(plain, b"hello");
        }
    }

    #[test]
    fn http_port_is_detected() {
        let (mut near, mut far) = UnixStream::pair().unwrap();
        let dialed = rt::block_on(async {
            far.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await?;
            dial(&mut near, Protocol::Agent, &key(1)).await
        });
        assert!(dialed.unwrap_err().to_string().contains("-peer_port"));
    }

    #[test]
    fn key_mismatch_is_reported_on_both_sides() {
        let (near, far) = handshake(key(1), key(2), Protocol::Agent);
        assert!(matches!(
            near,
            Err(HandshakeError::WrongKey(KeyKind::Agent))
        ));
        assert!(matches!(far, Err(HandshakeError::WrongKey(KeyKind::Agent))));
    }

    #[test]
    fn protocol_mismatch_fails_handshake() {
        let replica = SecretKey::from_bytes(KeyKind::Replica, [1; 32]);
        let (near, far) = handshake(key(1), replica, Protocol::Replica);
        assert!(near.is_err() && far.is_err());
    }

    /// Returns the acceptor's result for a dialer that sends `bytes` and disconnects.
    fn against(bytes: Vec<u8>) -> Result<Cipher, HandshakeError> {
        let (mut near, mut far) = UnixStream::pair().unwrap();
        let talk = async move {
            // The acceptor may already have closed the connection.
            near.write_all(&bytes).await.ok();
            near.shutdown(std::net::Shutdown::Write).ok();
            near.read_to_end(&mut Vec::new()).await.ok();
        };
        rt::block_on(zip(talk, async move {
            accept(&mut far, Protocol::Agent, false, &[key(1)], || ()).await
        }))
        .1
    }

    #[test]
    fn acceptor_rejects_random_bytes() {
        let mut rng = Rng::from_seed(11);
        for _ in 0..300 {
            let length = rng.index(200);
            let mut bytes: Vec<u8> = (0..length).map(|_| rng.next_u64() as u8).collect();
            if rng.one_in(2) && length >= 2 {
                bytes[0] = 0;
                bytes[1] = rng.index(97) as u8;
            }
            assert!(against(bytes).is_err());
        }
    }

    #[test]
    fn modified_or_replayed_first_message_is_rejected() {
        let mut state = begin(Protocol::Agent, &key(1), false, true);
        let mut message = [0; HANDSHAKE_BYTES_MAX];
        let length = state.write_message(&[], &mut message).unwrap();
        let mut first = Vec::new();
        push_record(&message[..length], &mut first);
        for bit in 0..first.len() * 8 {
            let mut bad = first.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(against(bad).is_err(), "bit {bit}");
        }
        // An unmodified replay gets a reply, but cannot continue without the ephemeral secret.
        let mut replay = first.clone();
        push_record(&[7; TAG_BYTES], &mut replay);
        assert!(matches!(against(replay), Err(HandshakeError::WrongKey(_))));
        assert!(matches!(against(first), Err(HandshakeError::Closed)));
    }

    #[test]
    fn dialer_handles_arbitrary_replies() {
        let mut rng = Rng::from_seed(12);
        for round in 0..300 {
            let (mut near, mut far) = UnixStream::pair().unwrap();
            let length = rng.index(120);
            let mut bytes: Vec<u8> = (0..length).map(|_| rng.next_u64() as u8).collect();
            if length >= 2 {
                bytes[0] = 0;
            }
            let talk = async move {
                far.write_all(&bytes).await.ok();
                far.shutdown(std::net::Shutdown::Write).ok();
                far.read_to_end(&mut Vec::new()).await.ok();
            };
            let dialed = async move { dial(&mut near, Protocol::Agent, &key(1)).await };
            assert!(rt::block_on(zip(talk, dialed)).1.is_err(), "round {round}");
        }
    }
}
