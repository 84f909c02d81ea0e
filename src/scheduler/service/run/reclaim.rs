//! Drops old tables and views on another thread.
//!
//! The data that only they reference has long left the CPU caches. In a large cluster, freeing it would take a
//! significant share of the event loop's time, and all at once at the end of a snapshot.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// Queue capacity. When the queue is full, the event loop drops values itself.
const WAITING_MAX: usize = 32;

/// Drops values inline until started. The thread exits when the reclaimer is dropped.
#[derive(Default)]
pub(super) struct Reclaimer(Option<SyncSender<Box<dyn Send>>>);

impl Reclaimer {
    /// Starts the thread if it is not running yet.
    pub(super) fn start(&mut self) {
        self.0.get_or_insert_with(|| {
            let (sender, garbage) = sync_channel(WAITING_MAX);
            let thread = thread::Builder::new().name("reclaimer".to_owned());
            if let Err(error) = thread.spawn(move || garbage.into_iter().for_each(drop)) {
                log::warn!("failed to spawn the reclaimer thread: {error}");
            }
            sender
        });
    }

    /// Drops `garbage` without ever blocking on the thread.
    pub(super) fn free(&self, garbage: impl Send + 'static) {
        if let Some(sender) = &self.0 {
            drop(sender.try_send(Box::new(garbage)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    /// Blocks the thread that drops it until two messages have been received.
    struct Slow(SyncSender<()>);

    impl Drop for Slow {
        fn drop(&mut self) {
            assert_eq!(thread::current().name(), Some("reclaimer"));
            (0..2).for_each(|_| self.0.send(()).unwrap());
        }
    }

    #[test]
    fn queue_is_bounded_when_the_thread_lags() {
        let (mut reclaimer, garbage) = (Reclaimer::default(), Arc::new(()));
        reclaimer.free(Arc::clone(&garbage));
        assert_eq!(Arc::strong_count(&garbage), 1);
        reclaimer.start();
        let (sender, receiver) = sync_channel(0);
        reclaimer.free(Slow(sender));
        receiver.recv().unwrap();
        (0..3 * WAITING_MAX).for_each(|_| reclaimer.free(Arc::clone(&garbage)));
        assert_eq!(Arc::strong_count(&garbage), 1 + WAITING_MAX);
        receiver.recv().unwrap();
    }
}
