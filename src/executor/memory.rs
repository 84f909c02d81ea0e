//! The kernel's memory counters of a task's control group. Their files stay open, so that they can still be read
//! under another root directory or user.

use crate::supervise::limits::{MemoryCounters, counter};
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// The most bytes that are read of a file.
const TEXT_BYTES_MAX: usize = 4 << 10;

/// The counters of one group.
#[derive(Debug)]
pub enum MemoryGroup {
    /// Of version 1.
    V1 {
        /// `memory.oom_control`
        kills: File,
        /// `memory.failcnt`
        hits: File,
        /// `memory.limit_in_bytes`
        limit: File,
        /// `memory.max_usage_in_bytes`
        peak: File,
        /// Counts the shortages, which no file does.
        shortages: Option<OomCounter>,
    },
    /// Of version 2.
    V2 {
        /// `memory.events`
        events: File,
        /// `memory.max`
        limit: File,
        /// `memory.peak`; older kernels have none.
        peak: Option<File>,
    },
}

/// Counts how often a cgroup of version 1 ran out of memory.
///
/// The files of such a group also count kills for a shortage of the whole machine, and hits of the limit by page
/// cache. Only an event descriptor that was registered beforehand counts the group's own shortages.
#[derive(Debug)]
pub struct OomCounter {
    event: EventFd,
    count: AtomicU64,
}

impl OomCounter {
    /// Starts to count.
    ///
    /// # Errors
    ///
    /// The group does not exist, or is of version 2, whose files have the number.
    pub fn listen(group: &Path) -> io::Result<Self> {
        let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        let control = File::open(group.join("memory.oom_control"))?;
        let line = format!("{} {}", event.as_raw_fd(), control.as_raw_fd());
        std::fs::write(group.join("cgroup.event_control"), line)?;
        let count = AtomicU64::new(0);
        Ok(Self { event, count })
    }

    /// The number of shortages so far.
    pub fn count(&self) -> u64 {
        // The read fails if there is no new event.
        let new = self.event.read().unwrap_or(0);
        self.count.fetch_add(new, Ordering::Relaxed) + new
    }
}

impl MemoryGroup {
    /// Opens the counters of a group in which nothing has run yet, and has the kernel signal every shortage from the
    /// start.
    ///
    /// # Errors
    ///
    /// They are not there.
    pub(crate) fn open_first(directory: &Path) -> io::Result<Self> {
        let mut new = Self::open(directory)?;
        if let Self::V1 { shortages, .. } = &mut new {
            // Without that, the files have to be enough.
            *shortages = OomCounter::listen(directory).ok();
        }
        Ok(new)
    }

    /// Opens the counters in a group's directory.
    ///
    /// # Errors
    ///
    /// They are not there.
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
                shortages: None,
            }),
            Err(error) => Err(error),
        }
    }

    /// The counters as they are now.
    ///
    /// # Errors
    ///
    /// The group is gone.
    pub fn read(&self) -> io::Result<MemoryCounters> {
        Ok(match self {
            Self::V1 {
                kills,
                hits,
                limit,
                peak,
                shortages,
            } => MemoryCounters {
                kills: counter(&text(kills)?, "oom_kill").unwrap_or(0),
                shortages: shortages.as_ref().map(OomCounter::count),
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
                    shortages: counter(&events, "oom"),
                    hits: counter(&events, "max").unwrap_or(0),
                    limit: number(limit)?,
                    peak: peak.as_ref().map(number).transpose()?.unwrap_or(0),
                }
            }
        })
    }

    /// Whether the kernel has killed a process of the group in `directory` for lack of memory. Cheaper than opening
    /// it.
    ///
    /// # Errors
    ///
    /// There is no such group.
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

/// Reads a limit; `max`, which is not a number, means none.
fn number(file: &File) -> io::Result<u64> {
    Ok(text(file)?.trim().parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;
    use std::fs;

    #[test]
    fn both_versions_are_read() {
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
            assert!(MemoryGroup::has_kills(directory).unwrap());
            let counters = MemoryGroup::open(directory).unwrap().read().unwrap();
            let expected = MemoryCounters {
                kills: 2,
                shortages: (directory == &v2).then_some(2),
                hits: 7,
                limit: 4096,
                peak: 4095,
            };
            assert_eq!(counters, expected);
        }
        fs::remove_file(v2.join("memory.peak")).unwrap();
        fs::write(v2.join("memory.max"), "max\n").unwrap();
        let counters = MemoryGroup::open(&v2).unwrap().read().unwrap();
        assert_eq!((counters.limit, counters.peak), (u64::MAX, 0));
    }
}
