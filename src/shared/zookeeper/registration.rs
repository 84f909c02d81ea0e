//! An ephemeral node that exists for as long as its owner is registered.
//!
//! The node survives a lost connection together with its session, and is recreated after a lost session or an external
//! deletion. Each registration has its own session. If the connection breaks while the node is being created, so that
//! the outcome is unknown, the session is closed and a new one is started. There are therefore never two nodes.

use super::access::{Access, Acl};
use super::connection::{Connection, ConnectionEvent};
use super::ensemble::Ensemble;
use super::session::{Event, NO_AUTH, NO_NODE, NODE_EXISTS, Request, Response};
use crate::directory::Directory;
use crate::timeouts;
use aurora_base::clock::Instant;
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::time::Duration;

/// A node to maintain: a member of the directory, with a sequence number from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The directory, which is created if it is missing.
    pub directory: String,
    /// The name, without the sequence number.
    pub name: String,
    pub data: Vec<u8>,
    /// Whether older nodes of this name are removed, as leftovers of previous owners. This happens only once: a
    /// node that returns has a live owner, and the two would otherwise remove each other's nodes in a loop.
    pub replaces_older: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegistrationEvent {
    /// The session was closed, which removed the node.
    Left,
    /// The node exists at this path.
    Registered(String),
    /// The node does not exist, or its state is unknown, for this reason. Registration is retried.
    Error(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// Closes a session that may own an untracked node.
    Abandon,
    /// Creates the node.
    Enter,
    /// The node exists. The flag records whether it has been checked since the last reconnect or change.
    Here(String, bool),
    /// Closes the session permanently.
    Leave,
    Left,
    /// The node exists. Lists older nodes, or removes the listed ones.
    Clear(String, Option<Vec<String>>),
    /// Creates the ancestor directory at this depth.
    Parent(usize),
    /// Waits until this time after a rejection.
    Rejected(Instant),
}

/// A maintained node. See the module documentation.
#[derive(Debug)]
pub struct Registration {
    connection: Connection,
    node: Node,
    acl: Vec<Acl>,
    step: Step,
}

impl Registration {
    /// Creates a registration, which starts when it is first polled.
    pub fn new(ensemble: Ensemble, access: &Access, timeout: Duration, node: Node) -> Self {
        Self {
            connection: Connection::new(ensemble, access, timeout),
            node,
            acl: access.acl.clone(),
            step: Step::Enter,
        }
    }

    /// Returns the servers whose names need to be resolved now, if any.
    pub fn unresolved_names(&self) -> Option<&[(String, u16)]> {
        let wants = self.connection.wants_addresses();
        wants.then(|| self.connection.ensemble.servers())
    }

    /// Sets the resolved addresses, which are empty if resolution failed.
    pub fn set_addresses(&mut self, now: Instant, addresses: Vec<SocketAddr>) {
        self.connection.set_addresses(now, addresses);
    }

    /// Returns the socket to wait on, and whether to wait for writability.
    pub fn fd(&mut self) -> Option<(BorrowedFd<'_>, bool)> {
        self.connection.fd()
    }

    /// Returns the time of the next timer.
    pub fn deadline(&self) -> Instant {
        match self.step {
            // Without a connection, a retry that is due would make the caller poll in a loop.
            Step::Rejected(until) if self.connection.is_free() => {
                until.min(self.connection.deadline())
            }
            Step::Left => Instant::NEVER,
            _ => self.connection.deadline(),
        }
    }

    /// Whether the session has been closed permanently.
    pub fn has_left(&self) -> bool {
        self.step == Step::Left
    }

    /// Closes the session, which removes the node. Keep polling until [`Self::has_left`] is true.
    pub fn leave(&mut self) {
        self.step = if self.connection.session.is_known() {
            Step::Leave
        } else {
            Step::Left
        };
    }

    /// Makes as much progress as possible without blocking.
    pub fn poll(&mut self, now: Instant) -> Option<RegistrationEvent> {
        while self.step != Step::Left {
            let notice = match self.connection.poll(now) {
                Some(event) => self.handle_event(now, event),
                None if self.connection.is_free() && self.send_next(now) => None,
                None => return None,
            };
            if notice.is_some() {
                return notice;
            }
        }
        None
    }

    /// Sends the next request. Returns false if there is none.
    fn send_next(&mut self, now: Instant) -> bool {
        let ensemble = &self.connection.ensemble;
        let create = |path: &str, data: &[u8], is_member| Request::Create {
            path: ensemble.path(path),
            data: data.to_vec(),
            acl: self.acl.clone(),
            is_member,
        };
        if matches!(self.step, Step::Rejected(until) if until <= now) {
            self.step = Step::Enter;
        }
        let request = match &self.step {
            Step::Abandon | Step::Leave => Request::Close,
            Step::Enter => {
                let directory = self.node.directory.trim_end_matches('/');
                let path = format!("{directory}/{}", self.node.name);
                create(&path, &self.node.data, true)
            }
            Step::Clear(_, None) => Request::Children {
                path: ensemble.path(&self.node.directory),
                watch: false,
            },
            Step::Clear(own, Some(others)) => match others.last() {
                Some(path) => Request::Remove { path: path.clone() },
                None => {
                    self.step = Step::Here(own.clone(), false);
                    self.node.replaces_older = false;
                    return self.send_next(now);
                }
            },
            Step::Here(path, false) => Request::Watch { path: path.clone() },
            Step::Parent(part) => match parent(&ensemble.path(&self.node.directory), *part) {
                Some(path) => Request::Create {
                    path: path.to_owned(),
                    data: Vec::new(),
                    acl: self.acl.clone(),
                    is_member: false,
                },
                None => {
                    self.step = Step::Enter;
                    return self.send_next(now);
                }
            },
            Step::Here(_, true) | Step::Left | Step::Rejected(_) => return false,
        };
        self.connection.session.submit(now, request);
        true
    }

    fn handle_event(&mut self, now: Instant, event: ConnectionEvent) -> Option<RegistrationEvent> {
        match event {
            ConnectionEvent::Event(Event::Response(response)) => {
                self.handle_response(now, response)
            }
            ConnectionEvent::Event(Event::Changed | Event::Resumed) => {
                // Watches do not survive a connection.
                if let Step::Here(path, _) | Step::Clear(path, _) = &self.step {
                    self.step = self.here(path.clone());
                }
                None
            }
            ConnectionEvent::Event(Event::Started) => {
                self.restart();
                None
            }
            ConnectionEvent::Lost(reason) => {
                if self.step == Step::Enter {
                    self.step = Step::Abandon;
                }
                Some(RegistrationEvent::Error(reason))
            }
            ConnectionEvent::TimedOut => {
                let reason = "no server was reachable within the session timeout".to_owned();
                Some(RegistrationEvent::Error(reason))
            }
            ConnectionEvent::Expired => {
                self.restart();
                Some(RegistrationEvent::Error(
                    "the session has expired".to_owned(),
                ))
            }
        }
    }

    /// Returns the step that follows the node's creation or a possible change.
    fn here(&self, path: String) -> Step {
        if self.node.replaces_older {
            Step::Clear(path, None)
        } else {
            Step::Here(path, false)
        }
    }

    /// Starts over, because a new session has no node.
    fn restart(&mut self) {
        self.step = match self.step {
            Step::Leave => Step::Left,
            _ => Step::Enter,
        };
    }

    /// Whether `part` is the last component of the directory.
    fn is_last(&self, part: usize) -> bool {
        parent(
            &self.connection.ensemble.path(&self.node.directory),
            part + 1,
        )
        .is_none()
    }

    fn handle_response(&mut self, now: Instant, response: Response) -> Option<RegistrationEvent> {
        match (&self.step, response) {
            (Step::Abandon, _) => {
                self.connection.session.forget();
                self.connection.hang_up(now);
                self.step = Step::Enter;
            }
            (Step::Leave, Response::Closed) => {
                self.step = Step::Left;
                return Some(RegistrationEvent::Left);
            }
            // A response to an earlier request.
            (Step::Leave, _) => {}
            (Step::Enter, Response::Created(path)) => {
                self.step = self.here(path.clone());
                return Some(RegistrationEvent::Registered(path));
            }
            (Step::Enter, Response::Failed(NO_NODE)) => self.step = Step::Parent(1),
            (Step::Clear(own, None), Response::Children(names)) => {
                let directory = self.connection.ensemble.path(&self.node.directory);
                let others = names.iter().filter(|it| it.starts_with(&self.node.name));
                let others = others.map(|name| format!("{directory}/{name}"));
                let others = others.filter(|path| path < own).collect();
                self.step = Step::Clear(own.clone(), Some(others));
            }
            // The node was removed, or removing it is not permitted.
            (Step::Clear(own, Some(others)), _) => {
                let rest = others.split_last().map(|(_, rest)| rest.to_vec());
                self.step = Step::Clear(own.clone(), rest);
            }
            (Step::Here(path, _), Response::Exists) => self.step = Step::Here(path.clone(), true),
            (Step::Here(..), Response::Failed(NO_NODE)) => {
                self.step = Step::Enter;
                let reason = "the node was removed externally".to_owned();
                return Some(RegistrationEvent::Error(reason));
            }
            (Step::Parent(part), Response::Created(_) | Response::Failed(NODE_EXISTS)) => {
                self.step = Step::Parent(part + 1);
            }
            // The directory may exist anyway. If not, creating the next component fails.
            (Step::Parent(part), Response::Failed(NO_AUTH)) if !self.is_last(*part) => {
                self.step = Step::Parent(part + 1);
            }
            (_, response) => {
                self.step = Step::Rejected(now + timeouts::REGISTRATION_RETRY_DELAY);
                return Some(RegistrationEvent::Error(response.explain()));
            }
        }
        None
    }
}

/// Returns the first `count` components of a path, or `None` if it has fewer.
fn parent(path: &str, count: usize) -> Option<&str> {
    let ends = path.match_indices('/').map(|(at, _)| at).skip(1);
    let ends = ends.chain([path.len()]);
    let mut ends = ends.skip(count - 1);
    let end = ends.next()?;
    Some(&path[..end]).filter(|part| part.len() > 1)
}

impl Directory {
    /// Returns a registration of `node` with the same servers, credentials and session timeout.
    pub fn registration(&self, node: Node) -> Registration {
        let ensemble = self.ensemble.clone();
        Registration::new(ensemble, &self.access, self.session_timeout, node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_is_not_due_without_a_connection() {
        let node = Node {
            directory: "/a".to_owned(),
            name: "member_".to_owned(),
            data: Vec::new(),
            replaces_older: false,
        };
        let ensemble = Ensemble::parse("zookeeper.invalid:2181").unwrap();
        let timeout = Duration::from_secs(4);
        let mut registration = Registration::new(ensemble, &Access::default(), timeout, node);
        let now = Instant::ZERO + timeout;
        registration.poll(now);
        registration.step = Step::Rejected(now);
        assert!(registration.deadline() > now);
    }
}
