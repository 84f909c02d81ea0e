//! The host's OOM kill counter. While it is unchanged, no cgroup needs to be read.

use aurora_base::kernel_file;

/// The last two readings; `None` if the kernel has no such counter.
#[derive(Debug, Default)]
pub(crate) struct OomKills([Option<u64>; 2]);

impl OomKills {
    /// Whether a cgroup may have counted a kill since the last call.
    pub(crate) fn poll(&mut self) -> bool {
        self.update(&kernel_file::read_text("/proc/vmstat").unwrap_or_default())
    }

    /// A change is reported twice, because the kernel counts a kill for the host before it does for the cgroup.
    fn update(&mut self, vmstat: &str) -> bool {
        let count = vmstat.lines().find_map(|it| it.strip_prefix("oom_kill "));
        let count = count.and_then(|it| it.parse().ok());
        let [older, last] = self.0;
        self.0 = [last, count];
        count.is_none() || [older, last] != [count, count]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_reported_twice_and_missing_counter_always() {
        let mut kills = OomKills::default();
        let mut poll = |count| kills.update(&format!("pgfault 9\noom_kill {count}\n"));
        let polled = [3, 3, 3, 4, 4, 4].map(&mut poll);
        assert_eq!(polled, [true, true, false, true, true, false]);
        assert!((0..4).all(|_| kills.update("pgfault 9\n")));
    }
}
