//! Broadcast wake-up.

use event_listener::Event;
pub use event_listener::EventListener as Notified;

/// Wakes all listeners on a change, and when it is dropped. Listen before checking the state to miss no change.
#[derive(Debug, Default)]
pub struct Notify(Event);

impl Notify {
    /// Wakes all current listeners.
    pub fn notify_all(&self) {
        self.0.notify(usize::MAX);
    }

    /// Returns a future that completes at the next notification, even one before its first poll.
    pub fn listen(&self) -> Notified {
        self.0.listen()
    }
}

impl Drop for Notify {
    fn drop(&mut self) {
        self.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rt;
    use std::time::Duration;

    #[test]
    fn wakes_earlier_listeners_and_on_drop() {
        let notify = Notify::default();
        let (one, two) = (notify.listen(), notify.listen());
        notify.notify_all();
        let mut later = notify.listen();
        rt::block_on(async {
            one.await;
            two.await;
            let waited = rt::timeout(Duration::from_millis(5), &mut later).await;
            assert!(waited.is_err());
            drop(notify);
            later.await;
        });
    }
}
