//! Subscriptions to committed task changes. Changes are delivered as the log learns them, so subscribers need not poll
//! the tables.

use super::handle::Handle;
use async_channel::Receiver;
use aurora_base::sync::Mutex;
use aurora_engine::{Readiness, TaskChange};
use aurora_net::rt::{self, QueueSender};
use std::sync::Arc;

/// Maximum number of batches that a subscriber may lag behind.
const LAG_MAX: usize = 4_096;

/// The changes of one iteration of the event loop, in order.
pub(crate) type TaskChanges = Arc<[TaskChange]>;

/// The subscribers to task changes.
#[derive(Debug, Default)]
pub(super) struct Subscribers {
    queues: Mutex<Vec<QueueSender<TaskChanges>>>,
    readiness: Mutex<Arc<Readiness>>,
}

impl Handle {
    /// Returns the readiness of running tasks. Unlike the copy in the view, it is published without delay: each change
    /// sends an empty batch to the subscribers of [`Handle::follow_tasks`].
    pub fn readiness(&self) -> Arc<Readiness> {
        Arc::clone(&self.subscribers().readiness.lock())
    }
}

impl Subscribers {
    pub(super) fn subscribe(&self) -> Receiver<TaskChanges> {
        let (sender, receiver) = rt::queue(LAG_MAX);
        self.queues.lock().push(sender);
        receiver
    }

    /// Notifies all subscribers. One that lags too far is disconnected, because the event loop must not block.
    pub(super) fn notify(&self, changes: Vec<TaskChange>) {
        if !changes.is_empty() {
            self.send(changes);
        }
    }

    /// Wakes all subscribers with an empty batch.
    pub(super) fn wake(&self) {
        self.send(Vec::new());
    }

    /// Publishes readiness. Returns whether it has changed.
    pub(super) fn set_readiness(&self, readiness: &Arc<Readiness>) -> bool {
        let previous = std::mem::replace(&mut *self.readiness.lock(), Arc::clone(readiness));
        let has_changed = !Arc::ptr_eq(&previous, readiness);
        if has_changed {
            self.wake();
        }
        has_changed
    }

    fn send(&self, changes: Vec<TaskChange>) {
        let changes: TaskChanges = changes.into();
        let mut subscribers = self.queues.lock();
        subscribers.retain(|subscriber| subscriber.try_send(Arc::clone(&changes)).is_ok());
    }

    /// Disconnects all subscribers, because they have missed changes or would miss them from now on.
    pub(super) fn disconnect_all(&self) {
        self.queues.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change() -> Vec<TaskChange> {
        let (before, after) = (None, None);
        vec![TaskChange { before, after }]
    }

    #[test]
    fn lagging_subscriber_is_disconnected() {
        let subscribers = Subscribers::default();
        let (slow, quick) = (subscribers.subscribe(), subscribers.subscribe());
        for _ in 0..=LAG_MAX {
            subscribers.notify(change());
            quick.try_recv().unwrap();
        }
        assert_eq!(subscribers.queues.lock().len(), 1);
        for _ in 0..LAG_MAX {
            slow.try_recv().unwrap();
        }
        assert!(slow.try_recv().is_err() && slow.is_closed());
        assert!(!quick.is_closed());
        subscribers.disconnect_all();
        assert!(quick.is_closed());
    }
}
