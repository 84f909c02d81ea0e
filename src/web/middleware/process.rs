//! Process and host metrics, under the names that upstream's alerts use.
//!
//! There is no JVM, but the JVM metric names are kept because dashboards use them. The environment and arguments are
//! not exported, as they may contain secrets.

use aurora_base::clock::{self, Instant};
use aurora_base::kernel_file;
use aurora_base::proc_stat::ProcessStat;
use aurora_base::stats::Value;
use aurora_base::sync::Mutex;
use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

const MIB: u64 = 1 << 20;

/// The start time of the process, and its CPU time at the last sample.
pub struct ProcessClock {
    started: Instant,
    last: Mutex<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    cpu: Duration,
    cores: f64,
}

impl ProcessClock {
    pub fn start() -> Self {
        let now = clock::now();
        let last = Mutex::new(Sample {
            at: now,
            cpu: cpu_time().unwrap_or_default(),
            cores: 0.0,
        });
        Self { started: now, last }
    }

    /// Measures CPU usage since the last call.
    pub fn sample(&self, now: Instant) {
        let Some(cpu) = cpu_time() else { return };
        let mut last = self.last.lock();
        let elapsed = now.since(last.at).as_secs_f64();
        if elapsed > 0.0 {
            let cores = cpu.saturating_sub(last.cpu).as_secs_f64() / elapsed;
            *last = Sample {
                at: now,
                cpu,
                cores,
            };
        }
    }

    /// Adds the current metrics, except those that are unavailable on this host.
    pub fn collect(&self, out: &mut BTreeMap<String, Value>) {
        let uptime = clock::now().since(self.started).as_secs();
        let cores = self.last.lock().cores;
        let cpu_nanos = cpu_time().and_then(|cpu| u64::try_from(cpu.as_nanos()).ok());
        let status = kernel_file::read_text("/proc/self/status").unwrap_or_default();
        let memory = kernel_file::read_text("/proc/meminfo").unwrap_or_default();
        let mb = |text: &str, name| field(text, name).map(|kb| kb * 1024 / MIB);
        let counts = [
            ("jvm_uptime_secs", Some(uptime)),
            ("jvm_available_processors", cpu_count()),
            ("process_cpu_time_nanos", cpu_nanos),
            ("process_open_fd_count", open_files()),
            ("process_max_fd_count", open_files_max()),
            ("jvm_memory_heap_mb_used", mb(&status, "VmRSS")),
            ("jvm_memory_mb_total", mb(&status, "VmRSS")),
            ("jvm_memory_max_mb", mb(&memory, "MemTotal")),
            ("jvm_memory_free_mb", mb(&memory, "MemAvailable")),
            ("jvm_threads_active", field(&status, "Threads")),
            ("system_free_physical_memory_mb", mb(&memory, "MemFree")),
            ("system_free_swap_mb", mb(&memory, "SwapFree")),
        ];
        let counts = counts.map(|(name, count)| (name, count.map(Value::Count)));
        let version = aurora_base::version::version().to_owned();
        let others = [
            ("jvm_time_ms", Some(Value::Int(clock::wall().as_ms()))),
            ("process_cpu_cores_utilized", Some(Value::Float(cores))),
            ("system_load_avg", load_average().map(Value::Float)),
            ("build.version", Some(Value::Text(version))),
        ];
        let all = counts.into_iter().chain(others);
        out.extend(all.filter_map(|(name, value)| Some((name.to_owned(), value?))));
    }
}

/// Parses the number after `NAME:` in a `/proc` file.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        .and_then(|rest| rest.split_whitespace().next()?.parse().ok())
}

fn cpu_count() -> Option<u64> {
    std::thread::available_parallelism()
        .ok()
        .map(|count| count.get() as u64)
}

fn cpu_time() -> Option<Duration> {
    Some(Duration::from_secs_f64(
        ProcessStat::read("self")?.cpu_seconds(),
    ))
}

fn open_files() -> Option<u64> {
    fs::read_dir("/proc/self/fd")
        .ok()
        .map(|entries| entries.count() as u64)
}

fn open_files_max() -> Option<u64> {
    let limits = kernel_file::read_text("/proc/self/limits").ok()?;
    let line = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

fn load_average() -> Option<f64> {
    let text = kernel_file::read_text("/proc/loadavg").ok()?;
    text.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upstream_process_metrics_are_exported() {
        let process = ProcessClock::start();
        process.sample(clock::now() + Duration::from_secs(1));
        let mut shown = BTreeMap::new();
        process.collect(&mut shown);
        for name in [
            "jvm_uptime_secs",
            "process_cpu_cores_utilized",
            "process_open_fd_count",
            "process_max_fd_count",
            "system_load_avg",
            "jvm_memory_heap_mb_used",
        ] {
            assert!(shown.contains_key(name), "{name}");
        }
    }
}
