//! Non-blocking TCP sockets for edge-triggered epoll.

use crate::source::{self, Origin};
use nix::sys::socket::{setsockopt, sockopt::IpBindAddressNoPort};
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

const FLAGS: SocketFlags = SocketFlags::CLOEXEC.union(SocketFlags::NONBLOCK);
const BACKLOG: i32 = 4_096;
/// Keepalive detects a dead peer after a minute.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_PROBES: u32 = 3;
/// Keepalive does not apply while data is unacknowledged, and the kernel retransmits for 15 minutes.
const ACK_TIMEOUT_MS: u32 = 10_000;

fn tcp_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, FLAGS, None)?;
    sockopt::set_tcp_nodelay(&socket, true)?;
    if !address.ip().is_loopback() {
        sockopt::set_socket_keepalive(&socket, true)?;
        sockopt::set_tcp_keepidle(&socket, KEEPALIVE_IDLE)?;
        sockopt::set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_keepcnt(&socket, KEEPALIVE_PROBES)?;
    }
    Ok(socket)
}

/// Creates a listener for a forwarder. Accepted sockets inherit its options.
///
/// `replaced` are the caller's listeners on the same port. A wildcard and a loopback address exclude each other, so
/// they share the port for the duration of this call; closing the old listener first would refuse clients.
///
/// # Errors
///
/// The address is in use, not permitted, or not configured.
pub fn listen(address: SocketAddr, replaced: &[&TcpListener]) -> io::Result<TcpListener> {
    let socket = tcp_socket(address)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, true)?;
    }
    let share = |is_shared: bool| {
        replaced.iter().try_for_each(|old| {
            sockopt::set_socket_reuseport(old, is_shared)?;
            sockopt::set_socket_reuseport(&socket, is_shared)
        })
    };
    let bound = share(true)
        .and_then(|()| rustix::net::bind(&socket, &address))
        .and_then(|()| rustix::net::listen(&socket, BACKLOG));
    share(false).and(bound)?;
    Ok(socket.into())
}

/// A stream with its last known readiness.
#[derive(Debug)]
pub(crate) struct Socket {
    stream: TcpStream,
    pub(crate) is_readable: bool,
    pub(crate) is_writable: bool,
    /// The peer's FIN has arrived, possibly after unread data.
    has_fin: bool,
    /// The connection failed. Data that arrived before may still be readable.
    pub(crate) is_broken: bool,
    /// All data has been read.
    pub(crate) is_eof: bool,
    is_shut_down: bool,
    has_ack_timeout: bool,
}

impl Socket {
    fn new(socket: OwnedFd, is_writable: bool) -> Self {
        Self {
            stream: socket.into(),
            is_readable: false,
            is_writable,
            has_fin: false,
            is_broken: false,
            is_eof: false,
            is_shut_down: false,
            has_ack_timeout: false,
        }
    }

    /// Accepts a client on a listener that is bound to `bound`.
    pub(crate) fn accept(listener: &TcpListener, bound: IpAddr) -> Result<(Self, Origin), Errno> {
        let (socket, peer) = rustix::net::acceptfrom_with(listener, FLAGS)?;
        let peer = SocketAddr::try_from(peer.ok_or(Errno::NOTCONN)?)?;
        let local = if bound.is_unspecified() {
            SocketAddr::try_from(rustix::net::getsockname(&socket)?)?.ip()
        } else {
            bound
        };
        Ok((Self::new(socket, true), Origin::of(peer.ip(), local)))
    }

    /// Starts a non-blocking connect. The socket becomes writable or broken when it completes.
    pub(crate) fn connect(address: SocketAddr, source: Option<IpAddr>) -> io::Result<Self> {
        let socket = tcp_socket(address)?;
        if let Some(source) = source {
            // A port that `bind` selects could not be shared between backends, or reused during TIME_WAIT.
            setsockopt(&socket, IpBindAddressNoPort, &true)?;
            rustix::net::bind(&socket, &SocketAddr::new(source, 0))?;
        }
        match rustix::net::connect(&socket, &address) {
            Ok(()) | Err(Errno::INPROGRESS) => Ok(Self::new(socket, false)),
            Err(error) => Err(error.into()),
        }
    }

    /// Fails if the kernel has selected a loopback source address, as a route may specify.
    pub(crate) fn reject_loopback_source(&self) -> io::Result<()> {
        if source::is_loopback(self.stream.local_addr()?.ip()) {
            let reason = "its route has a loopback source address, and the client is remote";
            return Err(io::Error::other(reason));
        }
        Ok(())
    }

    pub(crate) fn register(&self, epoll: impl AsFd, token: u64) -> io::Result<()> {
        let flags = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
        let data = EventData::new_u64(token);
        Ok(epoll::add(epoll, &self.stream, data, flags)?)
    }

    pub(crate) fn note_event(&mut self, flags: EventFlags) {
        self.has_fin |= flags.intersects(EventFlags::RDHUP | EventFlags::HUP);
        self.is_broken |= flags.contains(EventFlags::ERR);
        self.is_readable |= flags.contains(EventFlags::IN);
        self.is_writable |= flags.contains(EventFlags::OUT);
    }

    /// Returns the bytes that are available, if any.
    pub(crate) fn read<'a>(&mut self, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        let count = self.receive(|mut stream| stream.read(buffer))?;
        // A short read has emptied the socket, which saves the read that would block.
        self.is_readable = count == buffer.len() || self.has_fin;
        Some(&buffer[..count])
    }

    /// Whether bytes are available. They stay in the kernel.
    pub(crate) fn has_data(&mut self) -> bool {
        self.receive(|stream| stream.peek(&mut [0])).is_some()
    }

    fn receive(&mut self, call: impl FnOnce(&TcpStream) -> io::Result<usize>) -> Option<usize> {
        if !self.is_readable || self.is_eof {
            return None;
        }
        match call(&self.stream) {
            Ok(0) => self.is_eof = true,
            Ok(count) => return Some(count),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_readable = false,
            Err(_) => (self.is_eof, self.is_broken) = (true, true),
        }
        None
    }

    /// Writes `bytes` after `pending`, and buffers there whatever the socket does not accept.
    pub(crate) fn send(&mut self, bytes: &[u8], pending: &mut Vec<u8>) {
        let written = if pending.is_empty() {
            self.write(bytes)
        } else {
            0
        };
        pending.extend_from_slice(&bytes[written..]);
    }

    /// Writes as much of `pending` as possible. Returns whether it is now empty, in which case its buffer is freed.
    pub(crate) fn flush(&mut self, pending: &mut Vec<u8>) -> bool {
        if !pending.is_empty() {
            match self.write(pending) {
                written if written == pending.len() => *pending = Vec::new(),
                written => drop(pending.drain(..written)),
            }
        }
        pending.is_empty()
    }

    fn write(&mut self, bytes: &[u8]) -> usize {
        let mut written = 0;
        while written < bytes.len() && self.is_writable && !self.is_broken {
            match self.stream.write(&bytes[written..]) {
                Ok(count) => written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_writable = false,
                Err(_) => (self.is_broken, self.is_readable) = (true, true),
            }
        }
        written
    }

    /// Sets whether unacknowledged data breaks the connection. A full receive window would break it too, so this suits
    /// only small amounts of data.
    pub(crate) fn set_ack_timeout(&mut self, is_on: bool) {
        if std::mem::replace(&mut self.has_ack_timeout, is_on) != is_on {
            let timeout = if is_on { ACK_TIMEOUT_MS } else { 0 };
            sockopt::set_tcp_user_timeout(&self.stream, timeout).unwrap_or_default();
        }
    }

    /// Sends FIN, once.
    pub(crate) fn shut_down(&mut self) {
        if !std::mem::replace(&mut self.is_shut_down, true) {
            self.is_broken |= self.stream.shutdown(Shutdown::Write).is_err();
        }
    }

    /// Returns the error that broke the socket.
    pub(crate) fn error(&self) -> io::Error {
        let error = self.stream.take_error().ok().flatten();
        error.unwrap_or_else(|| io::ErrorKind::ConnectionReset.into())
    }

    /// The PROXY protocol header for this client. Version 1 is the one that every implementation reads.
    pub(crate) fn proxy_header(&self) -> String {
        let (Ok(from), Ok(to)) = (self.stream.peer_addr(), self.stream.local_addr()) else {
            return "PROXY UNKNOWN\r\n".to_owned();
        };
        let family = if from.is_ipv4() { "TCP4" } else { "TCP6" };
        let (from_ip, to_ip, from_port, to_port) = (from.ip(), to.ip(), from.port(), to.port());
        format!("PROXY {family} {from_ip} {to_ip} {from_port} {to_port}\r\n")
    }
}
