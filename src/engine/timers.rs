//! The engine's timers.

use super::task_map::TaskMap;
use aurora_base::clock::Instant;
use aurora_model::{AgentId, AgentSession, InstanceKey, TaskId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Something to do at a point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Timer {
    /// A machine's reservation for an instance is over.
    Affinity { instance: InstanceKey },
    /// An agent has been away for too long, unless it came back.
    Agent {
        agent: AgentId,
        session: Option<AgentSession>,
    },
    /// The first route table no longer waits for agents.
    FirstRoutes,
    /// Agents that have not connected to this leader count as unreachable.
    Reconnect,
    /// Old history and old answers are removed.
    Housekeeping,
    /// Agents are asked about the tasks that they should have.
    Reconcile,
    /// They are asked about these, of which one request names so many.
    ReconcileMore { tasks: Vec<TaskId>, at_once: usize },
    /// The offers of connected machines count as made again.
    Offers,
    /// A machine that lost what was started there may be tried again.
    Pause { agent: AgentId },
    /// Old updates are removed.
    PruneUpdates,
    /// A snapshot is taken.
    Snapshot,
    /// A task has been in its state for a while.
    Task { task: TaskId, why: TaskTimer },
    /// A machine is to be drained.
    Drain { host: String },
    /// Drains that wait for a replacement are checked again.
    DrainPace,
    /// A machine will soon be taken out of service by those who operate it.
    Unavailable { host: String },
    /// Draining machines are checked again.
    Maintenance,
    /// Preemption looks for room.
    Preemption,
    /// Agents are asked to report all that they have.
    ReconcileImplicitly,
    /// A machine's reservation for a group is over.
    Reservation { agent: AgentId },
}

/// The reason for a task's timer. The timer ends with the task's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TaskTimer {
    /// The kill is repeated, until the time limit.
    Kill { delay: Duration, limit: Instant },
    /// Its machine has been cut off for too long.
    Partitioned,
    /// Its penalty is over.
    Throttled,
    /// It should have left this state.
    TimedOut,
}

/// All timers, in order.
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

    /// Drops the timer of a task.
    pub(super) fn cancel(&mut self, task: &TaskId) {
        if let Some(key) = self.tasks.remove(task) {
            self.queue.remove(&key);
        }
    }

    /// Takes the first timer that is due.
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
