//! Reads the nodes of a directory, such as the members of a server set.

use super::access::Access;
use super::connection::{Connection, ConnectionEvent};
use super::ensemble::Ensemble;
use super::session::{Event, NO_NODE, Request, Response};
use super::thread::{look_up, wait};
use aurora_base::clock::{self, Instant};
use std::time::Duration;
use thiserror::Error;

/// Why a directory was not read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// It is not there.
    #[error("ZooKeeper at {0} has no node {1}")]
    Missing(Ensemble, String),
    /// No server has answered in time, or they refuse.
    #[error("ZooKeeper at {0} cannot be read: {1}")]
    Unreachable(Ensemble, String),
}

/// Reads the nodes of `directory` whose names begin with `prefix`, in the order of their names. Waits for the servers
/// at most for `limit`.
///
/// # Errors
///
/// See [`ReadError`].
pub fn read_children(
    ensemble: &Ensemble,
    directory: &str,
    prefix: &str,
    limit: Duration,
) -> Result<Vec<Vec<u8>>, ReadError> {
    let mut reading = DirectoryReader {
        line: Connection::new(ensemble.clone(), &Access::default(), limit),
        until: clock::now() + limit,
        trouble: "no server has answered in time".to_owned(),
    };
    let failed = |why| ReadError::Unreachable(ensemble.clone(), why);
    let directory = ensemble.path(directory);
    let children = Request::Children {
        path: directory.clone(),
    };
    let mut names = match reading.ask(&children).map_err(failed)? {
        Response::Children(names) => names,
        Response::Failed(NO_NODE) => return Err(ReadError::Missing(ensemble.clone(), directory)),
        answer => return Err(failed(format!("{answer:?}"))),
    };
    names.retain(|name| name.starts_with(prefix));
    names.sort();
    let mut found = Vec::new();
    for name in names {
        let path = format!("{}/{name}", directory.trim_end_matches('/'));
        // One that has gone in the meantime is no member any more.
        if let Response::Read(data) = reading.ask(&Request::Read { path }).map_err(failed)? {
            found.push(data);
        }
    }
    // The session would otherwise last for a while.
    drop(reading.ask(&Request::Close));
    Ok(found)
}

struct DirectoryReader {
    line: Connection,
    until: Instant,
    /// What was wrong last.
    trouble: String,
}

impl DirectoryReader {
    /// Asks, on as many connections as it takes.
    fn ask(&mut self, request: &Request) -> Result<Response, String> {
        let mut is_asked = false;
        while clock::now() < self.until {
            let now = clock::now();
            match self.line.poll(now) {
                Some(ConnectionEvent::Event(Event::Answer(answer))) => return Ok(answer),
                Some(ConnectionEvent::Event(_)) => {}
                Some(ConnectionEvent::Lost(why)) => (self.trouble, is_asked) = (why, false),
                Some(ConnectionEvent::Expired) => is_asked = false,
                None if self.line.is_free() && !is_asked => {
                    self.line.session.ask(now, request.clone());
                    is_asked = true;
                }
                None if self.line.wants_addresses() => {
                    let addresses = look_up(self.line.ensemble.servers());
                    if addresses.is_empty() {
                        self.trouble = "its name is not known".to_owned();
                    }
                    self.line.set_addresses(clock::now(), addresses);
                }
                None => {
                    let deadline = self.line.deadline().min(self.until);
                    let wants_write = self.line.wants_write();
                    let fd = self.line.fd().map(|fd| (fd, wants_write));
                    wait(fd.as_slice(), deadline);
                }
            }
        }
        Err(self.trouble.clone())
    }
}
