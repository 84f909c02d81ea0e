//! The async counterpart of `base`: named fibers, timers, timeouts and shutdown.
//!
//! This is the only user of smol's globals. A *fiber* is a spawned future; the word *task* is reserved for Aurora
//! tasks.
#![expect(
    clippy::disallowed_methods,
    reason = "only this module may use smol's globals"
)]

mod alarm;
mod allocator;
mod backlog;
mod channel;
mod executor;
mod notify;
mod pool;
mod priority;
#[cfg(target_os = "linux")]
mod reactor;
mod shutdown;
#[cfg(target_os = "linux")]
mod worker;

pub use alarm::Alarm;
pub use allocator::{limit_arenas, trim_heap};
pub use backlog::Backlog;
pub use channel::{QueueSender, next, queue};
pub use notify::{Notified, Notify};
#[cfg(target_os = "linux")]
pub use reactor::Watched;
pub use shutdown::{Shutdown, ShutdownTrigger};
#[cfg(target_os = "linux")]
pub use worker::{Worker, spawn_dedicated};

use aurora_base::clock::{self, Instant};
use futures_lite::FutureExt;
use futures_lite::future::Boxed;
use nix::time::ClockId;
use std::any::Any;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::LazyLock;
use std::time::Duration;

/// A running fiber. Dropping it cancels the fiber, unless [`Fiber::detach`] is called.
#[derive(Debug)]
#[must_use = "dropping a fiber cancels it"]
pub struct Fiber<T>(smol::Task<T>);

impl<T> Fiber<T> {
    /// Lets the fiber keep running in the background.
    pub fn detach(self) {
        self.0.detach();
    }

    /// Cancels the fiber and waits for it to stop. Returns its result if it had already finished.
    pub async fn cancel(self) -> Option<T> {
        self.0.cancel().await
    }

    /// Waits for the fiber's result.
    pub async fn join(self) -> T {
        self.0.await
    }
}

/// Spawns `future` as a fiber called `name`.
///
/// A panic in it is logged with the name and terminates the process, so that a daemon never keeps running partially.
pub fn spawn<T: Send + 'static>(
    name: &'static str,
    future: impl Future<Output = T> + Send + 'static,
) -> Fiber<T> {
    Fiber(executor::global().spawn(named(name, Box::pin(future))))
}

/// The future is boxed, so that the runtime's code is compiled once for each result and not for each fiber.
async fn named<T>(name: &'static str, future: Boxed<T>) -> T {
    match AssertUnwindSafe(future).catch_unwind().await {
        Ok(value) => value,
        Err(panic) => {
            log::error!("fiber {name} panicked; exiting");
            resume_unwind(panic)
        }
    }
}

/// Runs `future` to completion on this thread.
///
/// The thread sleeps until it is woken. Unlike smol's `block_on`, it does not poll sockets on behalf of the executor
/// thread: two threads that took turns doing so woke each other about ten times per log append
/// (`cargo bench --bench log` with one append in flight, observed with `perf sched`).
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    futures_lite::future::block_on(future)
}

/// Runs blocking `work` on a separate thread and returns its result.
///
/// # Cancellation
///
/// Work that has started runs to completion.
pub async fn unblock<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let result = unblock_boxed(Box::new(|| Box::new(work()))).await;
    *result.downcast().expect("the work returned this type")
}

/// Not generic, so that the channel is compiled once and not for each result type.
async fn unblock_boxed(
    work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>,
) -> Box<dyn Any + Send> {
    let (sender, result) = async_channel::bounded(1);
    pool::submit(Box::new(move || {
        if !sender.is_closed() {
            drop(sender.try_send(catch_unwind(AssertUnwindSafe(work))));
        }
    }));
    let result = result.recv().await.expect("the pool runs all work");
    result.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Returns the next multiple of `period` on the host's monotonic clock. Periodic work that is aligned to it shares
/// wake-ups, even between a scheduler and its agent.
pub fn next_tick(period: Duration) -> Instant {
    let period = period.as_nanos().max(1).cast_signed();
    let now = clock::now();
    let rest = period - (i128::from(now.as_nanos()) + *HOST_CLOCK_OFFSET).rem_euclid(period);
    now + Duration::from_nanos(u64::try_from(rest).unwrap_or(u64::MAX))
}

/// Nanoseconds by which the host's monotonic clock is ahead of this process's.
static HOST_CLOCK_OFFSET: LazyLock<i128> = LazyLock::new(|| {
    let host = ClockId::CLOCK_MONOTONIC.now().map(Duration::from);
    host.unwrap_or_default().as_nanos().cast_signed() - i128::from(clock::now().as_nanos())
});

/// Waits for [`next_tick`], which is at most `period` away.
pub async fn tick(period: Duration) {
    sleep_until(next_tick(period)).await;
}

/// Waits for `duration`.
pub async fn sleep(duration: Duration) {
    smol::Timer::after(duration).await;
}

/// Waits until `deadline`, or forever for [`Instant::NEVER`].
pub async fn sleep_until(deadline: Instant) {
    if deadline == Instant::NEVER {
        return std::future::pending().await;
    }
    sleep(deadline.since(clock::now())).await;
}

/// The error of an operation that timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("timed out after {0:?}")]
pub struct TimedOut(pub Duration);

/// Returns the result of `future`, unless `limit` elapses first.
///
/// # Cancellation
///
/// On timeout, `future` is dropped at its current await point.
pub async fn timeout<T>(limit: Duration, future: impl Future<Output = T>) -> Result<T, TimedOut> {
    let late = async {
        sleep(limit).await;
        Err(TimedOut(limit))
    };
    async { Ok(future.await) }.or(late).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_multiples_of_the_period_on_the_clock_of_the_host() {
        let host = || Duration::from(ClockId::CLOCK_MONOTONIC.now().unwrap());
        let period = Duration::from_secs(1 << 30);
        let (before, now, after) = (host(), clock::now(), host());
        let tick = next_tick(period);
        let slack = Duration::from_secs(1);
        assert!(before + tick.since(now) <= period + slack);
        assert!(after + tick.since(now) >= period - slack);
        assert_eq!(next_tick(period), tick);
    }
}
