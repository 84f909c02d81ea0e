//! Threads for blocking work.
//!
//! The threads of smol's pool never exit, and each wakes twice a second. Here an idle thread sleeps until it gets work
//! or exits. The most recently used thread is reused first, so that periodic work keeps only one alive.

use super::priority;
use crate::timeouts;
use aurora_base::sync::Mutex;
use std::collections::VecDeque;
use std::thread::{self, Builder, Thread};

const THREADS_MAX: usize = 500;

/// Must not panic.
pub(super) type Work = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct Pool {
    queue: VecDeque<Work>,
    idle: Vec<Thread>,
    thread_count: usize,
}

fn pool() -> &'static Mutex<Pool> {
    static POOL: std::sync::OnceLock<Mutex<Pool>> = std::sync::OnceLock::new();
    POOL.get_or_init(Mutex::default)
}

/// Runs `work` on a pool thread. If no thread can be started, the work stays queued until one is free.
pub(super) fn submit(work: Work) {
    let mut state = pool().lock();
    state.queue.push_back(work);
    if let Some(thread) = state.idle.pop() {
        drop(state);
        return thread.unpark();
    }
    if state.thread_count >= THREADS_MAX {
        return;
    }
    state.thread_count += 1;
    drop(state);
    if let Err(error) = Builder::new().name("blocking".to_owned()).spawn(serve) {
        log::warn!("failed to spawn a thread for blocking work: {error}");
        pool().lock().thread_count -= 1;
    }
}

fn serve() {
    priority::lower();
    let this = thread::current();
    let mut state = pool().lock();
    loop {
        while let Some(work) = state.queue.pop_front() {
            drop(state);
            work();
            state = pool().lock();
        }
        state.idle.push(this.clone());
        drop(state);
        thread::park_timeout(timeouts::THREAD_IDLE);
        state = pool().lock();
        // Still listed means that no work was submitted for this thread.
        if let Some(index) = state.idle.iter().position(|it| it.id() == this.id()) {
            state.idle.remove(index);
            // The last thread stays, in case no new one can be started.
            if state.queue.is_empty() && state.thread_count > 1 {
                state.thread_count -= 1;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::rt;
    use futures_lite::FutureExt;
    use std::panic::AssertUnwindSafe;
    use std::sync::{Arc, Barrier};

    #[test]
    fn blocked_work_does_not_delay_other_work() {
        for _ in 0..20 {
            let barrier = Arc::new(Barrier::new(16));
            let wait = |_| {
                let barrier = Arc::clone(&barrier);
                rt::spawn("waiter", rt::unblock(move || barrier.wait()))
            };
            for fiber in (0..16).map(wait).collect::<Vec<_>>() {
                rt::block_on(fiber.join());
            }
        }
    }

    #[test]
    fn panic_reaches_the_caller() {
        let work = AssertUnwindSafe(rt::unblock(|| panic!("expected")));
        assert!(rt::block_on(work.catch_unwind()).is_err());
        assert_eq!(rt::block_on(rt::unblock(|| 7)), 7);
    }
}
