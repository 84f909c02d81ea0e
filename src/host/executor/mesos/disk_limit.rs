//! Enforces the task's disk limit, which a Mesos agent does not do by default.

use crate::disk_usage::DiskUsage;
use crate::paths;
use crate::supervise::limits::{Exceeded, check_disk};
use crate::timeouts;
use aurora_base::clock::Instant;
use std::path::Path;

/// The interval as a multiple of the duration of a measurement, so that large sandboxes are measured less often.
const INTERVAL_FACTOR: u32 = 100;
/// The sandbox, and the changes to an image.
const TREES: [&str; 2] = [paths::SANDBOX, paths::LAYER];

/// Measures the task's files periodically, without blocking the executor's loop.
#[derive(Debug)]
pub(crate) struct DiskLimit {
    limit_mb: i64,
    /// When the current measurement was due, or the next one is.
    due: Instant,
    remaining: Vec<DiskUsage>,
    used_bytes: u64,
}

impl DiskLimit {
    pub(crate) fn new(now: Instant, limit_mb: i64) -> Self {
        Self {
            limit_mb,
            due: now + timeouts::DISK_CHECK_INTERVAL_MIN,
            remaining: Vec::new(),
            used_bytes: 0,
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.due
    }

    /// Advances the measurement if one is due. Reports an exceeded limit once.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<Exceeded> {
        if now < self.due {
            return None;
        }
        if self.remaining.is_empty() {
            let start = |tree| DiskUsage::start(Path::new(tree)).ok();
            self.remaining = TREES.into_iter().filter_map(start).collect();
            self.used_bytes = 0;
        }
        while let Some(usage) = self.remaining.last_mut() {
            self.used_bytes = self.used_bytes.saturating_add(usage.step()?);
            self.remaining.pop();
        }
        let exceeded = check_disk(self.limit_mb, self.used_bytes);
        let interval = (now.since(self.due) * INTERVAL_FACTOR).clamp(
            timeouts::DISK_CHECK_INTERVAL_MIN,
            timeouts::DISK_CHECK_INTERVAL_MAX,
        );
        self.due = exceeded.map_or(now + interval, |_| Instant::NEVER);
        exceeded
    }
}
