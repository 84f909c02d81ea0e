//! The interface to the scheduler: submits commands, and exposes the committed tables and the published view.

use super::changes::{Subscribers, TaskChanges};
use super::usage::Usage;
use async_channel::{Receiver, Sender, TrySendError, bounded};
use aurora_base::clock::{self, Instant};
use aurora_base::stats::{self, Sliding};
use aurora_base::sync::Mutex;
use aurora_engine::command::{Command, SubmitError};
use aurora_engine::view::View;
use aurora_net::rt::{Notified, Notify};
use aurora_storage::{Reply, Tables};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use thiserror::Error;

/// The tables cannot be read, because the scheduler is recovering, not the leader, or stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("Storage is not READY")]
pub struct NotReady;

/// The reply channel of a read.
pub(super) type Reader = Sender<Result<Arc<Tables>, NotReady>>;

/// A command queued for the engine.
#[derive(Debug)]
pub(super) struct Submission {
    pub(super) request: Option<String>,
    pub(super) command: Command,
    /// Time of submission.
    pub(super) at: Instant,
    /// If this is closed without a reply, the outcome is unknown.
    pub(super) reply: Sender<Result<Reply, SubmitError>>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<Published>,
    subscribers: Subscribers,
    became_ready: Notify,
    lifecycle_changed: Notify,
    usage: Usage,
    /// Time of the loop's last iteration, in nanoseconds of the monotonic clock.
    turned: AtomicU64,
}

#[derive(Debug)]
struct Published {
    tables: Arc<Tables>,
    ready: bool,
    view: Arc<View>,
}

/// A handle to the scheduler. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    shared: Arc<Shared>,
    /// Boxed, because the queue preallocates its full capacity.
    commands: Sender<Box<Submission>>,
    reads: Sender<Reader>,
    /// Returns the log's feature level, if it currently has no other member that could lead.
    level_if_alone: Arc<dyn Fn() -> Option<u32> + Send + Sync>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Printing the tables would link the formatting code of every stored type.
        f.debug_struct("Handle").finish_non_exhaustive()
    }
}

/// The receiving ends of a handle's queues.
#[derive(Debug)]
pub(super) struct Receivers {
    pub(super) commands: Receiver<Box<Submission>>,
    pub(super) reads: Receiver<Reader>,
}

impl Handle {
    /// Returns the current committed tables, which are empty until the log has been read. Weakly consistent.
    pub fn tables(&self) -> Arc<Tables> {
        Arc::clone(&self.lock().tables)
    }

    /// Returns committed tables that are at least as new as this call. In an ensemble, a quorum first confirms that
    /// this scheduler is still the leader.
    ///
    /// # Errors
    ///
    /// Fails if the scheduler is not the leader, is still replaying its log, or has stopped.
    pub async fn read(&self) -> Result<Arc<Tables>, NotReady> {
        static TIMED: OnceLock<Sliding> = OnceLock::new();
        let timed =
            TIMED.get_or_init(|| stats::global().sliding("mem_storage_read_operation", "nanos"));
        let start = clock::now();
        let read = self.read_confirmed().await;
        timed.record_nanos(clock::now().since(start));
        read
    }

    /// Wakes the event loop if it is idle.
    pub fn wake(&self) {
        // A full queue wakes it too.
        drop(self.reads.try_send(bounded(1).0));
    }

    async fn read_confirmed(&self) -> Result<Arc<Tables>, NotReady> {
        // If no other scheduler can lead, the local committed state is current.
        let level = (self.level_if_alone)();
        {
            let state = self.lock();
            if !state.ready {
                return Err(NotReady);
            }
            // The log raises its feature level without an event. If the tables lag behind it, read through the event
            // loop, which updates them.
            if level.is_some_and(|it| it <= state.tables.level()) {
                return Ok(Arc::clone(&state.tables));
            }
        }
        let (reader, result) = bounded(1);
        if self.reads.send(reader).await.is_err() {
            return Err(NotReady);
        }
        result.recv().await.unwrap_or(Err(NotReady))
    }

    /// Runs a command in one step. Returns only after the log has learned its changes.
    ///
    /// A `request_id` (from `request_of`) that was handled within the last 15 minutes gets the cached reply and changes
    /// nothing. A different request with the same id is rejected.
    ///
    /// # Errors
    ///
    /// See [`SubmitError`]. The command was not executed, unless the error is [`SubmitError::Unknown`].
    ///
    /// # Cancellation
    ///
    /// The command is executed even if this future is dropped.
    pub async fn submit(
        &self,
        request_id: Option<String>,
        command: Command,
    ) -> Result<Reply, SubmitError> {
        let ready = self.lock().ready;
        if !ready {
            return Err(SubmitError::NotReady);
        }
        let (reply, result) = bounded(1);
        let submission = Submission {
            request: request_id,
            command,
            at: clock::now(),
            reply,
        };
        match self.commands.try_send(Box::new(submission)) {
            Ok(()) => result.recv().await.unwrap_or(Err(SubmitError::Unknown)),
            Err(TrySendError::Full(_)) => Err(SubmitError::Busy),
            Err(TrySendError::Closed(_)) => Err(SubmitError::NotReady),
        }
    }

    /// The published view.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.lock().view)
    }

    /// Completes when a view with another lifecycle is next published.
    pub fn on_lifecycle_change(&self) -> Notified {
        self.shared.lifecycle_changed.listen()
    }

    /// The measured usage of jobs and hosts.
    pub fn usage(&self) -> &Usage {
        &self.shared.usage
    }

    /// Subscribes to all task changes while this scheduler leads. [`Handle::tables`] is at least as new as any change
    /// received.
    ///
    /// An empty batch signals the start of a term. The channel closes if changes would be missed: when the subscriber
    /// lags too far or the term ends. The caller must then resubscribe and reread the tables.
    pub fn follow_tasks(&self) -> Receiver<TaskChanges> {
        self.shared.subscribers.subscribe()
    }

    pub(super) fn subscribers(&self) -> &Subscribers {
        &self.shared.subscribers
    }

    /// Returns the time of the event loop's last iteration. The loop iterates at least every five seconds unless it is
    /// stuck.
    pub fn last_turn(&self) -> Instant {
        Instant::from_nanos(self.shared.turned.load(Ordering::Relaxed))
    }

    /// Creates a handle and the receiving ends of its queues.
    pub(super) fn new(
        queue: usize,
        level_if_alone: impl Fn() -> Option<u32> + Send + Sync + 'static,
    ) -> (Self, Receivers) {
        let (commands, submissions) = bounded(queue);
        let (reads, readers) = bounded(queue);
        let shared = Arc::new(Shared {
            state: Mutex::new(Published {
                tables: Arc::default(),
                ready: false,
                view: Arc::default(),
            }),
            subscribers: Subscribers::default(),
            became_ready: Notify::default(),
            lifecycle_changed: Notify::default(),
            usage: Usage::default(),
            turned: AtomicU64::new(0),
        });
        let handle = Self {
            shared,
            commands,
            reads,
            level_if_alone: Arc::new(level_if_alone),
        };
        let arrivals = Receivers {
            commands: submissions,
            reads: readers,
        };
        (handle, arrivals)
    }

    /// Publishes tables and returns the previous ones, which may be expensive to drop.
    pub(super) fn publish_tables(&self, tables: Arc<Tables>) -> Arc<Tables> {
        std::mem::replace(&mut self.lock().tables, tables)
    }

    /// Publishes a view and returns the previous one.
    pub(super) fn publish_view(&self, view: View) -> Arc<View> {
        let lifecycle = view.lifecycle;
        let previous = std::mem::replace(&mut self.lock().view, Arc::new(view));
        if previous.lifecycle != lifecycle {
            self.shared.lifecycle_changed.notify_all();
        }
        previous
    }

    pub(super) fn set_ready(&self, ready: bool) {
        self.lock().ready = ready;
        if ready {
            self.shared.became_ready.notify_all();
        }
    }

    /// Whether this scheduler is the leader and accepts commands.
    pub fn is_ready(&self) -> bool {
        self.lock().ready
    }

    /// Completes when [`Handle::is_ready`] next becomes true.
    pub(super) fn on_ready(&self) -> Notified {
        self.shared.became_ready.listen()
    }

    pub(super) fn turned(&self, now: Instant) {
        self.shared.turned.store(now.as_nanos(), Ordering::Relaxed);
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Published> {
        self.shared.state.lock()
    }
}

#[cfg(any(test, feature = "testing"))]
impl Handle {
    /// Creates a test handle whose storage is not ready.
    pub fn unready() -> Self {
        Self::new(1, || Some(1)).0
    }

    /// Sets the time of the loop's last iteration, for tests.
    pub fn turn_for_test(&self, now: Instant) {
        self.turned(now);
    }

    /// Enqueues a command regardless of the loop's state, for tests. Returns `false` if the queue is closed.
    #[cfg(test)]
    pub(super) fn force(&self, submission: Submission) -> bool {
        self.commands.try_send(Box::new(submission)).is_ok()
    }

    /// Enqueues a read regardless of the loop's state, for tests. Returns `false` if the queue is closed.
    #[cfg(test)]
    pub(super) fn force_read(&self, reader: Reader) -> bool {
        self.reads.try_send(reader).is_ok()
    }

    /// Creates a test handle with fixed tables and view. `answer` replaces the engine.
    pub fn scripted(
        tables: Tables,
        view: View,
        answer: impl Fn(Option<String>, Command) -> Result<Reply, SubmitError> + Send + 'static,
    ) -> Self {
        let (handle, Receivers { commands, .. }) = Self::new(16, || Some(1));
        handle.publish_tables(Arc::new(tables));
        handle.publish_view(view);
        handle.set_ready(true);
        let fiber = aurora_net::rt::spawn("scripted scheduler", async move {
            while let Ok(submission) = commands.recv().await {
                let result = answer(submission.request, submission.command);
                submission
                    .reply
                    .send(result)
                    .await
                    .expect("the test waits for its reply");
            }
        });
        fiber.detach();
        handle
    }
}
