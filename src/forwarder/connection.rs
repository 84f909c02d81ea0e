//! One client connection, and its connection to a backend.
//!
//! ```text
//! Idle ──request──▶ Held ◀──failure──▶ Connecting ──▶ Connected ──▶ Closing
//!  ▲                 ▲─────────────retry (HTTP)─────────┤
//!  └──────────────────────between two requests (HTTP)───┘
//! ```
//!
//! Data passes through the loop's buffer. A connection allocates only for data that the receiver does not accept
//! immediately, and reads nothing more from the sender until that is written.

use crate::control::{Address, Backend};
use crate::http::Tracker;
use crate::pool::{Pool, RETRY_INTERVAL};
use crate::socket::Socket;
use crate::source::{self, Origin, Sources};
use aurora_base::clock::Instant;
use rustix::event::epoll::EventFlags;
use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

/// How long a client waits for a backend.
const HOLD_TIMEOUT: Duration = Duration::from_secs(30);
/// Allows one retransmitted SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Replaces the backend's own keep-alive timeout while an HTTP client has no backend.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for a client to read the last data of a failed backend. Closing with unread input would discard it.
const LINGER_TIMEOUT: Duration = Duration::from_secs(10);
/// Reads per direction before other connections get their turn.
const READS_PER_TURN: usize = 8;

/// The state that a connection borrows from the event loop.
pub(crate) struct Context<'a> {
    pub(crate) now: Instant,
    pub(crate) epoll: BorrowedFd<'a>,
    pub(crate) backend_token: u64,
    pub(crate) buffer: &'a mut [u8],
    /// `None` if the port is no longer exposed.
    pub(crate) pool: Option<&'a mut Pool>,
    pub(crate) sources: &'a mut Sources,
    pub(crate) warnings: &'a mut Vec<String>,
}

/// The result of [`Connection::advance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The connection is waiting for an event or its deadline.
    Blocked,
    /// The connection has more work, but yields to the others.
    Yielded,
    Closed,
}

#[derive(Debug)]
enum State {
    /// An HTTP client without a request or a backend.
    Idle,
    /// No backend is available.
    Held,
    Connecting(Socket, Backend),
    Connected(Socket, Address),
    /// The backend has failed.
    Closing,
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) port: u16,
    client: Socket,
    origin: Origin,
    state: State,
    /// When to call [`Connection::advance`] without an event.
    pub(crate) deadline: Option<Instant>,
    hold_until: Instant,
    to_backend: Vec<u8>,
    to_client: Vec<u8>,
    /// `None` if the connection is opaque.
    http: Option<Tracker>,
    /// Whether to leave the backend at the next boundary.
    is_draining: bool,
    /// Whether any client data has been read for this backend.
    is_backend_used: bool,
    is_backend_remote: bool,
}

impl Connection {
    pub(crate) fn new(
        port: u16,
        client: Socket,
        origin: Origin,
        is_http: bool,
        now: Instant,
    ) -> Self {
        Self {
            port,
            client,
            origin,
            // Other protocols connect immediately, because their server may send first.
            state: if is_http { State::Idle } else { State::Held },
            deadline: Some(now + IDLE_TIMEOUT),
            hold_until: now + HOLD_TIMEOUT,
            to_backend: Vec::new(),
            to_client: Vec::new(),
            http: is_http.then(Tracker::default),
            is_draining: false,
            is_backend_used: false,
            is_backend_remote: false,
        }
    }

    pub(crate) fn note_event(&mut self, is_backend: bool, flags: EventFlags) {
        if !is_backend {
            self.client.note_event(flags);
        } else if let State::Connecting(socket, _) | State::Connected(socket, _) = &mut self.state {
            socket.note_event(flags);
        }
    }

    /// Whether no backend was available at the last attempt.
    pub(crate) fn is_held(&self) -> bool {
        matches!(self.state, State::Held)
    }

    /// Leaves the backend at the next boundary, unless `keep` accepts it.
    pub(crate) fn drain_unless(&mut self, keep: impl FnOnce(Address) -> bool) {
        if let State::Connecting(_, Backend { address, .. }) | State::Connected(_, address) =
            &self.state
        {
            self.is_draining |= !keep(*address);
        }
    }

    /// Makes as much progress as possible without blocking.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>) -> Progress {
        loop {
            self.client.flush(&mut self.to_client);
            // Each handler stores the next state, and returns `None` to run it immediately.
            let progress = match std::mem::replace(&mut self.state, State::Closing) {
                _ if self.client.is_broken => Some(Progress::Closed),
                State::Idle => self.await_request(context),
                State::Held => self.connect(context),
                State::Connecting(socket, backend) => self.await_connect(socket, backend, context),
                State::Connected(socket, address) => self.relay(socket, address, context),
                State::Closing => Some(self.linger(context)),
            };
            match progress {
                Some(_) if self.client.is_broken => return Progress::Closed,
                Some(progress) => return progress,
                None => {}
            }
        }
    }

    fn is_due(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|it| it <= now)
    }

    fn enter(&mut self, state: State, now: Instant, timeout: Duration) {
        (self.state, self.deadline) = (state, Some(now + timeout));
    }

    fn hold(&mut self, now: Instant) {
        (self.state, self.hold_until) = (State::Held, now + HOLD_TIMEOUT);
    }

    fn await_request(&mut self, context: &Context<'_>) -> Option<Progress> {
        if self.client.has_data() {
            self.hold(context.now);
            return None;
        }
        self.state = State::Idle;
        let is_finished = self.client.is_eof || context.pool.is_none();
        if is_finished && self.to_client.is_empty() || self.is_due(context.now) {
            return Some(Progress::Closed);
        }
        Some(Progress::Blocked)
    }

    fn connect(&mut self, context: &mut Context<'_>) -> Option<Progress> {
        let now = context.now;
        let Some(pool) = context.pool.as_mut().filter(|_| now < self.hold_until) else {
            return Some(Progress::Closed);
        };
        // `None` for a backend that this client cannot use; `Some(None)` leaves the choice to the kernel.
        let mut source_for = |backend: Address| match self.origin {
            Origin::Remote(local) if source::is_loopback(backend.0.ip()) => {
                context.sources.pick(local, backend, now).map(Some)
            }
            Origin::Local | Origin::Remote(_) => Some(None),
        };
        let picked = pool.pick(now, |it| source_for(it).is_some());
        let Some((backend, source)) = picked.and_then(|it| Some((it, source_for(it.address)?)))
        else {
            self.enter(State::Held, now, RETRY_INTERVAL);
            return Some(Progress::Blocked);
        };
        let socket = Socket::connect(backend.address.0, source).and_then(|socket| {
            if self.origin != Origin::Local {
                socket.reject_loopback_source()?;
            }
            socket.register(context.epoll, context.backend_token)?;
            Ok(socket)
        });
        (self.is_draining, self.is_backend_used) = (false, false);
        self.is_backend_remote = !backend.address.0.ip().is_loopback();
        match socket {
            Ok(socket) => self.enter(State::Connecting(socket, backend), now, CONNECT_TIMEOUT),
            Err(error) => self.note_failure(backend.address, &error, context),
        }
        None
    }

    fn note_failure(&mut self, address: Address, error: &io::Error, context: &mut Context<'_>) {
        self.state = State::Held;
        if let Some(pool) = &mut context.pool
            && pool.note_failure(address, context.now)
        {
            let (port, address) = (self.port, address.0);
            let warning = format!("port {port}: cannot connect to {address}: {error}");
            context.warnings.push(warning);
        }
    }

    fn await_connect(
        &mut self,
        socket: Socket,
        backend: Backend,
        context: &mut Context<'_>,
    ) -> Option<Progress> {
        if socket.is_broken {
            self.note_failure(backend.address, &socket.error(), context);
        } else if socket.is_writable {
            if let Some(pool) = &mut context.pool {
                pool.note_success(backend.address);
            }
            if backend.uses_proxy_protocol {
                self.to_backend
                    .splice(..0, self.client.proxy_header().into_bytes());
            }
            (self.state, self.deadline) = (State::Connected(socket, backend.address), None);
        } else if self.is_due(context.now) {
            self.note_failure(backend.address, &io::ErrorKind::TimedOut.into(), context);
        } else {
            self.state = State::Connecting(socket, backend);
            return Some(Progress::Blocked);
        }
        None
    }

    fn relay(
        &mut self,
        mut backend: Socket,
        address: Address,
        context: &mut Context<'_>,
    ) -> Option<Progress> {
        // ORDER: a request must not go to a backend that is known to have closed.
        let mut has_more = self.relay_to_client(&mut backend, context.buffer);
        if !backend.is_eof {
            has_more |= self.relay_to_backend(&mut backend, context.buffer);
        }
        if let Some(http) = &mut self.http {
            if http.is_idle() && (backend.is_eof || self.is_draining && self.to_backend.is_empty())
            {
                self.to_backend = Vec::new();
                if backend.is_eof && !self.is_backend_used {
                    // The backend closes connections right after accepting them: keep the hold timeout running.
                    self.note_failure(address, &backend.error(), context);
                } else {
                    self.enter(State::Idle, context.now, IDLE_TIMEOUT);
                }
                return None;
            }
            if backend.is_eof {
                match http.retry() {
                    Some(request) => {
                        self.to_backend = request.to_vec();
                        self.hold(context.now);
                        return None;
                    }
                    None => self.http = None,
                }
            }
        }
        if backend.is_eof {
            // The client may keep sending after the backend's FIN.
            has_more |= self.relay_to_backend(&mut backend, context.buffer);
            if self.client.is_eof {
                return Some(Progress::Closed);
            }
            self.client.shut_down();
            if backend.is_broken {
                self.to_backend = Vec::new();
                self.enter(State::Closing, context.now, LINGER_TIMEOUT);
                return None;
            }
        } else if self.client.is_eof {
            // A client that has closed its side needs no retry.
            self.http = None;
            backend.shut_down();
        }
        has_more |= backend.is_broken && backend.is_readable && self.to_client.is_empty();
        self.state = State::Connected(backend, address);
        Some(if has_more {
            Progress::Yielded
        } else {
            Progress::Blocked
        })
    }

    /// Returns whether more data may be pending. EOF is read only after all data is written.
    fn relay_to_client(&mut self, backend: &mut Socket, buffer: &mut [u8]) -> bool {
        for _ in 0..READS_PER_TURN {
            if !self.to_client.is_empty() {
                return false;
            }
            let Some(bytes) = backend.read(buffer) else {
                return false;
            };
            self.http.take_if(|it| it.observe_response(bytes).is_err());
            self.client.send(bytes, &mut self.to_client);
        }
        true
    }

    /// Like [`Connection::relay_to_client`].
    fn relay_to_backend(&mut self, backend: &mut Socket, buffer: &mut [u8]) -> bool {
        for _ in 0..READS_PER_TURN {
            // The next request of a draining connection stays in the kernel until the next backend is connected.
            let is_paused =
                self.is_draining && self.http.as_ref().is_some_and(Tracker::is_between_requests);
            if !backend.flush(&mut self.to_backend) || is_paused {
                return false;
            }
            let Some(bytes) = self.client.read(buffer) else {
                return false;
            };
            self.is_backend_used = true;
            self.http.take_if(|it| it.observe_request(bytes).is_err());
            // A request to a dead host must fail, so that it can be retried.
            backend.set_ack_timeout(
                self.is_backend_remote && self.http.as_ref().is_some_and(Tracker::is_small),
            );
            backend.send(bytes, &mut self.to_backend);
        }
        true
    }

    fn linger(&mut self, context: &mut Context<'_>) -> Progress {
        let has_more = self.client.read(context.buffer).is_some();
        if self.client.is_eof || self.is_due(context.now) {
            Progress::Closed
        } else if has_more {
            Progress::Yielded
        } else {
            Progress::Blocked
        }
    }
}
