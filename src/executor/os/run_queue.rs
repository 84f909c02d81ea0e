//! Yields the CPU to the processes that are waiting for it.

use aurora_base::kernel_file;
use rustix::thread::sched_getaffinity;
use std::time::Duration;

/// Waiting processes per CPU from which a host is overloaded. Ordinary load, such as a parallel build, stays below it.
const OVERLOAD_THRESHOLD: u32 = 8;

/// Sleeps for `pause` if the host is overloaded.
///
/// `sched_yield` does not have this effect on the processes of other cgroups.
pub(crate) fn yield_if_overloaded(pause: Duration) {
    let loadavg = kernel_file::read_text("/proc/loadavg").unwrap_or_default();
    if let Ok(cpus) = sched_getaffinity(None)
        && let Some(waiting) = waiting_per_cpu(&loadavg, cpus.count())
        && waiting >= OVERLOAD_THRESHOLD
    {
        std::thread::sleep(pause);
    }
}

/// The fourth field of `/proc/loadavg` is `RUNNABLE/TOTAL`. Unlike the others, it is not an average.
fn waiting_per_cpu(loadavg: &str, cpus: u32) -> Option<u32> {
    let (runnable, _) = loadavg.split(' ').nth(3)?.split_once('/')?;
    let runnable: u32 = runnable.parse().ok()?;
    runnable.saturating_sub(cpus).checked_div(cpus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_processes_without_a_cpu_are_waiting() {
        for (loadavg, cpus, expected) in [
            ("90.00 80.00 70.00 1/500 42\n", 2, Some(0)),
            ("0.00 0.00 0.00 64/500 42\n", 64, Some(0)),
            ("0.00 0.00 0.00 64/500 42\n", 2, Some(31)),
            ("", 2, None),
        ] {
            assert_eq!(waiting_per_cpu(loadavg, cpus), expected, "{loadavg}");
        }
    }
}
