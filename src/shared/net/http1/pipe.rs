//! An in-memory stream for tests that delivers data in arbitrarily small pieces.

use futures_lite::{AsyncRead, AsyncWrite};
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

#[derive(Default)]
struct PipeBuffer {
    bytes: VecDeque<u8>,
    ended: bool,
    reader: Option<Waker>,
}

/// One end of a pair.
pub(super) struct Pipe {
    incoming: Arc<Mutex<PipeBuffer>>,
    outgoing: Arc<Mutex<PipeBuffer>>,
    piece: usize,
    /// Every second poll returns `Pending`, so that no read finds all of its bytes ready.
    stutter: bool,
}

/// Creates two connected ends. Each read yields once, then returns at most `piece` bytes.
pub(super) fn pair(piece: usize) -> (Pipe, Pipe) {
    let (a, b) = (
        Arc::<Mutex<PipeBuffer>>::default(),
        Arc::<Mutex<PipeBuffer>>::default(),
    );
    let end = |incoming: &Arc<_>, outgoing: &Arc<_>| Pipe {
        incoming: Arc::clone(incoming),
        outgoing: Arc::clone(outgoing),
        piece,
        stutter: false,
    };
    (end(&a, &b), end(&b, &a))
}

fn lock(buffer: &Mutex<PipeBuffer>) -> MutexGuard<'_, PipeBuffer> {
    buffer.lock().unwrap()
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.stutter = !self.stutter;
        if self.stutter {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let mut buffer = lock(&self.incoming);
        if buffer.bytes.is_empty() && !buffer.ended {
            buffer.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = buffer.bytes.len().min(buf.len()).min(self.piece);
        for slot in &mut buf[..count] {
            *slot = buffer.bytes.pop_front().unwrap();
        }
        Poll::Ready(Ok(count))
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut buffer = lock(&self.outgoing);
        if buffer.ended {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let count = buf.len().min(self.piece);
        buffer.bytes.extend(&buf[..count]);
        if let Some(reader) = buffer.reader.take() {
            reader.wake();
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffer = lock(&self.outgoing);
        buffer.ended = true;
        if let Some(reader) = buffer.reader.take() {
            reader.wake();
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        for buffer in [&self.incoming, &self.outgoing] {
            let mut buffer = lock(buffer);
            buffer.ended = true;
            if let Some(reader) = buffer.reader.take() {
                reader.wake();
            }
        }
    }
}
