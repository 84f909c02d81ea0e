//! Schedules a task's status checks and combines their results.
//!
//! Until a check first passes, *early* probes run between its regular rounds, so that a task becomes running soon after
//! it is healthy. Their failures are ignored, so the grace period and the failure limit keep their meaning.

use super::definition::StatusCheck;
use super::health::{Health, Verdict};
use crate::timeouts;
use aurora_base::clock::Instant;

/// Index of a check in the task's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CheckId(pub usize);

/// State of a check between its rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    /// The next round starts at this instant.
    Due(Instant),
    /// No process has started yet.
    Idle,
    InProgress,
}

#[derive(Clone, Debug)]
struct Check {
    failure: &'static str,
    health: Health,
    round: Round,
    has_passed: bool,
    /// Present until the first success.
    startup: Option<Startup>,
}

#[derive(Clone, Copy, Debug)]
struct Startup {
    began: Instant,
    /// When the next regular round is due, if the current or next one is an early probe.
    regular: Option<Instant>,
}

impl Startup {
    /// Returns the time of the round after a failure: an early probe, if one fits before the `regular` round.
    fn schedule(&mut self, now: Instant, regular: Instant) -> Instant {
        let early = now
            + (now.since(self.began) / 4).clamp(
                timeouts::EARLY_PROBE_DELAY_MIN,
                timeouts::EARLY_PROBE_DELAY_MAX,
            );
        self.regular = (early < regular).then_some(regular);
        early.min(regular)
    }
}

/// An action that the checks require.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CheckEvent {
    /// Start a round of this check.
    Begin(CheckId),
    /// Fail the task with this message.
    Failed(String),
}

/// All checks of a task. All must pass for the task to become running, and any one can fail it.
#[derive(Clone, Debug)]
pub(super) struct Checks(Vec<Check>);

impl Checks {
    pub(super) fn new(checks: &[StatusCheck]) -> Self {
        let check = |it: &StatusCheck| Check {
            failure: it.failure,
            health: Health::new(it.policy),
            round: Round::Idle,
            has_passed: false,
            startup: None,
        };
        Self(checks.iter().map(check).collect())
    }

    /// Whether every check has passed at least once.
    pub(super) fn have_passed(&self) -> bool {
        self.0.iter().all(|check| check.has_passed)
    }

    /// Describes the first check that is currently failing.
    pub(super) fn failure(&self) -> Option<String> {
        let describe = |it: &Check| Some(format!("{}{}", it.failure, it.health.failure()?));
        self.0.iter().find_map(describe)
    }

    /// Starts the idle checks. Called once a process has started.
    pub(super) fn begin(&mut self, now: Instant) {
        for check in &mut self.0 {
            if check.round == Round::Idle {
                check.round = Round::Due(now);
                check.startup = Some(Startup {
                    began: now,
                    regular: None,
                });
            }
        }
    }

    /// Returns the start time of the next round.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let due = |check: &Check| match check.round {
            Round::Due(due) => Some(due),
            Round::Idle | Round::InProgress => None,
        };
        self.0.iter().filter_map(due).min()
    }

    /// Starts the next due round, or fails the task if the check has run out of attempts.
    pub(super) fn poll(&mut self, now: Instant) -> Option<CheckEvent> {
        let due = |check: &Check| matches!(check.round, Round::Due(due) if due <= now);
        let at = self.0.iter().position(due)?;
        let check = &mut self.0[at];
        check.round = Round::InProgress;
        Some(match check.health.begin() {
            Verdict::Unhealthy(reason) => CheckEvent::Failed(format!("{}{reason}", check.failure)),
            Verdict::Healthy | Verdict::Undecided => CheckEvent::Begin(CheckId(at)),
        })
    }

    /// Handles the result of a round; `None` is a success. Ignored if no round is in progress.
    pub(super) fn handle_checked(
        &mut self,
        now: Instant,
        id: CheckId,
        failure: Option<String>,
    ) -> Option<CheckEvent> {
        let check = self.0.get_mut(id.0)?;
        if check.round != Round::InProgress {
            return None;
        }
        let postponed = check.startup.and_then(|startup| startup.regular);
        let next = now + check.health.policy().interval;
        if failure.is_none() {
            check.startup = None;
        }
        check.round = Round::Due(match &mut check.startup {
            Some(startup) => startup.schedule(now, postponed.unwrap_or(next)),
            None => next,
        });
        let verdict = match (postponed, failure) {
            (None, failure) => check.health.handle_checked(failure),
            (Some(_), None) => check.health.succeed(),
            (Some(_), Some(_)) => Verdict::Undecided,
        };
        match verdict {
            Verdict::Undecided => None,
            Verdict::Unhealthy(reason) => {
                Some(CheckEvent::Failed(format!("{}{reason}", check.failure)))
            }
            Verdict::Healthy => {
                check.has_passed = true;
                None
            }
        }
    }

    /// Stops all checks. Returns whether there were any.
    pub(super) fn stop(&mut self) -> bool {
        !std::mem::take(&mut self.0).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::supervise::HealthPolicy;
    use std::time::Duration;

    /// Runs a check with the default timing against a task that is healthy from `healthy_ms` on. Returns the times of
    /// the probes in the first minute, and when the check passed or failed the task.
    fn run(healthy_ms: u128, successes: u32) -> (Vec<u128>, Option<Result<u128, u128>>) {
        let policy = HealthPolicy {
            interval: Duration::from_secs(10),
            grace_checks: 2,
            max_consecutive_failures: 0,
            min_consecutive_successes: successes,
        };
        let failure = "";
        let mut checks = Checks::new(&[StatusCheck { failure, policy }]);
        checks.begin(Instant::ZERO);
        let (mut probes, mut outcome) = (Vec::new(), None);
        loop {
            let now = checks.deadline().unwrap();
            let ms = now.since(Instant::ZERO).as_millis();
            if ms > 60_000 {
                return (probes, outcome);
            }
            assert_eq!(checks.poll(now), Some(CheckEvent::Begin(CheckId(0))));
            probes.push(ms);
            let failure = (ms < healthy_ms).then(|| "refused".to_owned());
            if checks.handle_checked(now, CheckId(0), failure).is_some() {
                return (probes, Some(Err(ms)));
            }
            outcome = outcome.or(checks.have_passed().then_some(Ok(ms)));
        }
    }

    #[test]
    fn early_probes_stop_at_the_first_success() {
        let (probes, outcome) = run(150, 1);
        assert_eq!(probes[..5], [0, 100, 200, 10_200, 20_200]);
        assert_eq!(outcome, Some(Ok(200)));
    }

    #[test]
    fn early_probes_do_not_shorten_the_grace_period() {
        assert_eq!(run(19_999, 1).1, Some(Ok(20_000)));
        let (probes, outcome) = run(u128::MAX, 1);
        assert_eq!(outcome, Some(Err(20_000)));
        assert!(probes.windows(2).all(|pair| pair[1] - pair[0] <= 1_000));
        assert!(probes.len() < 40, "{probes:?}");
    }

    #[test]
    fn consecutive_successes_are_a_full_interval_apart() {
        assert_eq!(run(150, 3).1, Some(Ok(20_200)));
    }
}
