//! A broadcast shutdown signal.

use async_channel::{Receiver, Sender, bounded};

/// The receiver of the shutdown signal, held by every fiber that must stop with the process. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Shutdown {
    closed: Receiver<()>,
}

/// The sender of the signal. It fires on [`ShutdownTrigger::fire`], or when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct ShutdownTrigger {
    sender: Sender<()>,
}

impl Shutdown {
    /// Creates a trigger and its receiver.
    pub fn new() -> (ShutdownTrigger, Self) {
        let (sender, closed) = bounded(1);
        (ShutdownTrigger { sender }, Self { closed })
    }

    /// Waits for the signal.
    pub async fn wait(&self) {
        // The channel carries no values; closing it is the signal.
        self.closed.recv().await.unwrap_or_default();
    }

    /// Whether the signal was sent.
    pub fn is_fired(&self) -> bool {
        self.closed.is_closed()
    }
}

impl ShutdownTrigger {
    /// Sends the signal. Idempotent.
    pub fn fire(&self) {
        self.sender.close();
    }
}
