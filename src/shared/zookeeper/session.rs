//! A session, with one request in flight at a time and pings when idle. It outlives connections, and the server keeps
//! its ephemeral nodes until it ends.

use super::access::{Access, Acl, AuthInfo};
use super::wire::{Reader, Writer, next_message};
use aurora_base::clock::Instant;
use std::time::Duration;

/// Maximum size of a server message. The server limits a node to 1 MiB, and a directory may have many nodes.
const MESSAGE_MAX: usize = 64 << 20;

/// A request to the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Lists a directory. With `watch`, the next change is reported.
    Children { path: String, watch: bool },
    /// Closes the session, which removes its ephemeral nodes.
    Close,
    /// Creates a node. A member node is ephemeral and sequential.
    Create {
        path: String,
        data: Vec<u8>,
        acl: Vec<Acl>,
        is_member: bool,
    },
    /// Reads a node's data.
    Read { path: String },
    /// Removes a node.
    Remove { path: String },
    /// Checks whether a node exists, and sets a one-time watch on it.
    Watch { path: String },
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Response {
    Children(Vec<String>),
    /// The session was closed.
    Closed,
    /// The path, including the sequence number.
    Created(String),
    /// The server's error code.
    Failed(i32),
    Read(Vec<u8>),
    Exists,
}

impl Response {
    /// Describes a response that the caller did not expect.
    pub(super) fn explain(&self) -> String {
        match self {
            Self::Failed(NO_AUTH) => "permission denied: check the ACLs on the servers".to_owned(),
            Self::Failed(INVALID_ACL) => "the servers rejected the ACL".to_owned(),
            Self::Failed(number) => format!("the servers rejected the request with error {number}"),
            _ => "unexpected response from the servers".to_owned(),
        }
    }
}

/// The error codes that this client handles.
pub(super) const NO_NODE: i32 = -101;
pub(super) const NO_AUTH: i32 = -102;
pub(super) const NODE_EXISTS: i32 = -110;
const EXPIRED: i32 = -112;
const INVALID_ACL: i32 = -114;
const AUTH_FAILED: i32 = -115;

/// A message from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Response(Response),
    /// A watched node has changed.
    Changed,
    /// The session was resumed.
    Resumed,
    /// A new session has started.
    Started,
}

/// The reason why a connection is no longer usable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionError {
    /// The session has expired, and its nodes were removed.
    Expired,
    /// The server rejected the credentials.
    AuthFailed,
    Malformed,
    /// The server stopped responding.
    TimedOut,
}

/// The reserved request IDs.
const EVENT: i32 = -1;
const PING: i32 = -2;
const AUTH: i32 = -4;

#[derive(Debug)]
pub(super) struct Session {
    timeout: Duration,
    credentials: Vec<AuthInfo>,
    id: i64,
    password: Vec<u8>,
    last_change: i64,
    /// Whether the server's handshake response is still pending.
    is_greeting: bool,
    input: Vec<u8>,
    output: Vec<u8>,
    number: i32,
    in_flight: Option<Request>,
    last_received: Instant,
    sent: Instant,
    /// One session timeout after the last message from a server.
    expiry: Instant,
}

impl Session {
    pub(super) fn new(timeout: Duration, access: &Access) -> Self {
        Self {
            timeout,
            credentials: access.credentials.clone(),
            id: 0,
            password: vec![0; 16],
            last_change: 0,
            is_greeting: true,
            input: Vec::new(),
            output: Vec::new(),
            number: 0,
            in_flight: None,
            last_received: Instant::ZERO,
            sent: Instant::ZERO,
            expiry: Instant::NEVER,
        }
    }

    /// Starts the handshake on a new connection, resuming the session if there is one. A request that was pending on
    /// the previous connection has an unknown outcome.
    pub(super) fn greet(&mut self, now: Instant) {
        (self.is_greeting, self.last_received, self.sent) = (true, now, now);
        self.input.clear();
        self.in_flight = None;
        let timeout = i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX);
        let greeting = Writer::new().int(0).long(self.last_change).int(timeout);
        let greeting = greeting.long(self.id).bytes(&self.password).bool(false);
        self.output = greeting.finish();
    }

    /// Discards the session, so that the next handshake starts a new one.
    pub(super) fn forget(&mut self) {
        (self.id, self.last_change) = (0, 0);
        self.password = vec![0; 16];
        self.expiry = Instant::NEVER;
    }

    /// Returns the time at which a disconnected session expires on the client side.
    pub(super) fn expiry(&self) -> Instant {
        self.expiry
    }

    /// Expires the session on the client side.
    ///
    /// Servers drop clients that have seen a later transaction than they have, so a rebuilt ensemble would never
    /// report the expiry itself. The ID is kept: an ensemble that was merely down still has the session and its
    /// node, and a new session would duplicate that node.
    pub(super) fn expire(&mut self) {
        (self.last_change, self.expiry) = (0, Instant::NEVER);
    }

    pub(super) fn is_established(&self) -> bool {
        !self.is_greeting
    }

    /// Whether a server has assigned a session ID.
    pub(super) fn is_known(&self) -> bool {
        self.id != 0
    }

    /// Whether a request is in flight.
    pub(super) fn is_busy(&self) -> bool {
        self.is_greeting || self.in_flight.is_some()
    }

    /// Sends a request. No other request may be in flight.
    pub(super) fn submit(&mut self, now: Instant, request: Request) {
        self.number = self.number.wrapping_add(1) & i32::MAX;
        let message = encode(self.number, &request);
        self.send(now, message);
        self.in_flight = Some(request);
    }

    fn send(&mut self, now: Instant, message: Vec<u8>) {
        self.output.extend(message);
        self.sent = now;
    }

    /// Returns the pending output.
    pub(super) fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Buffers received bytes.
    pub(super) fn take(&mut self, now: Instant, bytes: &[u8]) {
        self.last_received = now;
        self.input.extend_from_slice(bytes);
    }

    /// Returns the next event from the server.
    pub(super) fn poll(&mut self, now: Instant) -> Result<Option<Event>, SessionError> {
        loop {
            let message = next_message(&mut self.input, MESSAGE_MAX);
            let Some(message) = message.map_err(|()| SessionError::Malformed)? else {
                return Ok(None);
            };
            let mut reader = Reader(&message);
            if self.is_greeting {
                return self.greeted(now, &mut reader).map(Some);
            }
            self.expiry = now + self.timeout;
            if let Some(event) = self.handle_message(&mut reader)? {
                return Ok(Some(event));
            }
        }
    }

    fn greeted(&mut self, now: Instant, reader: &mut Reader<'_>) -> Result<Event, SessionError> {
        let mut read = || {
            reader.int()?;
            Some((reader.int()?, reader.long()?, reader.bytes()?))
        };
        let (timeout, id, password) = read().ok_or(SessionError::Malformed)?;
        let Some(timeout) = u64::try_from(timeout).ok().filter(|timeout| *timeout > 0) else {
            self.forget();
            return Err(SessionError::Expired);
        };
        // The server may grant a different timeout.
        self.timeout = Duration::from_millis(timeout);
        (self.is_greeting, self.expiry) = (false, now + self.timeout);
        let is_known = self.id == id;
        (self.id, self.password) = (id, password.to_vec());
        for login in self.credentials.clone() {
            let message = Writer::new().int(AUTH).int(100).int(0);
            let message = message.text(&login.scheme).text(&login.credential);
            self.send(now, message.finish());
        }
        Ok(if is_known {
            Event::Resumed
        } else {
            Event::Started
        })
    }

    fn handle_message(&mut self, reader: &mut Reader<'_>) -> Result<Option<Event>, SessionError> {
        let mut head = || Some((reader.int()?, reader.long()?, reader.int()?));
        let (number, change, error) = head().ok_or(SessionError::Malformed)?;
        if change > 0 {
            self.last_change = change;
        }
        match number {
            EVENT => {
                let mut read = || Some((reader.int()?, reader.int()?));
                let (kind, _) = read().ok_or(SessionError::Malformed)?;
                // Changes to the session's own state have no event type.
                return Ok((kind > 0).then_some(Event::Changed));
            }
            AUTH if error != 0 => return Err(SessionError::AuthFailed),
            AUTH | PING => return Ok(None),
            _ => {}
        }
        match error {
            EXPIRED => {
                self.forget();
                return Err(SessionError::Expired);
            }
            AUTH_FAILED => return Err(SessionError::AuthFailed),
            _ => {}
        }
        if number != self.number {
            return Err(SessionError::Malformed);
        }
        let in_flight = self.in_flight.take().ok_or(SessionError::Malformed)?;
        if error != 0 {
            return Ok(Some(Event::Response(Response::Failed(error))));
        }
        let response = match in_flight {
            Request::Children { .. } => reader.texts().map(Response::Children),
            Request::Create { .. } => reader.text().map(Response::Created),
            Request::Read { .. } => reader.bytes().map(|it| Response::Read(it.to_vec())),
            Request::Close => Some(Response::Closed),
            Request::Remove { .. } | Request::Watch { .. } => Some(Response::Exists),
        };
        let response = response.ok_or(SessionError::Malformed)?;
        Ok(Some(Event::Response(response)))
    }

    /// Returns the time at which [`Session::keep_alive`] must next be called.
    pub(super) fn deadline(&self) -> Instant {
        let silent = self.last_received + self.timeout * 2 / 3;
        if self.is_greeting {
            silent
        } else {
            silent.min(self.sent + self.timeout / 3)
        }
    }

    /// Sends a ping if one is due, and detects an unresponsive server.
    pub(super) fn keep_alive(&mut self, now: Instant) -> Result<(), SessionError> {
        if now >= self.last_received + self.timeout * 2 / 3 {
            return Err(SessionError::TimedOut);
        }
        if !self.is_greeting && now >= self.sent + self.timeout / 3 {
            self.send(now, Writer::new().int(PING).int(11).finish());
        }
        Ok(())
    }
}

/// The flags of an ephemeral sequential node.
const MEMBER: i32 = 3;

fn encode(number: i32, request: &Request) -> Vec<u8> {
    let head = |kind| Writer::new().int(number).int(kind);
    let message = match request {
        Request::Children { path, watch } => head(8).text(path).bool(*watch),
        Request::Close => head(-11),
        Request::Create {
            path,
            data,
            acl,
            is_member,
        } => {
            let count = i32::try_from(acl.len()).unwrap_or(i32::MAX);
            let message = head(1).text(path).bytes(data).int(count);
            let message = acl.iter().fold(message, |message, right| {
                let message = message.int(right.permissions);
                message.text(&right.scheme).text(&right.id)
            });
            message.int(if *is_member { MEMBER } else { 0 })
        }
        Request::Read { path } => head(4).text(path).bool(false),
        Request::Remove { path } => head(2).text(path).int(-1),
        Request::Watch { path } => head(3).text(path).bool(true),
    };
    message.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;

    fn greeted(id: i64) -> Session {
        let mut session = Session::new(Duration::from_secs(9), &Access::default());
        session.greet(Instant::ZERO);
        let greeting = Writer::new().int(0).int(6_000).long(id).bytes(&[7; 16]);
        session.take(Instant::ZERO, &greeting.bool(false).finish());
        session
    }

    #[test]
    fn pings_and_timeout_follow_negotiated_session_timeout() {
        let mut session = greeted(5);
        assert_eq!(session.poll(Instant::ZERO), Ok(Some(Event::Started)));
        session.output().clear();
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        assert_eq!(session.deadline(), at(2));
        session.keep_alive(at(1)).unwrap();
        assert!(session.output().is_empty());
        session.keep_alive(at(2)).unwrap();
        assert!(!session.output().is_empty());
        assert_eq!(session.keep_alive(at(4)), Err(SessionError::TimedOut));
        session.greet(at(4));
        let again = Writer::new().int(0).int(6_000).long(5).bytes(&[7; 16]);
        session.take(at(4), &again.finish());
        assert_eq!(session.poll(at(4)), Ok(Some(Event::Resumed)));
        session.greet(at(5));
        let over = Writer::new().int(0).int(0).long(0).bytes(&[0; 16]);
        session.take(at(5), &over.finish());
        assert_eq!(session.poll(at(5)), Err(SessionError::Expired));
        assert!(!session.is_known());
    }

    #[test]
    fn client_side_expiry_resets_last_transaction() {
        let mut session = greeted(5);
        session.poll(Instant::ZERO).unwrap();
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        session.take(at(2), &Writer::new().int(PING).long(77).int(0).finish());
        session.poll(at(2)).unwrap();
        let transaction = |session: &mut Session| {
            session.greet(at(7));
            Reader(&session.output()[8..]).long().unwrap()
        };
        assert_eq!(transaction(&mut session), 77);
        assert_eq!(
            session.expiry(),
            at(8),
            "reconnecting must not postpone the expiry"
        );
        session.expire();
        assert_eq!(transaction(&mut session), 0);
        assert_eq!(session.expiry(), Instant::NEVER);
    }

    #[test]
    fn malformed_responses_never_panic_or_overallocate() {
        let mut rng = Rng::from_seed(1);
        for round in 0..20_000 {
            let mut session = greeted(5);
            session.poll(Instant::ZERO).unwrap();
            let path = "/a".to_owned();
            session.submit(Instant::ZERO, Request::Children { path, watch: false });
            let mut message = Writer::new().int(1).long(1).int(0).int(i32::MAX).finish();
            for _ in 0..rng.index(4) * usize::from(round > 0) {
                let at = rng.index(message.len());
                message[at] = u8::try_from(rng.index(256)).unwrap();
            }
            session.take(Instant::ZERO, &message);
            let output = session.poll(Instant::ZERO);
            assert!(
                round > 0 || output == Err(SessionError::Malformed),
                "{output:?}"
            );
        }
    }
}
