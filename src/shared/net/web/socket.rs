//! Requests over a Unix socket.

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, LazyBuffers, NextTimeout, Transport,
};
use ureq::{Error, Timeout};

/// A source of Unix streams that lead to an HTTP server.
pub trait Dialer: std::fmt::Debug + Send + Sync + 'static {
    /// Opens a stream.
    ///
    /// # Errors
    ///
    /// Becomes the error of the request.
    fn dial(&self) -> Result<UnixStream, Error>;
}

impl Dialer for PathBuf {
    /// Fails only with [`Error::ConnectionFailed`], which implies that nothing was sent.
    fn dial(&self) -> Result<UnixStream, Error> {
        UnixStream::connect(self).map_err(|_| Error::ConnectionFailed)
    }
}

/// A connection to a Unix socket.
#[derive(Debug)]
pub(super) struct Socket {
    stream: UnixStream,
    buffers: LazyBuffers,
}

impl Socket {
    pub(super) fn open(
        dialer: &dyn Dialer,
        details: &ConnectionDetails<'_>,
    ) -> Result<Self, Error> {
        let stream = dialer.dial()?;
        let config = details.config;
        let sizes = (config.input_buffer_size(), config.output_buffer_size());
        let buffers = LazyBuffers::new(sizes.0, sizes.1);
        Ok(Self { stream, buffers })
    }
}

/// Converts a socket timeout, which the system reports as `WouldBlock`, into a timeout error.
fn explain(error: io::Error, reason: Timeout) -> Error {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Error::Timeout(reason),
        _ => error.into(),
    }
}

/// macOS rejects options once the peer has closed the socket, although its response can still be read.
fn ignore_closed(error: io::Error) -> io::Result<()> {
    match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::EINVAL) => Ok(()),
        _ => Err(error),
    }
}

impl Transport for Socket {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream
            .set_write_timeout(timeout.not_zero().map(|it| *it))
            .or_else(ignore_closed)?;
        let output = &self.buffers.output()[..amount];
        let written = self.stream.write_all(output);
        written.map_err(|error| explain(error, timeout.reason))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream
            .set_read_timeout(timeout.not_zero().map(|it| *it))
            .or_else(ignore_closed)?;
        let count = loop {
            match self.stream.read(self.buffers.input_append_buf()) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                result => break result.map_err(|error| explain(error, timeout.reason))?,
            }
        };
        self.buffers.input_appended(count);
        Ok(count > 0)
    }

    fn is_open(&mut self) -> bool {
        let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
        recv(self.stream.as_raw_fd(), &mut [0], flags) == Err(Errno::EAGAIN)
    }

    /// `ureq` requires this for `https://` addresses. The data never leaves the kernel, so it is as private as TLS.
    fn is_tls(&self) -> bool {
        true
    }
}
