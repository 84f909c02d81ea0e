//! Moves the cursor of a job back once a clock that was ahead has been corrected.

use super::schedule::Schedule;
use super::zone::Zone;
use crate::age::SMALL;
use aurora_base::clock::Timestamp;
use aurora_model::{CronJob, CronOutcome, CronTrigger};
use std::time::Duration;

/// Instants that come again because the clock was set back by at least so much are run again.
const ANOTHER: Duration = Duration::from_secs(600);

/// Returns the cursor that a job needs after the clock was set back by `back`, as far as that is known; `None` if the
/// present one is right.
///
/// While the clock was wrong, instants were decided that are still to come. When they come they are decided again, or
/// the job would do nothing until the wrong time is reached. So a run may happen twice. It does not if the clock was
/// ahead by less than ten minutes and by less than half the pause between two runs.
pub fn rewound(
    schedule: &Schedule,
    zone: &Zone,
    cron: &CronJob,
    now: Timestamp,
    back: Duration,
) -> Option<Timestamp> {
    let by_schedule = |trigger: &CronTrigger| *trigger == CronTrigger::Schedule;
    let last = cron.runs.iter().rfind(|run| by_schedule(&run.trigger));
    let decided = last.map_or(cron.cursor, |run| run.decided.max(cron.cursor));
    if decided <= now {
        return None;
    }
    let to = match last.map(|run| &run.outcome) {
        // Instants that the wrong clock passed over have not run, and may be due now.
        Some(CronOutcome::Missed { first, .. }) if decided > now + SMALL => {
            now.min(Timestamp(first.0.saturating_sub(1)))
        }
        _ => {
            let next = schedule.next_after(zone, now)?;
            let apart = schedule.next_after(zone, next)?.since(next) / 2;
            let back = back.max(decided.since(now));
            if back < apart.min(ANOTHER) {
                return None;
            }
            now
        }
    };
    (to < cron.cursor).then_some(to)
}
