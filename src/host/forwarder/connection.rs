//! One client connection, and its connection to a backend.
//!
//! ```text
//! Idle ──request──▶ Held ◀──failure──▶ Connecting ──▶ Connected
//!  ▲                 ▲─────────────retry (HTTP)─────────┤
//!  └──────────────────────between two requests (HTTP)───┘
//! ```
//!
//! The client may be the link of another forwarder. It starts as `Accepting`, names its backend, and gets one attempt.
//!
//! Data passes through the loop's buffer. A connection allocates only for data that the receiver does not accept
//! immediately, and reads nothing more from the sender until that is written.

use crate::control::Backend;
use crate::dial::Dialer;
use crate::exchange::Wait;
use crate::http::Tracker;
use crate::link::{Link, Signal};
use crate::pool::Pool;
use crate::socket::{Position, Socket};
use crate::source::Origin;
use crate::timeouts;
use crate::trust::{LinkKey, Trust};
use aurora_base::clock::Instant;
use aurora_model::TaskId;
use rustix::event::epoll::EventFlags;
use std::io;
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::time::Duration;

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
    pub(crate) dialer: &'a mut Dialer,
    pub(crate) warnings: &'a mut Vec<String>,
    pub(crate) due: &'a mut PendingWork,
}

/// The periodic work that is pending because of activity on connections.
#[derive(Debug, Default)]
pub(crate) struct PendingWork {
    /// A port that an update is watching has request counts that the agent has not received.
    pub(crate) latest_counts: bool,
    /// Some port has request counts for the next usage report.
    pub(crate) new_counts: bool,
    /// A request is waiting for its response, and may have to be counted as delayed.
    pub(crate) sweep: bool,
    /// A client of this port has waited for a backend, and none became available.
    pub(crate) unserved_port: Option<u16>,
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
    /// A link that has not named its task yet.
    Accepting,
    /// An HTTP client without a request or a backend.
    Idle,
    /// No backend is available.
    Held,
    Connecting(Box<Upstream>),
    Connected(Box<Upstream>),
}

/// The connection to a backend.
#[derive(Debug)]
struct Upstream {
    socket: Socket,
    backend: Backend,
    /// Whether to leave the backend at the next boundary.
    is_draining: bool,
    /// Whether any client data has been read for this backend.
    is_used: bool,
    /// Where the unanswered HTTP requests begin.
    request: Position,
    wait: Wait,
    /// Set once the last response of the connection has begun: whether it is an ordinary response rather than a stream.
    is_last_response_ordinary: Option<bool>,
    /// While the backend's task is stopping: the bytes that both sides have received, and when that count last changed.
    transfer_progress: Option<(u64, Instant)>,
    /// Once one side is broken: the bytes that the other has acknowledged, and since when.
    stalled: Option<(u64, Instant)>,
}

impl Upstream {
    fn is_remote(&self) -> bool {
        !self.backend.address.0.ip().is_loopback()
    }
}

/// The state that is kept from an [`Upstream`] while its request is resent to the same backend.
#[derive(Debug)]
struct Resend {
    backend: Backend,
    is_draining: bool,
    wait: Wait,
}

#[derive(Debug)]
pub(crate) struct Connection {
    /// The exposed port.
    pub(crate) port: u16,
    client: Socket,
    origin: Origin,
    state: State,
    /// When to call [`Connection::advance`] without an event.
    pub(crate) deadline: Option<Instant>,
    hold_until: Instant,
    /// Requests for the next backend, which the previous one has missed.
    replay: Vec<u8>,
    /// Set while requests are being resent to the same backend, and must not go to another backend.
    resend: Option<Box<Resend>>,
    /// `None` if the connection is opaque.
    http: Option<Tracker>,
    /// The number of link handshakes that this backend has rejected, which selects the key for the next.
    rejections: usize,
}

impl Connection {
    pub(crate) fn new(
        port: u16,
        client: Socket,
        peer: IpAddr,
        origin: Origin,
        is_http: bool,
        now: Instant,
    ) -> Self {
        let (state, timeout) = match (client.link(), is_http) {
            (Some(_), _) => (State::Accepting, timeouts::LINK),
            (None, true) => (State::Idle, timeouts::CLIENT_IDLE),
            // Other protocols connect immediately, because their server may send first.
            (None, false) => (State::Held, timeouts::CLIENT_HOLD),
        };
        Self {
            port,
            client,
            origin,
            state,
            deadline: Some(now + timeout),
            hold_until: now + timeouts::CLIENT_HOLD,
            replay: Vec::new(),
            resend: None,
            http: is_http.then(|| Tracker::new(peer)),
            rejections: 0,
        }
    }

    pub(crate) fn note_event(&mut self, is_backend: bool, flags: EventFlags) {
        if !is_backend {
            self.client.note_event(flags);
        } else if let State::Connecting(upstream) | State::Connected(upstream) = &mut self.state {
            upstream.socket.note_event(flags);
        }
    }

    /// Whether no backend was available at the last attempt.
    pub(crate) fn is_held(&self) -> bool {
        matches!(self.state, State::Held)
    }

    /// Whether the client is a link that is not authenticated yet.
    pub(crate) fn is_anonymous(&self) -> bool {
        matches!(self.state, State::Accepting)
    }

    pub(crate) fn is_link(&self) -> bool {
        self.client.link().is_some()
    }

    /// Whether the client or the backend is on a removed host. An idle HTTP client only leaves such a backend.
    pub(crate) fn is_revoked(&self, trust: &Trust) -> bool {
        let is_idle = self.http.as_ref().is_some_and(Tracker::is_idle);
        match &self.state {
            _ if self.client.is_revoked(trust) => true,
            State::Connected(upstream) if is_idle && upstream.is_draining => false,
            State::Connected(upstream) => upstream.socket.is_revoked(trust),
            State::Accepting | State::Idle | State::Held | State::Connecting(_) => false,
        }
    }

    /// Leaves the backend at the next boundary, unless `keep` accepts it.
    pub(crate) fn drain_unless(&mut self, keep: impl FnOnce(&Backend) -> bool) {
        if let State::Connecting(upstream) | State::Connected(upstream) = &mut self.state
            && !upstream.is_draining
            && !keep(&upstream.backend)
        {
            upstream.is_draining = true;
            self.client.send_signal(&Signal::Drain);
        }
    }

    /// Returns when a request that is waiting for its response becomes delayed.
    pub(crate) fn delayed_at(&self) -> Option<Instant> {
        self.upstream()?.wait.delayed_at()
    }

    fn upstream(&self) -> Option<&Upstream> {
        match &self.state {
            State::Connected(upstream) => Some(upstream),
            State::Accepting | State::Idle | State::Held | State::Connecting(_) => None,
        }
    }

    /// Returns the task that still has this connection open.
    pub(crate) fn serving_task(&self) -> Option<&TaskId> {
        let upstream = self.upstream().filter(|it| !it.socket.has_ended())?;
        upstream.backend.task.as_ref()
    }

    /// Whether the connection is known to be idle, an event stream or upgraded. Closing any other connection may cut a
    /// request.
    pub(crate) fn is_idle_or_stream(&self) -> bool {
        self.has_exchange() == Some(false)
    }

    /// Whether an HTTP request or its response is in progress, other than a stream. `None` for plain TCP, and for a
    /// link whose forwarder has not reported it.
    fn has_exchange(&self) -> Option<bool> {
        self.has_exchange_with(self.upstream()?)
    }

    fn has_exchange_with(&self, upstream: &Upstream) -> Option<bool> {
        match &self.http {
            Some(http) => Some(!http.is_idle() && !http.is_stream),
            None if self.is_link() => self.client.has_exchange,
            None => upstream.is_last_response_ordinary,
        }
    }

    /// Whether a request or response is in progress, and has not stalled since the first call of this method.
    pub(crate) fn is_transferring(&mut self, now: Instant) -> bool {
        let has_exchange = self.has_exchange() == Some(true);
        let (State::Connected(upstream), true) = (&mut self.state, has_exchange) else {
            return false;
        };
        let received = (self.client.acknowledged()).wrapping_add(upstream.socket.acknowledged());
        upstream.transfer_progress.take_if(|it| it.0 != received);
        let stalled = now.since(upstream.transfer_progress.get_or_insert((received, now)).1);
        if self.client.is_delivered() && upstream.socket.is_delivered() {
            stalled < timeouts::SENDER_STALL
        } else {
            stalled < timeouts::RECEIVER_STALL
        }
    }

    /// Makes as much progress as possible without blocking. Sockets that are dropped without a close are reset.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>) -> Progress {
        loop {
            self.client.flush();
            // Each handler stores the next state, and returns `None` to run it immediately.
            let progress = match std::mem::replace(&mut self.state, State::Held) {
                State::Connected(upstream) => self.relay(upstream, context),
                _ if self.client.is_broken => Some(Progress::Closed),
                State::Accepting => self.await_open(context),
                State::Idle => self.await_request(context),
                State::Held if self.is_link() => Some(Progress::Closed),
                State::Held => self.connect(context),
                State::Connecting(upstream) => self.await_connect(upstream, context),
            };
            match progress {
                Some(_) if self.client.is_broken && !matches!(self.state, State::Connected(_)) => {
                    return Progress::Closed;
                }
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
        (self.state, self.hold_until) = (State::Held, now + timeouts::CLIENT_HOLD);
    }

    fn await_open(&mut self, context: &mut Context<'_>) -> Option<Progress> {
        let has_data = self.client.read(context.buffer).is_some();
        match self.client.signal.take() {
            Some(Signal::Open {
                task,
                port,
                is_local,
            }) if !has_data && !self.client.is_revoked(&context.dialer.trust) => {
                self.port = port;
                if !is_local && self.origin == Origin::Local {
                    self.origin = Origin::ELSEWHERE;
                }
                if let Some(backend) = context.dialer.targets.get(&(task, port)).cloned() {
                    self.start_connecting(backend, context);
                }
                None
            }
            None if !has_data && !self.client.is_eof && !self.is_due(context.now) => {
                self.state = State::Accepting;
                Some(Progress::Blocked)
            }
            _ => Some(Progress::Closed),
        }
    }

    fn await_request(&mut self, context: &Context<'_>) -> Option<Progress> {
        if self.client.has_data() {
            self.hold(context.now);
            return None;
        }
        self.state = State::Idle;
        let is_finished = self.client.is_eof || context.pool.is_none();
        if is_finished && self.client.flush() || self.is_due(context.now) {
            self.client.close();
            return Some(Progress::Closed);
        }
        Some(Progress::Blocked)
    }

    fn connect(&mut self, context: &mut Context<'_>) -> Option<Progress> {
        // The task no longer accepts connections, so the resent request may have crashed it. Do not try another
        // backend.
        if let (Some(mut failed), Some(http)) = (self.resend.take(), &self.http) {
            failed.wait.note_close(&failed.backend, http, context);
            self.client.close();
            return Some(Progress::Closed);
        }
        let now = context.now;
        let Some(pool) = context.pool.as_mut().filter(|_| now < self.hold_until) else {
            if self.http.is_some() {
                context.count_unserved();
            }
            context.due.unserved_port = Some(self.port);
            return Some(Progress::Closed);
        };
        let Some(backend) = pool.pick(now, |it| {
            context.dialer.source(it, self.origin, now).is_some()
        }) else {
            self.enter(State::Held, now, timeouts::RETRY_INTERVAL);
            return Some(Progress::Blocked);
        };
        self.rejections = 0;
        self.start_connecting(backend, context);
        None
    }

    fn start_connecting(&mut self, backend: Backend, context: &mut Context<'_>) {
        let socket = context.dialer.connect(&backend, self.origin, context.now);
        match socket.and_then(|it| {
            it.register(context.epoll, context.backend_token)
                .map(|()| it)
        }) {
            Ok(socket) => {
                let upstream = Upstream {
                    socket,
                    backend,
                    is_draining: false,
                    is_used: false,
                    request: Position::default(),
                    wait: Wait::new(context.now),
                    is_last_response_ordinary: None,
                    transfer_progress: None,
                    stalled: None,
                };
                self.enter(
                    State::Connecting(Box::new(upstream)),
                    context.now,
                    timeouts::BACKEND_CONNECT,
                );
            }
            Err(error) => self.note_failure(&backend, &error, context),
        }
    }

    fn note_failure(&mut self, backend: &Backend, error: &io::Error, context: &mut Context<'_>) {
        self.state = State::Held;
        // If the client is another forwarder's link, that forwarder records and reports the failure.
        if let Some(pool) = context.pool.as_mut().filter(|_| !self.is_link())
            && pool.note_failure(backend, context.now)
        {
            let (port, address) = (self.port, backend.address.0);
            let link = backend
                .link_port
                .map(|it| format!(" through port {it} of its host"));
            let link = link.unwrap_or_default();
            context.warnings.push(format!(
                "port {port}: cannot connect to {address}{link}: {error}"
            ));
        }
    }

    fn await_connect(
        &mut self,
        mut upstream: Box<Upstream>,
        context: &mut Context<'_>,
    ) -> Option<Progress> {
        match self.poll_connect(&mut upstream, context) {
            Ok(true) => {
                let Upstream {
                    socket, backend, ..
                } = &mut *upstream;
                if self.is_link() {
                    self.client.send_signal(&Signal::Connected);
                } else if let Some(pool) = &mut context.pool {
                    pool.note_success(backend);
                }
                if backend.uses_proxy_protocol {
                    socket.send(self.client.proxy_header(self.origin).as_bytes());
                }
                upstream.request = upstream.socket.position();
                if let Some(resend) = self.resend.take() {
                    upstream.is_draining |= resend.is_draining;
                    upstream.wait = resend.wait;
                    context.due.sweep = true;
                }
                if !self.replay.is_empty() {
                    upstream.socket.set_ack_timeout(upstream.is_remote());
                    upstream.socket.send(&std::mem::take(&mut self.replay));
                    upstream.wait.note_request(self.http.as_ref(), context);
                }
                let is_remote = upstream.is_remote() || self.has_remote_link();
                self.deadline = is_remote.then(|| context.now + timeouts::SILENCE_CHECK_INTERVAL);
                self.state = State::Connected(upstream);
            }
            Ok(false) if !self.is_due(context.now) => {
                self.state = State::Connecting(upstream);
                return Some(Progress::Blocked);
            }
            Ok(false) => {
                self.note_failure(&upstream.backend, &io::ErrorKind::TimedOut.into(), context)
            }
            Err(error) => {
                // If the link's handshake failed, retry with the next key: the other host may not have this one.
                let is_rejected = upstream
                    .socket
                    .link()
                    .is_some_and(|it| !it.is_established());
                self.rejections += usize::from(is_rejected);
                if !is_rejected || self.link_key(&upstream.backend, context).is_none() {
                    self.note_failure(&upstream.backend, &error, context);
                } else {
                    self.start_connecting(upstream.backend, context);
                }
            }
        }
        None
    }

    fn link_key(&self, backend: &Backend, context: &Context<'_>) -> Option<LinkKey> {
        let keys = context.dialer.trust.keys(context.now);
        keys.candidates(backend.pair).nth(self.rejections)
    }

    /// Returns whether the backend has accepted the connection.
    fn poll_connect(
        &mut self,
        upstream: &mut Upstream,
        context: &mut Context<'_>,
    ) -> io::Result<bool> {
        let socket = &mut upstream.socket;
        if socket.link().is_none() {
            if socket.is_broken {
                return Err(socket.error());
            }
            let task = upstream
                .backend
                .link_port
                .and(upstream.backend.task.clone());
            let Some(task) = task.filter(|_| socket.is_writable) else {
                return Ok(socket.is_writable);
            };
            let (port, is_local) = (self.port, self.origin == Origin::Local);
            let (key, mut greeting) = (self.link_key(&upstream.backend, context), Vec::new());
            let link = key.and_then(|it| {
                Link::dial(
                    it,
                    Signal::Open {
                        task,
                        port,
                        is_local,
                    },
                    &mut greeting,
                )
            });
            socket.start_link(
                link.ok_or_else(|| io::Error::other("the agent has no key"))?,
                greeting,
            );
            self.deadline = Some(context.now + timeouts::LINK);
        }
        if socket.is_revoked(&context.dialer.trust) {
            return Err(io::Error::other("its host was removed"));
        }
        let has_data = socket.read(context.buffer).is_some();
        match socket.signal.take() {
            Some(Signal::Connected) if !has_data => Ok(true),
            None if !has_data && !socket.is_eof => Ok(false),
            _ if socket.link().is_some_and(Link::is_established) => Err(io::Error::other(
                "the instance is not ready, or has refused the connection",
            )),
            _ => Err(io::Error::other(
                "the handshake failed; that host knows neither this host nor its agent key",
            )),
        }
    }

    fn has_remote_link(&self) -> bool {
        self.is_link() && self.origin != Origin::Local && self.origin != Origin::ELSEWHERE
    }

    fn relay(
        &mut self,
        mut upstream: Box<Upstream>,
        context: &mut Context<'_>,
    ) -> Option<Progress> {
        let now = context.now;
        if self.is_due(now) {
            self.deadline = Some(now + timeouts::SILENCE_CHECK_INTERVAL);
            if upstream.is_remote() {
                upstream.socket.check_silence(now);
            } else if self.has_remote_link() {
                self.client.check_silence(now);
            }
        }
        // ORDER: a request must not go to a backend that is known to have closed.
        let mut has_more = self.relay_to_client(&mut upstream, context);
        upstream.is_draining |= upstream.socket.signal.take().is_some();
        if !upstream.socket.is_eof {
            has_more |= self.relay_to_backend(&mut upstream, context);
        }
        let http = self.http.as_ref();
        let has_client = !self.client.is_eof && !self.client.is_broken;
        upstream
            .wait
            .check(&upstream.backend, http, has_client, context);
        if self.leave_backend(&mut upstream, context) {
            return None;
        }
        if upstream.is_draining
            && let Some(is_active) = self.has_exchange_with(&upstream)
            && upstream.socket.has_exchange.replace(is_active) != Some(is_active)
        {
            upstream.socket.send_signal(&Signal::Exchange(is_active));
        }
        if upstream.socket.is_eof {
            // The client may keep sending after the backend's FIN.
            has_more |= self.relay_to_backend(&mut upstream, context);
        }
        if self.pass_on_ends(&mut upstream, now) {
            return Some(Progress::Closed);
        }
        self.state = State::Connected(upstream);
        Some(if has_more {
            Progress::Yielded
        } else {
            Progress::Blocked
        })
    }

    /// Detaches an HTTP client from its backend, between two requests or for a retry. Returns whether it has.
    fn leave_backend(&mut self, upstream: &mut Upstream, context: &mut Context<'_>) -> bool {
        let (Some(http), socket) = (&mut self.http, &mut upstream.socket) else {
            if upstream.socket.is_eof {
                upstream.wait.cancel();
            }
            return false;
        };
        if http.is_idle() && (socket.is_eof || upstream.is_draining && socket.flush()) {
            socket.close();
            if socket.is_eof && !upstream.is_used {
                // The backend closes connections right after accepting them: keep the hold timeout running.
                self.note_failure(&upstream.backend, &socket.error(), context);
            } else {
                self.enter(State::Idle, context.now, timeouts::CLIENT_IDLE);
            }
            return true;
        }
        if !socket.is_eof {
            return false;
        }
        // A request that may have crashed its backend must not reach another backend.
        let may_retry = socket.allows_retry(upstream.request, http.methods);
        let is_client_waiting = !self.client.is_eof && !self.client.is_broken;
        if is_client_waiting {
            upstream
                .wait
                .note_end_of_data(&upstream.backend, http, context);
        }
        if may_retry {
            // A client that has closed its side needs no retry.
            if let Some(requests) = http.retry().filter(|_| !self.client.is_complete()) {
                self.replay = requests.to_vec();
                self.hold(context.now);
                return true;
            }
        } else if is_client_waiting && http.is_unanswered() {
            // Resend to the same task, because only one of its worker processes may have died.
            if let Some(requests) = http.take_for_resend() {
                self.resend_requests(requests, upstream, context);
                return true;
            }
            upstream.wait.note_close(&upstream.backend, http, context);
        }
        upstream.wait.cancel();
        self.http = None;
        false
    }

    /// Sends requests to the backend that has dropped them, on a new connection.
    fn resend_requests(
        &mut self,
        requests: Vec<u8>,
        dropped: &Upstream,
        context: &mut Context<'_>,
    ) {
        self.replay = requests;
        self.resend = Some(Box::new(Resend {
            backend: dropped.backend.clone(),
            is_draining: dropped.is_draining,
            wait: dropped.wait.clone(),
        }));
        self.start_connecting(dropped.backend.clone(), context);
    }

    /// Passes the end or the failure of each side on to the other. Returns whether the connection is finished.
    fn pass_on_ends(&mut self, upstream: &mut Upstream, now: Instant) -> bool {
        let (client, backend) = (&mut self.client, &mut upstream.socket);
        if backend.is_complete() {
            client.shut_down(|| backend.acknowledged());
        }
        if client.is_complete() {
            // Keep tracking a request that is waiting, to distinguish a hung task from a client that aborts.
            self.http.take_if(|_| !upstream.wait.is_active());
            backend.shut_down(|| u64::MAX);
            if backend.is_complete() && (client.flush() || client.is_broken) && backend.flush() {
                client.close();
                backend.close();
                return true;
            }
        }
        let (broken, other) = match (client.is_broken, backend.is_broken) {
            (false, false) => return false,
            (true, true) => return true,
            (true, false) => (client, backend),
            (false, true) => (backend, client),
        };
        // One side is broken: wait until the other has acknowledged the remaining data. No event signals that, so poll
        // with backoff. Give up after `LINGER`, since a peer that is blocked in writing may never read again.
        let acknowledged = other.acknowledged();
        upstream.stalled.take_if(|it| it.0 != acknowledged);
        let waited = now.since(upstream.stalled.get_or_insert((acknowledged, now)).1);
        self.deadline =
            Some(now + waited.clamp(timeouts::LINGER_POLL_MIN, timeouts::RETRY_INTERVAL));
        if waited >= timeouts::LINGER && broken.is_complete() {
            // Close without a reset, so that the kernel still delivers the buffered data to a slow reader.
            other.close();
        }
        broken.is_eof && other.is_delivered() || waited >= timeouts::LINGER
    }

    /// Returns whether more data may be pending. EOF is read only after all data is written.
    fn relay_to_client(&mut self, upstream: &mut Upstream, context: &mut Context<'_>) -> bool {
        for _ in 0..READS_PER_TURN {
            if !self.client.flush() {
                upstream.wait.note_slow_client();
                return false;
            }
            let Some(bytes) = upstream.socket.read(context.buffer) else {
                return false;
            };
            let is_opaque = self
                .http
                .as_mut()
                .is_none_or(|it| it.observe_response(bytes).is_err());
            self.client.send(bytes);
            if let Some(http) = &mut self.http {
                if http.answered.responses > 0 {
                    let is_last = is_opaque || http.is_closing;
                    upstream.is_last_response_ordinary = is_last.then_some(!http.is_stream);
                    upstream
                        .wait
                        .note_response(&upstream.backend, http, context);
                }
                upstream.wait.note_body(&upstream.backend, http, context);
            }
            if is_opaque {
                self.http = None;
                upstream.wait.cancel();
            }
        }
        true
    }

    /// Like [`Connection::relay_to_client`].
    fn relay_to_backend(&mut self, upstream: &mut Upstream, context: &mut Context<'_>) -> bool {
        for _ in 0..READS_PER_TURN {
            // The next request of a draining connection stays in the kernel until the next backend is connected.
            let is_paused = upstream.is_draining
                && self.http.as_ref().is_some_and(Tracker::is_between_requests);
            if !upstream.socket.flush() || is_paused && !self.client.is_broken {
                return false;
            }
            let Some(bytes) = self.client.read(context.buffer) else {
                return false;
            };
            upstream.is_used = true;
            if self.http.as_ref().is_some_and(Tracker::is_idle) {
                upstream.request = upstream.socket.position();
            }
            self.http.take_if(|it| it.observe_request(bytes).is_err());
            // A request to a dead host must fail soon, so that it can be retried.
            let is_small = self.http.as_ref().is_some_and(Tracker::is_small);
            upstream
                .socket
                .set_ack_timeout(is_small && upstream.is_remote());
            upstream.socket.send(bytes);
            upstream.wait.note_request(self.http.as_ref(), context);
        }
        true
    }
}
