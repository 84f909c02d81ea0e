//! A per-worker reactor for sockets.
//!
//! smol has one thread that polls all sockets and then wakes the fiber's thread. That costs two wake-ups per message,
//! and a system call to re-arm the socket. A worker with its own reactor waits on its sockets directly. Timers and
//! blocked writes still use smol.

use aurora_base::sync::Mutex;
use futures_lite::AsyncRead;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::eventfd::{EfdFlags, EventFd};
use smol::Async;
use std::collections::BTreeMap;
use std::future::Future;
use std::io::{self, Read};
use std::net::TcpStream;
use std::os::fd::{AsFd, AsRawFd};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

const RUNNING: u8 = 0;
const WOKEN: u8 = 1;
const ASLEEP: u8 = 2;

/// The sockets that one thread waits on.
#[derive(Debug)]
pub(super) struct Reactor {
    epoll: Epoll,
    /// Written to interrupt a wait. It is never read, because each write triggers an edge.
    interrupt: EventFd,
    state: AtomicU8,
    /// Wakers of pending readers, by socket.
    readers: Mutex<BTreeMap<u64, Waker>>,
}

fn key_of(file: &impl AsFd) -> u64 {
    file.as_fd().as_raw_fd().unsigned_abs().into()
}

impl Reactor {
    pub(super) fn new() -> io::Result<Arc<Self>> {
        let reactor = Self {
            epoll: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?,
            interrupt: EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?,
            state: AtomicU8::new(RUNNING),
            readers: Mutex::default(),
        };
        reactor.add(&reactor.interrupt)?;
        Ok(Arc::new(reactor))
    }

    fn add(&self, file: &impl AsFd) -> nix::Result<()> {
        let edges = EpollFlags::EPOLLIN | EpollFlags::EPOLLET;
        self.epoll.add(file, EpollEvent::new(edges, key_of(file)))
    }

    /// Runs `future` to completion on this thread.
    pub(super) fn block_on<T>(self: &Arc<Self>, future: impl Future<Output = T>) -> T {
        let (mut future, waker) = (pin!(future), Waker::from(Arc::clone(self)));
        let mut events = [EpollEvent::empty(); 32];
        loop {
            // ORDER: the poll handles every earlier wake, and observes the writes that preceded it.
            self.state.swap(RUNNING, Ordering::SeqCst);
            if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return value;
            }
            // A thread that never runs out of work still polls its sockets.
            let limit = match self.state.swap(ASLEEP, Ordering::SeqCst) {
                WOKEN => EpollTimeout::ZERO,
                _ => EpollTimeout::NONE,
            };
            // Fails only when interrupted by a signal.
            let ready = self.epoll.wait(&mut events, limit).unwrap_or(0);
            self.state.swap(WOKEN, Ordering::SeqCst);
            for event in &events[..ready] {
                let reader = self.readers.lock().remove(&event.data());
                reader.into_iter().for_each(Waker::wake);
            }
        }
    }
}

impl Wake for Reactor {
    fn wake(self: Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::SeqCst) == ASLEEP {
            let written = self.interrupt.write(1);
            written.expect("the eventfd counter cannot overflow");
        }
    }
}

/// The reading half of a stream that wakes a worker directly. See [`super::Worker::watch`].
#[derive(Debug)]
pub struct Watched {
    stream: Arc<Async<TcpStream>>,
    /// If `None`, smol polls the stream like any other.
    reactor: Option<Arc<Reactor>>,
    /// Keeps the reactor's thread alive.
    _worker: super::Worker,
}

impl Watched {
    pub(super) fn new(
        stream: Arc<Async<TcpStream>>,
        reactor: Option<Arc<Reactor>>,
        worker: super::Worker,
    ) -> Self {
        Self {
            reactor: reactor.filter(|reactor| reactor.add(&stream).is_ok()),
            stream,
            _worker: worker,
        }
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let Some(reactor) = &self.reactor else {
            return Pin::new(&mut &*self.stream).poll_read(cx, buf);
        };
        // ORDER: locked before the read, so that data that arrives after it finds the waker.
        let mut readers = reactor.readers.lock();
        match self.stream.get_ref().read(buf) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                readers.insert(key_of(&self.stream), cx.waker().clone());
                Poll::Pending
            }
            read => Poll::Ready(read),
        }
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        if let Some(reactor) = &self.reactor {
            reactor.epoll.delete(&self.stream).unwrap_or_default();
            let reader = reactor.readers.lock().remove(&key_of(&self.stream));
            drop(reader);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::rt::{self, Worker};
    use futures_lite::{AsyncReadExt, AsyncWriteExt, future};
    use smol::net::{TcpListener, TcpStream};
    use std::time::Duration;

    /// Sends a thousand bytes to a fiber of `worker`, each after the previous one has arrived, then closes the stream.
    fn send_bytes_to(worker: &Worker) {
        let talk = async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut near = TcpStream::connect(listener.local_addr().unwrap())
                .await
                .unwrap();
            near.set_nodelay(true).unwrap();
            let mut far = worker.watch(listener.accept().await.unwrap().0);
            let (sender, receiver) = async_channel::bounded(1);
            let reading = worker.spawn("reader", async move {
                let mut byte = [0];
                while far.read(&mut byte).await.unwrap() > 0 {
                    sender.send(byte[0]).await.unwrap();
                }
            });
            for byte in (0..=255).cycle().take(1_000) {
                near.write_all(&[byte]).await.unwrap();
                assert_eq!(receiver.recv().await, Ok(byte));
                assert_eq!(worker.spawn("echo", async move { byte }).join().await, byte);
            }
            drop(near);
            reading.join().await;
        };
        rt::block_on(rt::timeout(Duration::from_secs(60), talk)).expect("a wakeup was lost");
    }

    #[test]
    fn worker_wakes_on_data_other_threads_and_eof() {
        send_bytes_to(&Worker::start_urgent("with reactor"));
        send_bytes_to(&Worker::start("without"));
    }

    #[test]
    fn busy_worker_still_polls_sockets() {
        let worker = Worker::start_urgent("busy");
        let _busy = worker.spawn("busy", async {
            rt::priority::lower();
            loop {
                future::yield_now().await;
            }
        });
        send_bytes_to(&worker);
    }
}
