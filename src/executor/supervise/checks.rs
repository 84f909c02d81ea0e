//! The list of a task's status checks: which is due, and what all of them say together.

use super::definition::StatusCheck;
use super::health::{Health, Verdict};
use aurora_base::clock::Instant;

/// Index of a check in the task's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CheckId(pub usize);

/// State of a check between its rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    /// Begins at this instant.
    Due(Instant),
    /// No process has started yet.
    Idle,
    /// Its result is awaited.
    UnderWay,
}

#[derive(Clone, Debug)]
struct Check {
    failure: &'static str,
    health: Health,
    round: Round,
    is_good: bool,
}

/// Consequence of the checks for the task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CheckEvent {
    /// A round of this check begins.
    Begin(CheckId),
    /// A check ends the task, with this message.
    Bad(String),
}

/// All checks of a task. One that is bad ends the task, and all have to be good for it to run.
#[derive(Clone, Debug)]
pub(super) struct Checks(Vec<Check>);

impl Checks {
    pub(super) fn new(checks: &[StatusCheck]) -> Self {
        let check = |it: &StatusCheck| Check {
            failure: it.failure,
            health: Health::new(it.policy),
            round: Round::Idle,
            is_good: false,
        };
        Self(checks.iter().map(check).collect())
    }

    /// Whether every check has been good at some time.
    pub(super) fn have_passed(&self) -> bool {
        self.0.iter().all(|check| check.is_good)
    }

    /// Describes the first check that is currently failing.
    pub(super) fn failure(&self) -> Option<String> {
        let describe = |it: &Check| Some(format!("{}{}", it.failure, it.health.failure()?));
        self.0.iter().find_map(describe)
    }

    /// Starts the checks that have not begun, once a process has started.
    pub(super) fn begin(&mut self, now: Instant) {
        for check in &mut self.0 {
            if check.round == Round::Idle {
                check.round = Round::Due(now);
            }
        }
    }

    /// When the next round begins.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let due = |check: &Check| match check.round {
            Round::Due(due) => Some(due),
            Round::Idle | Round::UnderWay => None,
        };
        self.0.iter().filter_map(due).min()
    }

    /// Returns the next round that is due, or the end that it leads to.
    pub(super) fn poll(&mut self, now: Instant) -> Option<CheckEvent> {
        let due = |check: &Check| matches!(check.round, Round::Due(due) if due <= now);
        let at = self.0.iter().position(due)?;
        let check = &mut self.0[at];
        check.round = Round::UnderWay;
        Some(match check.health.begin() {
            Verdict::Unhealthy(reason) => CheckEvent::Bad(format!("{}{reason}", check.failure)),
            Verdict::Healthy | Verdict::Undecided => CheckEvent::Begin(CheckId(at)),
        })
    }

    /// Handles the result of a round; without a `failure`, it was good. Ignored if no round is under way.
    pub(super) fn handle_checked(
        &mut self,
        now: Instant,
        id: CheckId,
        failure: Option<String>,
    ) -> Option<CheckEvent> {
        let check = self.0.get_mut(id.0)?;
        if check.round != Round::UnderWay {
            return None;
        }
        check.round = Round::Due(now + check.health.policy().interval);
        match check.health.handle_checked(failure) {
            Verdict::Undecided => None,
            Verdict::Unhealthy(reason) => {
                Some(CheckEvent::Bad(format!("{}{reason}", check.failure)))
            }
            Verdict::Healthy => {
                check.is_good = true;
                None
            }
        }
    }

    /// Ends all checks. Returns whether there were any.
    pub(super) fn stop(&mut self) -> bool {
        !std::mem::take(&mut self.0).is_empty()
    }
}
