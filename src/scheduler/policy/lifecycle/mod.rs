//! The task state machine, defined as a single transition table.
//!
//! The table differs from upstream's in one case: a service that is reported FINISHED while PARTITIONED is rescheduled,
//! as from any other state. Upstream loses such services permanently.

mod table;
#[cfg(test)]
mod tests;

use aurora_model::{ScheduleStatus, ScheduledTask, TaskKind};

/// A side effect of a transition. Effects are applied in declaration order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// Increment the task's failure count.
    IncrementFailures,
    /// Store the new state and append it to the history.
    SaveState,
    /// Create a replacement task.
    Reschedule,
    /// Continue to LOST in the same step.
    TransitionToLost,
    /// Send a kill order to the task's agent.
    Kill,
    /// Delete the task.
    Delete,
}

/// The outcome of a transition request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    /// The transition is illegal and has no effect.
    Illegal,
    /// The transition is illegal but requires a corrective action.
    IllegalWithSideEffects,
    /// The task is already in that state.
    Noop,
    /// The transition is applied.
    Success,
}

/// The decision about a requested transition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub outcome: Outcome,
    /// The side effects, in order.
    pub effects: Vec<Effect>,
}

/// The task properties that transitions depend on, other than the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransitionContext {
    /// The task is a service.
    pub is_service: bool,
    /// One more failure is still below the limit.
    pub may_fail_again: bool,
    /// A kill was requested: KILLING is in the task's history.
    pub was_killed: bool,
}

impl TransitionContext {
    /// Returns the context of a task before the transition.
    pub fn of(task: &ScheduledTask) -> Self {
        let mut limit = task.config.max_task_failures;
        if task.config.runtime.kind() == TaskKind::Backup && limit != -1 {
            limit = limit.max(aurora_model::Backup::ATTEMPTS);
        }
        Self {
            is_service: task.config.is_service,
            may_fail_again: limit == -1 || task.failure_count < limit.saturating_sub(1),
            was_killed: task
                .events
                .iter()
                .any(|e| e.status == ScheduleStatus::Killing),
        }
    }
}

/// Whether a task is LOST only because its agent stopped responding, and no stop was requested.
///
/// The scheduler may reinstate such a task, which is the only way out of a terminal state.
pub fn is_presumed_lost(task: &ScheduledTask) -> bool {
    ends_in_presumed_loss(task.events.iter().map(|event| event.status))
}

/// Like [`is_presumed_lost`], for the states of a task in their order.
pub fn ends_in_presumed_loss(states: impl DoubleEndedIterator<Item = ScheduleStatus>) -> bool {
    use ScheduleStatus::{Assigned, Lost, Partitioned};
    let mut history = states.rev();
    history.next() == Some(Lost)
        && matches!(history.next(), Some(Assigned | Partitioned))
        && !history.any(ScheduleStatus::is_stopping)
}

/// Decides whether a task may move from `from` to `to`, and with which effects. `None` represents a task that does not
/// exist.
pub fn decide(
    from: Option<ScheduleStatus>,
    to: Option<ScheduleStatus>,
    context: TransitionContext,
) -> Verdict {
    if from == to {
        return Verdict {
            outcome: Outcome::Noop,
            effects: Vec::new(),
        };
    }
    let Some(rule) = table::rule(from, to) else {
        return Verdict {
            outcome: Outcome::Illegal,
            effects: Vec::new(),
        };
    };
    let effects = rule.effects(context);
    let legal = effects
        .iter()
        .any(|e| matches!(e, Effect::SaveState | Effect::Delete));
    Verdict {
        outcome: if legal {
            Outcome::Success
        } else {
            Outcome::IllegalWithSideEffects
        },
        effects,
    }
}
