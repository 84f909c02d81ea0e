//! Committed changes of tasks, for those who follow them: they arrive as the log learns them, and nobody has to
//! search the tables.

use async_channel::Receiver;
use aurora_base::sync::Mutex;
use aurora_engine::TaskChange;
use aurora_net::rt::{self, QueueSender};
use std::sync::Arc;

/// How many batches a follower may be behind.
const BEHIND: usize = 4_096;

/// The changes of one turn of the loop, in their order.
pub(crate) type TaskChanges = Arc<[TaskChange]>;

/// The followers.
#[derive(Debug, Default)]
pub(super) struct Subscribers(Mutex<Vec<QueueSender<TaskChanges>>>);

impl Subscribers {
    pub(super) fn follow(&self) -> Receiver<TaskChanges> {
        let (sender, receiver) = rt::queue(BEHIND);
        self.0.lock().push(sender);
        receiver
    }

    /// Tells all followers. One that is too far behind is cut off, as the loop waits for nobody.
    pub(super) fn tell(&self, changes: Vec<TaskChange>) {
        if !changes.is_empty() {
            self.send(changes);
        }
    }

    /// Tells all followers that a term has begun.
    pub(super) fn wake(&self) {
        self.send(Vec::new());
    }

    fn send(&self, changes: Vec<TaskChange>) {
        let changes: TaskChanges = changes.into();
        let mut followers = self.0.lock();
        followers.retain(|follower| follower.try_send(Arc::clone(&changes)).is_ok());
    }

    /// Cuts all followers off: from here on they would miss changes, or have missed some.
    pub(super) fn cut(&self) {
        self.0.lock().clear();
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
    fn a_follower_that_is_too_far_behind_is_cut_off_and_notices() {
        let followers = Subscribers::default();
        let (slow, quick) = (followers.follow(), followers.follow());
        for _ in 0..=BEHIND {
            followers.tell(change());
            quick.try_recv().unwrap();
        }
        assert_eq!(followers.0.lock().len(), 1);
        for _ in 0..BEHIND {
            slow.try_recv().unwrap();
        }
        assert!(slow.try_recv().is_err() && slow.is_closed());
        assert!(!quick.is_closed());
        followers.cut();
        assert!(quick.is_closed());
    }
}
