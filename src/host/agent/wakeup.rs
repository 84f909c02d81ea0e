//! Wakes a single waiter.

use async_channel::{Receiver, Sender};
use aurora_net::rt;

/// A signal that stays pending until a waiter takes it. Repeated signals merge into one.
#[derive(Clone, Debug)]
pub(crate) struct Wakeup(Sender<()>, Receiver<()>);

impl Default for Wakeup {
    fn default() -> Self {
        let (sender, receiver) = async_channel::bounded(1);
        Self(sender, receiver)
    }
}

impl Wakeup {
    pub(crate) fn signal(&self) {
        self.0.try_send(()).unwrap_or_default();
    }

    pub(crate) async fn wait(&self) {
        rt::next(&self.1).await;
    }

    /// Discards a pending signal.
    pub(crate) fn clear(&self) {
        self.1.try_recv().unwrap_or_default();
    }
}
