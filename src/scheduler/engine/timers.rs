//! The engine's timers.

use super::tasks::task_map::TaskMap;
use aurora_base::clock::Instant;
use aurora_model::{AgentId, AgentSession, InstanceKey, TaskId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A scheduled action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Timer {
    /// An instance's host reservation expires.
    Affinity {
        instance: InstanceKey,
    },
    /// An agent's grace period expires. Ignored if it has reconnected.
    Agent {
        agent: AgentId,
        session: Option<AgentSession>,
    },
    /// Start the builds that hosts lack.
    Builds,
    /// The first route table no longer waits for agents.
    FirstRoutes,
    /// Agents that have not connected to this leader count as unreachable.
    Reconnect,
    /// Prune task history and cached replies.
    Housekeeping,
    /// Start explicit reconciliation.
    Reconcile,
    /// Continue explicit reconciliation with the remaining tasks.
    ReconcileMore {
        tasks: Vec<TaskId>,
        batch_size: usize,
    },
    /// Count the connected hosts as offered again.
    Offers,
    /// A failing host's backoff expires.
    Pause {
        agent: AgentId,
    },
    /// Prune old updates.
    PruneUpdates,
    /// Request the data directories of a host.
    Survey {
        agent: AgentId,
    },
    /// Take a snapshot.
    Snapshot,
    /// A task's state timer expires.
    Task {
        task: TaskId,
        reason: TaskTimer,
    },
    Drain {
        host: String,
    },
    /// Recheck the drains that are waiting for a replacement.
    DrainPace,
    /// A host's announced unavailability is approaching.
    Unavailable {
        host: String,
    },
    /// Recheck the draining hosts.
    Maintenance,
    /// Run a preemption search.
    Preemption,
    /// Start implicit reconciliation.
    ReconcileImplicitly,
    /// A group's host reservation expires.
    Reservation {
        agent: AgentId,
    },
}

/// The purpose of a task's timer. The timer is canceled when the task's state changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TaskTimer {
    /// Retry the kill until `limit`.
    Kill { delay: Duration, limit: Instant },
    /// The partition delay has expired.
    Partitioned,
    /// The flapping penalty has expired.
    Throttled,
    /// A transient state has timed out.
    TimedOut,
}

/// All timers, ordered by deadline.
#[derive(Debug, Default)]
pub(super) struct Timers {
    queue: BTreeMap<(Instant, u64), Timer>,
    tasks: TaskMap<(Instant, u64)>,
    next: u64,
}

impl Timers {
    pub(super) fn set(&mut self, at: Instant, timer: Timer) {
        self.next += 1;
        let key = (at, self.next);
        if let Timer::Task { task, .. } = &timer
            && let Some(old) = self.tasks.insert(task, key)
        {
            self.queue.remove(&old);
        }
        self.queue.insert(key, timer);
    }

    pub(super) fn cancel(&mut self, task: &TaskId) {
        if let Some(key) = self.tasks.remove(task) {
            self.queue.remove(&key);
        }
    }

    /// Removes and returns the first timer that is due.
    pub(super) fn pop(&mut self, now: Instant) -> Option<Timer> {
        let (key, _) = self.queue.first_key_value()?;
        if key.0 > now {
            return None;
        }
        let (_, timer) = self.queue.pop_first()?;
        if let Timer::Task { task, .. } = &timer {
            self.tasks.remove(task);
        }
        Some(timer)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.queue.first_key_value().map(|((at, _), _)| *at)
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }
}
