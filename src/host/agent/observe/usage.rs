//! Resource usage of a task's processes, measured on request.

use crate::limits::disk_usage;
use crate::limits::{page_bytes, uptime};
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::proc_stat::TICKS_PER_SECOND;
use aurora_base::sync::Mutex;
use aurora_executor::checkpoint::Header;
use aurora_executor::os::proc::{self, ProcessStat};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Total usage of a task's processes, without the executor.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Usage {
    /// Cores in use since the last measurement; initially the average since the start.
    pub(super) cpu: f64,
    /// Resident memory, in bytes.
    pub(super) rss: u64,
    /// Disk usage, in bytes; only known for a whole task.
    pub(super) disk: u64,
    /// Virtual memory, in bytes.
    pub(super) vms: u64,
    /// User CPU time, in seconds.
    pub(super) user: f64,
    /// System CPU time, in seconds.
    pub(super) system: f64,
    pub(super) processes: usize,
    pub(super) threads: u64,
}

/// A timestamp and the cumulative CPU seconds at that time.
type CpuSample = (Instant, f64);

#[derive(Debug, Default)]
struct State {
    scan: Option<(Instant, Arc<Vec<ProcessStat>>)>,
    /// The last measurement and its rate, by PID and start time of the root process.
    seen: BTreeMap<(i32, u64), (CpuSample, f64)>,
    /// The last measurement and its result, by sandbox.
    disks: BTreeMap<PathBuf, (Instant, u64)>,
}

/// Measures usage. Scans `/proc` at most once a second.
#[derive(Debug, Default)]
pub(super) struct Meter(Mutex<State>);

impl Meter {
    /// Returns the usage of the task whose executor wrote `header`, or `None` if the executor has exited.
    pub(super) fn of_task(&self, header: &Header, sandbox: &Path) -> Option<Usage> {
        let executor = self.root(header, sandbox, header.pid, header.start_ticks)?;
        self.below(executor, false)
    }

    /// Disk usage of a sandbox, at most a minute old; zero if it cannot be read.
    pub(super) fn disk(&self, sandbox: &Path) -> u64 {
        let lock = || self.0.lock();
        let now = clock::now();
        if let Some((at, used)) = lock().disks.get(sandbox)
            && now.since(*at) < timeouts::DISK_USAGE_TTL
        {
            return *used;
        }
        // Do not hold the lock, as this may be slow.
        let used = disk_usage(sandbox).unwrap_or(0);
        let mut state = lock();
        state
            .disks
            .retain(|_, (at, _)| now.since(*at) < timeouts::DISK_USAGE_TTL);
        state.disks.insert(sandbox.to_owned(), (now, used));
        used
    }

    /// Usage of one process of the task and its children.
    pub(super) fn of_process(
        &self,
        header: &Header,
        sandbox: &Path,
        pid: i32,
        start: u64,
    ) -> Option<Usage> {
        let shell = self.root(header, sandbox, pid, start)?;
        self.below(shell, true)
    }

    /// Finds a process by PID, start time and boot ID, because PIDs are reused.
    fn root(
        &self,
        header: &Header,
        sandbox: &Path,
        pid: i32,
        start_ticks: u64,
    ) -> Option<ProcessStat> {
        if header.boot_id != proc::boot_id() {
            return None;
        }
        let all = self.scan()?;
        let found = all.iter().find(|it| it.pid == pid).copied();
        let found = found.filter(|it| it.start_ticks == start_ticks);
        let inside =
            |pid, start_ticks| proc::find_inside(&all, pid, start_ticks, sandbox.parent()?);
        // `find_inside` misses an image's process, which does not mention the task directory and may be in a nested PID
        // namespace. Look for it among the executor's children.
        found.or_else(|| inside(pid, start_ticks)).or_else(|| {
            let executor = inside(header.pid, header.start_ticks)?.pid;
            let mut children = all.iter().filter(|it| it.parent == executor);
            children.find(|it| it.start_ticks == start_ticks).copied()
        })
    }

    fn scan(&self) -> Option<Arc<Vec<ProcessStat>>> {
        let mut state = self.0.lock();
        let now = clock::now();
        if let Some((at, all)) = &state.scan
            && now.since(*at) < timeouts::PROCESS_SCAN_TTL
        {
            return Some(Arc::clone(all));
        }
        let all = Arc::new(proc::all().ok()?);
        let there: BTreeSet<(i32, u64)> = all.iter().map(|p| (p.pid, p.start_ticks)).collect();
        state.seen.retain(|root, _| there.contains(root));
        state.scan = Some((now, Arc::clone(&all)));
        Some(all)
    }

    fn below(&self, root: ProcessStat, with_root: bool) -> Option<Usage> {
        let all = self.scan()?;
        let members = proc::with_descendants(&all, BTreeSet::from([root.pid]));
        let members = members.into_iter().filter(|p| with_root || *p != root.pid);
        let mut usage = Usage::default();
        let page = page_bytes();
        let mut oldest = u64::MAX;
        for stat in members.filter_map(proc::stat) {
            usage.processes += 1;
            usage.threads += stat.threads;
            usage.vms += stat.virtual_bytes;
            usage.rss += stat.rss_pages * page;
            usage.user += stat.user_ticks as f64 / TICKS_PER_SECOND;
            usage.system += stat.system_ticks as f64 / TICKS_PER_SECOND;
            oldest = oldest.min(stat.start_ticks);
        }
        usage.cpu = self.rate(&root, usage.user + usage.system, oldest);
        Some(usage)
    }

    /// Cores in use since the last measurement; for the first one, since `oldest` started.
    fn rate(&self, root: &ProcessStat, seconds: f64, oldest: u64) -> f64 {
        let now = clock::now();
        let mut state = self.0.lock();
        let key = (root.pid, root.start_ticks);
        let rate = match state.seen.get(&key) {
            Some(((at, _), rate)) if now.since(*at) < timeouts::PROCESS_SCAN_TTL => return *rate,
            // The total drops when a process exits.
            Some(((at, before), _)) => (seconds - before).max(0.0) / now.since(*at).as_secs_f64(),
            None => uptime()
                .map(|up| up - oldest as f64 / TICKS_PER_SECOND)
                .filter(|age| *age > 0.0)
                .map_or(0.0, |age| seconds / age),
        };
        state.seen.insert(key, ((now, seconds), rate));
        rate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_process_is_measured_and_mismatched_identity_is_not() {
        let pid = i32::try_from(std::process::id()).unwrap();
        let start_ticks = proc::stat(pid).unwrap().start_ticks;
        let header = Header {
            task: "t".to_owned(),
            pid,
            start_ticks,
            boot_id: proc::boot_id(),
            at_ms: 0,
        };
        let meter = Meter::default();
        let none = Path::new("/no/such/sandbox");
        let usage = meter.of_process(&header, none, pid, start_ticks).unwrap();
        assert!(usage.rss > 0 && usage.threads > 0 && usage.processes > 0);
        assert!(meter.of_task(&header, none).is_some());
        assert_eq!(meter.of_process(&header, none, pid, start_ticks + 1), None);
        let other_boot = Header {
            boot_id: "another".to_owned(),
            ..header
        };
        assert_eq!(meter.of_task(&other_boot, none), None);
    }
}
