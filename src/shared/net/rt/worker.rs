//! Dedicated threads for fibers.

use super::reactor::{Reactor, Watched};
use super::{Fiber, named, priority};
use async_channel::{Sender, bounded};
use futures_lite::future::Boxed;
use smol::Executor;
use std::future::Future;
use std::sync::Arc;
use std::thread::Builder;

/// A thread that runs its own fibers, so that a long computation delays only the fibers of the same worker. Cheap to
/// clone; the thread exits once all clones and all its fibers are gone.
///
/// If the thread cannot be spawned, its fibers run on the shared executor.
#[derive(Clone, Debug)]
pub struct Worker {
    executor: Option<Arc<Executor<'static>>>,
    reactor: Option<Arc<Reactor>>,
    /// Closed when the last clone is dropped.
    _alive: Sender<()>,
}

impl Worker {
    /// Starts a worker thread called `name`.
    pub fn start(name: &'static str) -> Self {
        Self::start_after(name, || {}, None)
    }

    /// Starts a worker thread with raised priority, where permitted, and its own reactor for the streams of
    /// [`Worker::watch`].
    pub fn start_urgent(name: &'static str) -> Self {
        Self::start_after(name, priority::raise, Reactor::new().ok())
    }

    fn start_after(name: &'static str, prepare: fn(), reactor: Option<Arc<Reactor>>) -> Self {
        let executor = Arc::new(Executor::new());
        let (alive, ended) = bounded::<()>(1);
        let (running, waiting) = (Arc::clone(&executor), reactor.clone());
        let thread = Builder::new().name(name.to_owned()).spawn(move || {
            prepare();
            // Nothing is ever sent.
            let end = async { ended.recv().await.is_ok() };
            match waiting {
                Some(reactor) => reactor.block_on(running.run(end)),
                None => super::block_on(running.run(end)),
            }
        });
        if let Err(error) = &thread {
            log::warn!("failed to spawn the {name} thread, using the shared executor: {error}");
        }
        Self {
            executor: thread.is_ok().then_some(executor),
            reactor: reactor.filter(|_| thread.is_ok()),
            _alive: alive,
        }
    }

    /// Returns the reading half of `stream`, for a fiber of this worker.
    pub fn watch(&self, stream: smol::net::TcpStream) -> Watched {
        Watched::new(stream.into(), self.reactor.clone(), self.clone())
    }

    /// Spawns `future` on this worker as a fiber called `name`. As with every fiber, a panic is logged with the name.
    pub fn spawn<T: Send + 'static>(
        &self,
        name: &'static str,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Fiber<T> {
        let Some(executor) = &self.executor else {
            return super::spawn(name, future);
        };
        let worker = self.clone();
        Fiber(executor.spawn(in_worker(worker, name, Box::pin(future))))
    }
}

/// Runs `future`, keeping its worker alive until it completes.
async fn in_worker<T>(worker: Worker, name: &'static str, future: Boxed<T>) -> T {
    let value = named(name, future).await;
    drop(worker);
    value
}

/// Spawns `future` on a dedicated thread, or on the shared executor if no thread can be spawned.
pub fn spawn_dedicated<T: Send + 'static>(
    name: &'static str,
    future: impl Future<Output = T> + Send + 'static,
) -> Fiber<T> {
    Worker::start(name).spawn(name, future)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rt;
    use std::sync::mpsc;
    use std::time::Duration;

    #[test]
    fn blocked_worker_does_not_delay_other_fibers() {
        let worker = Worker::start("worker");
        let (release, blocked) = mpsc::channel::<()>();
        let (began, started) = bounded(1);
        let blocking = worker.spawn("blocks", async move {
            began.send(()).await.unwrap();
            blocked.recv().is_err()
        });
        drop(worker);
        rt::block_on(async {
            started.recv().await.unwrap();
            // Other timers and fibers keep running.
            let elsewhere = rt::spawn("elsewhere", rt::sleep(Duration::from_millis(5)));
            elsewhere.join().await;
            drop(release);
            assert!(
                blocking.join().await,
                "the fiber must have run to completion"
            );
        });
    }

    #[test]
    fn dropping_fiber_releases_its_resources() {
        let (held, gone) = bounded::<()>(1);
        let fiber = spawn_dedicated("apart", async move {
            rt::sleep(Duration::from_secs(3600)).await;
            drop(held);
        });
        drop(fiber);
        rt::block_on(async { assert!(gone.recv().await.is_err()) });
    }
}
