//! The update state machine.

use UpdateStatus as S;
use aurora_model::UpdateStatus;

/// All transitions, as a source state and its target states.
const TABLE: &[(S, &[S])] = &[
    (
        S::RollingForward,
        &[
            S::RollingBack,
            S::RollForwardPaused,
            S::RollForwardAwaitingPulse,
            S::RolledForward,
            S::Aborted,
            S::Failed,
            S::Error,
        ],
    ),
    (
        S::RollingBack,
        &[
            S::RollBackPaused,
            S::RollBackAwaitingPulse,
            S::RolledBack,
            S::Aborted,
            S::Failed,
            S::Error,
        ],
    ),
    (
        S::RollForwardPaused,
        &[
            S::RollingBack,
            S::RollingForward,
            S::RollForwardAwaitingPulse,
            S::Aborted,
            S::Error,
        ],
    ),
    (
        S::RollBackPaused,
        &[
            S::RollingBack,
            S::RollBackAwaitingPulse,
            S::Aborted,
            S::Error,
        ],
    ),
    (
        S::RollForwardAwaitingPulse,
        &[
            S::RollingBack,
            S::RollingForward,
            S::RollForwardPaused,
            S::Aborted,
            S::Error,
        ],
    ),
    (
        S::RollBackAwaitingPulse,
        &[S::RollingBack, S::RollBackPaused, S::Aborted, S::Error],
    ),
];

/// Whether a transition is allowed. Self-transitions are not.
pub fn can_transition(from: UpdateStatus, to: UpdateStatus) -> bool {
    TABLE
        .iter()
        .any(|(state, targets)| *state == from && targets.contains(&to))
}

/// Returns the state after a pause. For a terminal update, returns the forward variant, which the error message names.
pub fn paused(status: UpdateStatus) -> UpdateStatus {
    match status {
        S::RollingBack | S::RollBackPaused | S::RollBackAwaitingPulse => S::RollBackPaused,
        S::RollingForward | S::RollForwardPaused | S::RollForwardAwaitingPulse => {
            S::RollForwardPaused
        }
        S::RolledForward | S::RolledBack | S::Aborted | S::Error | S::Failed => {
            S::RollForwardPaused
        }
    }
}

/// Returns the state that a pause or a missing pulse interrupted. Terminal updates are handled as in [`paused`].
pub fn resumed(status: UpdateStatus) -> UpdateStatus {
    match paused(status) {
        S::RollBackPaused => S::RollingBack,
        _ => S::RollingForward,
    }
}

/// Returns the corresponding state that waits for a pulse.
pub fn awaiting(status: UpdateStatus) -> UpdateStatus {
    match resumed(status) {
        S::RollingBack => S::RollBackAwaitingPulse,
        _ => S::RollForwardAwaitingPulse,
    }
}

/// The state after too many failures.
pub fn failed(status: UpdateStatus, rollback_on_failure: bool) -> UpdateStatus {
    match (status, rollback_on_failure) {
        (S::RollingForward, true) => S::RollingBack,
        _ => S::Failed,
    }
}
