//! The listener for agents and replicas, which dispatches connections by their preamble.
//!
//! An unauthenticated connection gets one of a bounded number of pending slots, with a deadline that starts when it is
//! accepted. When the slots are full, a new connection evicts the oldest idle one, so that a flood of idle connections
//! cannot lock out peers with a key. If none is idle, the new connection waits for a handshake to finish: after a
//! restart thousands of agents connect simultaneously, and they must not evict each other. Established connections have
//! a separate limit.

use super::frames::{self, Connection, ConnectionError};
use super::keys::SecretKey;
use super::preamble::{PREAMBLE_BYTES, Protocol};
use super::throttle::Throttle;
use crate::rt::{self, QueueSender, Shutdown};
use crate::timeouts;
use async_channel::{Receiver, Sender};
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use futures_lite::{AsyncReadExt, AsyncWriteExt, FutureExt};
use smol::Async;
use smol::net::{TcpListener, TcpStream};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, MutexGuard};
use std::task::Poll;
use std::time::Duration;

/// Connection limits and the handshake timeout.
#[derive(Clone, Copy, Debug)]
pub struct ListenLimits {
    /// Maximum number of connections that have not completed the handshake.
    pub pending: usize,
    /// Maximum number of such connections from one address.
    pub pending_per_address: usize,
    /// Maximum number of established connections.
    pub established: usize,
    /// Timeout from accepting a connection to the end of its handshake.
    pub timeout: Duration,
}

impl Default for ListenLimits {
    fn default() -> Self {
        Self {
            pending: 256,
            pending_per_address: 64,
            established: 20_000,
            timeout: Duration::from_secs(5),
        }
    }
}

/// The first bytes that API clients and browsers send.
const HTTP_METHODS: [&[u8]; 3] = [b"GET ", b"HEAD ", b"POST "];

/// Accepts connections and passes each to the receiver for its protocol.
#[derive(Debug)]
pub struct PeerListener {
    listener: TcpListener,
    routes: BTreeMap<Protocol, QueueSender<Incoming>>,
    slots: Arc<Slots>,
}

impl PeerListener {
    /// Listens on `address`.
    ///
    /// # Errors
    ///
    /// An operating system error, such as the port being in use.
    pub async fn bind(address: SocketAddr, limits: ListenLimits) -> io::Result<Self> {
        Self::new(std::net::TcpListener::bind(address)?, limits)
    }

    /// Uses a socket that is already listening.
    ///
    /// # Errors
    ///
    /// An operating system error.
    pub fn new(listener: std::net::TcpListener, limits: ListenLimits) -> io::Result<Self> {
        Ok(Self {
            listener: listener.try_into()?,
            routes: BTreeMap::new(),
            slots: Arc::new(Slots::new(limits)),
        })
    }

    /// Returns the local address, with the assigned port if port 0 was requested.
    ///
    /// # Errors
    ///
    /// An operating system error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Returns the receiver for connections that use `protocol`, replacing any previous one.
    pub fn route(&mut self, protocol: Protocol) -> Receiver<Incoming> {
        let (sender, receiver) = rt::queue(self.slots.limits.pending);
        self.routes.insert(protocol, sender);
        receiver
    }

    /// Serves until `shutdown`.
    pub async fn run(self, shutdown: Shutdown) {
        self.serve().or(shutdown.wait()).await;
    }

    async fn serve(&self) {
        let throttle = Throttle::new(timeouts::REJECTION_LOG_INTERVAL);
        loop {
            let (stream, peer) = match self.listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    if let Some(muted) = throttle.admit(clock::now()) {
                        log::warn!(
                            "failed to accept a peer connection: {error} ({muted} similar messages suppressed)"
                        );
                    }
                    rt::sleep(timeouts::ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            let pending = self.slots.admit(&stream, peer.ip()).await;
            let routes = self.routes.clone();
            rt::spawn("preamble", dispatch(stream, peer, pending, routes)).detach();
        }
    }
}

async fn dispatch(
    mut stream: TcpStream,
    peer: SocketAddr,
    pending: PendingSlot,
    routes: BTreeMap<Protocol, QueueSender<Incoming>>,
) {
    let mut preamble = [0; PREAMBLE_BYTES];
    let read = async { Ok(stream.read_exact(&mut preamble).await?) };
    if let Err(error) = pending.guard(read).await {
        log::debug!("{peer}: no preamble: {error}");
        return;
    }
    let route = Protocol::from_preamble(&preamble)
        .and_then(|(protocol, is_host)| Some((protocol, is_host, routes.get(&protocol)?)));
    let Some((protocol, is_host, route)) = route else {
        log::debug!("{peer}: unknown protocol");
        if HTTP_METHODS.iter().any(|it| preamble.starts_with(it)) {
            let result = pending.guard(direct_to_http_port(stream)).await;
            log::debug!("{peer}: directed an HTTP client to the HTTP port: {result:?}");
        }
        return;
    };
    let incoming = Incoming {
        stream,
        peer,
        protocol,
        is_host,
        pending,
    };
    if route.try_send(incoming).is_err() {
        log::debug!("{peer}: no receiver for {protocol:?} connections");
    }
}

/// Informs an HTTP client that it has the wrong port. Without a response it would keep retrying.
async fn direct_to_http_port(mut stream: TcpStream) -> Result<(), ConnectionError> {
    let text = "This port is for agents and replicas. The scheduler's web UI and API are on its -http_port (default 8081).\n";
    let response = format!(
        "HTTP/1.1 421 Misdirected Request\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{text}",
        text.len()
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown(std::net::Shutdown::Write)?;
    // Closing a socket with unread data sends a reset, which would discard the response.
    let mut rest = [0; 1024];
    while stream.read(&mut rest).await? > 0 {}
    Ok(())
}

/// A connection that has sent its preamble but has not authenticated yet.
#[derive(Debug)]
pub struct Incoming {
    stream: TcpStream,
    peer: SocketAddr,
    protocol: Protocol,
    is_host: bool,
    pending: PendingSlot,
}

impl Incoming {
    /// Returns the peer's address.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Returns the address at which the peer reached this host.
    pub fn local(&self) -> Option<SocketAddr> {
        self.stream.local_addr().ok()
    }

    /// Reads the ID that follows the preamble of [`Protocol::Join`] or [`Protocol::Renew`].
    ///
    /// # Errors
    ///
    /// If the dialer times out or the connection fails.
    pub async fn read_token_id(&mut self) -> Result<u64, ConnectionError> {
        let read = async { Ok(super::noise::read_key_id(&mut self.stream).await?) };
        self.pending.guard(read).await
    }

    /// Performs the handshake. The connection rejects frames over `limit` bytes.
    ///
    /// Keep the slot for the lifetime of the connection, so that it counts toward the limit.
    ///
    /// # Errors
    ///
    /// If the dialer lacks the key or times out, the connection fails, or there are too many connections.
    pub async fn handshake(
        self,
        key: &SecretKey,
        limit: usize,
    ) -> Result<(Connection, Slot), ConnectionError> {
        self.handshake_any(std::slice::from_ref(key), limit).await
    }

    /// Like [`Self::handshake`], but accepts any of several keys.
    ///
    /// # Errors
    ///
    /// See [`Self::handshake`].
    pub async fn handshake_any(
        self,
        keys: &[SecretKey],
        limit: usize,
    ) -> Result<(Connection, Slot), ConnectionError> {
        let timeout = self.pending.slots.limits.timeout;
        let on_authenticated = || self.pending.set_stage(Stage::Authenticated);
        let handshake = frames::accept(
            self.stream,
            self.protocol,
            self.is_host,
            keys,
            limit,
            timeout,
            on_authenticated,
        );
        let connection = self.pending.guard(handshake).await?;
        let slot = self
            .pending
            .establish()
            .ok_or(ConnectionError::TooManyConnections)?;
        Ok((connection, slot))
    }
}

#[derive(Debug)]
struct Slots {
    limits: ListenLimits,
    state: Mutex<SlotState>,
    /// Signals that a pending slot has been released.
    change: (Sender<()>, Receiver<()>),
}

#[derive(Debug, Default)]
struct SlotState {
    next: u64,
    /// Oldest first.
    pending: BTreeMap<u64, Pending>,
    established: usize,
}

#[derive(Debug)]
struct Pending {
    address: IpAddr,
    stream: TcpStream,
    /// Closing it evicts the connection.
    evict: Sender<()>,
    stage: Stage,
}

impl Pending {
    /// Whether the peer has had time to prove that it holds the key, but has sent nothing.
    fn is_idle(&self) -> bool {
        let Stage::Idle { since } = self.stage else {
            return false;
        };
        let stream: Arc<Async<std::net::TcpStream>> = self.stream.clone().into();
        // Data that has arrived since will be read soon.
        clock::now().since(since) >= timeouts::EVICTION_GRACE
            && stream.get_ref().peek(&mut [0]).is_err()
    }
}

/// Which side a pending connection is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Waiting for this process. The peer may have sent data that has not been read yet.
    Unread,
    /// Waiting for a peer that has not proven that it holds the key. Only these connections are evicted.
    Idle {
        /// Time since which the peer has been idle.
        since: Instant,
    },
    /// The peer has proven that it holds the key.
    Authenticated,
}

impl Slots {
    fn lock(&self) -> MutexGuard<'_, SlotState> {
        self.state.lock()
    }

    fn new(limits: ListenLimits) -> Self {
        Self {
            limits,
            state: Mutex::default(),
            change: async_channel::bounded(1),
        }
    }

    /// Waits for a pending slot. Evicts the oldest idle connection if there are too many.
    async fn admit(self: &Arc<Self>, stream: &TcpStream, address: IpAddr) -> PendingSlot {
        loop {
            if let Some(slot) = self.try_admit(stream, address) {
                return slot;
            }
            // After the delay, other connections may have been idle long enough to be evicted.
            let change = async { self.change.1.recv().await.unwrap_or_default() };
            change.or(rt::sleep(timeouts::EVICTION_GRACE / 4)).await;
        }
    }

    fn try_admit(self: &Arc<Self>, stream: &TcpStream, address: IpAddr) -> Option<PendingSlot> {
        let mut state = self.lock();
        let alike = |it: &Pending| it.address == address;
        let from_address = state.pending.values().filter(|it| alike(it)).count();
        let is_address_full = from_address >= self.limits.pending_per_address;
        if is_address_full || state.pending.len() >= self.limits.pending {
            let mut oldest_first = state.pending.iter();
            let oldest =
                oldest_first.find(|(_, it)| (!is_address_full || alike(it)) && it.is_idle());
            let oldest = oldest.map(|(id, _)| *id)?;
            if let Some(evicted) = state.pending.remove(&oldest) {
                evicted.evict.close();
            }
        }
        let id = state.next;
        state.next += 1;
        let (evict, evicted) = async_channel::bounded(1);
        let pending = Pending {
            address,
            stream: stream.clone(),
            evict,
            stage: Stage::Unread,
        };
        state.pending.insert(id, pending);
        Some(PendingSlot {
            id,
            evicted,
            deadline: clock::now() + self.limits.timeout,
            slots: Arc::clone(self),
        })
    }
}

/// The slot of a connection that has not completed its handshake.
#[derive(Debug)]
struct PendingSlot {
    id: u64,
    evicted: Receiver<()>,
    deadline: Instant,
    slots: Arc<Slots>,
}

impl PendingSlot {
    /// Runs `step` until it completes, the slot is evicted or its deadline passes.
    async fn guard<T>(
        &self,
        step: impl Future<Output = Result<T, ConnectionError>>,
    ) -> Result<T, ConnectionError> {
        let mut step = pin!(step);
        let step = poll_fn(|cx| {
            let polled = step.as_mut().poll(cx);
            self.set_stage(match polled {
                Poll::Ready(_) => Stage::Unread,
                Poll::Pending => Stage::Idle {
                    since: clock::now(),
                },
            });
            polled
        });
        let evicted = async {
            match self.evicted.recv().await {
                Ok(()) | Err(_) => Err(ConnectionError::TooManyConnections),
            }
        };
        let late = async {
            rt::sleep_until(self.deadline).await;
            Err(ConnectionError::TimedOut {
                what: "the handshake",
                limit: self.slots.limits.timeout,
            })
        };
        step.or(evicted).or(late).await
    }

    /// Records which side the connection is waiting for. An authenticated connection stays authenticated.
    fn set_stage(&self, stage: Stage) {
        let mut state = self.slots.lock();
        let Some(pending) = state.pending.get_mut(&self.id) else {
            return;
        };
        match (pending.stage, stage) {
            (Stage::Authenticated, _) | (Stage::Idle { .. }, Stage::Idle { .. }) => {}
            _ => pending.stage = stage,
        }
    }

    fn establish(self) -> Option<Slot> {
        let mut state = self.slots.lock();
        if state.established >= self.slots.limits.established {
            return None;
        }
        state.established += 1;
        drop(state);
        Some(Slot {
            slots: Arc::clone(&self.slots),
        })
    }
}

impl Drop for PendingSlot {
    fn drop(&mut self) {
        self.slots.lock().pending.remove(&self.id);
        // If the channel is full, a signal is already pending.
        self.slots.change.0.try_send(()).unwrap_or_default();
    }
}

/// Counts one established connection until it is dropped.
#[derive(Debug)]
pub struct Slot {
    slots: Arc<Slots>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.lock().established -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::KeyKind;
    use crate::rt::ShutdownTrigger;

    const LIMIT: usize = 1024;

    fn key(byte: u8) -> SecretKey {
        SecretKey::from_bytes(KeyKind::Agent, [byte; 32])
    }

    struct Served {
        address: SocketAddr,
        incoming: Receiver<Incoming>,
        slots: Arc<Slots>,
        _trigger: ShutdownTrigger,
    }

    async fn serve(limits: ListenLimits) -> Served {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut listener = PeerListener::bind(any, limits).await.unwrap();
        let (_trigger, shutdown) = Shutdown::new();
        let incoming = listener.route(Protocol::Agent);
        let address = listener.local_addr().unwrap();
        let slots = Arc::clone(&listener.slots);
        rt::spawn("listener", listener.run(shutdown)).detach();
        Served {
            address,
            incoming,
            slots,
            _trigger,
        }
    }

    async fn dial(address: SocketAddr, key: &SecretKey) -> Result<Connection, ConnectionError> {
        let stream = TcpStream::connect(address).await?;
        let timeout = Duration::from_secs(5);
        frames::dial(stream, Protocol::Agent, key, LIMIT, timeout).await
    }

    #[test]
    fn authenticated_dialer_connects_and_holds_slot() {
        rt::block_on(async {
            let served = serve(ListenLimits::default()).await;
            let dialer = rt::spawn("dialer", async move {
                let mut connection = dial(served.address, &key(1)).await.unwrap();
                connection.writer.send(b"hello").await.unwrap();
                connection.reader.receive().await.unwrap()
            });
            let incoming = served.incoming.recv().await.unwrap();
            let (mut connection, slot) = incoming.handshake(&key(1), LIMIT).await.unwrap();
            assert_eq!(served.slots.lock().established, 1);
            assert!(served.slots.lock().pending.is_empty());
            assert_eq!(connection.reader.receive().await.unwrap(), b"hello");
            connection.writer.send(b"welcome").await.unwrap();
            assert_eq!(dialer.join().await, b"welcome");
            drop(slot);
            assert_eq!(served.slots.lock().established, 0);
        });
    }

    #[test]
    fn idle_connection_flood_does_not_block_authenticated_dialer() {
        rt::block_on(async {
            let limits = ListenLimits {
                pending: 8,
                pending_per_address: 8,
                ..ListenLimits::default()
            };
            let served = serve(limits).await;
            let mut idle_peers = Vec::new();
            for n in 0..40 {
                let mut stream = TcpStream::connect(served.address).await.unwrap();
                if n % 2 == 0 {
                    stream.write_all(b"AURORA1 ag").await.unwrap();
                }
                idle_peers.push(stream);
            }
            let dialer = rt::spawn("dialer", async move { dial(served.address, &key(1)).await });
            let incoming = served.incoming.recv().await.unwrap();
            assert!(incoming.handshake(&key(1), LIMIT).await.is_ok());
            assert!(dialer.join().await.is_ok());
            assert!(served.slots.lock().pending.len() <= 8);
            // The oldest unauthenticated connection was evicted.
            let mut byte = [0];
            assert!(!matches!(idle_peers[0].read(&mut byte).await, Ok(1)));
        });
    }

    #[test]
    fn authenticated_dialers_never_evict_each_other() {
        const CROWD: usize = 100;
        rt::block_on(async {
            let limits = ListenLimits {
                pending: 8,
                pending_per_address: 4,
                ..ListenLimits::default()
            };
            let served = serve(limits).await;
            let address = served.address;
            let dialing = |_| rt::spawn("dialer", async move { dial(address, &key(1)).await });
            let dialers: Vec<_> = (0..CROWD).map(dialing).collect();
            let mut accepting = Vec::new();
            for _ in 0..CROWD {
                let incoming = served.incoming.recv().await.unwrap();
                let handshake = async move { incoming.handshake(&key(1), LIMIT).await };
                accepting.push(rt::spawn("acceptor", handshake));
            }
            for (dialer, acceptor) in dialers.into_iter().zip(accepting) {
                acceptor.join().await.unwrap();
                dialer.join().await.unwrap();
            }
        });
    }

    #[test]
    fn slow_peers_and_unknown_protocols_are_disconnected() {
        rt::block_on(async {
            let limits = ListenLimits {
                timeout: Duration::from_millis(400),
                ..ListenLimits::default()
            };
            let served = serve(limits).await;
            for greeting in [
                &b"EHLO me\r\nNOOP 12\r\n"[..],
                b"",
                b"AURORA1 replica\n",
                b"AUR",
            ] {
                let mut stream = TcpStream::connect(served.address).await.unwrap();
                stream.write_all(greeting).await.unwrap();
                let mut byte = [0];
                let read = stream.read(&mut byte).await;
                assert!(!matches!(read, Ok(1)), "{greeting:?}");
            }
            // A peer that sends only the preamble.
            let mut stream = TcpStream::connect(served.address).await.unwrap();
            stream.write_all(Protocol::Agent.preamble()).await.unwrap();
            let incoming = served.incoming.recv().await.unwrap();
            let error = incoming.handshake(&key(1), LIMIT).await.unwrap_err();
            assert!(matches!(error, ConnectionError::TimedOut { .. }), "{error}");
        });
    }

    #[test]
    fn http_client_is_directed_to_http_port() {
        rt::block_on(async {
            let served = serve(ListenLimits::default()).await;
            for head in ["GET / HTTP/1.1\r\n\r\n", "POST /api HTTP/1.1\r\n\r\n"] {
                let mut stream = TcpStream::connect(served.address).await.unwrap();
                stream.write_all(head.as_bytes()).await.unwrap();
                let mut response = String::new();
                stream.read_to_string(&mut response).await.unwrap();
                assert!(response.starts_with("HTTP/1.1 421 "), "{response}");
                assert!(response.contains("-http_port"), "{response}");
            }
        });
    }

    #[test]
    fn established_connections_are_limited() {
        rt::block_on(async {
            let limits = ListenLimits {
                established: 1,
                ..ListenLimits::default()
            };
            let served = serve(limits).await;
            let address = served.address;
            let mut kept = Vec::new();
            for n in 0..2 {
                let dialer = rt::spawn("dialer", async move { dial(address, &key(1)).await });
                let incoming = served.incoming.recv().await.unwrap();
                let accepted = incoming.handshake(&key(1), LIMIT).await;
                assert_eq!(accepted.is_ok(), n == 0);
                kept.extend(accepted.ok());
                drop(dialer.join().await);
            }
        });
    }
}
