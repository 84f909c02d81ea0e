//! Resource limits of a task, and the messages for exceeding them.

use aurora_model::failure_text::DISK_LIMIT;
use std::fmt;

/// Bytes per megabyte, as used in resource amounts.
pub const MB: u64 = 1 << 20;

/// A limit that a task has exceeded. Displays as the task's failure message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exceeded {
    /// Disk usage exceeded the reservation.
    Disk {
        /// Reserved space, in bytes.
        reserved: u64,
        /// Used space, in bytes.
        used: u64,
    },
    /// Memory usage exceeded the limit.
    Memory {
        /// The limit, in bytes.
        limit: u64,
        /// Peak usage, in bytes.
        peak: u64,
    },
}

impl fmt::Display for Exceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk { reserved, used } => write!(
                f,
                "{DISK_LIMIT}.  Reserved {reserved} bytes vs used {used} bytes."
            ),
            Self::Memory { limit, peak } => write!(
                f,
                "Task used more memory than requested. Memory limit exceeded: limit {} MB, peak {} MB. Raise `ram`.",
                limit.div_ceil(MB),
                peak.div_ceil(MB)
            ),
        }
    }
}

/// Kernel counters of a cgroup with a memory limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryCounters {
    /// Number of OOM kills, whether caused by the cgroup's limit or by the host running out of memory.
    pub kills: u64,
    /// Number of OOM events caused by the cgroup's own limit; `None` if unavailable.
    pub oom_events: Option<u64>,
    /// Number of times the limit was hit, even if memory could be reclaimed.
    pub hits: u64,
    /// The limit, in bytes.
    pub limit: u64,
    /// Peak usage, in bytes; zero if unavailable.
    pub peak: u64,
}

impl MemoryCounters {
    /// Returns the cgroup's own limit, if it caused an OOM kill.
    ///
    /// The kernel does not count manual kills. If the cgroup's OOM events are unavailable, a cgroup that reached its
    /// limit is assumed to be the cause.
    pub fn exceeded(&self) -> Option<Exceeded> {
        let is_full = match self.oom_events {
            Some(oom_events) => oom_events > 0,
            None => self.hits > 0 || self.peak.saturating_add(MB) >= self.limit,
        };
        (self.kills > 0 && is_full).then_some(Exceeded::Memory {
            limit: self.limit,
            peak: if self.peak == 0 {
                self.limit
            } else {
                self.peak
            },
        })
    }

    /// Returns the details of a host-wide OOM, if one killed a process.
    pub fn host_oom(&self) -> Option<HostOom> {
        let is_ours = self.kills == 0 || self.exceeded().is_some();
        (!is_ours).then_some(HostOom {
            limit: self.limit,
            peak: self.peak,
        })
    }
}

/// A host-wide OOM in which the kernel killed a process of a task. Displays as the task's status message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostOom {
    /// The task's own limit, in bytes; `u64::MAX` if unlimited.
    limit: u64,
    /// Peak usage, in bytes; zero if unavailable.
    peak: u64,
}

impl fmt::Display for HostOom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "The host ran out of memory and the kernel killed a process of this task, which was within its own limit",
        )?;
        let (peak, limit) = (self.peak.div_ceil(MB), self.limit / MB);
        match (self.peak, self.limit) {
            (0, _) | (_, u64::MAX) => f.write_str("."),
            _ => write!(f, " (peak {peak} MB of {limit} MB)."),
        }
    }
}

/// Returns the disk limit, if `used` exceeds it. A reservation of zero means unlimited.
pub fn check_disk(reserved_mb: i64, used: u64) -> Option<Exceeded> {
    let reserved = u64::try_from(reserved_mb).unwrap_or(0) * MB;
    (reserved > 0 && used > reserved).then_some(Exceeded::Disk { reserved, used })
}

/// Returns the memory limit, if `used` exceeds it. A limit of zero means unlimited.
pub fn check_memory(limit: u64, used: u64) -> Option<Exceeded> {
    (limit > 0 && used > limit).then_some(Exceeded::Memory { limit, peak: used })
}

/// Returns the value of `key` in a flat-keyed cgroup file.
pub(crate) fn counter(text: &str, key: &str) -> Option<u64> {
    let value = |line: &str| {
        line.strip_prefix(key)?
            .strip_prefix(' ')?
            .trim()
            .parse()
            .ok()
    };
    text.lines().find_map(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_include_limit_and_usage() {
        let disk = check_disk(1, MB + 1).unwrap().to_string();
        let text = "Disk limit exceeded.  Reserved 1048576 bytes vs used 1048577 bytes.";
        assert_eq!(disk, text);
        let memory = check_memory(16 * MB, 16 * MB + 1).unwrap().to_string();
        assert!(
            memory.ends_with("limit 16 MB, peak 17 MB. Raise `ram`."),
            "{memory}"
        );
        assert_eq!(check_disk(1, MB), None);
        assert_eq!(check_disk(0, MB), None);
        assert_eq!(check_disk(-1, u64::MAX), None);
        assert_eq!(check_memory(16, 16), None);
        assert_eq!(check_memory(0, 16), None);
    }

    #[test]
    fn only_oom_kill_at_own_limit_counts() {
        let counters = |kills, hits, peak| MemoryCounters {
            kills,
            oom_events: None,
            hits,
            limit: 9 * MB,
            peak,
        };
        assert_eq!(counters(0, 5, 9 * MB).exceeded(), None);
        assert_eq!(counters(1, 0, 3 * MB).exceeded(), None);
        assert!(counters(1, 0, 9 * MB - 4_096).exceeded().is_some());
        let (limit, peak) = (9 * MB, 9 * MB);
        assert_eq!(
            counters(1, 1, 0).exceeded(),
            Some(Exceeded::Memory { limit, peak })
        );
        // The OOM event count takes precedence over peak usage.
        let counted = |kills, oom_events| MemoryCounters {
            oom_events: Some(oom_events),
            ..counters(kills, 5, peak)
        };
        assert!(counted(1, 1).exceeded().is_some());
        assert_eq!(counted(1, 1).host_oom(), None);
        assert_eq!(counted(0, 1).host_oom(), None);
        assert_eq!(counted(1, 0).exceeded(), None);
        let message = counted(1, 0).host_oom().unwrap().to_string();
        assert!(
            message.ends_with("its own limit (peak 9 MB of 9 MB)."),
            "{message}"
        );
        let unlimited = MemoryCounters {
            limit: u64::MAX,
            ..counted(1, 0)
        };
        let message = unlimited.host_oom().unwrap().to_string();
        assert!(message.ends_with("its own limit."), "{message}");
    }

    #[test]
    fn counter_keys_match_exactly() {
        let text = "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n";
        assert_eq!(counter(text, "oom_kill"), Some(3));
        assert_eq!(counter(text, "oom"), None);
        assert_eq!(counter("max x\n", "max"), None);
    }
}
