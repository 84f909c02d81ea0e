//! The thread that runs all fibers without a dedicated worker.
//!
//! A busy thread polls its sockets itself, which saves a context switch per event. But while any thread does so, smol's
//! reactor thread wakes about ten times after each event to check on it. An idle daemon would spend most of its CPU
//! time on that, so a quiet thread leaves the sockets to the reactor thread.

use super::priority;
use crate::timeouts;
use aurora_base::clock;
use futures_lite::{FutureExt, future};
use smol::Executor;
use std::cell::Cell;
use std::panic::catch_unwind;
use std::sync::Once;
use std::task::Poll;
use std::thread::Builder;

/// The thread is busy if it wakes this often within one window.
const BUSY_WAKES: u32 = 50;

static EXECUTOR: Executor<'static> = Executor::new();

/// Returns the executor. Its thread starts on first use.
pub(super) fn global() -> &'static Executor<'static> {
    static START: Once = Once::new();
    START.call_once(|| {
        let thread = Builder::new().name("fibers".to_owned()).spawn(|| {
            priority::lower();
            loop {
                // The fiber has logged its panic.
                drop(catch_unwind(run_while_quiet));
                drop(catch_unwind(run_while_busy));
            }
        });
        thread.expect("failed to spawn the executor thread");
    });
    &EXECUTOR
}

fn run_while_quiet() {
    let (mut began, mut wakes) = (clock::now(), 0);
    future::block_on(EXECUTOR.run(future::poll_fn(|_| {
        let now = clock::now();
        if now.since(began) > timeouts::ACTIVITY_WINDOW {
            (began, wakes) = (now, 0);
        }
        wakes += 1;
        if wakes < BUSY_WAKES {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    })));
}

fn run_while_busy() {
    let wakes = Cell::new(0_u32);
    let count = future::poll_fn(|_| {
        wakes.set(wakes.get().saturating_add(1));
        Poll::Pending
    });
    let quiet = async {
        loop {
            super::sleep(timeouts::ACTIVITY_WINDOW).await;
            if wakes.take() < BUSY_WAKES {
                return;
            }
        }
    };
    smol::block_on(EXECUTOR.run(count.or(quiet)));
}
