//! Frames inside Noise: delivers complete messages in order, or an error.
//!
//! A message is one frame (`base::frame`). Frames and records need not be aligned: a record may hold several frames,
//! and a frame may span several records. Memory per connection is bounded by the frame limit plus two records.

use super::keys::SecretKey;
use super::noise::{self, BadRecord, Cipher, HandshakeError, RECORD_BYTES_MAX, TAG_BYTES};
use super::preamble::Protocol;
use crate::rt;
use aurora_base::frame::{self, FrameError};
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use smol::net::TcpStream;
use std::io;
use std::net::{IpAddr, Shutdown};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thiserror::Error;

/// Maximum number of plaintext bytes in one record.
const RECORD_PLAIN_MAX: usize = RECORD_BYTES_MAX - TAG_BYTES;

/// Capacity that a buffer retains between messages.
const PLAIN_KEPT_BYTES: usize = 4 * RECORD_BYTES_MAX;

/// Initial size of the record buffer. It is small because most of the thousands of connections are idle for days.
const RAW_BYTES_MIN: usize = 1 << 10;

const RAW_GROWTH: usize = 8;

/// Size of a record's length prefix.
const PREFIX_BYTES: usize = 2;

/// The reason why a connection failed or closed.
#[derive(Debug, Error)]
pub enum ConnectionError {
    /// The peer closed the connection between two messages.
    #[error("connection closed by peer")]
    Closed,
    /// There are too many connections.
    #[error("too many connections")]
    TooManyConnections,
    /// The peer closed the connection in the middle of a message.
    #[error("connection closed in the middle of a message")]
    Truncated,
    /// The data is not a valid frame.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// The handshake failed.
    #[error("{0}")]
    Handshake(#[from] HandshakeError),
    /// An I/O error occurred.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A record was modified in transit.
    #[error("{0}")]
    Record(#[from] BadRecord),
    /// The peer timed out.
    #[error("{what} timed out after {limit:?}")]
    TimedOut {
        /// The step that timed out.
        what: &'static str,
        /// The timeout.
        limit: Duration,
    },
}

/// Reads frames.
#[derive(Debug)]
pub struct FrameReader<R = TcpStream> {
    stream: R,
    cipher: Cipher,
    nonce: u64,
    limit: usize,
    /// Encrypted bytes; those in `raw_taken..raw_filled` are not decrypted yet.
    raw: Vec<u8>,
    raw_taken: usize,
    raw_filled: usize,
    /// Plaintext; bytes before `plain_taken` have been consumed.
    plain: Vec<u8>,
    plain_taken: usize,
    /// Number of bytes received.
    received: Arc<AtomicU64>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader for `stream`, whose next record has number `first`. Frames over `limit` bytes are rejected.
    pub fn new(stream: R, cipher: Cipher, first: u64, limit: usize) -> Self {
        Self {
            stream,
            cipher,
            nonce: first,
            limit,
            raw: vec![0; RAW_BYTES_MIN],
            raw_taken: 0,
            raw_filled: 0,
            plain: Vec::new(),
            plain_taken: 0,
            received: Arc::default(),
        }
    }

    /// Wraps the underlying stream, preserving the reader's state.
    pub fn map_stream<S>(self, wrap: impl FnOnce(R) -> S) -> FrameReader<S> {
        FrameReader {
            stream: wrap(self.stream),
            cipher: self.cipher,
            nonce: self.nonce,
            limit: self.limit,
            raw: self.raw,
            raw_taken: self.raw_taken,
            raw_filled: self.raw_filled,
            plain: self.plain,
            plain_taken: self.plain_taken,
            received: self.received,
        }
    }

    /// Returns the counter of received bytes, which distinguishes a long message from an idle connection.
    pub fn received(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.received)
    }

    /// Waits for the next complete message.
    ///
    /// # Errors
    ///
    /// Any error is fatal: the connection must be dropped.
    ///
    /// # Cancellation
    ///
    /// Cancel-safe: no data is lost, and the next call resumes.
    pub async fn receive(&mut self) -> Result<Vec<u8>, ConnectionError> {
        self.receive_with(<[u8]>::to_vec).await
    }

    /// Like [`FrameReader::receive`], but passes the message to `read` without a copy and returns the result.
    ///
    /// # Errors
    ///
    /// As [`FrameReader::receive`].
    ///
    /// # Cancellation
    ///
    /// As [`FrameReader::receive`].
    pub async fn receive_with<T>(
        &mut self,
        read: impl Fn(&[u8]) -> T,
    ) -> Result<T, ConnectionError> {
        loop {
            if let Some(value) = self.take_frame(&read)? {
                return Ok(value);
            }
            if self.open_record()? {
                continue;
            }
            if self.raw_filled == self.raw.len() {
                let larger = self.raw.len() * RAW_GROWTH;
                self.raw
                    .resize(larger.min(PREFIX_BYTES + RECORD_BYTES_MAX), 0);
            }
            let read = self.stream.read(&mut self.raw[self.raw_filled..]).await?;
            if read == 0 {
                return Err(self.end());
            }
            self.raw_filled += read;
            self.received.fetch_add(read as u64, Ordering::Relaxed);
        }
    }

    fn take_frame<T>(&mut self, read: impl Fn(&[u8]) -> T) -> Result<Option<T>, ConnectionError> {
        let found = frame::decode(&self.plain, self.plain_taken, self.limit)?;
        let Some((payload, next)) = found else {
            self.plain.drain(..self.plain_taken);
            self.plain_taken = 0;
            return Ok(None);
        };
        let value = read(payload);
        self.plain_taken = next;
        if next == self.plain.len() {
            self.plain.clear();
            self.plain_taken = 0;
            // Frees the memory of a rare large message.
            self.plain.shrink_to(PLAIN_KEPT_BYTES);
        }
        Ok(Some(value))
    }

    /// Decrypts one record and returns true, or compacts the buffer and returns false if more bytes are needed.
    fn open_record(&mut self) -> Result<bool, ConnectionError> {
        let waiting = &self.raw[self.raw_taken..self.raw_filled];
        if let Some((prefix, rest)) = waiting.split_first_chunk::<PREFIX_BYTES>()
            && let Some(record) = rest.get(..usize::from(u16::from_be_bytes(*prefix)))
        {
            self.cipher.open(self.nonce, record, &mut self.plain)?;
            self.nonce += 1;
            self.raw_taken += PREFIX_BYTES + record.len();
            return Ok(true);
        }
        self.raw.copy_within(self.raw_taken..self.raw_filled, 0);
        self.raw_filled -= self.raw_taken;
        self.raw_taken = 0;
        Ok(false)
    }

    fn end(&self) -> ConnectionError {
        if self.raw_filled == 0 && self.plain.is_empty() {
            ConnectionError::Closed
        } else {
            ConnectionError::Truncated
        }
    }
}

/// Writes frames.
#[derive(Debug)]
pub struct FrameWriter<W = TcpStream> {
    stream: W,
    cipher: Cipher,
    nonce: u64,
    plain: Vec<u8>,
    wire: Vec<u8>,
    /// Whether a write was interrupted, which would corrupt all subsequent data.
    broken: bool,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    /// Creates a writer for `stream`, whose next record has number `first`.
    pub fn new(stream: W, cipher: Cipher, first: u64) -> Self {
        Self {
            stream,
            cipher,
            nonce: first,
            plain: Vec::new(),
            wire: Vec::new(),
            broken: false,
        }
    }

    /// Buffers a message until [`FrameWriter::flush`].
    pub fn feed(&mut self, payload: &[u8]) {
        frame::encode(payload, &mut self.plain);
    }

    /// Buffers a message whose bytes `fill` appends.
    pub fn feed_with(&mut self, fill: impl FnOnce(&mut Vec<u8>)) {
        frame::encode_with(&mut self.plain, fill);
    }

    /// Returns the number of bytes buffered for [`FrameWriter::flush`].
    pub fn buffered(&self) -> usize {
        self.plain.len()
    }

    /// Sends all buffered messages.
    ///
    /// # Errors
    ///
    /// Any error is fatal: the connection must be dropped.
    ///
    /// # Cancellation
    ///
    /// Dropping the future before it completes breaks the connection: every later flush fails.
    pub async fn flush(&mut self) -> Result<(), ConnectionError> {
        if self.broken {
            return Err(ConnectionError::Truncated);
        }
        self.broken = true;
        self.wire.clear();
        for part in self.plain.chunks(RECORD_PLAIN_MAX) {
            self.cipher.seal(self.nonce, part, &mut self.wire);
            self.nonce += 1;
        }
        self.plain.clear();
        self.plain.shrink_to(PLAIN_KEPT_BYTES);
        self.stream.write_all(&self.wire).await?;
        self.stream.flush().await?;
        self.wire.shrink_to(PLAIN_KEPT_BYTES);
        self.broken = false;
        Ok(())
    }

    /// Feeds and flushes one message.
    ///
    /// # Errors
    ///
    /// As [`FrameWriter::flush`].
    pub async fn send(&mut self, payload: &[u8]) -> Result<(), ConnectionError> {
        self.feed(payload);
        self.flush().await
    }

    /// Shuts down the write direction.
    ///
    /// # Errors
    ///
    /// As [`FrameWriter::flush`].
    pub async fn close(&mut self) -> Result<(), ConnectionError> {
        Ok(self.stream.close().await?)
    }
}

/// An established connection.
#[derive(Debug)]
pub struct Connection {
    /// The receiving half.
    pub reader: FrameReader,
    /// The sending half.
    pub writer: FrameWriter,
    /// A handle that closes both halves.
    pub hangup: Hangup,
}

impl Connection {
    /// Returns the public host key that the dialer of an accepted connection has proven.
    pub fn host(&self) -> Option<String> {
        self.reader.cipher.host()
    }

    /// Returns the address of the other end.
    pub fn peer_ip(&self) -> Option<IpAddr> {
        Some(self.hangup.0.peer_addr().ok()?.ip().to_canonical())
    }

    fn new(stream: TcpStream, cipher: Cipher, reads: u64, writes: u64, limit: usize) -> Self {
        Self {
            reader: FrameReader::new(stream.clone(), cipher.clone(), reads, limit),
            writer: FrameWriter::new(stream.clone(), cipher, writes),
            hangup: Hangup(stream),
        }
    }
}

/// A handle that closes a connection whose halves are owned elsewhere. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Hangup(TcpStream);

impl Hangup {
    /// Shuts down both directions immediately, and wakes any task waiting on either half.
    pub fn hang_up(&self) {
        if let Err(error) = self.0.shutdown(Shutdown::Both) {
            log::debug!("failed to shut down the connection: {error}");
        }
    }
}

/// Sends the preamble and performs the handshake on a new stream. Frames are limited to `limit` bytes.
///
/// # Errors
///
/// If the keys differ, the connection fails, or the handshake exceeds `timeout`.
pub async fn dial(
    mut stream: TcpStream,
    protocol: Protocol,
    key: &SecretKey,
    limit: usize,
    timeout: Duration,
) -> Result<Connection, ConnectionError> {
    stream.set_nodelay(true)?;
    key.bind(&stream);
    let cipher = with_timeout(timeout, noise::dial(&mut stream, protocol, key)).await?;
    let (reads, writes) = (noise::ACCEPTOR_FIRST, noise::DIALER_FIRST);
    Ok(Connection::new(stream, cipher, reads, writes, limit))
}

/// Performs the handshake with a dialer whose preamble named `protocol`. Calls `on_authenticated` once the dialer has
/// proven that it holds one of the keys.
///
/// # Errors
///
/// If the dialer lacks the key, the connection fails, or the handshake exceeds `timeout`.
pub async fn accept(
    mut stream: TcpStream,
    protocol: Protocol,
    is_host: bool,
    keys: &[SecretKey],
    limit: usize,
    timeout: Duration,
    on_authenticated: impl FnOnce(),
) -> Result<Connection, ConnectionError> {
    stream.set_nodelay(true)?;
    keys.iter().for_each(|key| key.bind(&stream));
    let handshake = noise::accept(&mut stream, protocol, is_host, keys, on_authenticated);
    let cipher = with_timeout(timeout, handshake).await?;
    let (reads, writes) = (noise::DIALER_FIRST, noise::ACCEPTOR_FIRST);
    Ok(Connection::new(stream, cipher, reads, writes, limit))
}

async fn with_timeout(
    limit: Duration,
    handshake: impl Future<Output = Result<Cipher, HandshakeError>>,
) -> Result<Cipher, ConnectionError> {
    match rt::timeout(limit, handshake).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(ConnectionError::TimedOut {
            what: "the handshake",
            limit,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PREAMBLE_BYTES;
    use crate::keys::KeyKind;
    use aurora_base::rng::Rng;
    use futures_lite::future::zip;
    use futures_lite::io::Cursor;
    use smol::net::unix::UnixStream;

    const LIMIT: usize = 200_000;

    fn ciphers() -> (Cipher, Cipher) {
        let key = SecretKey::from_bytes(KeyKind::Agent, [1; 32]);
        let (mut near, mut far) = UnixStream::pair().unwrap();
        rt::block_on(async {
            let (near, far) = zip(noise::dial(&mut near, Protocol::Agent, &key), async {
                let mut preamble = [0; PREAMBLE_BYTES];
                far.read_exact(&mut preamble).await.unwrap();
                noise::accept(
                    &mut far,
                    Protocol::Agent,
                    false,
                    std::slice::from_ref(&key),
                    || (),
                )
                .await
            })
            .await;
            (near.unwrap(), far.unwrap())
        })
    }

    /// Returns all messages decoded from `wire`, and the final error.
    fn read_all(cipher: &Cipher, wire: Vec<u8>) -> (Vec<Vec<u8>>, ConnectionError) {
        let mut reader = FrameReader::new(Cursor::new(wire), cipher.clone(), 1, LIMIT);
        let mut messages = Vec::new();
        loop {
            match rt::block_on(reader.receive()) {
                Ok(message) => messages.push(message),
                Err(error) => return (messages, error),
            }
        }
    }

    fn write_all(cipher: &Cipher, messages: &[Vec<u8>], batch: usize) -> Vec<u8> {
        let mut writer = FrameWriter::new(Vec::new(), cipher.clone(), 1);
        for part in messages.chunks(batch) {
            part.iter().for_each(|m| writer.feed(m));
            rt::block_on(writer.flush()).unwrap();
        }
        writer.stream
    }

    #[test]
    fn messages_round_trip_with_any_size_and_batching() {
        let (near, far) = ciphers();
        let sizes = [0, 1, 65_511, 65_512, 70_000, 0, 200_000, 3];
        let messages: Vec<Vec<u8>> = sizes.iter().map(|n| vec![*n as u8; *n]).collect();
        for batch in [1, 2, 3, 8] {
            let (read, end) = read_all(&far, write_all(&near, &messages, batch));
            assert!(read == messages, "batch {batch}");
            assert!(matches!(end, ConnectionError::Closed), "{end}");
        }
    }

    #[test]
    fn oversized_frame_is_rejected() {
        let (near, far) = ciphers();
        let (read, end) = read_all(&far, write_all(&near, &[vec![0; LIMIT + 1]], 1));
        assert!(read.is_empty());
        assert!(matches!(
            end,
            ConnectionError::Frame(FrameError::TooLong { .. })
        ));
    }

    #[test]
    fn tampered_stream_yields_valid_prefix_then_error() {
        let (near, far) = ciphers();
        let messages: Vec<Vec<u8>> = (0..6u8).map(|n| vec![n; usize::from(n) * 9]).collect();
        let wire = write_all(&near, &messages, 2);
        let check = |bad: Vec<u8>, what: &str| {
            let (read, end) = read_all(&far, bad);
            assert!(messages.starts_with(&read), "{what}");
            assert!(read.len() < messages.len(), "{what}: {end}");
        };
        for cut in 0..wire.len() {
            check(wire[..cut].to_vec(), &format!("cut at {cut}"));
        }
        for bit in 0..wire.len() * 8 {
            let mut bad = wire.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            check(bad, &format!("bit {bit}"));
        }
        let mut rng = Rng::from_seed(5);
        for round in 0..200 {
            let mut bad = wire.clone();
            let at = rng.index(bad.len());
            let upto = at + rng.index(bad.len() - at) + 1;
            if rng.one_in(2) {
                bad.drain(at..upto);
            } else {
                let copy = bad[at..upto].to_vec();
                bad.splice(at..at, copy);
            }
            // Complete records replayed at the end cause an error only after all messages were read.
            let (read, _) = read_all(&far, bad);
            assert!(messages.starts_with(&read), "round {round}");
        }
    }

    #[test]
    fn input_from_authenticated_peer_is_bounded() {
        let (near, far) = ciphers();
        let mut rng = Rng::from_seed(6);
        for _ in 0..200 {
            let mut wire = Vec::new();
            for nonce in 1..4 {
                let plain: Vec<u8> = (0..rng.index(40)).map(|_| rng.next_u64() as u8).collect();
                near.seal(nonce, &plain, &mut wire);
            }
            let (read, _) = read_all(&far, wire);
            assert!(read.iter().all(|m| m.len() <= 120));
        }
    }

    #[test]
    fn cancelled_flush_breaks_connection() {
        let (near, _far) = ciphers();
        let (stream, _unread) = UnixStream::pair().unwrap();
        let mut writer = FrameWriter::new(stream, near, 1);
        rt::block_on(async {
            let endless = async {
                loop {
                    writer.send(&[0; 60_000]).await.unwrap();
                }
            };
            assert!(
                rt::timeout(Duration::from_millis(50), endless)
                    .await
                    .is_err()
            );
            assert!(matches!(
                writer.send(b"x").await,
                Err(ConnectionError::Truncated)
            ));
        });
    }
}
