//! Counts how often a control group of version 1 was short of memory.
//!
//! The files of such a group also count processes that were killed because the whole machine was short of memory,
//! and hits of the limit by mere page cache. Only an event descriptor that was registered before counts the group's
//! own shortages.

use nix::sys::eventfd::{EfdFlags, EventFd};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counter of the group's own shortages.
#[derive(Debug)]
pub(super) struct OomCounter {
    event: EventFd,
    count: AtomicU64,
}

impl OomCounter {
    /// Starts to count.
    ///
    /// # Errors
    ///
    /// The group does not exist, or is of version 2, whose files have the number.
    pub(super) fn listen(group: &Path) -> io::Result<Self> {
        let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        let control = File::open(group.join("memory.oom_control"))?;
        let line = format!("{} {}", event.as_raw_fd(), control.as_raw_fd());
        fs::write(group.join("cgroup.event_control"), line)?;
        Ok(Self {
            event,
            count: AtomicU64::new(0),
        })
    }

    pub(super) fn count(&self) -> u64 {
        // Nothing to read is nothing new.
        let new = self.event.read().unwrap_or(0);
        self.count.fetch_add(new, Ordering::Relaxed) + new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cgroup::{CgroupLimits, Cgroups};
    use aurora_executor::supervise::limits::MB;
    use aurora_testkit::skip;
    use aurora_testkit::temp_dir;
    use std::process::{Command, Stdio};

    #[test]
    fn page_cache_at_the_limit_is_no_shortage_and_a_hog_is() {
        let id = aurora_base::rng::Rng::from_os().next_u64();
        let groups = match Cgroups::open("aurora-test", &format!("{id:x}")) {
            Ok(groups) => groups,
            Err(why) => return skip(why),
        };
        let group = groups.task("hog");
        let limits = CgroupLimits {
            cpus_milli: 1_000,
            is_revocable: false,
            is_cpu_capped: false,
            memory: 24 * MB,
            pids: 0,
        };
        group.create(&limits).unwrap();
        let memory = group.memory().unwrap().to_owned();
        let Ok(shortages) = OomCounter::listen(&memory) else {
            // cgroup v2 needs no listener: it has a counter.
            assert!(memory.join("memory.events").exists());
            group.remove().unwrap();
            return groups.remove_if_empty();
        };
        let temp = temp_dir("cache");
        let file = temp.path().join("file");
        let run = |script: &str| {
            let enter = format!("echo $$ > {}/cgroup.procs && {script}", memory.display());
            let mut command = Command::new("sh");
            command.args(["-c", &enter]).stderr(Stdio::null());
            command.status().unwrap()
        };
        let write = format!(
            "dd if=/dev/zero of={} bs=1M count=64 conv=fsync",
            file.display()
        );
        assert!(run(&write).success());
        fs::remove_file(&file).unwrap();
        let peak = fs::read_to_string(memory.join("memory.max_usage_in_bytes")).unwrap();
        assert!(peak.trim().parse::<u64>().unwrap() > 23 * MB, "{peak}");
        assert_eq!(shortages.count(), 0);
        // What `tail` looks for the end of a line in, it holds.
        assert!(!run("exec tail /dev/zero").success());
        assert!(shortages.count() > 0);
        group.kill(100).unwrap();
        groups.remove_if_empty();
    }
}
