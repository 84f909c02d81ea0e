//! One small HTTP call to the task itself. It never blocks: the loop drives it.
//!
//! A server that listens on "localhost" may do so on either loopback address: both are asked, one after the
//! other. Redirects are followed if the caller wants it, as far as they lead to this machine.

pub(crate) mod codec;
mod redirect;

use aurora_base::clock::Instant;
use codec::Answer;
use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, connect, socket};
use nix::sys::socket::{SockaddrIn, SockaddrIn6};
use redirect::{Place, RedirectError};
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

/// The most bytes of an answer that are read.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// The most redirects that are followed, as in upstream's client.
const REDIRECTS_MAX: u32 = 10;

/// The method of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    /// Without a body.
    Post,
}

/// The loopback addresses, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loopback {
    V4,
    V6,
}

/// A call under way.
#[derive(Debug)]
pub(super) struct Call {
    method: Method,
    place: Place,
    loopback: Loopback,
    stream: TcpStream,
    unsent: Vec<u8>,
    received: Vec<u8>,
    deadline: Instant,
    redirects: u32,
}

impl Call {
    /// Begins a call to a port of this machine.
    pub(super) fn begin(
        method: Method,
        port: u16,
        path: &str,
        deadline: Instant,
    ) -> Result<Self, String> {
        let slash = if path.starts_with('/') { "" } else { "/" };
        let path = format!("{slash}{path}");
        Self::ask(method, Place { port, path }, deadline, 0)
    }

    fn ask(
        method: Method,
        place: Place,
        deadline: Instant,
        redirects: u32,
    ) -> Result<Self, String> {
        if place.path.bytes().any(|b| b <= b' ' || b == 0x7f) {
            return Err("its path has spaces or control characters".to_owned());
        }
        let (name, length) = match method {
            Method::Get => ("GET", ""),
            Method::Post => ("POST", "Content-Length: 0\r\n"),
        };
        let Place { port, path } = &place;
        let request = format!(
            "{name} {path} HTTP/1.1\r\nHost: localhost:{port}\r\nUser-Agent: aurora-executor\r\n\
             Accept: */*\r\nAccept-Encoding: identity\r\n{length}Connection: close\r\n\r\n"
        );
        let (loopback, stream) = match open(Loopback::V4, *port) {
            Ok(stream) => (Loopback::V4, stream),
            Err(first) => match open(Loopback::V6, *port) {
                Ok(stream) => (Loopback::V6, stream),
                Err(_) => return Err(nobody(&first.into())),
            },
        };
        Ok(Self {
            method,
            place,
            loopback,
            stream,
            unsent: request.into_bytes(),
            received: Vec::new(),
            deadline,
            redirects,
        })
    }

    /// The address of the page; after a redirect, the new one.
    pub(super) fn url(&self) -> String {
        self.place.url()
    }

    /// Follows a redirect, within the same deadline. None if the answer is not one.
    pub(super) fn follow(
        &self,
        answer: &Answer,
        hostname: &str,
    ) -> Option<Result<Self, RedirectError>> {
        let method = match answer.status {
            301..=303 => Method::Get,
            307 | 308 => self.method,
            _ => return None,
        };
        let location = answer.location.as_deref()?;
        if self.redirects >= REDIRECTS_MAX {
            return Some(Err(RedirectError::TooMany));
        }
        let place = match self.place.follow(location, hostname) {
            Ok(place) => place,
            Err(error) => return Some(Err(error)),
        };
        let next = Self::ask(method, place, self.deadline, self.redirects + 1);
        Some(next.map_err(|_| RedirectError::Malformed))
    }

    pub(super) fn deadline(&self) -> Instant {
        self.deadline
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }

    pub(super) fn wants_write(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Makes as much progress as the socket allows. Some when the call is over.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Result<Answer, String>> {
        while !self.unsent.is_empty() {
            match self.stream.write(&self.unsent) {
                Ok(written) => drop(self.unsent.drain(..written)),
                Err(error) if is_pause(error.kind()) => return self.late(now),
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                    // Nothing was sent yet, so the other address may be tried.
                    if self.loopback == Loopback::V6 {
                        return Some(Err(nobody(&error)));
                    }
                    match open(Loopback::V6, self.place.port) {
                        Ok(stream) => self.stream = stream,
                        Err(_) => return Some(Err(nobody(&error))),
                    }
                    self.loopback = Loopback::V6;
                }
                Err(error) => return Some(Err(error.to_string())),
            }
        }
        let mut buffer = [0; 4096];
        loop {
            let is_end = match self.stream.read(&mut buffer) {
                Ok(0) => true,
                Ok(read) => {
                    self.received.extend_from_slice(&buffer[..read]);
                    self.received.len() >= ANSWER_BYTES_MAX
                }
                Err(error) if is_pause(error.kind()) => return self.late(now),
                Err(_) if !self.received.is_empty() => true,
                Err(error) => return Some(Err(error.to_string())),
            };
            if is_end && self.received.is_empty() {
                return Some(Err("it closed the connection without an answer".to_owned()));
            }
            match Answer::read(&self.received, is_end) {
                Ok(Some(answer)) => return Some(Ok(answer)),
                Ok(None) => {}
                Err(why) => return Some(Err(why.to_owned())),
            }
        }
    }

    fn late(&self, now: Instant) -> Option<Result<Answer, String>> {
        let when = if self.received.is_empty() {
            "before it answered"
        } else {
            "in the middle of its answer"
        };
        (self.deadline <= now).then(|| Err(format!("timed out {when}")))
    }
}

fn open(loopback: Loopback, port: u16) -> nix::Result<TcpStream> {
    let address = match loopback {
        Loopback::V4 => IpAddr::V4(Ipv4Addr::LOCALHOST),
        Loopback::V6 => IpAddr::V6(Ipv6Addr::LOCALHOST),
    };
    connect_to(SocketAddr::new(address, port))
}

/// Begins a connection without waiting for it.
pub(super) fn connect_to(address: SocketAddr) -> nix::Result<TcpStream> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let new = |family| socket(family, SockType::Stream, flags, None);
    let (socket, begun): (OwnedFd, _) = match address {
        SocketAddr::V4(address) => {
            let socket = new(AddressFamily::Inet)?;
            let begun = connect(socket.as_raw_fd(), &SockaddrIn::from(address));
            (socket, begun)
        }
        SocketAddr::V6(address) => {
            let socket = new(AddressFamily::Inet6)?;
            let begun = connect(socket.as_raw_fd(), &SockaddrIn6::from(address));
            (socket, begun)
        }
    };
    match begun {
        Ok(()) | Err(Errno::EINPROGRESS) => Ok(TcpStream::from(socket)),
        Err(error) => Err(error),
    }
}

fn nobody(error: &std::io::Error) -> String {
    format!("{error}, on 127.0.0.1 and on ::1")
}

/// Whether the call has to wait: it is not connected yet, or there is no room, or nothing to read.
fn is_pause(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::Interrupted | ErrorKind::NotConnected | ErrorKind::WouldBlock
    )
}
