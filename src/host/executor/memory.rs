//! Memory counters of a task's cgroup. The files stay open so that they remain readable after a change of root
//! directory or user.

use crate::supervise::limits::{MB, MemoryCounters, counter};
use aurora_protocol::order::Order;
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// Maximum number of bytes read from a file.
const TEXT_BYTES_MAX: usize = 4 << 10;

/// `oom_score_adj` for tasks on revocable resources, so that the OOM killer picks them early.
const REVOCABLE_OOM_SCORE: i32 = 900;
/// For a task without a memory limit: far above limited tasks, and below builds and commands, which must go first.
const UNLIMITED_OOM_SCORE: u64 = 750;
/// Counts as much as all memory of the host.
const OOM_SCORE_MAX: u64 = 1_000;

/// The failure message of a task without a memory limit.
pub(crate) const UNLIMITED_OOM: &str = "The host ran out of memory and the kernel killed this task, which has no \
    memory limit. Set `ram` on the job to reserve what it needs, or add memory.";

/// The same for a build, which ignores `ram`.
pub(crate) const BUILD_OOM: &str =
    "It needs more memory than the host has available. Add memory or swap.";

/// Returns the minimum `oom_score_adj` of a task's processes.
///
/// The kernel adds a process's share of the host's memory. Subtracting the reserved share ranks tasks without a limit
/// by their excess.
pub(crate) fn oom_score(order: &Order) -> i32 {
    let least = if order.is_revocable {
        REVOCABLE_OOM_SCORE
    } else {
        0
    };
    if !order.runtime.burst.ram {
        return least;
    }
    // Only a build reserves no memory, and the kernel should kill it before any other task.
    if order.ram_mb == 0 {
        return OOM_SCORE_MAX as i32;
    }
    let total =
        nix::sys::sysinfo::sysinfo().map_or(u64::MAX, |it| it.ram_total() + it.swap_total());
    let share = order
        .ram_mb
        .unsigned_abs()
        .saturating_mul(MB * OOM_SCORE_MAX)
        / total.max(1);
    least.max(UNLIMITED_OOM_SCORE.saturating_sub(share) as i32)
}

/// The open counter files of one cgroup.
#[derive(Debug)]
pub enum MemoryCgroup {
    /// cgroup v1.
    V1 {
        /// `memory.oom_control`
        kills: File,
        /// `memory.failcnt`
        hits: File,
        /// `memory.limit_in_bytes`
        limit: File,
        /// `memory.max_usage_in_bytes`
        peak: File,
        /// Counts OOM events, which v1 exposes in no file.
        oom_events: Option<OomCounter>,
    },
    /// cgroup v2.
    V2 {
        /// `memory.events`
        events: File,
        /// `memory.max`
        limit: File,
        /// `memory.peak`; missing on older kernels.
        peak: Option<File>,
    },
}

/// Counts the OOM events of a v1 cgroup.
///
/// The v1 counter files also include kills caused by a host-wide OOM, and limit hits caused by the page cache. Only an
/// eventfd registered in advance counts the cgroup's own OOM events.
#[derive(Debug)]
pub struct OomCounter {
    event: EventFd,
    count: AtomicU64,
}

impl OomCounter {
    /// Starts counting.
    ///
    /// # Errors
    ///
    /// The cgroup does not exist, or is v2, where `memory.events` has the count.
    pub fn listen(group: &Path) -> io::Result<Self> {
        let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        let control = File::open(group.join("memory.oom_control"))?;
        let line = format!("{} {}", event.as_raw_fd(), control.as_raw_fd());
        std::fs::write(group.join("cgroup.event_control"), line)?;
        let count = AtomicU64::new(0);
        Ok(Self { event, count })
    }

    /// Returns the number of OOM events so far.
    pub fn count(&self) -> u64 {
        // The read fails if there is no new event.
        let new = self.event.read().unwrap_or(0);
        self.count.fetch_add(new, Ordering::Relaxed) + new
    }
}

impl MemoryCgroup {
    /// Opens the counters of a cgroup in which nothing has run yet, and subscribes to its OOM events.
    ///
    /// # Errors
    ///
    /// The counter files do not exist.
    pub(crate) fn open_with_oom_counter(directory: &Path) -> io::Result<Self> {
        let mut new = Self::open(directory)?;
        if let Self::V1 { oom_events, .. } = &mut new {
            // On failure, fall back to the counter files.
            *oom_events = OomCounter::listen(directory).ok();
        }
        Ok(new)
    }

    /// Opens the counters in a cgroup directory.
    ///
    /// # Errors
    ///
    /// The counter files do not exist.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let open = |name: &str| File::open(directory.join(name));
        match open("memory.events") {
            Ok(events) => Ok(Self::V2 {
                events,
                limit: open("memory.max")?,
                peak: open("memory.peak").ok(),
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::V1 {
                kills: open("memory.oom_control")?,
                hits: open("memory.failcnt")?,
                limit: open("memory.limit_in_bytes")?,
                peak: open("memory.max_usage_in_bytes")?,
                oom_events: None,
            }),
            Err(error) => Err(error),
        }
    }

    /// Reads the current counters.
    ///
    /// # Errors
    ///
    /// The cgroup has been removed.
    pub fn read(&self) -> io::Result<MemoryCounters> {
        Ok(match self {
            Self::V1 {
                kills,
                hits,
                limit,
                peak,
                oom_events,
            } => MemoryCounters {
                kills: counter(&text(kills)?, "oom_kill").unwrap_or(0),
                oom_events: oom_events.as_ref().map(OomCounter::count),
                hits: number(hits)?,
                limit: number(limit)?,
                peak: number(peak)?,
            },
            Self::V2 {
                events,
                limit,
                peak,
            } => {
                let events = text(events)?;
                MemoryCounters {
                    kills: counter(&events, "oom_kill").unwrap_or(0),
                    oom_events: counter(&events, "oom"),
                    hits: counter(&events, "max").unwrap_or(0),
                    limit: number(limit)?,
                    peak: peak.as_ref().map(number).transpose()?.unwrap_or(0),
                }
            }
        })
    }

    /// Whether the kernel has OOM-killed a process of the cgroup in `directory`. Cheaper than opening all counters.
    ///
    /// # Errors
    ///
    /// The cgroup does not exist.
    pub fn has_kills(directory: &Path) -> io::Result<bool> {
        let read = |name: &str| std::fs::read_to_string(directory.join(name));
        let text = read("memory.events").or_else(|_| read("memory.oom_control"))?;
        Ok(counter(&text, "oom_kill").unwrap_or(0) > 0)
    }
}

fn text(file: &File) -> io::Result<String> {
    let mut bytes = [0; TEXT_BYTES_MAX];
    let read = file.read_at(&mut bytes, 0)?;
    Ok(String::from_utf8_lossy(&bytes[..read]).into_owned())
}

/// Reads a limit; `max` means unlimited.
fn number(file: &File) -> io::Result<u64> {
    Ok(text(file)?.trim().parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;
    use std::fs;

    #[test]
    fn reads_cgroup_v1_and_v2_counters() {
        let temp = temp_dir("memory");
        let root = temp.path();
        let (v1, v2) = (root.join("v1"), root.join("v2"));
        for (directory, files) in [
            (
                &v1,
                &[
                    ("memory.oom_control", "under_oom 0\noom_kill 2\n"),
                    ("memory.failcnt", "7\n"),
                    ("memory.limit_in_bytes", "4096\n"),
                    ("memory.max_usage_in_bytes", "4095\n"),
                ][..],
            ),
            (
                &v2,
                &[
                    ("memory.events", "low 0\nhigh 0\nmax 7\noom 2\noom_kill 2\n"),
                    ("memory.max", "4096\n"),
                    ("memory.peak", "4095\n"),
                ][..],
            ),
        ] {
            fs::create_dir_all(directory).unwrap();
            for (name, text) in files {
                fs::write(directory.join(name), text).unwrap();
            }
            assert!(MemoryCgroup::has_kills(directory).unwrap());
            let counters = MemoryCgroup::open(directory).unwrap().read().unwrap();
            let expected = MemoryCounters {
                kills: 2,
                oom_events: (directory == &v2).then_some(2),
                hits: 7,
                limit: 4096,
                peak: 4095,
            };
            assert_eq!(counters, expected);
        }
        fs::remove_file(v2.join("memory.peak")).unwrap();
        fs::write(v2.join("memory.max"), "max\n").unwrap();
        let counters = MemoryCgroup::open(&v2).unwrap().read().unwrap();
        assert_eq!((counters.limit, counters.peak), (u64::MAX, 0));
    }
}
