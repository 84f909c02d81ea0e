//! Maps the limits of a task to cgroup files and values. Performs no I/O.

use aurora_executor::supervise::limits::MB;

/// CFS quota period, in microseconds.
const PERIOD_US: i64 = 100_000;
/// Smallest quota that the kernel accepts.
const QUOTA_US_MIN: i64 = 1_000;
/// CPU shares per core.
const SHARES_PER_CORE: i64 = 1_024;
/// The weight of a task that reserves no CPU. With the kernel's minimum, any busy neighbor would starve it.
const UNRESERVED_CPUS_MILLI: i64 = 50;
const SHARES_MIN: i64 = 2;
const SHARES_MAX: i64 = 262_144;

/// The cgroup version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    One,
    Two,
}

/// A cgroup controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Controller {
    Cpu,
    /// cgroup v1 only; in v2, every cgroup can be frozen.
    Freezer,
    Memory,
    Pids,
}

impl Controller {
    pub(super) const ALL: [Self; 4] = [Self::Cpu, Self::Freezer, Self::Memory, Self::Pids];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Freezer => "freezer",
            Self::Memory => "memory",
            Self::Pids => "pids",
        }
    }
}

/// Combined limits of a task and its executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CgroupLimits {
    /// CPU in millicores.
    pub cpus_milli: i64,
    /// Whether the task runs on revocable resources, and so has the lowest CPU priority.
    pub is_revocable: bool,
    /// Whether CPU usage is capped even when the host is idle.
    pub is_cpu_capped: bool,
    /// Memory limit in bytes; zero means unlimited.
    pub memory: u64,
    /// Maximum number of processes and threads; zero means unlimited.
    pub pids: u32,
}

/// A value to write to a cgroup file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) file: &'static str,
    pub(super) value: String,
    /// Whether a failure to write it prevents the task from starting.
    pub(super) is_required: bool,
}

fn required(file: &'static str, value: impl ToString) -> Setting {
    Setting {
        file,
        value: value.to_string(),
        is_required: true,
    }
}

fn wanted(file: &'static str, value: impl ToString) -> Setting {
    Setting {
        is_required: false,
        ..required(file, value)
    }
}

/// Returns the settings of one controller, in the order in which they must be written.
pub(super) fn settings(
    version: Version,
    controller: Controller,
    limits: &CgroupLimits,
) -> Vec<Setting> {
    let mut all = Vec::new();
    match (controller, version) {
        (Controller::Cpu, version) => all = cpu(version, limits),
        (Controller::Freezer, _) => {}
        (Controller::Memory, _) if limits.memory == 0 => {}
        (Controller::Memory, Version::One) => {
            let bytes = page_aligned(limits.memory);
            all.push(required("memory.limit_in_bytes", bytes));
            // Limits memory plus swap; not every kernel has swap accounting.
            all.push(wanted("memory.memsw.limit_in_bytes", bytes));
            all.push(wanted("memory.swappiness", 0));
        }
        (Controller::Memory, Version::Two) => {
            all.push(required("memory.max", page_aligned(limits.memory)));
            all.push(wanted("memory.swap.max", 0));
        }
        (Controller::Pids, _) if limits.pids == 0 => {}
        (Controller::Pids, _) => all.push(required("pids.max", limits.pids)),
    }
    all
}

/// Returns the CPU shares for a reservation.
pub(crate) fn cpu_shares(cpus_milli: i64) -> i64 {
    let weight = if cpus_milli == 0 {
        UNRESERVED_CPUS_MILLI
    } else {
        cpus_milli
    };
    (weight.saturating_mul(SHARES_PER_CORE) / 1_000).clamp(SHARES_MIN, SHARES_MAX)
}

fn cpu(version: Version, limits: &CgroupLimits) -> Vec<Setting> {
    let shares = if limits.is_revocable {
        SHARES_MIN
    } else {
        cpu_shares(limits.cpus_milli)
    };
    let mut all = vec![match version {
        Version::One => required("cpu.shares", shares),
        // Maps the range of shares to the range of weights; a core is 1024 shares or a weight of 39.
        Version::Two => required(
            "cpu.weight",
            1 + (shares - SHARES_MIN) * 9_999 / (SHARES_MAX - SHARES_MIN),
        ),
    }];
    if limits.is_cpu_capped && limits.cpus_milli > 0 {
        let quota = (limits.cpus_milli.saturating_mul(PERIOD_US) / 1_000).max(QUOTA_US_MIN);
        match version {
            Version::One => {
                all.push(required("cpu.cfs_period_us", PERIOD_US));
                all.push(required("cpu.cfs_quota_us", quota));
            }
            Version::Two => all.push(required("cpu.max", format!("{quota} {PERIOD_US}"))),
        }
    }
    all
}

/// Rounds as the kernel would, so that the file reads back as it was written.
fn page_aligned(bytes: u64) -> u64 {
    const PAGE: u64 = 64 << 10;
    bytes.min(i64::MAX.unsigned_abs()).max(MB) / PAGE * PAGE
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(version: Version, controller: Controller, limits: &CgroupLimits) -> Vec<String> {
        let all = settings(version, controller, limits);
        let line = |it: &Setting| format!("{}={}", it.file, it.value);
        all.iter().map(line).collect()
    }

    #[test]
    fn v1_and_v2_use_their_own_files() {
        use Controller::{Cpu, Freezer, Memory, Pids};
        let mut it = CgroupLimits {
            cpus_milli: 1_500,
            is_revocable: false,
            is_cpu_capped: false,
            memory: 48 * MB,
            pids: 100,
        };
        assert_eq!(written(Version::One, Cpu, &it), ["cpu.shares=1536"]);
        assert_eq!(written(Version::Two, Cpu, &it), ["cpu.weight=59"]);
        let bytes = 48 * MB;
        let v1 = [
            format!("memory.limit_in_bytes={bytes}"),
            format!("memory.memsw.limit_in_bytes={bytes}"),
            "memory.swappiness=0".to_owned(),
        ];
        assert_eq!(written(Version::One, Memory, &it), v1);
        let v2 = [
            format!("memory.max={bytes}"),
            "memory.swap.max=0".to_owned(),
        ];
        assert_eq!(written(Version::Two, Memory, &it), v2);
        assert_eq!(written(Version::Two, Pids, &it), ["pids.max=100"]);
        assert!(written(Version::One, Freezer, &it).is_empty());
        it.is_cpu_capped = true;
        let v1 = [
            "cpu.shares=1536",
            "cpu.cfs_period_us=100000",
            "cpu.cfs_quota_us=150000",
        ];
        assert_eq!(written(Version::One, Cpu, &it), v1);
        let v2 = ["cpu.weight=59", "cpu.max=150000 100000"];
        assert_eq!(written(Version::Two, Cpu, &it), v2);
        (it.is_cpu_capped, it.is_revocable) = (false, true);
        assert_eq!(written(Version::One, Cpu, &it), ["cpu.shares=2"]);
        assert_eq!(written(Version::Two, Cpu, &it), ["cpu.weight=1"]);
    }

    #[test]
    fn extreme_values_are_clamped_to_kernel_ranges() {
        let none = CgroupLimits {
            cpus_milli: 0,
            is_revocable: false,
            is_cpu_capped: true,
            memory: 0,
            pids: 0,
        };
        for controller in [Controller::Memory, Controller::Pids] {
            assert!(settings(Version::One, controller, &none).is_empty());
        }
        assert_eq!(
            written(Version::One, Controller::Cpu, &none),
            ["cpu.shares=51"]
        );
        assert_eq!(
            written(Version::Two, Controller::Cpu, &none),
            ["cpu.weight=2"]
        );
        let all = CgroupLimits {
            cpus_milli: i64::MAX,
            memory: u64::MAX,
            ..none
        };
        assert_eq!(
            written(Version::Two, Controller::Cpu, &all)[0],
            "cpu.weight=10000"
        );
        let tiny = CgroupLimits {
            cpus_milli: 1,
            memory: 1,
            ..none
        };
        let cpu = written(Version::One, Controller::Cpu, &tiny);
        assert_eq!(
            cpu.last().map(String::as_str),
            Some("cpu.cfs_quota_us=1000")
        );
        let memory = written(Version::Two, Controller::Memory, &tiny);
        assert_eq!(memory[0], "memory.max=1048576");
    }
}
