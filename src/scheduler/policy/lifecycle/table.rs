//! The table of transitions.

use super::{Effect, TransitionContext};
use ScheduleStatus::{
    Assigned, Draining, Failed, Finished, Init, Killed, Killing, Lost, Partitioned, Pending,
    Preempting, Restarting, Running, Starting, Throttled,
};
use aurora_model::ScheduleStatus;

/// The rule of a transition. Its effects also depend on the [`TransitionContext`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// Delete the task.
    Delete,
    /// Save the failure, and reschedule if the task is a service or is below its failure limit.
    Fail,
    /// The transition is illegal, and the task must be killed.
    JustKill,
    /// Save the state.
    Save,
    /// Save the state and kill the task.
    SaveKill,
    /// Save the state and reschedule.
    SaveReschedule,
    /// Save the state, and reschedule if the task is a service that was not killed.
    SaveRescheduleService,
    /// Save the state, reschedule, and kill any remaining processes.
    SaveRescheduleKill,
    /// Save the state and kill the task. Reschedule unless a kill was requested.
    SaveRescheduleKillUnlessKilled,
    /// Save the state and continue to LOST.
    SaveThenLost,
}

impl Rule {
    pub(super) fn effects(self, context: TransitionContext) -> Vec<Effect> {
        use Effect::{IncrementFailures, Kill, Reschedule, SaveState, TransitionToLost};
        let fails_on = context.is_service || context.may_fail_again;
        match self {
            Self::Delete => vec![Effect::Delete],
            Self::Fail if fails_on => vec![IncrementFailures, SaveState, Reschedule],
            Self::Fail => vec![IncrementFailures, SaveState],
            Self::JustKill => vec![Kill],
            Self::Save => vec![SaveState],
            Self::SaveKill => vec![SaveState, Kill],
            Self::SaveReschedule => vec![SaveState, Reschedule],
            Self::SaveRescheduleService if context.is_service && !context.was_killed => {
                vec![SaveState, Reschedule]
            }
            Self::SaveRescheduleService => vec![SaveState],
            Self::SaveRescheduleKill => vec![SaveState, Reschedule, Kill],
            Self::SaveRescheduleKillUnlessKilled if context.was_killed => vec![SaveState, Kill],
            Self::SaveRescheduleKillUnlessKilled => vec![SaveState, Reschedule, Kill],
            Self::SaveThenLost => vec![SaveState, TransitionToLost],
        }
    }
}

type Row = (
    &'static [Option<ScheduleStatus>],
    &'static [Option<ScheduleStatus>],
    Rule,
);

const WAITING: &[Option<ScheduleStatus>] = &[Some(Pending), Some(Throttled)];
const ON_HOST: &[Option<ScheduleStatus>] = &[Some(Assigned), Some(Starting), Some(Running)];
const LEAVING: &[Option<ScheduleStatus>] = &[Some(Preempting), Some(Restarting), Some(Draining)];
const STOP_REQUESTED: &[Option<ScheduleStatus>] = &[
    Some(Killing),
    Some(Preempting),
    Some(Restarting),
    Some(Draining),
];
const TERMINAL: &[Option<ScheduleStatus>] =
    &[Some(Finished), Some(Failed), Some(Killed), Some(Lost)];
const TERMINAL_OR_DELETED: &[Option<ScheduleStatus>] =
    &[Some(Finished), Some(Failed), Some(Killed), Some(Lost), None];

/// All transitions, as source states, target states and rule.
///
/// Any other transition is illegal and has no effect.
const TABLE: &[Row] = &[
    // A new task.
    (&[Some(Init)], WAITING, Rule::Save),
    (&[Some(Throttled)], &[Some(Pending)], Rule::Save),
    (&[Some(Pending)], &[Some(Assigned)], Rule::Save),
    (WAITING, &[Some(Killing)], Rule::Delete),
    // Startup.
    (
        &[Some(Assigned)],
        &[Some(Starting), Some(Running)],
        Rule::Save,
    ),
    (&[Some(Starting)], &[Some(Running)], Rule::Save),
    // The host is partitioned. An ASSIGNED task becomes LOST instead.
    (
        &[Some(Starting), Some(Running)],
        &[Some(Partitioned)],
        Rule::Save,
    ),
    // The agent reports termination.
    (ON_HOST, &[Some(Finished)], Rule::SaveRescheduleService),
    (ON_HOST, &[Some(Failed)], Rule::Fail),
    (ON_HOST, &[Some(Killed)], Rule::SaveReschedule),
    // The launch may still be in flight, so the task is also killed.
    (&[Some(Assigned)], &[Some(Lost)], Rule::SaveRescheduleKill),
    (
        &[Some(Starting), Some(Running)],
        &[Some(Lost)],
        Rule::SaveReschedule,
    ),
    // A stop is requested.
    (ON_HOST, STOP_REQUESTED, Rule::SaveKill),
    // The task is being evicted or restarted, and will be rescheduled.
    (
        LEAVING,
        &[Some(Finished), Some(Failed), Some(Killed)],
        Rule::SaveReschedule,
    ),
    (LEAVING, &[Some(Lost)], Rule::SaveRescheduleKill),
    (LEAVING, &[Some(Killing)], Rule::Save),
    (LEAVING, &[Some(Partitioned)], Rule::SaveThenLost),
    (LEAVING, ON_HOST, Rule::JustKill),
    // The task is being killed, and will not be rescheduled.
    (&[Some(Killing)], TERMINAL, Rule::Save),
    (&[Some(Killing)], &[Some(Partitioned)], Rule::SaveThenLost),
    (&[Some(Killing)], &[None], Rule::Delete),
    (&[Some(Killing)], ON_HOST, Rule::JustKill),
    // A partitioned task either recovers or terminates.
    (&[Some(Partitioned)], ON_HOST, Rule::Save),
    (
        &[Some(Partitioned)],
        &[Some(Finished)],
        Rule::SaveRescheduleService,
    ),
    (&[Some(Partitioned)], &[Some(Failed)], Rule::Fail),
    (
        &[Some(Partitioned)],
        &[Some(Lost)],
        Rule::SaveRescheduleKillUnlessKilled,
    ),
    (&[Some(Partitioned)], STOP_REQUESTED, Rule::SaveThenLost),
    // Terminal tasks can be deleted and must never run again.
    (TERMINAL, &[None], Rule::Delete),
    (TERMINAL_OR_DELETED, ON_HOST, Rule::JustKill),
];

pub(super) fn rule(from: Option<ScheduleStatus>, to: Option<ScheduleStatus>) -> Option<Rule> {
    let row = TABLE
        .iter()
        .find(|(f, t, _)| f.contains(&from) && t.contains(&to));
    row.map(|(_, _, rule)| *rule)
}
