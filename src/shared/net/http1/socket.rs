//! A stream that supports half-close.

use crate::tls::TlsFailure;
use futures_lite::{AsyncRead, AsyncWrite};
use futures_rustls::client::TlsStream;
use smol::Async;
use std::io;
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::task::{Context, Poll};

/// An async stream over TCP, TLS or a Unix socket. Unlike a plain `smol::Async`, closing it shuts down the write
/// direction, so that the peer sees EOF while its remaining data can still be read.
#[derive(Debug)]
pub struct Socket(Stream);

#[derive(Debug)]
enum Stream {
    Tcp(Async<TcpStream>),
    Tls(Box<TlsStream<Socket>>),
    Unix(Async<UnixStream>),
}

/// Dispatches a call to the underlying stream.
macro_rules! stream {
    ($socket:expr, $stream:ident => $call:expr) => {
        match $socket {
            Stream::Tcp($stream) => $call,
            Stream::Tls($stream) => $call,
            Stream::Unix($stream) => $call,
        }
    };
}

impl Socket {
    /// Wraps `stream` and disables Nagle's algorithm, since each response is written in full.
    pub fn tcp(stream: Async<TcpStream>) -> io::Result<Self> {
        stream.get_ref().set_nodelay(true)?;
        Ok(Self(Stream::Tcp(stream)))
    }

    /// Wraps `stream`.
    pub fn unix(stream: Async<UnixStream>) -> Self {
        Self(Stream::Unix(stream))
    }

    /// Wraps the client side of a TLS connection.
    pub(super) fn tls(stream: TlsStream<Self>) -> Self {
        Self(Stream::Tls(Box::new(stream)))
    }

    /// Waits for data and copies it without consuming it. Only supported for plain TCP.
    pub(super) async fn peek(&self, buf: &mut [u8]) -> io::Result<usize> {
        match &self.0 {
            Stream::Tcp(stream) => stream.peek(buf).await,
            Stream::Tls(_) | Stream::Unix(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        stream!(&mut self.0, it => Pin::new(it).poll_read(cx, buf)).map_err(TlsFailure::wrap)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        stream!(&mut self.0, it => Pin::new(it).poll_write(cx, buf))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream!(&mut self.0, it => Pin::new(it).poll_flush(cx))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Stream::Tcp(stream) => Poll::Ready(stream.get_ref().shutdown(Shutdown::Write)),
            Stream::Tls(stream) => Pin::new(stream).poll_close(cx),
            Stream::Unix(stream) => Poll::Ready(stream.get_ref().shutdown(Shutdown::Write)),
        }
    }
}
