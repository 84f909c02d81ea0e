//! The remote end of a connection.

use std::fmt;
use std::net::SocketAddr;

/// The information available about a peer before it has sent any data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The peer's address; `None` on a Unix socket.
    pub address: Option<SocketAddr>,
    /// The user who opened the connection, as reported by the kernel; `None` on TCP.
    pub uid: Option<u32>,
    /// Whether the connection is encrypted.
    pub tls: bool,
}

impl From<SocketAddr> for Peer {
    fn from(address: SocketAddr) -> Self {
        Self {
            address: Some(address),
            ..Self::default()
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.address, self.uid) {
            // A reverse proxy does not report its client's port.
            (Some(address), _) if address.port() == 0 => address.ip().fmt(f),
            (Some(address), _) => address.fmt(f),
            (None, Some(uid)) => write!(f, "local user {uid}"),
            (None, None) => f.write_str("unknown"),
        }
    }
}
