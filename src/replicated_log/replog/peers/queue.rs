//! The send queue for one peer.

use async_channel::{Receiver, Sender, TrySendError};
use aurora_base::sync::Mutex;
use aurora_paxos::{Body, Message, Run};
use std::collections::VecDeque;
use std::sync::MutexGuard;

/// Maximum number of queued short messages.
const SHORT_MAX: usize = 4096;
/// Maximum bytes of queued entries, not counting the message being added.
const LONG_BYTES: usize = 16 << 20;
/// Catch-up entries may be queued while fewer than this many bytes of entries are waiting.
const LOW_WATERMARK_BYTES: usize = 2 << 20;
/// Approximate number of bytes per write.
const BATCH_BYTES: usize = 128 << 10;

#[derive(Debug, Default)]
struct Lanes {
    short: VecDeque<Message>,
    long: VecDeque<(usize, Message)>,
    long_bytes: usize,
    /// Whether the core is waiting for capacity.
    has_waiter: bool,
}

/// Two bounded lanes, each first-in, first-out.
#[derive(Debug)]
pub(crate) struct Queue {
    lanes: Mutex<Lanes>,
    wake: Sender<()>,
    woken: Receiver<()>,
}

/// Returns the approximate encoded size of a message that carries entries.
fn entry_bytes(message: &Message) -> Option<usize> {
    let of = |run: &Run| -> usize { run.values.iter().map(|v| v.size_bytes()).sum() };
    match &message.body {
        Body::Learn { runs, .. } => Some(runs.iter().map(of).sum()),
        Body::Write { run, .. } => Some(of(run)),
        _ => None,
    }
}

impl Queue {
    /// Creates an empty queue.
    pub(crate) fn new() -> Self {
        let (wake, woken) = async_channel::bounded(1);
        Self {
            lanes: Mutex::default(),
            wake,
            woken,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Lanes> {
        self.lanes.lock()
    }

    /// Adds a message to its lane.
    ///
    /// If too many entries are queued, all of them are dropped: entries after a gap are useless, and the core
    /// retransmits from the gap.
    pub(crate) fn push(&self, message: Message) {
        let mut lanes = self.lock();
        match entry_bytes(&message) {
            Some(bytes) => {
                if lanes.long_bytes > LONG_BYTES {
                    lanes.long.clear();
                    lanes.long_bytes = 0;
                }
                lanes.long_bytes += bytes;
                lanes.long.push_back((bytes, message));
            }
            None => {
                if lanes.short.len() >= SHORT_MAX {
                    lanes.short.pop_front();
                }
                lanes.short.push_back(message);
            }
        }
        drop(lanes);
        self.wake();
    }

    /// Wakes the sender.
    pub(crate) fn wake(&self) {
        match self.wake.try_send(()) {
            // A wakeup is already pending.
            Ok(()) | Err(TrySendError::Full(())) => {}
            Err(TrySendError::Closed(())) => log::debug!("a peer's send queue is closed"),
        }
    }

    /// Waits until a message has been pushed since the last call to [`Queue::take`].
    pub(crate) async fn wait(&self) {
        if self.woken.recv().await.is_err() {
            log::debug!("a peer's send queue is closed");
        }
    }

    /// Takes the messages for one write. Also returns whether the core must be notified of free capacity.
    pub(crate) fn take(&self) -> (Vec<Message>, bool) {
        let mut lanes = self.lock();
        let mut batch: Vec<Message> = lanes.short.drain(..).collect();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some((size, message)) = lanes.long.pop_front()
        {
            bytes += size;
            lanes.long_bytes -= size;
            batch.push(message);
        }
        let has_drained = lanes.has_waiter && lanes.long_bytes < LOW_WATERMARK_BYTES;
        if has_drained {
            lanes.has_waiter = false;
        }
        (batch, has_drained)
    }

    /// Whether catch-up entries may be pushed. If not, [`Queue::take`] reports when they may.
    pub(crate) fn has_capacity(&self) -> bool {
        let mut lanes = self.lock();
        let has_capacity = lanes.long_bytes < LOW_WATERMARK_BYTES;
        lanes.has_waiter = !has_capacity;
        has_capacity
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_paxos::{Ballot, Member, Position, Value};

    fn message(body: Body) -> Message {
        Message {
            from: Member::default(),
            ballot: Ballot::ZERO,
            body,
        }
    }

    fn write(first: u64, bytes: usize) -> Message {
        message(Body::Write {
            run: Run {
                ballot: Ballot::ZERO,
                first: Position(first),
                values: [Value::Append(vec![0; bytes].into())].into(),
            },
            learned: Position(0),
        })
    }

    #[test]
    fn short_messages_overtake_entries_and_lanes_keep_order() {
        let queue = Queue::new();
        for n in 1..=3 {
            queue.push(write(n, 10));
            queue.push(message(Body::CatchUp { from: Position(n) }));
        }
        let (batch, _) = queue.take();
        let shown: Vec<String> = batch
            .iter()
            .map(|m| match &m.body {
                Body::Write { run, .. } => format!("w{}", run.first),
                Body::CatchUp { from } => format!("p{from}"),
                other => format!("{other:?}"),
            })
            .collect();
        assert_eq!(shown, ["p1", "p2", "p3", "w1", "w2", "w3"]);
        assert!(queue.take().0.is_empty());
    }

    #[test]
    fn queue_and_batch_sizes_are_bounded() {
        let queue = Queue::new();
        for n in 0..1060 {
            queue.push(write(n + 1, 100 << 10));
        }
        assert!(queue.lock().long_bytes <= LONG_BYTES + (101 << 10));
        assert!(!queue.has_capacity());
        let (batch, _) = queue.take();
        assert!(batch.len() <= 2);
        // The remaining entries have no gap.
        let mut firsts = Vec::new();
        let mut notifications = 0;
        loop {
            let (batch, has_drained) = queue.take();
            notifications += u32::from(has_drained);
            if batch.is_empty() {
                break;
            }
            firsts.extend(batch.iter().map(|m| match &m.body {
                Body::Write { run, .. } => run.first.0,
                other => panic!("{other:?}"),
            }));
        }
        assert!(firsts.windows(2).all(|w| w[0] + 1 == w[1]));
        assert_eq!(notifications, 1);
        assert_eq!(firsts.last(), Some(&1060));
        for _ in 0..2 * SHORT_MAX {
            queue.push(message(Body::Prepare));
        }
        assert_eq!(queue.take().0.len(), SHORT_MAX);
    }
}
