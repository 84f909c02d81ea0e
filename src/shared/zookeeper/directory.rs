//! Reads the nodes of a directory, and reads them again whenever the list changes.

use super::access::Access;
use super::connection::{Connection, ConnectionEvent};
use super::ensemble::Ensemble;
use super::session::{Event, NO_NODE, Request, Response};
use super::thread::{resolve, wait};
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use std::os::fd::BorrowedFd;
use std::time::Duration;

/// The nodes to read.
#[derive(Clone, Debug)]
pub struct Directory {
    /// The servers.
    pub ensemble: Ensemble,
    /// The session's credentials.
    pub access: Access,
    /// The requested session timeout.
    pub session_timeout: Duration,
    /// The path, relative to the ensemble's chroot.
    pub path: String,
    /// Nodes whose names lack this prefix are ignored.
    pub prefix: &'static str,
}

/// The state of a session, with the names of Apache Curator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionState {
    /// The first connection is established.
    Connected,
    /// The session has expired.
    Lost,
    /// Connected again, with the same session or a new one.
    Reconnected,
    /// Disconnected; the session may still exist.
    Suspended,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchEvent {
    /// The contents of the nodes, in the order of their names. The same list can be reported again.
    Children(Vec<Vec<u8>>),
    /// The directory cannot be read at the moment. The watch retries.
    Error(String),
    /// The directory at this path does not exist. Its creation is reported.
    Missing(String),
    /// The connection state has changed.
    State(ConnectionState),
}

#[derive(Debug)]
enum Step {
    /// Watches for the creation of the directory.
    AwaitCreation,
    /// Waits for a notification.
    Idle,
    List,
    /// Reads the remaining nodes, last name first.
    Read {
        names: Vec<String>,
        children: Vec<Vec<u8>>,
    },
    Retry(Instant),
}

/// A session that follows one directory.
#[derive(Debug)]
pub(super) struct DirectoryReader {
    connection: Connection,
    path: String,
    prefix: &'static str,
    step: Step,
    /// Whether a notification has arrived since the directory was last listed.
    is_stale: bool,
    state: Option<ConnectionState>,
    queued: Option<WatchEvent>,
}

impl DirectoryReader {
    pub(super) fn new(directory: Directory) -> Self {
        let path = directory.ensemble.path(&directory.path);
        let timeout = directory.session_timeout;
        let mut connection = Connection::new(directory.ensemble, &directory.access, timeout);
        connection.reconnect_delay_max = timeouts::WATCH_RECONNECT_DELAY_MAX;
        Self {
            connection,
            path,
            prefix: directory.prefix,
            step: Step::List,
            is_stale: false,
            state: None,
            queued: None,
        }
    }

    /// Returns the next event if there is one. Otherwise waits once, until the socket or `stop` is readable or
    /// `until` has passed, and returns `None`.
    pub(super) fn advance(
        &mut self,
        until: Instant,
        stop: Option<BorrowedFd<'_>>,
    ) -> Option<WatchEvent> {
        if let Some(event) = self.poll(clock::now()) {
            return Some(event);
        }
        if self.connection.wants_addresses() {
            let addresses = resolve(self.connection.ensemble.servers());
            let is_unknown = addresses.is_empty();
            self.connection.set_addresses(clock::now(), addresses);
            return is_unknown
                .then(|| WatchEvent::Error("failed to resolve the server names".to_owned()));
        }
        let retry = match self.step {
            Step::Retry(at) if self.connection.is_free() => at,
            _ => Instant::NEVER,
        };
        self.wait(until.min(retry), stop);
        None
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection.is_connected()
    }

    /// Closes the session, which the servers would otherwise keep until it expires.
    pub(super) fn close(mut self) {
        if !self.connection.is_free() {
            return;
        }
        let until = clock::now() + timeouts::WATCH_CLOSE;
        self.connection.session.submit(clock::now(), Request::Close);
        while self.connection.poll(clock::now()).is_none() && clock::now() < until {
            self.wait(until, None);
        }
    }

    fn wait(&mut self, until: Instant, stop: Option<BorrowedFd<'_>>) {
        let deadline = self.connection.deadline().min(until);
        let mut fds = Vec::from_iter(self.connection.fd());
        fds.extend(stop.map(|fd| (fd, false)));
        wait(&fds, deadline);
    }

    fn poll(&mut self, now: Instant) -> Option<WatchEvent> {
        loop {
            if let Some(event) = self.queued.take() {
                return Some(event);
            }
            match self.connection.poll(now) {
                Some(event) => {
                    if let Some(event) = self.handle_event(now, event) {
                        return Some(event);
                    }
                }
                None if self.connection.is_free() => {
                    let request = self.next_request(now)?;
                    self.connection.session.submit(now, request);
                }
                None => return None,
            }
        }
    }

    fn next_request(&mut self, now: Instant) -> Option<Request> {
        let path = self.path.clone();
        match &self.step {
            Step::AwaitCreation => Some(Request::Watch { path }),
            Step::Read { names, .. } => {
                let path = format!("{}/{}", path.trim_end_matches('/'), names.last()?);
                Some(Request::Read { path })
            }
            Step::Idle if !self.is_stale => None,
            Step::Retry(at) if now < *at => None,
            Step::Idle | Step::List | Step::Retry(_) => {
                (self.step, self.is_stale) = (Step::List, false);
                Some(Request::Children { path, watch: true })
            }
        }
    }

    fn handle_event(&mut self, now: Instant, event: ConnectionEvent) -> Option<WatchEvent> {
        let state = match event {
            ConnectionEvent::Event(Event::Response(response)) => {
                return self.handle_response(now, response);
            }
            ConnectionEvent::Event(Event::Changed) => {
                self.is_stale = true;
                return None;
            }
            ConnectionEvent::Event(Event::Resumed | Event::Started) => {
                // Watches do not survive a connection.
                self.step = Step::List;
                match self.state {
                    None => ConnectionState::Connected,
                    Some(_) => ConnectionState::Reconnected,
                }
            }
            ConnectionEvent::Expired | ConnectionEvent::TimedOut => ConnectionState::Lost,
            ConnectionEvent::Lost(reason) => {
                self.queued = Some(WatchEvent::Error(reason));
                match self.state? {
                    ConnectionState::Lost => ConnectionState::Lost,
                    _ => ConnectionState::Suspended,
                }
            }
        };
        (self.state.replace(state) != Some(state)).then_some(WatchEvent::State(state))
    }

    fn handle_response(&mut self, now: Instant, response: Response) -> Option<WatchEvent> {
        let (names, children) = match (std::mem::replace(&mut self.step, Step::Idle), response) {
            (Step::List, Response::Children(mut names)) => {
                names.retain(|name| name.starts_with(self.prefix));
                names.sort_by(|a, b| b.cmp(a));
                (names, Vec::new())
            }
            (Step::List, Response::Failed(NO_NODE)) => {
                self.step = Step::AwaitCreation;
                return None;
            }
            (Step::AwaitCreation, Response::Failed(NO_NODE)) => {
                return Some(WatchEvent::Missing(self.path.clone()));
            }
            (Step::AwaitCreation, Response::Exists) => {
                self.step = Step::List;
                return None;
            }
            (
                Step::Read {
                    mut names,
                    mut children,
                },
                response,
            ) => {
                names.pop();
                // A node that was deleted in the meantime is skipped.
                if let Response::Read(data) = response {
                    children.push(data);
                }
                (names, children)
            }
            (_, response) => {
                self.step = Step::Retry(now + timeouts::WATCH_RETRY_DELAY);
                return Some(WatchEvent::Error(response.explain()));
            }
        };
        if names.is_empty() {
            return Some(WatchEvent::Children(children));
        }
        self.step = Step::Read { names, children };
        None
    }
}
