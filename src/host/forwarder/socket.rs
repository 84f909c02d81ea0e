//! Non-blocking TCP sockets for edge-triggered epoll.

use crate::http::MethodKind;
use crate::link::{Decoded, Link, SLACK_BYTES, Signal};
use crate::os::TcpInfo;
use crate::source::{self, Origin};
use crate::timeouts;
use crate::trust::Trust;
use aurora_base::clock::Instant;
use nix::sys::socket::{setsockopt, sockopt::IpBindAddressNoPort};
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, sockopt};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

const FLAGS: SocketFlags = SocketFlags::CLOEXEC.union(SocketFlags::NONBLOCK);
const BACKLOG: i32 = 4_096;
const KEEPALIVE_PROBES: u32 = 3;

pub(crate) fn tcp_socket(is_ipv6: bool) -> io::Result<OwnedFd> {
    let family = if is_ipv6 {
        AddressFamily::INET6
    } else {
        AddressFamily::INET
    };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, FLAGS, None)?;
    sockopt::set_tcp_nodelay(&socket, true)?;
    Ok(socket)
}

fn keep_alive(socket: &OwnedFd, address: SocketAddr) -> io::Result<()> {
    if !address.ip().is_loopback() {
        sockopt::set_socket_keepalive(socket, true)?;
        sockopt::set_tcp_keepidle(socket, timeouts::KEEPALIVE_IDLE)?;
        sockopt::set_tcp_keepintvl(socket, timeouts::KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_keepcnt(socket, KEEPALIVE_PROBES)?;
    }
    Ok(())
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
    bind(address, replaced, |it| rustix::net::listen(it, BACKLOG))
}

/// Like [`listen`], but creates a placeholder: clients are refused, and no other program can listen on the address.
///
/// # Errors
///
/// The address is in use, not permitted, or not configured.
pub fn reserve_address(address: SocketAddr, replaced: &[&TcpListener]) -> io::Result<TcpListener> {
    bind(address, replaced, |it| {
        // The kernel caches `SO_REUSEADDR` for the port, until a socket listens there.
        rustix::net::listen(it, 0)?;
        stop_listening(it)
    })
}

/// Turns a listener into a placeholder.
pub(crate) fn stop_listening(socket: impl AsFd) -> Result<(), Errno> {
    rustix::net::shutdown(&socket, rustix::net::Shutdown::Read)?;
    // `SO_REUSEADDR` was needed to bind while old connections exist. Now it would let any program share the port.
    sockopt::set_socket_reuseaddr(socket, false)
}

/// Whether a socket is from [`listen`] rather than from [`reserve_address`].
pub fn is_listening(socket: &TcpListener) -> bool {
    sockopt::socket_acceptconn(socket).unwrap_or(true)
}

fn bind(
    address: SocketAddr,
    replaced: &[&TcpListener],
    finish: impl FnOnce(&OwnedFd) -> Result<(), Errno>,
) -> io::Result<TcpListener> {
    let socket = tcp_socket(address.is_ipv6())?;
    keep_alive(&socket, address)?;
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
        .and_then(|()| finish(&socket));
    share(false).and(bound)?;
    Ok(socket.into())
}

/// How the peer's data has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Closed,
    /// A link has closed after its task received this many bytes.
    ClosedAfter(u64),
    Reset,
    /// The peer's host has stopped responding, or has rebooted.
    Lost,
}

/// A position in the data that a socket sends.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    data: u64,
    /// With the overhead of a link.
    wire: u64,
}

/// A stream with its last known readiness, which may be a link.
///
/// Only [`Socket::close`] closes it cleanly. Otherwise it is reset, even if the process is killed, so that a truncated
/// transfer never looks complete.
#[derive(Debug)]
pub(crate) struct Socket {
    stream: TcpStream,
    link: Option<Box<Link>>,
    /// The last signal of the link, until it is handled.
    pub(crate) signal: Option<Signal>,
    /// The last [`Signal::Exchange`] of the link, in either direction.
    pub(crate) has_exchange: Option<bool>,
    /// Bytes that the kernel has not accepted yet.
    pending: Vec<u8>,
    sent: u64,
    written: u64,
    is_readable: bool,
    pub(crate) is_writable: bool,
    /// The peer's FIN has arrived, possibly after unread data.
    has_fin: bool,
    /// The connection failed. Data that arrived before may still be readable.
    pub(crate) is_broken: bool,
    /// All data has been read.
    pub(crate) is_eof: bool,
    ending: Ending,
    is_shut_down: bool,
    has_ack_timeout: bool,
    /// The number of segments received, and since when it is unchanged.
    heard: Option<(u32, Instant)>,
}

impl Socket {
    fn new(socket: OwnedFd, is_writable: bool) -> Result<Self, Errno> {
        sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
        Ok(Self {
            stream: socket.into(),
            link: None,
            signal: None,
            has_exchange: None,
            pending: Vec::new(),
            sent: 0,
            written: 0,
            is_readable: false,
            is_writable,
            has_fin: false,
            is_broken: false,
            is_eof: false,
            ending: Ending::Closed,
            is_shut_down: false,
            has_ack_timeout: false,
            heard: None,
        })
    }

    /// Accepts a client on a listener that is bound to `bound`. Also returns its address, and the one that it
    /// has connected to.
    pub(crate) fn accept(
        listener: &TcpListener,
        bound: SocketAddr,
    ) -> Result<(Self, IpAddr, SocketAddr), Errno> {
        let (socket, peer) = rustix::net::acceptfrom_with(listener, FLAGS)?;
        let peer = SocketAddr::try_from(peer.ok_or(Errno::NOTCONN)?)?;
        let local = if bound.ip().is_unspecified() {
            SocketAddr::try_from(rustix::net::getsockname(&socket)?)?
        } else {
            bound
        };
        Ok((Self::new(socket, true)?, peer.ip(), local))
    }

    /// Starts a non-blocking connect. The socket becomes writable or broken when it completes.
    pub(crate) fn connect(
        socket: OwnedFd,
        address: SocketAddr,
        source: Option<IpAddr>,
    ) -> io::Result<Self> {
        keep_alive(&socket, address)?;
        if let Some(source) = source {
            // A port that `bind` selects could not be shared between backends, or reused during TIME_WAIT.
            // Kernels before 4.2 lack the option, and only run out of ports sooner.
            setsockopt(&socket, IpBindAddressNoPort, &true).unwrap_or_default();
            rustix::net::bind(&socket, &SocketAddr::new(source, 0))?;
        }
        match rustix::net::connect(&socket, &address) {
            Ok(()) | Err(Errno::INPROGRESS) => Ok(Self::new(socket, false)?),
            Err(error) => Err(error.into()),
        }
    }

    /// Encrypts all further traffic. `greeting` is sent first.
    pub(crate) fn start_link(&mut self, link: Link, greeting: Vec<u8>) {
        (self.link, self.pending) = (Some(Box::new(link)), greeting);
        self.flush();
    }

    pub(crate) fn link(&self) -> Option<&Link> {
        self.link.as_deref()
    }

    /// Whether this is a link with a removed host.
    pub(crate) fn is_revoked(&self, trust: &Trust) -> bool {
        let key = self.link().and_then(|it| it.key.as_ref());
        key.is_some_and(|it| trust.is_revoked(it, || Some(self.stream.peer_addr().ok()?.ip())))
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
        self.is_readable |= flags.intersects(EventFlags::IN | EventFlags::ERR);
        self.is_writable |= flags.contains(EventFlags::OUT);
    }

    /// Returns the bytes that are available, if any. A link stops at a signal that opens it.
    pub(crate) fn read<'a>(&mut self, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        let count = match self.link.take() {
            Some(mut link) => {
                let count = self.read_link(&mut link, buffer);
                link.release();
                self.link = Some(link);
                self.flush();
                count?
            }
            None => {
                let room = buffer.len() - SLACK_BYTES;
                self.receive(room, |mut stream| stream.read(&mut buffer[..room]))?
            }
        };
        Some(&buffer[..count])
    }

    fn read_link(&mut self, link: &mut Link, buffer: &mut [u8]) -> Option<usize> {
        while !self.is_eof {
            match link.decode(buffer, &mut self.pending) {
                Ok(Decoded::Data(count)) => return Some(count),
                Ok(Decoded::Signal(Signal::End { received })) => {
                    (self.is_eof, self.ending) = (true, Ending::ClosedAfter(received));
                }
                Ok(Decoded::Signal(Signal::Drain)) => self.signal = Some(Signal::Drain),
                Ok(Decoded::Signal(Signal::Exchange(is_active))) => {
                    self.has_exchange = Some(is_active)
                }
                Ok(Decoded::Signal(signal)) => {
                    self.signal = Some(signal);
                    break;
                }
                Ok(Decoded::Incomplete) if !self.is_readable => break,
                Ok(Decoded::Incomplete) => {
                    let input = link.input();
                    let room = input.capacity() - input.len();
                    self.receive(room, |it| {
                        Ok(rustix::net::recv(it, spare_capacity(input), RecvFlags::empty())?.0)
                    });
                    if self.is_eof && self.ending == Ending::Closed {
                        self.fail(Ending::Reset);
                    }
                }
                Err(_) => self.fail(Ending::Reset),
            }
        }
        None
    }

    /// Whether bytes are available. They stay in the kernel.
    pub(crate) fn has_data(&mut self) -> bool {
        self.receive(1, |stream| stream.peek(&mut [0])).is_some()
    }

    fn receive(
        &mut self,
        room: usize,
        call: impl FnOnce(&TcpStream) -> io::Result<usize>,
    ) -> Option<usize> {
        if !self.is_readable || self.is_eof {
            return None;
        }
        match call(&self.stream) {
            Ok(0) => self.is_eof = true,
            Ok(count) => {
                // A short read has emptied the socket, which saves the read that would block.
                self.is_readable = count == room || self.has_fin || self.is_broken;
                return Some(count);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_readable = false,
            Err(error) => {
                self.note_error(&error);
                self.is_eof = true;
            }
        }
        None
    }

    fn note_error(&mut self, error: &io::Error) {
        (self.is_broken, self.is_readable) = (true, true);
        self.ending = match error.kind() {
            _ if self.is_eof => self.ending,
            // The reset came after a FIN.
            io::ErrorKind::BrokenPipe => self.ending,
            // A reset in reply to a probe or a retransmission comes from a host that has rebooted, not from its task.
            io::ErrorKind::ConnectionReset if self.is_retrying() => Ending::Lost,
            io::ErrorKind::ConnectionReset => Ending::Reset,
            _ => Ending::Lost,
        };
    }

    fn is_retrying(&self) -> bool {
        TcpInfo::of(&self.stream).is_some_and(|it| it.is_retrying)
    }

    fn fail(&mut self, ending: Ending) {
        (self.is_eof, self.is_broken, self.ending) = (true, true, ending);
    }

    /// Whether the peer has finished sending, even if some of its data is still unread.
    pub(crate) fn has_ended(&self) -> bool {
        self.is_eof || self.has_fin
    }

    /// Whether all data has been read, and the peer has marked it as complete.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_eof && matches!(self.ending, Ending::Closed | Ending::ClosedAfter(_))
    }

    /// Writes `bytes`, and buffers whatever the socket does not accept.
    pub(crate) fn send(&mut self, mut bytes: &[u8]) {
        self.sent += bytes.len() as u64;
        if let Some(link) = &mut self.link {
            link.encode(bytes, &mut self.pending);
            self.flush();
            return;
        }
        if self.pending.is_empty() {
            bytes = &bytes[self.write(bytes)..];
        }
        self.pending.extend_from_slice(bytes);
    }

    /// Sends a signal if this is a link that is still open.
    pub(crate) fn send_signal(&mut self, signal: &Signal) {
        if let Some(link) = self.link.as_mut().filter(|_| !self.is_shut_down) {
            link.encode_signal(signal, &mut self.pending);
            self.flush();
        }
    }

    /// Writes as many buffered bytes as possible. Returns whether none are left, in which case the buffer is freed.
    pub(crate) fn flush(&mut self) -> bool {
        if !self.pending.is_empty() {
            let mut pending = std::mem::take(&mut self.pending);
            let written = self.write(&pending);
            if written < pending.len() {
                pending.drain(..written);
                self.pending = pending;
            }
        }
        self.pending.is_empty()
    }

    fn write(&mut self, bytes: &[u8]) -> usize {
        let mut written = 0;
        while written < bytes.len() && self.is_writable && !self.is_broken {
            match self.stream.write(&bytes[written..]) {
                Ok(count) => written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_writable = false,
                Err(error) => self.note_error(&error),
            }
        }
        self.written += written as u64;
        written
    }

    /// Whether the peer is known to have received all data, so that a reset would discard none.
    pub(crate) fn is_delivered(&self) -> bool {
        self.pending.is_empty() && TcpInfo::of(&self.stream).is_some_and(|it| it.is_delivered)
    }

    /// The position of the next byte to send.
    pub(crate) fn position(&self) -> Position {
        Position {
            data: self.sent,
            wire: self.written + self.pending.len() as u64,
        }
    }

    /// The number of bytes that the peer has acknowledged.
    pub(crate) fn acknowledged(&self) -> u64 {
        TcpInfo::of(&self.stream).map_or(u64::MAX, |it| it.acknowledged)
    }

    /// Whether the data from `position` on may be resent to another backend. That requires that this backend received
    /// none of the data, or that its host was lost and the `methods` allow a retry. A reset proves neither.
    pub(crate) fn allows_retry(&self, position: Position, methods: MethodKind) -> bool {
        match self.ending {
            Ending::Closed => self.acknowledged() <= position.wire,
            Ending::ClosedAfter(received) => received <= position.data,
            Ending::Lost => match methods {
                MethodKind::Safe => true,
                // The peer may have received the data, and only its acknowledgement may have been lost.
                MethodKind::Idempotent => self.acknowledged() <= position.wire,
                MethodKind::Other => false,
            },
            Ending::Reset => false,
        }
    }

    /// Fails the connection if its remote host has been silent for too long. A timeout for unacknowledged data would
    /// not do, because the kernel also applies it to a peer that merely reads slowly.
    pub(crate) fn check_silence(&mut self, now: Instant) {
        let Some(info) = TcpInfo::of(&self.stream) else {
            return;
        };
        // On a link, silence means a lost host, since the other forwarder sends keepalive probes. It sends none while
        // it waits for this one to read.
        let expects_probes = self.link.is_some() && (self.is_eof || !self.is_readable);
        match self.heard {
            Some((segments, since))
                if segments == info.segments && (expects_probes || info.is_retrying) =>
            {
                if now.since(since) >= timeouts::SILENCE {
                    self.fail(Ending::Lost);
                }
            }
            _ => self.heard = Some((info.segments, now)),
        }
    }

    /// Sets whether unacknowledged data breaks the connection. A full receive window would break it too, so this suits
    /// only small amounts of data.
    pub(crate) fn set_ack_timeout(&mut self, is_on: bool) {
        if std::mem::replace(&mut self.has_ack_timeout, is_on) != is_on {
            let timeout = if is_on { timeouts::ACK_MS } else { 0 };
            sockopt::set_tcp_user_timeout(&self.stream, timeout).unwrap_or_default();
        }
    }

    /// Marks the end of the data, once. A link passes on the number of bytes that its task has `received`.
    pub(crate) fn shut_down(&mut self, received: impl FnOnce() -> u64) {
        if self.is_shut_down {
            return;
        }
        if self.link.is_some() {
            self.send_signal(&Signal::End {
                received: received(),
            });
        } else if !self.flush() {
            return;
        } else if self.stream.shutdown(Shutdown::Write).is_err() {
            (self.is_broken, self.is_readable) = (true, true);
        }
        self.is_shut_down = true;
    }

    /// Makes the coming drop a clean close, unless data is still buffered.
    pub(crate) fn close(&mut self) {
        self.send_signal(&Signal::End { received: u64::MAX });
        if self.flush() {
            sockopt::set_socket_linger(&self.stream, None).unwrap_or_default();
        }
    }

    /// Returns the error that broke the socket.
    pub(crate) fn error(&self) -> io::Error {
        let error = self.stream.take_error().ok().flatten();
        error.unwrap_or_else(|| io::ErrorKind::ConnectionReset.into())
    }

    /// The PROXY protocol header for this client. Version 1 is the one that every implementation reads.
    pub(crate) fn proxy_header(&self, origin: Origin) -> String {
        // A client in a task's private network may have a loopback address,
        // which the backend would take for the host's.
        let from = self.stream.peer_addr().ok();
        let from = from.filter(|it| origin == Origin::Local || !source::is_loopback(it.ip()));
        let (Some(from), Ok(to)) = (from, self.stream.local_addr()) else {
            return "PROXY UNKNOWN\r\n".to_owned();
        };
        let family = if from.is_ipv4() { "TCP4" } else { "TCP6" };
        let (from_ip, to_ip, from_port, to_port) = (from.ip(), to.ip(), from.port(), to.port());
        format!("PROXY {family} {from_ip} {to_ip} {from_port} {to_port}\r\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a connected socket and its peer.
    fn pair() -> (Socket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        stream.set_nonblocking(true).unwrap();
        (
            Socket::new(stream.into(), true).unwrap(),
            listener.accept().unwrap().0,
        )
    }

    fn survives_silence(socket: &mut Socket) -> bool {
        socket.check_silence(Instant::ZERO);
        socket.check_silence(Instant::ZERO + timeouts::SILENCE);
        !socket.is_broken
    }

    #[test]
    fn dead_peer_fails_a_connection_but_a_slow_reader_does_not() {
        let (mut socket, _slow) = pair();
        while socket.flush() {
            socket.send(&[0; 1 << 16]);
        }
        assert!(survives_silence(&mut socket));

        let (mut socket, dead) = pair();
        crate::os::drop_input(&dead);
        let position = socket.position();
        socket.send(b"request");
        while !TcpInfo::of(&socket.stream).unwrap().is_retrying {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert!(!survives_silence(&mut socket));
        assert!(socket.allows_retry(position, MethodKind::Idempotent));
        assert!(!socket.allows_retry(position, MethodKind::Other));
    }

    /// Returns a socket whose peer has received a request, and the position of that request.
    fn pair_with_request() -> (Socket, TcpStream, Position) {
        let (mut socket, mut peer) = pair();
        let position = socket.position();
        socket.send(b"request");
        peer.read_exact(&mut [0; 7]).unwrap();
        while !socket.is_delivered() {
            std::thread::sleep(Duration::from_millis(10));
        }
        (socket, peer, position)
    }

    fn read_to_end(socket: &mut Socket) {
        while !socket.is_eof {
            socket.is_readable = true;
            socket.read(&mut [0; SLACK_BYTES + 1]);
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn delivered_request_is_retried_if_its_host_goes_silent() {
        let (mut socket, _dead, position) = pair_with_request();
        socket.start_link(Link::accept(crate::trust::Keys::default()), Vec::new());
        assert!(!survives_silence(&mut socket));
        assert!(socket.allows_retry(position, MethodKind::Safe));
        assert!(!socket.allows_retry(position, MethodKind::Idempotent));
    }

    #[test]
    fn delivered_request_is_retried_after_a_reboot_but_not_after_a_crash() {
        for has_rebooted in [false, true] {
            let (mut socket, peer, position) = pair_with_request();
            if has_rebooted {
                crate::os::drop_input(&peer);
                sockopt::set_socket_keepalive(&socket.stream, true).unwrap();
                sockopt::set_tcp_keepidle(&socket.stream, Duration::from_secs(1)).unwrap();
                while !socket.is_retrying() {
                    std::thread::sleep(Duration::from_millis(10));
                }
            }
            sockopt::set_socket_linger(&peer, Some(Duration::ZERO)).unwrap();
            drop(peer);
            read_to_end(&mut socket);
            assert_eq!(
                socket.allows_retry(position, MethodKind::Safe),
                has_rebooted
            );
        }
    }

    #[test]
    fn silent_link_fails_unless_its_own_input_is_unread() {
        for is_readable in [false, true] {
            let (mut socket, _peer) = pair();
            socket.start_link(Link::accept(crate::trust::Keys::default()), Vec::new());
            socket.is_readable = is_readable;
            assert_eq!(survives_silence(&mut socket), is_readable);
        }
    }
}
