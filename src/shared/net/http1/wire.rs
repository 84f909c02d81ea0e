//! A stream with its read buffer and one lazy timer.

use super::budget::FREE_BYTES;
use crate::rt::Alarm;
use aurora_base::clock::{self, Instant};
use futures_lite::{AsyncRead, AsyncWrite};
use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

const SCRATCH_BYTES: usize = 16 * 1024;

thread_local! {
    /// Data is read into this buffer and copied to the connection's buffer in the same poll. Idle connections therefore
    /// hold no buffers, and a cancelled read cannot leave zero padding behind.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; SCRATCH_BYTES]);
}

/// A stop signal, polled together with every read.
pub(super) type Stop = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The result of waiting for data.
#[derive(Debug)]
pub(super) enum Fill {
    /// The buffer has grown.
    Bytes,
    /// The peer has closed its side.
    Eof,
    /// The stop signal fired before any data arrived.
    Stopped,
    /// The deadline passed before any data arrived.
    TimedOut,
}

/// A stream with its unconsumed input.
pub(super) struct Wire<S> {
    stream: S,
    pub(super) buf: Vec<u8>,
    timer: Alarm,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            buf: Vec::new(),
            timer: Alarm::default(),
        }
    }

    /// Waits for more data in the buffer, until `deadline` or until `stop` completes.
    ///
    /// # Cancellation
    ///
    /// Cancel-safe: data is either in the buffer or still in the stream.
    pub(super) async fn fill(
        &mut self,
        deadline: Instant,
        mut stop: Option<&mut Stop>,
    ) -> io::Result<Fill> {
        poll_fn(|cx| {
            match self.poll_read(cx) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Ok(Fill::Eof)),
                Poll::Ready(Ok(_)) => return Poll::Ready(Ok(Fill::Bytes)),
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {}
            }
            if let Some(stop) = stop.as_mut()
                && stop.as_mut().poll(cx).is_ready()
            {
                return Poll::Ready(Ok(Fill::Stopped));
            }
            self.timer
                .poll_until(deadline, cx)
                .map(|()| Ok(Fill::TimedOut))
        })
        .await
    }

    /// Waits until the peer closes its side or the stream fails. Pipelined requests stay in the buffer. Also returns
    /// when the buffer reaches `bytes_max`, because a close after unread data would go unnoticed.
    pub(super) async fn closed(&mut self, bytes_max: usize) {
        while self.buf.len() < bytes_max {
            if let Ok(0) | Err(_) = poll_fn(|cx| self.poll_read(cx)).await {
                return;
            }
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        SCRATCH.with_borrow_mut(|scratch| {
            let count = ready!(Pin::new(&mut self.stream).poll_read(cx, scratch))?;
            self.buf.extend_from_slice(&scratch[..count]);
            Poll::Ready(Ok(count))
        })
    }

    /// Writes all of `bytes`, and times out after `limit` without progress.
    pub(super) async fn write_all(&mut self, bytes: &[u8], limit: Duration) -> io::Result<()> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let written = self.within(limit, |stream, cx| stream.poll_write(cx, rest));
            match written.await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => rest = &rest[count..],
            }
        }
        // TLS buffers data that the socket has not accepted yet.
        self.within(limit, S::poll_flush).await
    }

    /// Closes our side of the stream.
    pub(super) async fn close(&mut self, limit: Duration) -> io::Result<()> {
        self.within(limit, S::poll_close).await
    }

    /// Polls `operation` until it is ready, or has been pending for `limit`.
    async fn within<T>(
        &mut self,
        limit: Duration,
        mut operation: impl FnMut(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> io::Result<T> {
        let mut deadline = None;
        poll_fn(|cx| {
            if let Poll::Ready(result) = operation(Pin::new(&mut self.stream), cx) {
                return Poll::Ready(result);
            }
            let until = *deadline.get_or_insert_with(|| clock::now() + limit);
            ready!(self.timer.poll_until(until, cx));
            Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
        })
        .await
    }

    /// Closes our side, then discards further input for at most `limit`. Closing a socket with unread data sends a
    /// reset, which can discard the response.
    pub(super) async fn linger(&mut self, limit: Duration) -> io::Result<()> {
        let until = clock::now() + limit;
        self.consume(self.buf.len());
        self.close(limit).await?;
        loop {
            self.consume(self.buf.len());
            match self.fill(until, None).await? {
                Fill::Bytes => {}
                Fill::Eof | Fill::Stopped | Fill::TimedOut => return Ok(()),
            }
            // A peer that never stops sending must not extend this loop past the deadline.
            if clock::now() >= until {
                return Ok(());
            }
        }
    }

    /// Removes the first `count` bytes of the buffer.
    pub(super) fn consume(&mut self, count: usize) {
        if count == self.buf.len() {
            self.buf.clear();
        } else {
            self.buf.drain(..count);
        }
        if self.buf.capacity() > FREE_BYTES.max(2 * self.buf.len()) {
            self.buf.shrink_to_fit();
        }
    }
}
