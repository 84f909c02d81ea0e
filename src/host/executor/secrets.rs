//! Passes the values of a task's secrets between processes without storing them.
//!
//! The holder listens on a socket in the task's directory, writes all values to each peer of its own user, and closes
//! the connection. The agent does so until the executor has started. The executor does so for `task exec` and
//! for a restarted agent.

use super::listener;
use crate::timeouts;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_model::{LaunchOrder, SecretValue};
use aurora_protocol::order::Order;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Uid;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// The values of a task's secrets, by environment variable or by reference, which no variable name can equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets(pub BTreeMap<String, SecretValue>);

/// The text between the braces of a reference to a named secret.
pub(super) fn reference(name: &str) -> String {
    format!("secret[{name}]")
}

impl Secrets {
    /// Removes the values from an order, which can then be stored.
    pub fn take(order: &mut LaunchOrder) -> Self {
        let mut values = std::mem::take(&mut order.secret_values);
        let named = std::mem::take(&mut order.named_secret_values).into_iter();
        values.extend(named.map(|(name, value)| (reference(&name), value)));
        Self(values)
    }

    /// Returns the first secret variable or reference of the order that has no value.
    pub fn missing(&self, order: &Order) -> Option<String> {
        let named = order.runtime.named_secrets.iter();
        let variables = order.runtime.secrets.keys().cloned();
        let mut keys = variables.chain(named.map(|it| reference(&it.name)));
        keys.find(|key| !self.0.contains_key(key))
    }

    pub fn named(&self, name: &str) -> Option<&SecretValue> {
        self.0.get(&reference(name))
    }

    /// Encodes the values for a peer.
    pub fn encode(&self) -> Vec<u8> {
        Encoder::message(Vec::new()).finish(&self.0)
    }

    /// Reads the values that the order needs from a socket, and turns off core dumps for this process and its children.
    pub(super) fn receive(order: &Order, socket: &Path) -> io::Result<Self> {
        if !order.runtime.has_secrets() {
            return Ok(Self::default());
        }
        let (_, hard) = getrlimit(Resource::RLIMIT_CORE)?;
        setrlimit(Resource::RLIMIT_CORE, 0, hard)?;
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(timeouts::SECRETS_READ))?;
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes)?;
        Self::decode(order, &bytes)
    }

    /// Decodes the message of a peer.
    ///
    /// # Errors
    ///
    /// It lacks a value that the order needs.
    pub fn decode(order: &Order, bytes: &[u8]) -> io::Result<Self> {
        let secrets = Decoder::message(bytes).finish().ok().map(Self);
        let complete = secrets.filter(|it| it.missing(order).is_none());
        complete.ok_or_else(|| io::Error::other("the message is incomplete"))
    }

    /// Returns the secret variables that the order declares.
    pub(super) fn variables(&self, order: &Order) -> impl Iterator<Item = (String, String)> {
        let names = order.runtime.secrets.keys();
        names.filter_map(|name| Some((name.clone(), self.text(name)?)))
    }

    /// Returns the value of a reference to a named secret.
    pub(super) fn resolve(&self, reference: &str) -> Option<String> {
        self.text(reference).filter(|_| reference.ends_with(']'))
    }

    fn text(&self, key: &str) -> Option<String> {
        // The scheduler accepts only UTF-8.
        Some(String::from_utf8_lossy(&self.0.get(key)?.0).into_owned())
    }
}

/// Whether the peer runs as the same user as this process.
pub fn is_own_user(stream: &impl AsFd) -> bool {
    getsockopt(stream, PeerCredentials).is_ok_and(|peer| peer.uid() == Uid::effective().as_raw())
}

/// The executor's socket for `task exec`.
#[derive(Debug)]
pub(super) struct SecretServer {
    socket: UnixListener,
    secrets: Secrets,
}

impl SecretServer {
    pub(super) fn bind(path: &Path, secrets: Secrets) -> io::Result<Self> {
        let socket = listener::bind(path)?;
        Ok(Self { socket, secrets })
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Serves pending connections. Errors are ignored here; the peer reports them.
    pub(super) fn poll(&self) {
        while let Ok((mut stream, _)) = self.socket.accept() {
            if is_own_user(&stream)
                && stream
                    .set_write_timeout(Some(timeouts::SECRETS_WRITE))
                    .is_ok()
            {
                stream.write_all(&self.secrets.encode()).unwrap_or_default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::SecretRef;
    use aurora_testkit::temp_dir;

    fn transfer(sent: &Secrets, needed: &str) -> io::Result<Secrets> {
        let temp = temp_dir("secrets");
        let path = temp.path().join("socket");
        let server = SecretServer::bind(&path, sent.clone()).unwrap();
        let mut order = Order::default();
        let (name, version) = ("db".to_owned(), 1);
        let secrets = &mut order.runtime.secrets;
        secrets.insert(needed.to_owned(), SecretRef { name, version });
        let receiver = std::thread::spawn(move || Secrets::receive(&order, &path));
        while !receiver.is_finished() {
            server.poll();
            std::thread::yield_now();
        }
        receiver.join().unwrap()
    }

    #[test]
    fn values_arrive_complete_or_not_at_all() {
        let value = SecretValue(b"two\nlines".to_vec());
        let sent = Secrets([("A".to_owned(), value)].into());
        assert_eq!(transfer(&sent, "A").unwrap(), sent);
        assert!(transfer(&sent, "B").is_err());
        assert_eq!(format!("{sent:?}"), r#"Secrets({"A": ***})"#);
    }
}
