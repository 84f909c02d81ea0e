//! The connection of a session, which tries the servers of the ensemble in turn until one responds. Nothing blocks: the
//! caller waits for the socket and the deadline, and resolves names.

use super::access::Access;
use super::ensemble::Ensemble;
use super::session::{Event, Session, SessionError};
use crate::timeouts;
use aurora_base::backoff::Backoff;
use aurora_base::clock::Instant;
use aurora_base::rng::Rng;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrStorage, connect, socket};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ConnectionEvent {
    Event(Event),
    /// The connection was lost. It reconnects automatically.
    Lost(String),
    /// The session has expired.
    Expired,
    /// No server was reachable for a whole session timeout. A server may still resume the session.
    TimedOut,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) session: Session,
    pub(super) ensemble: Ensemble,
    pub(super) reconnect_delay_max: Duration,
    timeout: Duration,
    /// The servers that have not been tried yet in this round.
    addresses: Vec<SocketAddr>,
    wants_addresses: bool,
    /// Whether a connection has been attempted since a server last responded.
    has_tried: bool,
    stream: Option<TcpStream>,
    handshake_deadline: Instant,
    /// Whether a handshake has timed out since a server last responded.
    is_slow: bool,
    dial_at: Instant,
    backoff: Duration,
    rng: Rng,
}

impl Connection {
    pub(super) fn new(ensemble: Ensemble, access: &Access, timeout: Duration) -> Self {
        Self {
            session: Session::new(timeout, access),
            ensemble,
            reconnect_delay_max: timeouts::RECONNECT_DELAYS.1,
            timeout,
            addresses: Vec::new(),
            wants_addresses: false,
            has_tried: false,
            stream: None,
            handshake_deadline: Instant::NEVER,
            is_slow: false,
            dial_at: Instant::ZERO,
            backoff: Duration::ZERO,
            rng: Rng::from_os(),
        }
    }

    /// Whether the server names need to be resolved.
    pub(super) fn wants_addresses(&self) -> bool {
        self.wants_addresses
    }

    pub(super) fn set_addresses(&mut self, now: Instant, mut addresses: Vec<SocketAddr>) {
        self.wants_addresses = false;
        if addresses.is_empty() {
            return self.backoff(now);
        }
        // Start at a random server, to spread clients across the ensemble.
        let first = self.rng.index(addresses.len());
        addresses.rotate_left(first);
        self.addresses = addresses;
        self.dial_at = now;
    }

    fn backoff(&mut self, now: Instant) {
        let pauses = Backoff::new(timeouts::RECONNECT_DELAYS.0, self.reconnect_delay_max);
        self.backoff = pauses.next(self.backoff, &mut self.rng);
        self.dial_at = now + self.backoff;
    }

    /// Returns the socket, and whether it has output to write.
    pub(super) fn fd(&mut self) -> Option<(BorrowedFd<'_>, bool)> {
        let wants_write = !self.session.output().is_empty();
        Some((self.stream.as_ref()?.as_fd(), wants_write))
    }

    /// Whether a request can be sent.
    pub(super) fn is_free(&self) -> bool {
        self.stream.is_some() && !self.session.is_busy()
    }

    pub(super) fn is_connected(&self) -> bool {
        self.stream.is_some() && self.session.is_established()
    }

    /// While connected, the server decides when the session expires.
    fn expiry(&self) -> Instant {
        if self.is_connected() {
            Instant::NEVER
        } else {
            self.session.expiry()
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        let deadline = match &self.stream {
            Some(_) => self.session.deadline().min(self.handshake_deadline),
            None if self.wants_addresses => Instant::NEVER,
            None => self.dial_at,
        };
        deadline.min(self.expiry())
    }

    /// Closes the connection, and reconnects immediately.
    pub(super) fn hang_up(&mut self, now: Instant) {
        self.stream = None;
        self.dial_at = now;
    }

    /// Makes as much progress as possible without blocking.
    pub(super) fn poll(&mut self, now: Instant) -> Option<ConnectionEvent> {
        if now >= self.expiry() {
            self.session.expire();
            return Some(ConnectionEvent::TimedOut);
        }
        if self.stream.is_none() {
            self.dial(now);
        }
        let stream = self.stream.as_mut()?;
        let session = &mut self.session;
        let moved = exchange(stream, session, now);
        match session.poll(now) {
            Ok(Some(event)) => {
                if matches!(event, Event::Resumed | Event::Started) {
                    (self.has_tried, self.handshake_deadline) = (false, Instant::NEVER);
                    (self.backoff, self.is_slow) = (Duration::ZERO, false);
                }
                return Some(ConnectionEvent::Event(event));
            }
            Ok(None) => {}
            Err(broken) => return Some(self.lose(now, broken)),
        }
        if let Err(reason) = moved {
            self.stream = None;
            return Some(ConnectionEvent::Lost(reason));
        }
        let is_late = now >= self.handshake_deadline;
        self.is_slow |= is_late;
        if is_late || session.keep_alive(now).is_err() {
            return Some(self.lose(now, SessionError::TimedOut));
        }
        // A ping may be due.
        exchange(stream, session, now).err().map(|reason| {
            self.stream = None;
            ConnectionEvent::Lost(reason)
        })
    }

    fn lose(&mut self, now: Instant, broken: SessionError) -> ConnectionEvent {
        self.stream = None;
        match broken {
            SessionError::Expired => {
                self.dial_at = now;
                ConnectionEvent::Expired
            }
            SessionError::AuthFailed => {
                self.backoff(now);
                ConnectionEvent::Lost("authentication failed".to_owned())
            }
            SessionError::Malformed => ConnectionEvent::Lost("malformed response".to_owned()),
            SessionError::TimedOut => ConnectionEvent::Lost("server is not responding".to_owned()),
        }
    }

    /// Starts connecting to the next server, if an attempt is due.
    fn dial(&mut self, now: Instant) {
        while self.stream.is_none() && !self.wants_addresses && now >= self.dial_at {
            if let Some(address) = self.addresses.pop() {
                let count = u32::try_from(self.ensemble.servers().len()).unwrap_or(u32::MAX);
                let mut limit =
                    (self.timeout / count.saturating_add(1)).max(timeouts::HANDSHAKE_MIN);
                if !self.is_slow {
                    limit = limit.min(timeouts::FIRST_HANDSHAKE);
                }
                (self.has_tried, self.handshake_deadline) = (true, now + limit);
                self.stream = open(address).ok();
                self.session.greet(now);
            } else if std::mem::take(&mut self.has_tried) {
                self.backoff(now);
            } else {
                match self.ensemble.addresses() {
                    Some(addresses) => self.set_addresses(now, addresses),
                    None => self.wants_addresses = true,
                }
            }
        }
    }
}

/// Writes pending output and reads available input, without blocking.
fn exchange(stream: &mut TcpStream, session: &mut Session, now: Instant) -> Result<(), String> {
    while !session.output().is_empty() {
        match stream.write(session.output()) {
            Ok(written) => drop(session.output().drain(..written)),
            Err(error) if would_block(error.kind()) => break,
            Err(error) => return Err(error.to_string()),
        }
    }
    let mut buffer = [0; 4096];
    loop {
        match stream.read(&mut buffer) {
            Ok(0) => return Err("connection closed by the server".to_owned()),
            Ok(read) => session.take(now, &buffer[..read]),
            Err(error) if would_block(error.kind()) => return Ok(()),
            Err(error) => return Err(error.to_string()),
        }
    }
}

/// Starts a non-blocking connect.
fn open(address: SocketAddr) -> nix::Result<TcpStream> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::Inet,
        SocketAddr::V6(_) => AddressFamily::Inet6,
    };
    // On Linux, set close-on-exec atomically: another thread may fork before the `fcntl` below. macOS lacks the flag.
    #[cfg(target_os = "linux")]
    let flags = SockFlag::SOCK_CLOEXEC;
    #[cfg(not(target_os = "linux"))]
    let flags = SockFlag::empty();
    let socket = socket(family, SockType::Stream, flags, None)?;
    fcntl(&socket, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
    fcntl(&socket, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    match connect(socket.as_raw_fd(), &SockaddrStorage::from(address)) {
        Ok(()) | Err(Errno::EINPROGRESS) => Ok(TcpStream::from(socket)),
        Err(error) => Err(error),
    }
}

/// Whether the error means that the socket is not ready: still connecting, full or empty.
fn would_block(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::Interrupted | ErrorKind::NotConnected | ErrorKind::WouldBlock
    )
}
