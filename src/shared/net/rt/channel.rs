//! Bounded queues that allocate on demand.

use async_channel::{Receiver, Sender, TrySendError, unbounded};

/// The sending half of a queue. Cheap to clone.
#[derive(Debug)]
pub struct QueueSender<T> {
    sender: Sender<T>,
    bound: usize,
}

impl<T> Clone for QueueSender<T> {
    fn clone(&self) -> Self {
        Self {
            sender: self.sender.clone(),
            bound: self.bound,
        }
    }
}

/// Creates a queue for `bound` values that allocates memory only for the queued ones.
///
/// A bounded channel allocates its full capacity up front and keeps it. With thousands of agents, or a capacity sized
/// for rare bursts, that would dominate memory use. The tradeoff is that senders need a
/// [`Backlog`](super::Backlog) to wait for capacity.
#[expect(
    clippy::disallowed_methods,
    reason = "the sender enforces the bound of this channel"
)]
pub fn queue<T>(bound: usize) -> (QueueSender<T>, Receiver<T>) {
    let (sender, receiver) = unbounded();
    let bound = bound.max(1);
    (QueueSender { sender, bound }, receiver)
}

impl<T> QueueSender<T> {
    /// Enqueues `value` unless the queue is full. Concurrent senders may each exceed the bound by one.
    ///
    /// # Errors
    ///
    /// If the queue is full or closed. The error contains the value.
    pub fn try_send(&self, value: T) -> Result<(), TrySendError<T>> {
        if self.sender.len() >= self.bound && !self.sender.is_closed() {
            return Err(TrySendError::Full(value));
        }
        self.sender.try_send(value)
    }

    /// The number of values at which the queue is full.
    pub fn bound(&self) -> usize {
        self.bound
    }

    pub fn is_empty(&self) -> bool {
        self.sender.is_empty()
    }

    /// Closes the queue. Queued values can still be received.
    pub fn close(&self) {
        self.sender.close();
    }
}

/// Receives the next item. Never completes if the channel is closed or absent, so that another branch of an `or` wins.
pub async fn next<'a, T: 'a>(channel: impl Into<Option<&'a Receiver<T>>>) -> T {
    if let Some(channel) = channel.into()
        && let Ok(item) = channel.recv().await
    {
        return item;
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_queue_accepts_again_after_receive() {
        let (sender, receiver) = queue(3);
        for value in 0..3 {
            sender.try_send(value).unwrap();
        }
        assert_eq!(sender.try_send(3), Err(TrySendError::Full(3)));
        assert_eq!(receiver.try_recv(), Ok(0));
        sender.try_send(4).unwrap();
        drop(receiver);
        assert_eq!(sender.try_send(5), Err(TrySendError::Closed(5)));
    }
}
