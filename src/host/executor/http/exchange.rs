//! One request and its response on a non-blocking connection.

use super::HttpError;
use super::codec::{Decoder, Response};
use aurora_base::clock::Instant;
use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrStorage, connect, socket};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

/// [`Exchange::poll`] truncates a longer response.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The result of one attempt to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Blocked,
    Received,
    Closed,
}

#[derive(Debug)]
pub(crate) struct Exchange {
    stream: TcpStream,
    unsent: Vec<u8>,
    received: usize,
    pub(crate) decoder: Decoder,
    pub(crate) deadline: Instant,
}

impl Exchange {
    /// Starts a non-blocking connect.
    pub(crate) fn start(
        address: SocketAddr,
        request: Vec<u8>,
        deadline: Instant,
    ) -> io::Result<Self> {
        let family = match address {
            SocketAddr::V4(_) => AddressFamily::Inet,
            SocketAddr::V6(_) => AddressFamily::Inet6,
        };
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = socket(family, SockType::Stream, flags, None)?;
        match connect(socket.as_raw_fd(), &SockaddrStorage::from(address)) {
            Ok(()) | Err(Errno::EINPROGRESS) => Ok(Self {
                stream: socket.into(),
                unsent: request,
                received: 0,
                decoder: Decoder::default(),
                deadline,
            }),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends a version 1 PROXY protocol header before the request.
    pub(super) fn prepend_proxy_header(&mut self, server: SocketAddr) -> io::Result<()> {
        let client = self.stream.local_addr()?;
        let family = if server.is_ipv4() { "TCP4" } else { "TCP6" };
        let (ip, from, to) = (server.ip(), client.port(), server.port());
        let header = format!("PROXY {family} {ip} {ip} {from} {to}\r\n");
        self.unsent.splice(..0, header.into_bytes());
        Ok(())
    }

    /// Like [`Exchange::poll`], but completes once the connection is established and the request is sent.
    pub(super) fn poll_connected(&mut self, now: Instant) -> Option<io::Result<()>> {
        if let Ok(Some(error)) | Err(error) = self.stream.take_error() {
            return Some(Err(error));
        }
        match self.stream.peer_addr() {
            // Without a listener, a socket whose own port happens to be the target connects to itself.
            Ok(peer) if self.stream.local_addr().is_ok_and(|own| own == peer) => {
                Some(Err(ErrorKind::ConnectionRefused.into()))
            }
            Ok(_) => Some(self.send()),
            Err(_) if now < self.deadline => None,
            Err(_) => Some(Err(io::Error::other("timed out connecting"))),
        }
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }

    pub(crate) fn wants_write(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Sends what is left of the request, then reads once into the decoder.
    pub(crate) fn advance(&mut self) -> Result<Progress, HttpError> {
        use ErrorKind::{Interrupted, NotConnected, WouldBlock};
        let mut buffer = [0; 4096];
        let sent = self.send();
        match sent.and_then(|()| self.stream.read(&mut buffer)) {
            Ok(0) => Ok(Progress::Closed),
            Ok(count) => {
                self.received += count;
                self.decoder.push(&buffer[..count])?;
                Ok(Progress::Received)
            }
            Err(it) if matches!(it.kind(), Interrupted | NotConnected | WouldBlock) => {
                Ok(Progress::Blocked)
            }
            // Servers that do not read the request reset the connection after their response.
            Err(_) if self.received > 0 => Ok(Progress::Closed),
            Err(error) => Err(error.into()),
        }
    }

    fn send(&mut self) -> io::Result<()> {
        while self.wants_write() {
            let written = self.stream.write(&self.unsent)?;
            self.unsent.drain(..written);
        }
        Ok(())
    }

    /// Makes as much progress as the socket allows. Returns the result once the exchange is complete.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<Result<Response, HttpError>> {
        let timed_out = |phase| Some(Err(HttpError::TimedOut(phase)));
        while !self.decoder.is_complete() && self.received < RESPONSE_BYTES_MAX {
            match (self.advance(), self.received) {
                (Ok(Progress::Received), _) => {}
                (Ok(Progress::Blocked), _) if now < self.deadline => return None,
                (Ok(Progress::Blocked), 0) => return timed_out("waiting for a response"),
                (Ok(Progress::Blocked), _) => return timed_out("reading the response"),
                (Ok(Progress::Closed), 0) => return Some(Err(HttpError::NoResponse)),
                (Ok(Progress::Closed), _) => break,
                (Err(error), _) => return Some(Err(error)),
            }
        }
        Some(self.decoder.response.take().ok_or(HttpError::NotHttp))
    }
}
