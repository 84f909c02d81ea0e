//! Decides from its probe, and from its HTTP requests during the watch period, whether a new version is healthy.

use crate::requests::{FAILURES_MIN, Tally};
use crate::timeouts;
use aurora_model::{Outcomes, ProbeResult, Traffic};
use std::time::Duration;

/// The requests to both versions of an update, and the results of their probes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evidence {
    pub new: Traffic,
    pub old: Traffic,
    /// Whether the old version has sent a response since the update began.
    pub has_old_responded: bool,
    /// Whether the probe requests the home page instead of a `check` path. Maintenance mode usually leaves a `check`
    /// path working.
    pub probes_home_page: bool,
    pub new_probe: Option<ProbeResult>,
    pub old_probe: Option<ProbeResult>,
}

/// The result of [`Evidence::verdict`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passes,
    /// No request has succeeded, but it is too early to tell. The watch must not end yet.
    Undecided,
    Fails,
}

/// Counts only the failures that are certainly the service's fault.
fn certain_failures(outcomes: &Outcomes) -> Tally {
    Tally {
        requests: outcomes.total(),
        failures: outcomes.errors.saturating_add(outcomes.broken),
    }
}

/// Whether the results of the same probe of two versions show that the new one has lost the page.
pub fn has_lost_page(old: ProbeResult, new: ProbeResult) -> bool {
    old.has_succeeded() && new.is_page_missing()
}

impl Evidence {
    /// Whether the new version's probe result is worse than the old version's.
    pub fn has_probe_worsened(&self) -> bool {
        let (Some(new), Some(old)) = (self.new_probe, self.old_probe) else {
            return false;
        };
        // An API without a home page fails both probes, but its new version can still start to reject the host name.
        new.has_failed() && !old.has_failed() || new.is_misconfigured() && !old.is_misconfigured()
    }

    /// Whether status 503 does not count against the new version. A script may turn maintenance on just before the
    /// deploy, so only a response during the update can rule that out.
    fn may_be_in_maintenance(&self) -> bool {
        let serves_home_page =
            self.probes_home_page && self.new_probe.is_some_and(|it| it.status < 400);
        self.old.unavailable > 0 || !(self.has_old_responded || serves_home_page)
    }

    /// Returns the number of 503 responses that do not count against the new version.
    pub fn possible_maintenance(&self) -> u64 {
        if self.may_be_in_maintenance() {
            self.new.outcomes().unavailable
        } else {
            0
        }
    }

    /// Returns the requests that count for or against the new version.
    pub fn new_outcomes(&self) -> Outcomes {
        let mut outcomes = self.new.outcomes();
        outcomes.errors = outcomes.errors.saturating_sub(self.possible_maintenance());
        if self.may_be_in_maintenance() && self.new.unavailable > 0 {
            outcomes.repeated = 0;
        }
        outcomes
    }

    pub fn new_tally(&self) -> Tally {
        Tally::of_failures(&self.new_outcomes())
    }

    pub fn old_tally(&self) -> Tally {
        Tally::of_failures(&self.old.outcomes())
    }

    /// Judges a version that has had the traffic for `watched`.
    pub fn verdict(&self, watched: Duration) -> Verdict {
        let new = self.new_outcomes();
        let tolerated = certain_failures(&self.old.outcomes()).tolerated_share();
        if certain_failures(&new).exceeds(tolerated) {
            return Verdict::Fails;
        }
        // Only a success can show that the repeated failures of one client are its own fault.
        let failures = Tally::of_failures(&new)
            .failures
            .saturating_add(new.repeated);
        let waiting = self.new.waiting();
        if new.succeeded > 0
            || failures == 0 && waiting == 0
            || self.old_tally().has_mostly_failed()
        {
            Verdict::Passes
        } else if watched < timeouts::FIRST_SUCCESS_WAIT {
            Verdict::Undecided
        } else if failures >= FAILURES_MIN.max(waiting) {
            Verdict::Fails
        } else if waiting > 0 && self.old.waiting() == 0 && watched < timeouts::FIRST_RESPONSE_WAIT
        {
            // Wait until a response arrives or the visitors give up. Long polls would have waited on the old version
            // too.
            Verdict::Undecided
        } else {
            Verdict::Passes
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::tests::traffic;

    #[test]
    fn only_certain_evidence_fails_a_version() {
        use Verdict::{Fails, Passes, Undecided};
        for (new, old, secs, expected) in [
            // Clearly more requests fail than on the old version.
            ("500x3", "200x100", 0, Fails),
            ("truncatedx2 closed 200x7", "200x100", 0, Fails),
            ("500x2 200", "200x100", 20, Passes),
            ("500x30 200x970", "200x10000", 20, Passes),
            ("500x30 200x70", "500x20 200x80", 20, Passes),
            ("500x90 200x10", "500x20 200x80", 0, Fails),
            ("abandonedx100 200", "200x100", 20, Passes),
            ("404x100 501x100 505x100", "200x100", 20, Passes),
            // Nothing succeeds.
            ("500x3", "200", 19, Undecided),
            ("500x3", "", 20, Fails),
            ("500x2", "200", 20, Passes),
            ("500 repeatedx9", "200x100", 19, Undecided),
            ("500 repeatedx9", "200x100", 20, Fails),
            ("500 repeatedx9 200", "200x100", 20, Passes),
            ("500x3", "200 500", 20, Passes),
            ("abandonedx3 hangsx3", "200x100", 19, Undecided),
            ("abandonedx3 hangsx3", "200x100", 20, Fails),
            ("abandonedx3 hangsx4", "200x100", 20, Undecided),
            ("hangsx100", "200x100", 119, Undecided),
            ("hangsx100", "200x100", 120, Passes),
            ("hangsx100", "200x100 hangs", 20, Passes),
            ("", "200", 0, Passes),
        ] {
            let evidence = Evidence {
                new: traffic(new),
                old: traffic(old),
                ..Evidence::default()
            };
            let verdict = evidence.verdict(Duration::from_secs(secs));
            assert_eq!(verdict, expected, "{new} after {old}, at {secs} s");
        }
    }

    #[test]
    fn status_503_counts_only_if_the_old_version_was_available_during_the_update() {
        for (new, old, has_old_responded, fails) in [
            ("503x20", "200x100", true, true),
            ("503x20", "200x100 503", true, false),
            ("503x20", "200x100", false, false),
            ("503x20", "", false, false),
            ("503x20 500x20", "200x100", false, true),
        ] {
            let evidence = Evidence {
                new: traffic(new),
                old: traffic(old),
                has_old_responded,
                ..Evidence::default()
            };
            let verdict = evidence.verdict(Duration::from_secs(20));
            let expected = if fails {
                Verdict::Fails
            } else {
                Verdict::Passes
            };
            assert_eq!(verdict, expected, "{evidence:?}");
        }
    }

    #[test]
    fn working_home_page_rules_out_maintenance() {
        for (probes_home_page, status, old, ignored) in [
            (true, 200, "200x100", 0),
            (true, 200, "200x100 503", 5),
            (true, 503, "200x100", 5),
            (false, 200, "200x100", 5),
        ] {
            let evidence = Evidence {
                new: traffic("503x5"),
                old: traffic(old),
                probes_home_page,
                new_probe: Some(ProbeResult {
                    status,
                    is_loop: false,
                }),
                ..Evidence::default()
            };
            assert_eq!(evidence.possible_maintenance(), ignored, "{evidence:?}");
        }
    }
}
