//! The executor's end of the control socket.

use super::control::{COMMAND_BYTES_MAX, Command, NUDGE};
use super::secrets::SecretServer;
use aurora_base::missing::MissingOk;
use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// An agent uses one connection, but a new agent may connect before the old connection is closed.
const CONNECTIONS_MAX: usize = 4;

#[derive(Debug)]
struct Connection {
    stream: UnixStream,
    received: Vec<u8>,
}

/// The socket and its connections.
#[derive(Debug)]
pub(super) struct Listener {
    socket: UnixListener,
    connections: Vec<Connection>,
    /// Set only for a task with secrets.
    pub(super) secrets: Option<SecretServer>,
}

impl Listener {
    /// Binds the socket, replacing a stale one.
    ///
    /// The path is relative to the task directory, to stay within the length limit of socket addresses.
    pub(super) fn bind(path: &Path) -> io::Result<Self> {
        Ok(Self {
            socket: bind(path)?,
            connections: Vec::new(),
            secrets: None,
        })
    }

    pub(super) fn fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let connections = self.connections.iter().map(|it| it.stream.as_fd());
        let secrets = self.secrets.iter().map(SecretServer::fd);
        std::iter::once(self.socket.as_fd())
            .chain(connections)
            .chain(secrets)
    }

    /// Returns the commands received so far. No input from a connection can block the event loop.
    pub(super) fn poll(&mut self) -> Vec<Command> {
        self.secrets.iter().for_each(SecretServer::poll);
        while let Ok((mut stream, _)) = self.socket.accept() {
            // The first nudge covers all changes before the connection was accepted.
            let is_usable = stream.set_nonblocking(true).and(stream.write_all(&[NUDGE]));
            if is_usable.is_ok() {
                if self.connections.len() >= CONNECTIONS_MAX {
                    self.connections.remove(0);
                }
                self.connections.push(Connection {
                    stream,
                    received: Vec::new(),
                });
            }
        }
        let mut commands = Vec::new();
        self.connections
            .retain_mut(|connection| connection.poll(&mut commands));
        commands
    }

    pub(super) fn has_connection(&self) -> bool {
        !self.connections.is_empty()
    }

    /// Notifies all connections that the checkpoint has changed.
    pub(super) fn nudge(&mut self) {
        self.connections.retain_mut(|connection| {
            match connection.stream.write_all(&[NUDGE]) {
                Ok(()) => true,
                // The buffer is full of unread nudges, so another is redundant.
                Err(error) => error.kind() == ErrorKind::WouldBlock,
            }
        });
    }
}

impl Connection {
    /// Returns whether the connection is still usable.
    fn poll(&mut self, commands: &mut Vec<Command>) -> bool {
        let mut buffer = [0; 1024];
        loop {
            match self.stream.read(&mut buffer) {
                Ok(0) => return false,
                Ok(read) => self.received.extend_from_slice(&buffer[..read]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return true,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
            let mut at = 0;
            loop {
                match Command::decode(&self.received, at) {
                    Ok(Some((command, next))) => {
                        commands.push(command);
                        at = next;
                    }
                    Ok(None) => break,
                    Err(_) => return false,
                }
            }
            self.received.drain(..at);
            if self.received.len() > 2 * COMMAND_BYTES_MAX {
                return false;
            }
        }
    }
}

/// Binds a nonblocking socket in the task directory. If that is read-only, the agent has put a symlink there.
pub(super) fn bind(path: &Path) -> io::Result<UnixListener> {
    let path = fs::read_link(path).unwrap_or_else(|_| path.to_owned());
    fs::remove_file(&path).missing_ok()?;
    let socket = UnixListener::bind(path)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}
