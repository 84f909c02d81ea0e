//! Notifies a long poll that its client has disconnected.

use async_channel::{Receiver, Sender, bounded};
use std::future::{Future, pending};

/// Signals that the client of a request has closed its side of the connection. The default never fires.
#[derive(Clone, Debug, Default)]
pub struct Disconnect(Option<Sender<Sender<()>>>);

impl Disconnect {
    /// Waits for the disconnect. A half-close looks the same, so the handler should stop waiting but still return
    /// a valid response.
    pub async fn wait(&self) {
        let Some(waiters) = &self.0 else {
            return pending().await;
        };
        let (waiter, released) = bounded(1);
        if waiters.send(waiter).await.is_ok() {
            // Returns when the watcher drops the sender.
            released.recv().await.unwrap_or_default();
        }
    }
}

/// The connection's side of a [`Disconnect`].
#[derive(Debug)]
pub struct DisconnectWatcher {
    /// The handler's side.
    pub signal: Disconnect,
    waiters: Receiver<Sender<()>>,
}

impl Default for DisconnectWatcher {
    fn default() -> Self {
        let (sender, waiters) = bounded(1);
        let signal = Disconnect(Some(sender));
        Self { signal, waiters }
    }
}

impl DisconnectWatcher {
    /// Releases all waiters once `closed` completes. Never returns.
    ///
    /// `closed` is not polled until a handler waits, so ordinary requests cost no extra system calls.
    pub async fn watch<T>(&self, closed: impl Future<Output = ()>) -> T {
        let first = self.waiters.recv().await;
        closed.await;
        drop(first);
        while self.waiters.recv().await.is_ok() {}
        pending().await
    }
}
