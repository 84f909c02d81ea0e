//! The observer's own threads and their CPU time.

use crate::timeouts;
use aurora_base::clock;
use aurora_base::proc_stat::{ProcessStat, TICKS_PER_SECOND};
use std::collections::BTreeMap;
use std::fs;

/// Returns the name and status of each thread of this process, by thread ID.
fn read_threads() -> BTreeMap<i32, (String, ProcessStat)> {
    let entries = fs::read_dir("/proc/self/task");
    let thread = |entry: std::io::Result<fs::DirEntry>| {
        let line = fs::read(entry.ok()?.path().join("stat")).ok()?;
        let (name, stat) = ProcessStat::parse(&line)?;
        Some((stat.pid, (name.into_owned(), stat)))
    };
    entries.into_iter().flatten().filter_map(thread).collect()
}

/// Lists the threads of this process, one per line.
pub(super) fn threads() -> String {
    let mut text = "thread name state user_seconds system_seconds\n".to_owned();
    for (id, (name, stat)) in read_threads() {
        let [user, system] =
            [stat.user_ticks, stat.system_ticks].map(|it| it as f64 / TICKS_PER_SECOND);
        let state = stat.state;
        text.push_str(&format!("{id} {name} {state} {user:.2} {system:.2}\n"));
    }
    text
}

/// Measures the CPU time of each thread for a second, and lists the busiest first. Blocks.
pub(super) fn profile() -> String {
    let (before, started) = (read_threads(), clock::now());
    std::thread::sleep(timeouts::PROFILE_DURATION);
    let after = read_threads();
    let elapsed = clock::now().since(started).as_secs_f64();
    let used = |stat: &ProcessStat| {
        let since = before
            .get(&stat.pid)
            .map_or(0.0, |(_, it)| it.cpu_seconds());
        (stat.cpu_seconds() - since) / elapsed * 100.0
    };
    let mut lines: Vec<(f64, String)> = after
        .iter()
        .map(|(id, (name, stat))| (used(stat), format!("{id} {name}")))
        .collect();
    lines.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut text = "percent_of_a_processor thread name\n".to_owned();
    for (percent, name) in lines {
        text.push_str(&format!("{percent:.1} {name}\n"));
    }
    text
}
