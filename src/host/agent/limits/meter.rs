//! Reads the CPU time and memory of a task from its cgroup, or else from `/proc`.

use super::disk::Footprint;
use super::memory;
use crate::cgroup::TaskCgroup;
use aurora_base::kernel_file;
use aurora_base::proc_stat::TICKS_PER_SECOND;
use aurora_executor::os::proc;
use std::path::Path;
use std::time::Duration;

/// The sources of one task's measurements. All methods block.
#[derive(Debug)]
pub(crate) struct TaskMeter {
    pub(super) cgroup: Option<TaskCgroup>,
    /// The executor's process ID and start time.
    pub(super) executor: (i32, u64),
    /// The result of the last disk limit check.
    pub(crate) disk: Footprint,
}

impl TaskMeter {
    /// CPU time since the task started; `None` if it has exited.
    pub(crate) fn cpu_time(&self) -> Option<Duration> {
        let cgroup = self.cgroup.as_ref();
        if let Some(time) = cgroup.and_then(TaskCgroup::cpu).and_then(group_cpu_time) {
            return Some(time);
        }
        let stats = self
            .pids()?
            .into_iter()
            .map(|it| kernel_file::read(format!("/proc/{it}/stat")));
        let ticks: u64 = stats.filter_map(|it| cpu_ticks(&it.ok()?)).sum();
        Some(Duration::from_secs_f64(ticks as f64 / TICKS_PER_SECOND))
    }

    /// The working set of the cgroup, or else the proportional set size of all processes.
    pub(crate) fn memory_bytes(&self) -> Option<u64> {
        let directory = self.cgroup.as_ref().and_then(TaskCgroup::memory);
        directory.and_then(working_set).or_else(|| {
            let all = self.processes()?;
            let resident = || all.iter().map(|it| it.rss_pages).sum::<u64>() * memory::page_bytes();
            Some(memory::exact_bytes(&all, self.executor.0).unwrap_or_else(resident))
        })
    }

    /// Time since the executor started.
    pub(crate) fn age(&self) -> Option<Duration> {
        Duration::try_from_secs_f64(uptime()? - self.executor.1 as f64 / TICKS_PER_SECOND).ok()
    }

    /// Returns the PIDs in the task's cgroup. Falls back to [`Self::processes`], which scans `/proc` on some kernels.
    pub(crate) fn pids(&self) -> Option<Vec<i32>> {
        let cgroup = self.cgroup.as_ref();
        let members = cgroup.map(TaskCgroup::members).unwrap_or_default();
        if members.is_empty() {
            return Some(self.processes()?.iter().map(|it| it.pid).collect());
        }
        Some(members)
    }

    /// The executor and its descendants; `None` if it has exited.
    pub(super) fn processes(&self) -> Option<Vec<proc::ProcessStat>> {
        let (pid, start_ticks) = self.executor;
        let executor = proc::stat(pid).filter(|it| it.start_ticks == start_ticks)?;
        let mut all = proc::descendants_of(pid).ok()?;
        all.push(executor);
        Some(all)
    }
}

/// Seconds since boot.
pub(crate) fn uptime() -> Option<f64> {
    let text = kernel_file::read_text("/proc/uptime").ok()?;
    text.split(' ').next()?.parse().ok()
}

fn read(directory: &Path, name: &str) -> Option<String> {
    kernel_file::read_text(directory.join(name)).ok()
}

fn value_of(table: &str, key: &str) -> Option<u64> {
    let mut rows = table.lines().filter_map(|line| line.split_once(' '));
    rows.find(|row| row.0 == key)?.1.parse().ok()
}

/// cgroup v1 has the value only if `cpuacct` is mounted together with `cpu`.
fn group_cpu_time(directory: &Path) -> Option<Duration> {
    match read(directory, "cpuacct.usage") {
        Some(nanos) => nanos.trim().parse().ok().map(Duration::from_nanos),
        None => value_of(&read(directory, "cpu.stat")?, "usage_usec").map(Duration::from_micros),
    }
}

fn working_set(directory: &Path) -> Option<u64> {
    let (used, inactive) = match read(directory, "memory.current") {
        Some(used) => (used, "inactive_file"),
        None => (
            read(directory, "memory.usage_in_bytes")?,
            "total_inactive_file",
        ),
    };
    let inactive = value_of(&read(directory, "memory.stat")?, inactive)?;
    Some(used.trim().parse::<u64>().ok()?.saturating_sub(inactive))
}

/// Fields 14 to 17 of `/proc/PID/stat`. They include reaped children, so that short commands count.
fn cpu_ticks(stat: &[u8]) -> Option<u64> {
    let after_name = stat.rsplit(|it| *it == b')').next()?;
    let fields = str::from_utf8(after_name).ok()?.split_ascii_whitespace();
    fields
        .skip(11)
        .take(4)
        .map(|it| it.parse::<u64>().ok())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;
    use std::fs;

    #[test]
    fn reads_both_cgroup_versions() {
        let v1 = [
            ("cpuacct.usage", "2000000\n"),
            ("memory.usage_in_bytes", "900\n"),
            ("memory.stat", "inactive_file 1\ntotal_inactive_file 200\n"),
        ];
        let v2 = [
            ("cpu.stat", "usage_usec 2000\nuser_usec 1\n"),
            ("memory.current", "900\n"),
            ("memory.stat", "active_file 1\ninactive_file 200\n"),
        ];
        for files in [v1, v2] {
            let cgroup = temp_dir("meter");
            for (name, text) in files {
                fs::write(cgroup.path().join(name), text).unwrap();
            }
            assert_eq!(
                group_cpu_time(cgroup.path()),
                Some(Duration::from_millis(2))
            );
            assert_eq!(working_set(cgroup.path()), Some(700));
        }
    }

    #[test]
    fn cpu_time_includes_reaped_children() {
        let stat = b"7 (a) b) S 4 5 6 7 8 9 10 11 12 13 1 20 300 4000 18";
        assert_eq!(cpu_ticks(stat), Some(4321));
    }
}
