//! Decides what happens to the connections of this host's tasks while they stop.
//!
//! Clients on other hosts arrive over links, so the forwarder of a task's host sees all of its connections.

use crate::connection::Connection;
use crate::control::Stop;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::{StopMode, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The stopping tasks, by task and exposed port, each with the end of its drain.
#[derive(Debug, Default)]
pub(crate) struct Stops(BTreeMap<(TaskId, u16), (StopMode, Instant)>);

/// The connections to close and the state of transfers, as found by [`Stops::review`].
#[derive(Debug, Default)]
pub(crate) struct StopReview {
    /// The slots of the connections to close.
    pub(crate) closed: Vec<usize>,
    /// The tasks that may finish their transfers, and whether each has a transfer that is making progress.
    pub(crate) transfers: BTreeMap<TaskId, bool>,
}

impl Stops {
    /// Replaces the list of stopping tasks. Returns whether any task is new; its drain begins now.
    pub(crate) fn set(&mut self, stops: Vec<Stop>, now: Instant) -> bool {
        let known = std::mem::take(&mut self.0);
        for stop in stops {
            let key = (stop.task, stop.port);
            let drain = Duration::from_secs(stop.drain_secs.into());
            let drained_at = known.get(&key).map_or(now + drain, |it| it.1);
            self.0.insert(key, (stop.mode, drained_at));
        }
        self.0.keys().any(|it| !known.contains_key(it))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn review<'a>(
        &self,
        connections: impl Iterator<Item = (usize, &'a mut Connection)>,
        now: Instant,
    ) -> StopReview {
        let mut review = StopReview::default();
        let mut streams = Vec::new();
        let mut transferring = BTreeSet::new();
        for (index, connection) in connections {
            let Some(task) = connection.serving_task().cloned() else {
                continue;
            };
            match self.0.get(&(task.clone(), connection.port)) {
                Some((StopMode::CloseConnections, drained_at))
                    if now >= *drained_at + timeouts::CLOSE_AFTER_DRAIN
                        && connection.is_idle_or_stream() =>
                {
                    review.closed.push(index);
                }
                Some((StopMode::FinishTransfers, drained_at)) => {
                    if connection.is_transferring(now) {
                        transferring.insert(task);
                    } else if now >= *drained_at && connection.is_idle_or_stream() {
                        streams.push((index, task));
                    }
                }
                Some((StopMode::CloseConnections, _)) | None => {}
            }
        }
        // Another client's download must not extend the life of a stream. A task without transfers gets its stop signal
        // now, and can close its streams gracefully.
        streams.retain(|(_, task)| transferring.contains(task));
        review.closed.extend(streams.iter().map(|it| it.0));
        for ((task, _), (mode, _)) in &self.0 {
            if *mode == StopMode::FinishTransfers {
                review
                    .transfers
                    .insert(task.clone(), transferring.contains(task));
            }
        }
        review
    }
}
