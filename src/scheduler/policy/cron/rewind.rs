//! Moves the cursor of a job back once a clock that was ahead has been corrected.

use super::schedule::Schedule;
use super::zone::Zone;
use crate::age::JUMP_TOLERANCE;
use aurora_base::clock::Timestamp;
use aurora_model::{CronJob, CronOutcome, CronTrigger};
use std::time::Duration;

use crate::timeouts;

/// Returns the job's new cursor after the clock was set back by at least `back`, or `None` if the current cursor is
/// correct.
///
/// Future instants were handled while the clock was ahead. They must be handled again when they are due, or the job
/// would be idle until the incorrect time is reached. A run may therefore happen twice, unless the clock was ahead by
/// less than ten minutes and less than half the interval between runs.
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
        // Instants that the incorrect clock skipped have not run, and may be due now.
        Some(CronOutcome::Missed { first, .. }) if decided > now + JUMP_TOLERANCE => {
            now.min(Timestamp(first.0.saturating_sub(1)))
        }
        _ => {
            let next = schedule.next_after(zone, now)?;
            let apart = schedule.next_after(zone, next)?.since(next) / 2;
            let back = back.max(decided.since(now));
            if back < apart.min(timeouts::CRON_RERUN_THRESHOLD) {
                return None;
            }
            now
        }
    };
    (to < cron.cursor).then_some(to)
}
