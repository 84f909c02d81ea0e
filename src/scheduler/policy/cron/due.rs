//! The instants that have become due since the cursor.

use super::schedule::Schedule;
use super::zone::Zone;
use aurora_base::clock::Timestamp;
use aurora_base::units::{UnitError, parse_duration};
use aurora_model::{MISSED_COUNT_MAX, TaskConfig, TaskKind};
use std::time::Duration;

pub use crate::timeouts::ON_TIME;

/// The task metadata key that overrides the catch-up window for a job.
pub const CATCH_UP_KEY: &str = "cron_catch_up_window";

/// Look-back distances for finding the latest instant. They are tried in order to limit the number of instants visited.
const LOOKBACKS: [Duration; 4] = [
    Duration::from_secs(3_600),
    Duration::from_secs(24 * 3_600),
    Duration::from_secs(32 * 24 * 3_600),
    Duration::from_secs(400 * 24 * 3_600),
];

/// Instants that are recorded as missed instead of run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missed {
    /// The first missed instant.
    pub first: Timestamp,
    /// The last missed instant, or the latest due instant if the count reached its limit.
    pub last: Timestamp,
    /// Number of missed instants, capped at [`MISSED_COUNT_MAX`].
    pub count: u32,
}

/// The classification of the instants between the cursor and now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// The instants that are skipped.
    pub missed: Option<Missed>,
    /// The instant to run.
    pub run: Option<Timestamp>,
}

/// Classifies the instants after `cursor` and up to `now`. The latest is run if it is within `window`; all others are
/// missed.
///
/// If several passed while there was no leader, one run covers them all, since simultaneous runs would only collide.
pub fn due(
    schedule: &Schedule,
    zone: &Zone,
    cursor: Timestamp,
    now: Timestamp,
    window: Duration,
) -> Due {
    let Some(latest) = latest(schedule, zone, cursor, now) else {
        return Due::default();
    };
    let run = (now.since(latest) <= window.max(ON_TIME)).then_some(latest);
    let mut missed: Option<Missed> = None;
    let mut at = cursor;
    while let Some(next) = schedule.next_after(zone, at) {
        let end = next > latest || (run.is_some() && next == latest);
        let full = missed.is_some_and(|missed| missed.count >= MISSED_COUNT_MAX);
        if end || full {
            break;
        }
        let so_far = missed.map_or((next, 0), |missed| (missed.first, missed.count));
        missed = Some(Missed {
            first: so_far.0,
            last: next,
            count: so_far.1 + 1,
        });
        at = next;
    }
    if let Some(missed) = missed
        .as_mut()
        .filter(|missed| missed.count >= MISSED_COUNT_MAX)
    {
        missed.last = latest;
    }
    Due { missed, run }
}

/// The latest instant after `cursor` that is not after `now`.
fn latest(
    schedule: &Schedule,
    zone: &Zone,
    cursor: Timestamp,
    now: Timestamp,
) -> Option<Timestamp> {
    let within = |after: Timestamp| schedule.next_after(zone, after).filter(|at| *at <= now);
    let back = LOOKBACKS.map(|back| {
        let back = i64::try_from(back.as_millis()).unwrap_or(i64::MAX);
        cursor.max(Timestamp(now.0.saturating_sub(back)))
    });
    let starts = back.into_iter().chain([cursor]);
    let mut found = starts.filter(|start| *start < now).find_map(within)?;
    while let Some(next) = within(found) {
        found = next;
    }
    Some(found)
}

/// Returns the job's catch-up window from its metadata, or `default`.
///
/// # Errors
///
/// Fails if the metadata value is not a duration.
pub fn catch_up_window(config: &TaskConfig, default: Duration) -> Result<Duration, UnitError> {
    let mut metadata = config.metadata.iter();
    match metadata.find(|metadata| metadata.key == CATCH_UP_KEY) {
        Some(metadata) => parse_duration(&metadata.value),
        // A backup has no start deadline, because a late backup is better than none.
        None if config.runtime.kind() == TaskKind::Backup => Ok(Duration::MAX),
        None => Ok(default),
    }
}
