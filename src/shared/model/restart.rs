//! When a service that has ended starts again. The scheduler applies this, and so does a host without a leader.

use aurora_base::backoff::Backoff;
use std::time::Duration;

/// The default delay before a restart, which doubles while the service flaps.
pub const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(5));
/// The default run time below which a task flaps.
pub const FLAPPING_THRESHOLD: Duration = Duration::from_mins(5);
/// After this long, an exit with status 0 ends a batch of work, and is no crash. It is ten seconds, minus a tolerance
/// for the different delays of the start and exit reports.
pub const CLEAN_RUN_MIN: Duration = Duration::from_millis(9_500);
