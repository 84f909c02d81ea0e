//! Multiplexes Unix streams over one pair of pipes.
//!
//! A frame consists of a kind (1 byte), a stream ID and a length (4 bytes each, big-endian), and a payload. Each stream
//! may have [`WINDOW`] unacknowledged data frames, so a stalled reader delays no other stream. There is no half-close.

use crate::timeouts;
use aurora_base::sync::Mutex;
use nix::sys::signal::SigSet;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

const OPEN: u8 = 0;
/// The reply to `OPEN`. Its payload is an error message, or empty.
const OPENED: u8 = 1;
const DATA: u8 = 2;
const ACK: u8 = 3;
const CLOSE: u8 = 4;

const PAYLOAD_BYTES_MAX: usize = 64 << 10;
const WINDOW: usize = 32;

/// Spawns a thread with all signals blocked. `task exec` reads signals from a signalfd, which requires every thread to
/// block them.
pub(super) fn spawn(work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    std::thread::Builder::new().spawn(|| {
        SigSet::all().thread_block().unwrap_or_default();
        work();
    })
}

/// The channels that receive a stream's frames. Dropping them closes the stream.
struct Inlet {
    payloads: SyncSender<Vec<u8>>,
    acks: SyncSender<()>,
}

struct Outlet {
    payloads: Receiver<Vec<u8>>,
    acks: Receiver<()>,
}

/// One end of a multiplexed connection.
pub(super) struct Mux {
    output: Mutex<Box<dyn Write + Send>>,
    /// `None` once the input has reached EOF.
    streams: Mutex<Option<BTreeMap<u32, Inlet>>>,
    next_id: AtomicU32,
}

impl std::fmt::Debug for Mux {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Mux")
    }
}

impl Mux {
    pub(super) fn new(output: impl Write + Send + 'static) -> Arc<Self> {
        Arc::new(Self {
            output: Mutex::new(Box::new(output)),
            streams: Mutex::new(Some(BTreeMap::new())),
            next_id: AtomicU32::new(0),
        })
    }

    pub(super) fn is_open(&self) -> bool {
        self.streams.lock().is_some()
    }

    /// Opens a stream to the other end's socket.
    pub(super) fn open(self: &Arc<Self>) -> io::Result<UnixStream> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let outlet = self.register(id);
        let opening = || {
            let lost = || io::Error::other("the ssh connection was lost");
            self.send(OPEN, id, &[]).map_err(|_| lost())?;
            let error = outlet.payloads.recv_timeout(timeouts::TUNNEL_OPEN);
            let error = error.map_err(|_| lost())?;
            if !error.is_empty() {
                return Err(io::Error::other(String::from_utf8_lossy(&error)));
            }
            let (near, far) = super::socket_pair()?;
            let mux = Arc::clone(self);
            spawn(move || mux.relay(id, far, outlet))?;
            Ok(near)
        };
        opening().inspect_err(|_| self.close(id))
    }

    /// Dispatches frames until `input` reaches EOF. Streams opened by the peer are connected to `socket`.
    pub(super) fn run(self: &Arc<Self>, input: impl Read, socket: Option<&Path>) -> io::Result<()> {
        let result = self.dispatch(input, socket);
        *self.streams.lock() = None;
        match result {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
            result => result,
        }
    }

    /// Never writes or waits for a stream, so the two ends cannot deadlock.
    fn dispatch(self: &Arc<Self>, mut input: impl Read, socket: Option<&Path>) -> io::Result<()> {
        let invalid = || io::Error::new(ErrorKind::InvalidData, "invalid frame");
        loop {
            let mut header = [0; 9];
            input.read_exact(&mut header)?;
            let [kind, a, b, c, d, length @ ..] = header;
            let (id, length) = (u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes(length));
            if length as usize > PAYLOAD_BYTES_MAX {
                return Err(invalid());
            }
            let mut payload = vec![0; length as usize];
            input.read_exact(&mut payload)?;
            if let (OPEN, Some(socket)) = (kind, socket) {
                let (mux, socket, outlet) =
                    (Arc::clone(self), socket.to_owned(), self.register(id));
                spawn(move || mux.accept(id, &socket, outlet))?;
                continue;
            }
            let mut streams = self.streams.lock();
            let streams = streams.as_mut().ok_or_else(invalid)?;
            let is_delivered = match (kind, streams.get(&id)) {
                (OPENED | DATA, Some(inlet)) => inlet.payloads.try_send(payload).is_ok(),
                (ACK, Some(inlet)) => inlet.acks.try_send(()).is_ok(),
                // Frames may still be in flight after a `CLOSE`.
                (CLOSE, _) | (OPENED | DATA | ACK, None) => false,
                _ => return Err(invalid()),
            };
            if !is_delivered {
                streams.remove(&id);
            }
        }
    }

    fn accept(self: Arc<Self>, id: u32, socket: &Path, outlet: Outlet) {
        match UnixStream::connect(socket) {
            Ok(stream) if self.send(OPENED, id, &[]).is_ok() => self.relay(id, stream, outlet),
            Ok(_) => self.close(id),
            Err(error) => {
                let reason = format!(
                    "no scheduler is listening on {} ({error}); start aurora-scheduler there, with -local_socket=FILE",
                    socket.display()
                );
                self.send(OPENED, id, reason.as_bytes()).unwrap_or_default();
                self.close(id);
            }
        }
    }

    /// Copies in both directions until either end closes.
    fn relay(self: Arc<Self>, id: u32, stream: UnixStream, Outlet { payloads, acks }: Outlet) {
        let stream = Arc::new(stream);
        let (mux, source) = (Arc::clone(&self), Arc::clone(&stream));
        let sending = spawn(move || {
            mux.send_all(id, &source, &acks).unwrap_or_default();
            mux.close(id);
        });
        if sending.is_err() {
            self.close(id);
        }
        for payload in payloads {
            // After a failed write there may still be a response to read, so `send_all` decides when to close.
            (&*stream).write_all(&payload).unwrap_or_default();
            self.send(ACK, id, &[]).unwrap_or_default();
        }
        stream.shutdown(Shutdown::Both).unwrap_or_default();
    }

    fn send_all(&self, id: u32, mut source: &UnixStream, acks: &Receiver<()>) -> io::Result<()> {
        let mut buffer = vec![0; PAYLOAD_BYTES_MAX];
        for sent in 0.. {
            let count = source.read(&mut buffer)?;
            if count == 0 || sent >= WINDOW && acks.recv().is_err() {
                break;
            }
            self.send(DATA, id, &buffer[..count])?;
        }
        Ok(())
    }

    fn register(&self, id: u32) -> Outlet {
        let (payload_sender, payloads) = sync_channel(WINDOW + 1);
        let (ack_sender, acks) = sync_channel(WINDOW);
        let inlet = Inlet {
            payloads: payload_sender,
            acks: ack_sender,
        };
        if let Some(streams) = self.streams.lock().as_mut() {
            streams.insert(id, inlet);
        }
        Outlet { payloads, acks }
    }

    fn close(&self, id: u32) {
        if let Some(streams) = self.streams.lock().as_mut() {
            streams.remove(&id);
        }
        self.send(CLOSE, id, &[]).unwrap_or_default();
    }

    fn send(&self, kind: u8, id: u32, payload: &[u8]) -> io::Result<()> {
        let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
        let frame = [
            &[kind][..],
            &id.to_be_bytes(),
            &length.to_be_bytes(),
            payload,
        ]
        .concat();
        self.output.lock().write_all(&frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    /// Returns a client whose streams reach `socket`, and its connection.
    fn connect(socket: &Path) -> (Arc<Mux>, UnixStream) {
        let (near, far) = UnixStream::pair().unwrap();
        let [client, server] = [&near, &far].map(|it| Mux::new(it.try_clone().unwrap()));
        let (mux, input, socket) = (client.clone(), near.try_clone().unwrap(), socket.to_owned());
        std::thread::spawn(move || server.run(far, Some(&socket)));
        std::thread::spawn(move || mux.run(input, None));
        (client, near)
    }

    #[test]
    fn stalled_stream_blocks_no_other_and_loses_no_data() {
        let temp = aurora_testkit::temp_dir("mux");
        let socket = temp.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let content: Vec<u8> = (0..2 << 20).flat_map(u32::to_be_bytes).collect();
        let (client, _connection) = connect(&socket);
        std::thread::scope(|scope| {
            let streams = [(); 2].map(|()| {
                let stream = client.open().unwrap();
                let (mut served, content) = (listener.accept().unwrap().0, &content);
                scope.spawn(move || served.write_all(content).unwrap());
                stream
            });
            for mut stream in streams.into_iter().rev() {
                let mut received = Vec::new();
                stream.read_to_end(&mut received).unwrap();
                assert!(received == content);
            }
        });
    }

    #[test]
    fn errors_and_closes_propagate_to_peer() {
        let temp = aurora_testkit::temp_dir("mux");
        let socket = temp.path().join("socket");
        let (client, connection) = connect(&socket);
        let error = client.open().unwrap_err().to_string();
        assert!(error.starts_with("no scheduler is listening"), "{error}");

        let listener = UnixListener::bind(&socket).unwrap();
        client.open().unwrap().write_all(b"request").unwrap();
        let served = listener.accept().unwrap().0;
        assert_eq!(io::read_to_string(served).unwrap(), "request");

        let stream = client.open().unwrap();
        connection.shutdown(Shutdown::Both).unwrap();
        assert_eq!(io::read_to_string(stream).unwrap(), "");
        assert!(!client.is_open() && client.open().is_err());
    }
}
