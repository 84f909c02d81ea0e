//! Chooses where the PIDs of a task's own PID namespace start.
//!
//! Job queues name a worker by host and PID, and programs look for the process of a stale PID file, so tasks must not
//! all start at 2. The `set_tid` of `clone3` is no help: it numbers one process, whose children still start at 2.

use super::os::skip_pid;
use aurora_base::rng::Rng;
use std::fs;
use std::io;

/// The kernel reuses only the PIDs from here on.
const FIRST: u64 = 300;
/// Each costs about 40 µs.
const SKIPPED_MAX: u64 = 512;

/// Makes the next PID of this process's namespace a random one. The host's `/proc` must be mounted.
pub(super) fn randomize() -> io::Result<()> {
    let random = Rng::from_os().next_u64();
    if set_last_pid(random).is_some() {
        return Ok(());
    }
    // The sysctl is optional in the kernel, and a system container may not write it. Forking needs no permission.
    (0..=random % SKIPPED_MAX).try_for_each(|_| skip_pid())
}

fn set_last_pid(random: u64) -> Option<()> {
    let max = fs::read_to_string("/proc/sys/kernel/pid_max").ok()?;
    let max: u64 = max.trim().parse().ok()?;
    let last = FIRST + random % (max / 2);
    fs::write("/proc/sys/kernel/ns_last_pid", last.to_string()).ok()
}
