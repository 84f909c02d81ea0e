//! Counts health check results to decide when a task is running or has failed.

use super::definition::HealthPolicy;

/// Conclusion from the checks so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No change.
    Undecided,
    /// Enough consecutive successes.
    Healthy,
    /// The task must fail, for this reason.
    Unhealthy(String),
}

/// The counters of one task.
#[derive(Clone, Debug)]
pub(super) struct Health {
    policy: HealthPolicy,
    is_running: bool,
    attempts: u32,
    successes: u32,
    failures: u32,
    /// Reason for the last failure.
    last_failure: Option<String>,
}

const TIMEOUT_MESSAGE: &str = "Not enough successful health checks in time.";

impl Health {
    pub(super) fn new(policy: HealthPolicy) -> Self {
        Self {
            policy,
            is_running: false,
            attempts: 0,
            successes: 0,
            failures: 0,
            last_failure: None,
        }
    }

    pub(super) fn policy(&self) -> HealthPolicy {
        self.policy
    }

    /// Returns the last failure, until enough consecutive checks have passed again.
    pub(super) fn failure(&self) -> Option<&str> {
        let is_failing = self.successes < self.policy.min_consecutive_successes;
        self.last_failure.as_deref().filter(|_| is_failing)
    }

    fn attempts_max(&self) -> u32 {
        self.policy
            .grace_checks
            .saturating_add(self.policy.max_consecutive_failures)
            .saturating_add(self.policy.min_consecutive_successes)
    }

    /// Decides whether another round may start.
    pub(super) fn begin(&self) -> Verdict {
        if !self.is_running && self.attempts > self.attempts_max() {
            let last = self.last_failure.iter();
            let last = last.map(|reason| format!(" Last failure: {reason}"));
            return Verdict::Unhealthy(format!("{TIMEOUT_MESSAGE}{}", last.collect::<String>()));
        }
        Verdict::Undecided
    }

    /// Counts the result of a round; `None` is a success.
    pub(super) fn handle_checked(&mut self, failure: Option<String>) -> Verdict {
        let ceiling = self.attempts_max().saturating_add(1);
        self.attempts = self.attempts.saturating_add(1).min(ceiling);
        match failure {
            None => self.succeed(),
            Some(reason) => self.fail(reason),
        }
    }

    /// Counts a success without using up an attempt.
    pub(super) fn succeed(&mut self) -> Verdict {
        self.failures = 0;
        self.successes = self.successes.saturating_add(1);
        if !self.is_running && self.successes >= self.policy.min_consecutive_successes {
            self.is_running = true;
            return Verdict::Healthy;
        }
        Verdict::Undecided
    }

    fn fail(&mut self, reason: String) -> Verdict {
        self.successes = 0;
        self.last_failure = Some(reason.clone());
        if self.attempts > self.policy.grace_checks {
            self.failures = self.failures.saturating_add(1);
            if self.failures > self.policy.max_consecutive_failures {
                return Verdict::Unhealthy(reason);
            }
        }
        let left = self.attempts_max().saturating_sub(self.attempts);
        if !self.is_running && left > 1 && self.policy.min_consecutive_successes > left {
            return Verdict::Unhealthy(reason);
        }
        Verdict::Undecided
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn health(grace: u32, failures: u32, successes: u32) -> Health {
        Health::new(HealthPolicy {
            interval: Duration::from_secs(10),
            grace_checks: grace,
            max_consecutive_failures: failures,
            min_consecutive_successes: successes,
        })
    }

    fn failed() -> Option<String> {
        Some("no".to_owned())
    }

    #[test]
    fn first_success_reports_healthy_once() {
        let mut health = health(2, 0, 1);
        assert_eq!(health.handle_checked(None), Verdict::Healthy);
        assert_eq!(health.handle_checked(None), Verdict::Undecided);
    }

    #[test]
    fn failures_count_only_after_grace_period() {
        let mut health = health(2, 0, 1);
        assert_eq!(health.handle_checked(failed()), Verdict::Undecided);
        assert_eq!(health.handle_checked(failed()), Verdict::Undecided);
        assert_eq!(
            health.handle_checked(failed()),
            Verdict::Unhealthy("no".to_owned())
        );
    }

    #[test]
    fn success_resets_the_failure_count() {
        let mut health = health(0, 1, 1);
        assert_eq!(health.handle_checked(None), Verdict::Healthy);
        for _ in 0..5 {
            assert_eq!(health.handle_checked(failed()), Verdict::Undecided);
            assert_eq!(health.handle_checked(None), Verdict::Undecided);
        }
        assert_eq!(health.handle_checked(failed()), Verdict::Undecided);
        assert!(matches!(
            health.handle_checked(failed()),
            Verdict::Unhealthy(_)
        ));
    }

    #[test]
    fn flapping_task_runs_out_of_attempts() {
        let mut health = health(1, 3, 3);
        let mut rounds = 0;
        let verdict = loop {
            rounds += 1;
            assert!(rounds < 20);
            let verdict = health.begin();
            if verdict != Verdict::Undecided {
                break verdict;
            }
            let failure = (rounds % 2 == 0).then(|| "no".to_owned());
            let verdict = health.handle_checked(failure);
            if verdict != Verdict::Undecided {
                break verdict;
            }
        };
        let reason = format!("{TIMEOUT_MESSAGE} Last failure: no");
        assert_eq!(verdict, Verdict::Unhealthy(reason));
    }
}
