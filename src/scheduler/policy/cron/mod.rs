//! Cron schedules, their instants, and the decision to run or skip each one.
//!
//! # Syntax
//!
//! That of crontab(5), without `@reboot`: see [`Schedule`]. A day must match both day fields if one of them begins
//! with `*`, and otherwise either. A schedule that upstream accepts keeps upstream's meaning, in which a day
//! matches both.
//!
//! # Daylight saving time
//!
//! A schedule is evaluated in a time zone ([`Zone`]), whose transitions skip or repeat local times.
//!
//! - **A schedule with fixed hours** (`30 2 * * *`, `0 */6 * * *`) runs each matching local time *exactly once*. A
//!   skipped time is delayed by the length of the gap: 02:30 becomes 03:30 in the new offset, half an hour after the
//!   transition. A repeated time runs at its first occurrence.
//! - **A schedule with a wildcard hour** (`*/10 * * * *`, `0 * * * *`) is an interval schedule. It runs whenever the
//!   local time matches. Skipped times do not run and repeated times run twice, so the interval between runs stays
//!   constant.
//!
//! Two local times that map to the same instant run once.
//!
//! # Decisions
//!
//! For each version of a job's schedule, every instant is either run or recorded as missed, exactly once. The *cursor*
//! marks the last instant handled. It is stored in the same log entry as the decision and the resulting tasks, and it
//! does not follow small backward clock steps. See [`due`].
//!
//! If the clock was far ahead, for example after booting with the wrong time, future instants have already been
//! handled. Once the clock is corrected, a new version starts at the correct time so that they run when they are really
//! due. See [`rewound`].
//!
//! # Why not an existing crate
//!
//! The available crates keep neither upstream's meaning of the day fields nor our rules for daylight saving time. The
//! tests use `croner` and `chrono-tz` as oracles.

mod collide;
mod due;
mod fields;
mod instants;
#[cfg(test)]
mod oracle_tests;
mod rewind;
mod schedule;
#[cfg(test)]
mod tests;
mod zone;

pub use collide::{Verdict, collide};
pub use due::{CATCH_UP_KEY, Due, Missed, ON_TIME, catch_up_window, due};
pub use rewind::rewound;
pub use schedule::{Schedule, ScheduleError};
pub use zone::{Zone, ZoneError};

use aurora_base::clock::Timestamp;
use aurora_model::CronJob;

/// Returns the next scheduled run after `now`, or `None` if the schedule cannot be parsed.
pub fn next_run(cron: &CronJob, now: Timestamp) -> Option<Timestamp> {
    let schedule = Schedule::parse(cron.job.cron_schedule.as_deref()?).ok()?;
    let zone = Zone::named(&cron.zone).ok()?;
    schedule.next_after(&zone, cron.cursor.max(now))
}
