//! Wakes everybody who waits for a change.

use async_channel::{Receiver, Sender};
use aurora_base::sync::Mutex;

/// Rung when something has changed. Listen first, then look: whoever listens before the change misses none.
#[derive(Debug)]
pub struct Notify(Mutex<(Sender<()>, Receiver<()>)>);

/// The next notification from a [`Notify`].
#[derive(Debug)]
pub struct Notified(Receiver<()>);

impl Default for Notify {
    fn default() -> Self {
        Self(Mutex::new(async_channel::bounded(1)))
    }
}

impl Notify {
    /// Wakes all who listen.
    pub fn ring(&self) {
        // Closing reaches them all.
        let (old, _) = std::mem::replace(&mut *self.0.lock(), async_channel::bounded(1));
        old.close();
    }

    /// Listens for the next ringing, which may come before anybody waits for it.
    pub fn listen(&self) -> Notified {
        Notified(self.0.lock().1.clone())
    }
}

impl Notified {
    /// Waits until the bell has rung, or is gone.
    pub async fn wait(&self) {
        // Nothing is ever sent: closing is the news.
        self.0.recv().await.unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rt;
    use std::time::Duration;

    #[test]
    fn who_listened_before_is_woken_and_who_comes_later_waits() {
        let bell = Notify::default();
        let (one, two) = (bell.listen(), bell.listen());
        bell.ring();
        let later = bell.listen();
        rt::block_on(async {
            one.wait().await;
            two.wait().await;
            let waited = rt::timeout(Duration::from_millis(5), later.wait()).await;
            assert!(waited.is_err());
            drop(bell);
            later.wait().await;
        });
    }
}
