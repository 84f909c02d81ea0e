//! The life of a task: every state, every event, and what follows, as one table.
//!
//! The table differs from upstream's in one place: a service that is reported FINISHED while
//! PARTITIONED is run again, as it is from any other state. Upstream lost such services for good.

mod table;
#[cfg(test)]
mod tests;

use aurora_model::{ScheduleStatus, ScheduledTask};

/// Something that a transition makes happen. Effects happen in the order of this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// The task has failed once more.
    IncrementFailures,
    /// The new state is stored and becomes part of the history.
    SaveState,
    /// Another task takes its place.
    Reschedule,
    /// The task goes on to LOST in the same step.
    TransitionToLost,
    /// Its machine is told to end it.
    Kill,
    /// The task is forgotten.
    Delete,
}

/// How the request for a transition ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    /// Not a transition that exists; nothing happens.
    Illegal,
    /// Not a transition that exists, but something must be done about it.
    IllegalWithSideEffects,
    /// The task is in that state already.
    Noop,
    /// The transition is made.
    Success,
}

/// The decision about a requested transition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// How it ends.
    pub outcome: Outcome,
    /// What happens, in order.
    pub effects: Vec<Effect>,
}

/// The facts that transitions depend on besides the states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransitionContext {
    /// The task is a service.
    pub is_service: bool,
    /// One more failure is still below the limit.
    pub may_fail_again: bool,
    /// Someone wanted it killed: KILLING is in its history.
    pub was_killed: bool,
}

impl TransitionContext {
    /// The facts about a task before the transition.
    pub fn of(task: &ScheduledTask) -> Self {
        let limit = task.config.max_task_failures;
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

/// Whether a task is LOST only because its agent stopped responding, and nobody has asked to stop it.
///
/// The scheduler may reinstate such a task, which is the only way out of a terminal state.
pub fn is_presumed_lost(task: &ScheduledTask) -> bool {
    use ScheduleStatus::{Assigned, Draining, Killing, Lost, Partitioned, Preempting, Restarting};
    let mut history = task.events.iter().rev().map(|event| event.status);
    history.next() == Some(Lost)
        && matches!(history.next(), Some(Assigned | Partitioned))
        && !history.any(|status| matches!(status, Draining | Killing | Preempting | Restarting))
}

/// Decides whether a task may go from state `from` to state `to`, and what follows. `None` stands for a task that
/// does not exist.
pub fn decide(
    from: Option<ScheduleStatus>,
    to: Option<ScheduleStatus>,
    facts: TransitionContext,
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
    let effects = rule.effects(facts);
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
