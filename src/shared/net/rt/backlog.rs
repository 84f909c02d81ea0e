//! Backpressure for senders that cannot wait inside `send`, because they send under a lock or have no bound.

use async_channel::{Receiver, RecvError, TryRecvError};
use event_listener::{Event, IntoNotification};
use std::sync::Arc;

/// The receiving half of a channel, whose clones can wait until it is short enough. All values must be received
/// through it.
#[derive(Debug)]
pub struct Backlog<T> {
    receiver: Receiver<T>,
    taken: Arc<Event>,
}

impl<T> Clone for Backlog<T> {
    fn clone(&self) -> Self {
        Self {
            receiver: self.receiver.clone(),
            taken: Arc::clone(&self.taken),
        }
    }
}

impl<T> From<Receiver<T>> for Backlog<T> {
    fn from(receiver: Receiver<T>) -> Self {
        let taken = Arc::default();
        Self { receiver, taken }
    }
}

impl<T> Backlog<T> {
    /// Waits for the next value. Can be dropped at any point.
    ///
    /// # Errors
    ///
    /// If the channel is empty and closed.
    pub async fn recv(&self) -> Result<T, RecvError> {
        self.receiver.recv().await.inspect(|_| self.wake())
    }

    /// Returns the next value.
    ///
    /// # Errors
    ///
    /// If the channel is empty.
    pub fn try_recv(&self) -> Result<T, TryRecvError> {
        self.receiver.try_recv().inspect(|_| self.wake())
    }

    /// The number of queued values.
    pub fn len(&self) -> usize {
        self.receiver.len()
    }

    /// Whether no value is queued.
    pub fn is_empty(&self) -> bool {
        self.receiver.is_empty()
    }

    /// Waits until fewer than `limit` values are queued, or none.
    pub async fn below(&self, limit: usize) {
        let is_full = || self.len() >= limit.max(1);
        while is_full() {
            let taken = self.taken.listen();
            if is_full() {
                taken.await;
            }
        }
    }

    /// Thousands of senders may be waiting, so a free slot wakes only one. That one may send nothing, so the last
    /// value wakes the rest.
    fn wake(&self) {
        if self.is_empty() {
            self.taken.notify(usize::MAX);
        } else {
            self.taken.notify(1.additional());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rt;
    use futures_lite::future::poll_once;

    #[test]
    fn free_slot_wakes_one_sender_and_the_last_wakes_all() {
        let (sender, receiver) = async_channel::bounded(2);
        let backlog = Backlog::from(receiver);
        sender.try_send(1).and(sender.try_send(2)).unwrap();
        let clone = backlog.clone();
        let mut waiting = Vec::from_iter((0..3).map(|_| Box::pin(clone.below(2))));
        let mut count_waiting = || {
            waiting.retain_mut(|it| rt::block_on(poll_once(it)).is_none());
            waiting.len()
        };
        assert_eq!(count_waiting(), 3);
        assert_eq!(backlog.try_recv(), Ok(1));
        assert_eq!(count_waiting(), 2);
        assert_eq!(rt::block_on(backlog.recv()), Ok(2));
        assert_eq!(count_waiting(), 0);
    }
}
