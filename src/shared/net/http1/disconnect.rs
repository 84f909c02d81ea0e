//! Notifies a long poll that its client has disconnected.

use async_channel::{Receiver, Sender, bounded};
use std::future::{Future, pending};

/// Signals that the client of a request has closed its side of the connection. The default never fires.
#[derive(Clone, Debug, Default)]
pub struct Disconnect(Option<Sender<Waiter>>);

/// The sender whose drop releases a handler, and whether its caller is authenticated.
type Waiter = (Sender<()>, bool);

impl Disconnect {
    /// Waits for the disconnect. A half-close looks the same, so the handler should stop waiting but still return
    /// a valid response. Also returns if the request is evicted because its memory is needed, which does not happen
    /// to an authenticated caller.
    pub async fn wait_as(&self, is_authenticated: bool) {
        let Some(waiters) = &self.0 else {
            return pending().await;
        };
        let (waiter, released) = bounded(1);
        if waiters.send((waiter, is_authenticated)).await.is_ok() {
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
    waiters: Receiver<Waiter>,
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
    /// `closed` is not called until a handler waits, so ordinary requests cost no extra system calls. Its argument is
    /// whether the caller is authenticated.
    pub async fn watch<T, F: Future<Output = ()>>(&self, closed: impl FnOnce(bool) -> F) -> T {
        let first = self.waiters.recv().await;
        closed(matches!(first, Ok((_, true)))).await;
        drop(first);
        while self.waiters.recv().await.is_ok() {}
        pending().await
    }
}
