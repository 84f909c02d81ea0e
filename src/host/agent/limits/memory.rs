//! Measures the memory of a task's processes when cgroups are unavailable.

use aurora_base::kernel_file;
use aurora_executor::os::proc::{ProcessStat, with_descendants};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the resident pages of each live root and its descendants. Shared pages are counted once per process.
pub(super) fn pages_of(all: &[ProcessStat], roots: &[(i32, u64)]) -> BTreeMap<i32, u64> {
    let by_id: BTreeMap<i32, &ProcessStat> = all.iter().map(|it| (it.pid, it)).collect();
    let is_same = |(pid, start): &&(i32, u64)| {
        let there = by_id.get(pid);
        there.is_some_and(|it| it.start_ticks == *start)
    };
    let alive: BTreeSet<i32> = roots.iter().filter(is_same).map(|it| it.0).collect();
    let mut sums: BTreeMap<i32, u64> = alive.iter().map(|pid| (*pid, 0)).collect();
    for process in all {
        if let Some(root) = root_of(&by_id, process, &alive) {
            *sums.entry(root).or_default() += process.rss_pages;
        }
    }
    sums
}

fn root_of(
    by_id: &BTreeMap<i32, &ProcessStat>,
    process: &ProcessStat,
    roots: &BTreeSet<i32>,
) -> Option<i32> {
    let mut at = process;
    // An inconsistent snapshot of `/proc` may contain a cycle.
    for _ in 0..=by_id.len() {
        if roots.contains(&at.pid) {
            return Some(at.pid);
        }
        at = by_id.get(&at.parent)?;
    }
    None
}

/// Returns the proportional set size of a process and its descendants. More accurate and far more expensive than
/// [`pages_of`]. Returns `None` if the kernel does not report it.
pub(super) fn exact_bytes(all: &[ProcessStat], root: i32) -> Option<u64> {
    let mut sum = 0_u64;
    for pid in with_descendants(all, BTreeSet::from([root])) {
        // Skip a process that has exited.
        let Ok(text) = kernel_file::read_text(format!("/proc/{pid}/smaps_rollup")) else {
            continue;
        };
        let line = text.lines().find_map(|line| line.strip_prefix("Pss:"));
        let kilobytes: u64 = line?.trim().strip_suffix("kB")?.trim().parse().ok()?;
        sum = sum.saturating_add(kilobytes << 10);
    }
    (sum > 0).then_some(sum)
}

/// The size of a page, in bytes.
pub(crate) fn page_bytes() -> u64 {
    let size = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE);
    let size = size.ok().flatten().unwrap_or(4_096);
    u64::try_from(size).unwrap_or(4_096)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(pid: i32, parent: i32, rss_pages: u64) -> ProcessStat {
        ProcessStat {
            pid,
            parent,
            start_ticks: 7,
            rss_pages,
            ..ProcessStat::default()
        }
    }

    #[test]
    fn sums_each_roots_own_tree() {
        let all = [
            process(1, 0, 100),
            process(10, 1, 1),
            process(11, 10, 2),
            process(12, 11, 4),
            process(20, 1, 8),
            process(21, 20, 16),
            // A cycle, as in an inconsistent snapshot.
            process(31, 32, 5),
            process(32, 31, 5),
        ];
        let sums = pages_of(&all, &[(10, 7), (20, 7), (1, 6), (99, 7)]);
        assert_eq!(sums, BTreeMap::from([(10, 7), (20, 24)]));
    }

    #[test]
    fn own_process_has_resident_memory() {
        let own = i32::try_from(std::process::id()).unwrap();
        let all = aurora_executor::os::proc::all().unwrap();
        let stat = *all.iter().find(|it| it.pid == own).unwrap();
        assert!(stat.rss_pages * page_bytes() > 100_000);
        if let Some(exact) = exact_bytes(&all, own) {
            assert!(exact > 100_000, "{exact}");
        }
    }
}
