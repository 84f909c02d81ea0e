//! The event loop: listeners, connections, timers and the control socket.

use crate::connection::{Connection, Context, PendingWork, Progress};
use crate::control::{self, Backend, Host, LISTENERS_PER_MESSAGE, Message, Route, Stop};
use crate::dial::Dialer;
use crate::link::{Link, SLACK_BYTES};
use crate::networks::{BATCH, Networks};
use crate::pool::Pool;
use crate::socket::{Socket, stop_listening};
use crate::source::Origin;
use crate::stops::Stops;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::share::{Capacity, ROOT};
use aurora_model::TaskId;
use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::SocketFlags;
use rustix::process::{Resource, getrlimit};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::ops::ControlFlow;
use std::os::fd::{AsFd, OwnedFd};

const BUFFER_BYTES: usize = (64 << 10) + SLACK_BYTES;
const EVENTS_PER_WAIT: usize = 256;
const ACCEPTS_PER_TURN: usize = 32;
/// Maximum number of connections per port that wait for a backend.
const HELD_MAX: usize = 4_096;
/// Maximum number of links that are not authenticated yet. A new one replaces the oldest, so that idle connections to
/// the link port cannot lock out other hosts.
const ANONYMOUS_MAX: usize = 1_024;
/// File descriptors reserved for the control socket and new listeners.
const RESERVED_DESCRIPTORS: usize = 64;

// An epoll token is an index, shifted left by two bits, and one of these kinds.
const CLIENT: u64 = 0;
const BACKEND: u64 = 1;
const LISTENER: u64 = 2;
const CONTROL: u64 = 3;

fn token(kind: u64, index: usize) -> u64 {
    (index as u64) << 2 | kind
}

#[derive(Debug)]
struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    /// Set in the private network of a task of this role, where it receives the connections to all exposed ports.
    role: Option<String>,
}

/// The agent's connection, with the configuration that it has not committed yet.
#[derive(Debug)]
struct Agent {
    socket: OwnedFd,
    next: Configuration,
}

#[derive(Debug, Default)]
struct Configuration {
    /// Each with its [`Listener::role`].
    listeners: Vec<(OwnedFd, Option<String>)>,
    /// See [`Message::Role`].
    role: String,
    placeholders: Vec<OwnedFd>,
    link_port: Option<u16>,
    hosts: Vec<Host>,
    routes: BTreeMap<u16, Route>,
    targets: BTreeMap<(TaskId, u16), Backend>,
    namespaces: BTreeMap<TaskId, OwnedFd>,
    guard: Option<OwnedFd>,
    stops: Vec<Stop>,
}

#[derive(Debug)]
struct Slot {
    connection: Connection,
    /// The entry in [`Forwarder::timers`].
    timer: Option<Instant>,
    /// The entry in [`Forwarder::anonymous`].
    anonymous_since: Option<Instant>,
    /// Whether [`Forwarder::admitted`] counts it.
    is_admitted: bool,
    is_held: bool,
    is_queued: bool,
    /// Whether to reset the connection: its host was removed, or its task is stopping.
    is_revoked: bool,
}

/// A forwarder's state.
#[derive(Debug)]
pub struct Forwarder {
    epoll: OwnedFd,
    control: OwnedFd,
    agent: Option<Agent>,
    /// See [`Message::Guard`].
    guard: Option<OwnedFd>,
    /// False until the first agent has committed or disconnected.
    may_exit: bool,
    listeners: Vec<Listener>,
    /// See [`Message::Placeholders`].
    placeholders: Vec<OwnedFd>,
    link_port: Option<u16>,
    /// The slots of links that are not authenticated yet, oldest first.
    anonymous: BTreeSet<(Instant, usize)>,
    pools: BTreeMap<u16, Pool>,
    /// The number of connections of each port.
    admitted: BTreeMap<u16, u64>,
    /// The number of connections of each port that wait for a backend.
    held: BTreeMap<u16, usize>,
    slots: Vec<Option<Box<Slot>>>,
    free: Vec<usize>,
    /// Slots to advance in this turn.
    queue: Vec<usize>,
    timers: BTreeSet<(Instant, usize)>,
    pub(crate) descriptors_max: usize,
    paused_until: Option<Instant>,
    next_overload_warning: Instant,
    stops: Stops,
    due: PendingWork,
    next_latest_counts: Instant,
    next_new_counts: Instant,
    next_sweep: Instant,
    dialer: Dialer,
    warnings: Vec<String>,
    /// See [`Message::Rejected`].
    rejected: Vec<(u16, String)>,
    buffer: Vec<u8>,
    now: Instant,
}

impl Forwarder {
    /// Creates a forwarder that accepts agents on `control`, a socket from [`control::bind`].
    ///
    /// # Errors
    ///
    /// The socket cannot be polled.
    pub fn new(control: OwnedFd, networks: Networks) -> io::Result<Self> {
        let dialer = Dialer {
            networks,
            ..Dialer::default()
        };
        let limit = getrlimit(Resource::Nofile).current;
        let forwarder = Self {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            control,
            agent: None,
            guard: None,
            may_exit: false,
            listeners: Vec::new(),
            placeholders: Vec::new(),
            link_port: None,
            anonymous: BTreeSet::new(),
            pools: BTreeMap::new(),
            admitted: BTreeMap::new(),
            held: BTreeMap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            queue: Vec::new(),
            timers: BTreeSet::new(),
            descriptors_max: limit
                .and_then(|it| it.try_into().ok())
                .unwrap_or(usize::MAX),
            paused_until: None,
            next_overload_warning: Instant::ZERO,
            stops: Stops::default(),
            due: PendingWork::default(),
            next_latest_counts: Instant::ZERO,
            next_new_counts: Instant::ZERO,
            next_sweep: Instant::ZERO,
            dialer,
            warnings: Vec::new(),
            rejected: Vec::new(),
            buffer: vec![0; BUFFER_BYTES],
            now: clock::now(),
        };
        forwarder.watch(&forwarder.control, token(CONTROL, 0))?;
        Ok(forwarder)
    }

    /// Forwards until there are no listeners, placeholders, connections or closed ports.
    ///
    /// # Errors
    ///
    /// epoll or the helper for private networks has failed.
    pub fn run(mut self) -> io::Result<()> {
        let mut events = Vec::with_capacity(EVENTS_PER_WAIT);
        let mut acceptable = Vec::new();
        while !self.may_exit || self.is_needed() {
            match epoll::wait(
                &self.epoll,
                spare_capacity(&mut events),
                self.timeout().as_ref(),
            ) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            self.now = clock::now();
            let mut has_control_event = false;
            // ORDER: no socket is opened or closed in this loop, so no token is stale.
            for event in events.drain(..) {
                let (kind, index) = (event.data.u64() & 3, (event.data.u64() >> 2) as usize);
                match kind {
                    LISTENER => acceptable.push(index),
                    CONTROL => has_control_event = true,
                    _ => {
                        if let Some(slot) = self.enqueue(index) {
                            slot.connection.note_event(kind == BACKEND, event.flags);
                        }
                    }
                }
            }
            for index in acceptable.drain(..) {
                self.accept(index, ACCEPTS_PER_TURN)?;
            }
            if has_control_event && self.serve_control()?.is_break() {
                break;
            }
            self.expire_timers()?;
            self.advance_queued();
            if let Some(port) = self.due.unserved_port.take() {
                self.refuse_if_outdated(port)?;
            }
            self.review_connections();
            self.send_warnings();
            self.send_counts();
            if self.dialer.networks.is_broken {
                return Err(io::Error::other(
                    "the helper for private networks has exited",
                ));
            }
        }
        Ok(())
    }

    fn is_needed(&self) -> bool {
        let has_ports = !self.listeners.is_empty() || !self.placeholders.is_empty();
        has_ports || self.connection_count() > 0 || self.guard.is_some()
    }

    fn connection_count(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    fn timeout(&self) -> Option<Timespec> {
        if !self.queue.is_empty() {
            return Some(Timespec::default());
        }
        let timer = self.timers.first().map(|(at, _)| *at);
        let latest = self.due.latest_counts.then_some(self.next_latest_counts);
        let new = self.due.new_counts.then_some(self.next_new_counts);
        let sweep = self.due.sweep.then_some(self.next_sweep);
        let next = [timer, self.paused_until, latest, new, sweep]
            .into_iter()
            .flatten()
            .min()?;
        next.since(self.now).try_into().ok()
    }

    fn watch(&self, socket: impl AsFd, token: u64) -> io::Result<()> {
        let data = EventData::new_u64(token);
        Ok(epoll::add(&self.epoll, socket, data, EventFlags::IN)?)
    }

    fn enqueue(&mut self, index: usize) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(index)?.as_deref_mut()?;
        if !std::mem::replace(&mut slot.is_queued, true) {
            self.queue.push(index);
        }
        Some(slot)
    }

    fn expire_timers(&mut self) -> io::Result<()> {
        while let Some(&(at, index)) = self.timers.first().filter(|(at, _)| *at <= self.now) {
            self.timers.remove(&(at, index));
            if let Some(slot) = self.enqueue(index) {
                slot.timer = None;
            }
        }
        if self.paused_until.is_some_and(|at| at <= self.now) {
            self.resume_accepting()?;
        }
        Ok(())
    }

    fn advance_queued(&mut self) {
        let count = self.queue.len();
        for position in 0..count {
            self.advance(self.queue[position]);
        }
        self.queue.drain(..count);
        if self.connection_count() == 0 && self.slots.len() > EVENTS_PER_WAIT {
            (self.slots, self.free, self.queue) = Default::default();
        }
    }

    fn advance(&mut self, index: usize) {
        let Some(mut slot) = self.slots[index].take() else {
            return;
        };
        let port = slot.connection.port;
        // A link counts against a port's connection limit only once it has named its task, which determines the port.
        let is_named = !slot.connection.is_anonymous();
        slot.is_admitted = slot.is_admitted || is_named && self.admit(port);
        let mut context = Context {
            now: self.now,
            epoll: self.epoll.as_fd(),
            backend_token: token(BACKEND, index),
            buffer: &mut self.buffer,
            pool: self.pools.get_mut(&port),
            dialer: &mut self.dialer,
            warnings: &mut self.warnings,
            due: &mut self.due,
        };
        let mut progress = if slot.is_revoked || is_named && !slot.is_admitted {
            Progress::Closed
        } else {
            slot.connection.advance(&mut context)
        };
        let is_anonymous = progress != Progress::Closed && slot.connection.is_anonymous();
        if let Some(since) = slot.anonymous_since.take_if(|_| !is_anonymous) {
            self.anonymous.remove(&(since, index));
        }
        let is_held = progress != Progress::Closed && slot.connection.is_held();
        if is_held != slot.is_held {
            let held = self.held.entry(port).or_default();
            if is_held && *held >= HELD_MAX {
                progress = Progress::Closed;
                self.warn_of_overload(format!(
                    "port {port}: {HELD_MAX} connections are waiting for an instance; closing further ones"
                ));
            } else {
                *held = if is_held { *held + 1 } else { *held - 1 };
                slot.is_held = is_held;
            }
        }
        let timer = slot
            .connection
            .deadline
            .filter(|_| progress != Progress::Closed);
        if timer != slot.timer {
            if let Some(at) = std::mem::replace(&mut slot.timer, timer) {
                self.timers.remove(&(at, index));
            }
            self.timers.extend(timer.map(|at| (at, index)));
        }
        if slot.is_admitted && progress == Progress::Closed {
            self.admitted.entry(port).and_modify(|it| *it -= 1);
        }
        slot.is_queued = progress == Progress::Yielded;
        match progress {
            Progress::Closed => return self.free.push(index),
            Progress::Yielded => self.queue.push(index),
            Progress::Blocked => {}
        }
        self.slots[index] = Some(slot);
    }

    fn connections_max(&self) -> usize {
        // A connection needs up to two descriptors.
        // So does a listener, since the agent resends it with each route table.
        let ports = self.listeners.len() + self.placeholders.len();
        let fixed = ports + self.dialer.networks.namespaces.len() * (1 + BATCH);
        (self.descriptors_max.saturating_sub(RESERVED_DESCRIPTORS) / 2).saturating_sub(fixed)
    }

    /// Counts a new connection, unless its port would use the descriptors that are kept for other ports.
    fn admit(&mut self, port: u16) -> bool {
        let (total, used) = (
            self.connections_max() as u64,
            self.connection_count() as u64,
        );
        let (common, reserve) = (total - total / 4, total / 4);
        let count = self.admitted.get(&port).copied().unwrap_or(0);
        // The forwarder does not know a port's role. With `ROOT`, no part of the reserve is held back for that role.
        let fits = Capacity { common, reserve }.allows(ROOT, count + 1, used);
        if fits {
            self.admitted.insert(port, count + 1);
        } else {
            self.warn_of_overload(format!(
                "port {port} has {count} of {total} possible connections; closing further ones. Raise the agent's \
                 open file limit to allow more"
            ));
        }
        fits
    }

    fn accept(&mut self, listener: usize, count_max: usize) -> io::Result<()> {
        for _ in 0..count_max {
            let networks = self.dialer.networks.namespaces.len();
            if self.connection_count() >= self.connections_max() {
                return self.pause_accepting(Errno::MFILE);
            }
            let Listener {
                socket,
                address,
                role,
            } = &self.listeners[listener];
            match Socket::accept(socket, *address) {
                Ok((client, peer, local)) if let Some(role) = role => {
                    // A client must not wait for a route, which may turn out to exclude it.
                    let (port, now) = (local.port(), self.now);
                    let pool = self.pools.get_mut(&port).ok_or(None);
                    match pool.and_then(|it| it.admit(port, role, now)) {
                        Ok(()) => self.add(port, client, peer, Origin::ELSEWHERE),
                        Err(Some(warning)) => {
                            self.warnings.push(warning);
                            self.rejected.push((port, role.clone()));
                        }
                        Err(None) => {}
                    }
                }
                Ok((mut client, peer, local)) => {
                    let (port, origin) = (local.port(), Origin::of(peer, local.ip(), networks > 0));
                    if Some(port) == self.link_port {
                        self.limit_anonymous();
                        client
                            .start_link(Link::accept(self.dialer.trust.keys(self.now)), Vec::new());
                    }
                    self.add(port, client, peer, origin);
                }
                Err(Errno::AGAIN) => break,
                Err(error @ (Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM)) => {
                    return self.pause_accepting(error);
                }
                // Other errors concern only that client.
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Makes the oldest anonymous link time out if there are too many.
    fn limit_anonymous(&mut self) {
        let now = self.now;
        if self.anonymous.len() >= ANONYMOUS_MAX.min(self.descriptors_max / 8)
            && let Some((_, index)) = self.anonymous.pop_first()
            && let Some(slot) = self.enqueue(index)
        {
            slot.connection.deadline = Some(now);
        }
    }

    fn add(&mut self, port: u16, client: Socket, peer: IpAddr, origin: Origin) {
        let index = self.free.last().copied().unwrap_or(self.slots.len());
        if let Err(error) = client.register(&self.epoll, token(CLIENT, index)) {
            return self
                .warn_of_overload(format!("port {port}: cannot poll a connection: {error}"));
        }
        if self.free.pop().is_none() {
            self.slots.push(None);
        }
        let anonymous_since = client.link().map(|_| self.now);
        self.anonymous.extend(anonymous_since.map(|it| (it, index)));
        let is_http =
            anonymous_since.is_none() && self.pools.get(&port).is_some_and(|it| it.is_http);
        self.slots[index] = Some(Box::new(Slot {
            connection: Connection::new(port, client, peer, origin, is_http, self.now),
            timer: None,
            anonymous_since,
            is_admitted: false,
            is_held: false,
            is_queued: false,
            is_revoked: false,
        }));
        self.enqueue(index);
    }

    fn pause_accepting(&mut self, error: Errno) -> io::Result<()> {
        let count = self.connection_count();
        self.warn_of_overload(format!("not accepting at {count} connections: {error}"));
        self.unwatch_listeners()
    }

    /// Closing a listener would not remove it from epoll, because the agent holds it too.
    fn unwatch_listeners(&mut self) -> io::Result<()> {
        if self
            .paused_until
            .replace(self.now + timeouts::ACCEPT_BACKOFF)
            .is_none()
        {
            for listener in &self.listeners {
                epoll::delete(&self.epoll, &listener.socket)?;
            }
        }
        Ok(())
    }

    fn resume_accepting(&mut self) -> io::Result<()> {
        self.paused_until = None;
        let mut listeners = self.listeners.iter().enumerate();
        listeners.try_for_each(|(index, it)| self.watch(&it.socket, token(LISTENER, index)))
    }

    /// Refuses the clients of a public port whose route no longer works and cannot be replaced, so that browsers and
    /// load balancers try another host. The next agent listens again.
    fn refuse_if_outdated(&mut self, port: u16) -> io::Result<()> {
        // Keep listening while an agent is connected, or a task on this host may still recover.
        if self.agent.is_some() || self.dialer.targets.keys().any(|it| it.1 == port) {
            return Ok(());
        }
        self.unwatch_listeners()?;
        let is_outdated = |it: &mut Listener| {
            it.role.is_none() && it.address.port() == port && it.address.ip().is_unspecified()
        };
        for listener in self.listeners.extract_if(.., is_outdated) {
            stop_listening(&listener.socket)?;
            self.placeholders.push(listener.socket.into());
        }
        self.resume_accepting()
    }

    fn warn_of_overload(&mut self, warning: String) {
        if self.now >= self.next_overload_warning {
            self.next_overload_warning = self.now + timeouts::OVERLOAD_WARNING_INTERVAL;
            self.warnings.push(warning);
        }
    }

    fn send_warnings(&mut self) {
        // Only an agent can add a missing source address, so keep that report until one is connected.
        let unserved = self
            .dialer
            .sources
            .unserved
            .take_if(|_| self.agent.is_some());
        let unserved = unserved.map(Message::NoSource);
        for warning in self
            .warnings
            .drain(..)
            .map(Message::Warning)
            .chain(self.rejected.drain(..).map(Message::Rejected))
            .chain(unserved)
        {
            if let Some(agent) = &self.agent {
                // Traffic must not wait for the agent.
                control::send(&agent.socket, &warning, &[]).unwrap_or_default();
            }
        }
    }

    /// Finds the requests that have become delayed, and reviews the connections of stopping tasks. That is cheaper
    /// than a timer for each request.
    fn review_connections(&mut self) {
        if !self.due.sweep || self.now < self.next_sweep {
            return;
        }
        self.due.sweep = false;
        self.next_sweep = self.now + timeouts::SWEEP_INTERVAL;
        for index in 0..self.slots.len() {
            let slot = self.slots[index].as_ref();
            match slot.and_then(|it| it.connection.delayed_at()) {
                Some(at) if at <= self.now => drop(self.enqueue(index)),
                Some(_) => self.due.sweep = true,
                None => {}
            }
        }
        if self.stops.is_empty() {
            return;
        }
        self.due.sweep = true;
        let slots = self.slots.iter_mut().enumerate();
        let connections =
            slots.filter_map(|(index, it)| Some((index, &mut it.as_mut()?.connection)));
        let review = self.stops.review(connections, self.now);
        for index in review.closed {
            if let Some(slot) = self.enqueue(index) {
                slot.is_revoked = true;
            }
        }
        if let Some(agent) = &self.agent {
            for state in review.transfers {
                control::send(&agent.socket, &Message::Transfers(state), &[]).unwrap_or_default();
            }
        }
    }

    fn send_counts(&mut self) {
        // No counts are lost without an agent: they are sent once the next agent has sent its routes.
        let Some(agent) = &self.agent else {
            self.due.latest_counts = false;
            self.due.new_counts = false;
            return;
        };
        let send = |message| control::send(&agent.socket, &message, &[]).is_ok();
        if self.due.latest_counts && self.now >= self.next_latest_counts {
            self.due.latest_counts = false;
            self.next_latest_counts = self.now + timeouts::COUNTS_INTERVAL;
            for (&port, pool) in self.pools.iter_mut().filter(|(_, it)| it.is_watched) {
                let is_complete = pool
                    .counts
                    .report_latest(port, |it| send(Message::Traffic(Box::new(it))));
                self.due.latest_counts |= !is_complete;
            }
        }
        if self.due.new_counts && self.now >= self.next_new_counts {
            self.due.new_counts = false;
            self.next_new_counts = self.now + timeouts::NEW_COUNTS_INTERVAL;
            for (&port, pool) in &mut self.pools {
                let is_complete = pool
                    .counts
                    .report_new(port, |it| send(Message::Requests(Box::new(it))));
                self.due.new_counts |= !is_complete;
            }
        }
    }

    fn serve_control(&mut self) -> io::Result<ControlFlow<()>> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        if let Ok(socket) = rustix::net::accept_with(&self.control, flags) {
            self.watch(&socket, token(CONTROL, 0))?;
            // If this fails, the agent has disconnected, or will time out and reconnect.
            self.greet(&socket).unwrap_or_default();
            let next = Configuration::default();
            self.agent = Some(Agent { socket, next });
        }
        while let Some(Agent { socket, next }) = &mut self.agent {
            let mut files: Vec<OwnedFd> = Vec::new();
            match control::receive(&socket, &mut files) {
                Ok(Message::Commit) => {
                    let next = std::mem::take(next);
                    self.set_listeners(next.listeners)?;
                    self.placeholders = next.placeholders;
                    self.link_port = next.link_port;
                    self.guard = next.guard;
                    self.dialer.targets = next.targets;
                    self.dialer.networks.set(next.namespaces);
                    self.dialer.trust.set_hosts(next.hosts);
                    self.set_routes(next.routes);
                    self.set_stops(next.stops);
                    self.may_exit = true;
                }
                Ok(Message::Guard) => next.guard = files.pop(),
                Ok(Message::Keys(keys)) => self.dialer.trust.set_shared(keys, self.now),
                Ok(Message::Hosts(hosts)) => next.hosts.extend(hosts),
                Ok(Message::LinkPort(port)) => next.link_port = Some(port),
                Ok(Message::Listeners) => next
                    .listeners
                    .extend(files.into_iter().map(|it| (it, None))),
                Ok(Message::Role(role)) => next.role = role,
                Ok(Message::Placeholders) => next.placeholders.extend(files),
                Ok(Message::Network(task)) => {
                    let mut files = files.into_iter();
                    next.namespaces.extend(files.next().map(|it| (task, it)));
                    let role = Some(std::mem::take(&mut next.role));
                    next.listeners.extend(files.map(|it| (it, role.clone())));
                }
                Ok(Message::Route(route)) => match next.routes.get_mut(&route.port) {
                    Some(known) => known.backends.extend(route.backends),
                    None => drop(next.routes.insert(route.port, route)),
                },
                Ok(Message::Target((port, backend))) => {
                    next.targets
                        .extend(backend.task.clone().map(|it| ((it, port), backend)));
                }
                Ok(Message::Stop(stop)) => next.stops.push(stop),
                Ok(Message::Exit) => return Ok(ControlFlow::Break(())),
                Ok(
                    Message::DetectsRemoteClients
                    | Message::Sockets { .. }
                    | Message::NoSource(_)
                    | Message::Rejected(_)
                    | Message::Requests(_)
                    | Message::Traffic(_)
                    | Message::Transfers(_)
                    | Message::Warning(_),
                ) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => (self.agent, self.may_exit) = (None, true),
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn greet(&self, agent: &OwnedFd) -> io::Result<()> {
        let listeners = self.listeners.iter().filter(|it| it.role.is_none());
        let listeners: Vec<_> = listeners.map(|it| it.socket.as_fd()).collect();
        for part in listeners.chunks(LISTENERS_PER_MESSAGE) {
            control::send(agent, &Message::Listeners, part)?;
        }
        let placeholders = Vec::from_iter(self.placeholders.iter().map(AsFd::as_fd));
        for part in placeholders.chunks(LISTENERS_PER_MESSAGE) {
            control::send(agent, &Message::Placeholders, part)?;
        }
        if let Some(port) = self.link_port {
            control::send(agent, &Message::LinkPort(port), &[])?;
        }
        control::send(agent, &Message::DetectsRemoteClients, &[])?;
        control::send(agent, &Message::Keys(Vec::new()), &[])?;
        control::send(agent, &Message::Commit, &[])
    }

    fn set_listeners(&mut self, sockets: Vec<(OwnedFd, Option<String>)>) -> io::Result<()> {
        let mut listeners = Vec::new();
        for (socket, role) in sockets {
            let socket = TcpListener::from(socket);
            let address = socket.local_addr()?;
            listeners.push(Listener {
                socket,
                address,
                role,
            });
        }
        let kept: BTreeSet<_> = listeners.iter().map(|it| it.address).collect();
        for index in 0..self.listeners.len() {
            // Closing a listener resets the connections in its backlog.
            if !kept.contains(&self.listeners[index].address) {
                self.accept(index, HELD_MAX)?;
            }
        }
        self.unwatch_listeners()?;
        self.listeners = listeners;
        self.resume_accepting()
    }

    fn set_stops(&mut self, stops: Vec<Stop>) {
        // Other hosts first need time to learn of a new stop, and to report which of their links carry a transfer.
        if self.stops.set(stops, self.now) {
            self.due.sweep = true;
            self.next_sweep = self.now + timeouts::SWEEP_INTERVAL;
        }
    }

    fn set_routes(&mut self, routes: BTreeMap<u16, Route>) {
        self.pools.retain(|port, _| routes.contains_key(port));
        let mut grown = BTreeSet::new();
        self.due.new_counts = true;
        for (port, route) in routes {
            self.due.latest_counts |= route.is_watched;
            if self.pools.entry(port).or_default().update(route) {
                grown.insert(port);
            }
        }
        for index in 0..self.slots.len() {
            if let Some(slot) = &mut self.slots[index] {
                let port = slot.connection.port;
                // Without rebalancing, the last instance of a rolling update would get no keep-alive clients.
                let pool = self.pools.get(&port).filter(|_| !grown.contains(&port));
                let is_link = slot.connection.is_link();
                slot.connection
                    .drain_unless(|it| match it.task.clone().filter(|_| is_link) {
                        Some(task) => self.dialer.targets.contains_key(&(task, port)),
                        None => pool.is_some_and(|pool| {
                            pool.find(&it.key()).is_some_and(|it| !it.is_fallback)
                        }),
                    });
                slot.is_revoked |= slot.connection.is_revoked(&self.dialer.trust);
                self.enqueue(index);
            }
        }
    }
}
