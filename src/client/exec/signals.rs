//! Forwards signals to a command, and exits the client on a terminating signal.

use super::connection::Connection;
use super::{Event, Shared};
use crate::timeouts;
use crate::tty;
use aurora_protocol::task_calls::Terminal;
use nix::sys::signal::{SigSet, Signal, raise};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

/// Handles the signals in `held`, which are blocked. Unless `forwards` is set, each one interrupts the client.
pub(super) fn start(
    shared: &Arc<Shared>,
    held: SigSet,
    forwards: bool,
    terminal: Option<Terminal>,
) {
    let (queue, queued) = sync_channel(16);
    let own = Arc::clone(shared);
    thread::spawn(move || forward(&own, &queued, terminal));
    let shared = Arc::clone(shared);
    thread::spawn(move || {
        while let Ok(signal) = held.wait() {
            let is_reachable = shared.is_connected.load(Ordering::Relaxed) && !shared.is_over();
            let is_forwarded = forwards && is_reachable;
            if is_forwarded {
                // The queue is full only if the connection hangs.
                queue.try_send(signal).unwrap_or_default();
            }
            let delay = match signal {
                Signal::SIGWINCH => continue,
                _ if !is_forwarded => Duration::ZERO,
                Signal::SIGHUP | Signal::SIGTERM => timeouts::EXEC_TERMINATION_GRACE,
                _ => continue,
            };
            let shared = Arc::clone(&shared);
            thread::spawn(move || {
                thread::sleep(delay);
                interrupt(&shared, signal);
            });
        }
    });
}

fn forward(shared: &Arc<Shared>, queued: &Receiver<Signal>, mut terminal: Option<Terminal>) {
    let mut connection = None;
    let mut number = 0;
    loop {
        let signal = match queued.recv_timeout(timeouts::TERMINAL_RESIZE_INTERVAL) {
            Ok(signal) => signal,
            Err(RecvTimeoutError::Timeout) => Signal::SIGWINCH,
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let mut call = shared.step.clone();
        if signal != Signal::SIGWINCH {
            number += 1;
            call.signal = Some((number, signal as i32));
        } else if let Some(terminal) = &mut terminal
            && let Some(size) = tty::size()
            && size != (terminal.rows, terminal.columns)
        {
            (terminal.rows, terminal.columns) = size;
            call.terminal = Some(terminal.clone());
        } else {
            continue;
        }
        let connection = connection.get_or_insert_with(|| Connection::new(shared));
        // The output thread reports a lost connection.
        drop(connection.call(call));
    }
}

/// Terminates the client, forcibly if the main thread does not react.
pub(super) fn interrupt(shared: &Arc<Shared>, signal: Signal) {
    shared.interrupt.store(signal as i32, Ordering::Relaxed);
    // If the queue is full, the main thread sees the flag before it waits again.
    drop(shared.events.try_send(Event::Interrupted(signal as i32)));
    thread::sleep(timeouts::INTERRUPT_GRACE);
    shared.close();
    let _guard = aurora_archive::block_staging();
    let unblocked = SigSet::from(signal).thread_unblock();
    unblocked.and_then(|()| raise(signal)).unwrap_or_default();
}
