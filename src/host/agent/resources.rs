//! The resources that this host offers to tasks: detected, or set by flags.

use aurora_model::{Attribute, MilliCpus, PortRange, Ports, Resources};
use nix::sys::statvfs::statvfs;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use thiserror::Error;

/// Default port range for tasks.
pub(crate) const DEFAULT_PORTS: PortRange = PortRange {
    first: 31_000,
    last: 32_000,
};

/// Memory reserved for the system, in MiB; at most half of the total.
const RAM_HEADROOM_MB: i64 = 1_024;

/// Disk space reserved for the system, in MiB; at most half of the total.
const DISK_HEADROOM_MB: i64 = 5 * 1_024;

/// An invalid flag value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{item}' in '{text}': expected {expected}")]
pub struct SpecError {
    item: String,
    text: String,
    expected: &'static str,
}

/// Resources set by a flag; unspecified ones are detected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceSpec {
    cpus: Option<MilliCpus>,
    ram_mb: Option<i64>,
    disk_mb: Option<i64>,
    gpus: Option<i64>,
    ports: Option<Ports>,
}

const RESOURCE: &str =
    "cpus:N, mem:MB, disk:MB, gpus:N or ports:[FIRST-LAST], separated by semicolons";

/// Parses resources in Mesos' syntax: `cpus:2;mem:1024;disk:4096;ports:[31000-32000]`.
///
/// A role in parentheses after a name is accepted and ignored. An empty string specifies nothing.
///
/// # Errors
///
/// The error identifies the invalid item.
pub fn parse_resources(text: &str) -> Result<ResourceSpec, SpecError> {
    let mut spec = ResourceSpec::default();
    parse_items(text, RESOURCE, |item| parse_resource(item, &mut spec))?;
    Ok(spec)
}

/// Calls `parse` for each item of a list that is separated by semicolons. It returns `None` for an invalid item.
fn parse_items(
    text: &str,
    expected: &'static str,
    mut parse: impl FnMut(&str) -> Option<()>,
) -> Result<(), SpecError> {
    for item in text.split(';').map(str::trim).filter(|it| !it.is_empty()) {
        parse(item).ok_or_else(|| SpecError {
            item: item.to_owned(),
            text: text.to_owned(),
            expected,
        })?;
    }
    Ok(())
}

fn parse_resource(item: &str, spec: &mut ResourceSpec) -> Option<()> {
    let (name, value) = item.split_once(':')?;
    let name = name.split('(').next()?.trim();
    let value = value.trim();
    let whole = || -> Option<i64> {
        let amount: f64 = value.parse().ok()?;
        (amount.is_finite() && amount >= 0.0).then_some(amount as i64)
    };
    match name {
        "cpus" => {
            let cores: f64 = value.parse().ok()?;
            let good = cores.is_finite() && cores >= 0.0;
            spec.cpus = Some(good.then(|| MilliCpus::from_cores(cores))?);
        }
        "mem" | "ram" => spec.ram_mb = Some(whole()?),
        "disk" => spec.disk_mb = Some(whole()?),
        "gpus" => spec.gpus = Some(whole()?),
        "ports" => spec.ports = Some(parse_ports(value)?),
        _ => return None,
    }
    Some(())
}

/// Parses ranges such as `[31000-32000, 33000-33010]`, in any order. Adjacent or overlapping ranges are merged.
fn parse_ports(value: &str) -> Option<Ports> {
    let inner = value.strip_prefix('[')?.strip_suffix(']')?;
    let mut ranges = Vec::new();
    for part in inner.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let range = PortRange {
            first: first.trim().parse().ok()?,
            last: last.trim().parse().ok()?,
        };
        (range.first <= range.last && range.first > 0).then(|| ranges.push(range))?;
    }
    ranges.sort();
    let mut merged: Vec<PortRange> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if range.first <= last.last.saturating_add(1) => {
                last.last = last.last.max(range.last);
            }
            _ => merged.push(range),
        }
    }
    Some(Ports(merged))
}

/// Parses attributes in Mesos' syntax: `rack:a;zone:b`. A repeated name has multiple values.
///
/// # Errors
///
/// The error identifies the invalid item.
pub fn parse_attributes(text: &str) -> Result<Vec<Attribute>, SpecError> {
    let mut values: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let expected = "name:value pairs separated by semicolons, such as 'rack:a;zone:b'";
    parse_items(text, expected, |item| {
        let (name, value) = item.split_once(':')?;
        let (name, value) = (name.trim().to_owned(), value.trim().to_owned());
        if name.is_empty() || value.is_empty() {
            return None;
        }
        values.entry(name).or_default().insert(value);
        Some(())
    })?;
    let attribute = |(name, values)| Attribute { name, values };
    Ok(values.into_iter().map(attribute).collect())
}

/// Parses revocable resources, such as `cpus:2;mem:512`, which the host may reclaim at any time.
///
/// # Errors
///
/// An item is invalid, or is neither CPU nor memory.
pub fn parse_revocable(text: &str) -> Result<Resources, SpecError> {
    let mut total = Resources::default();
    parse_items(text, "cpus:N or mem:MB, separated by semicolons", |item| {
        let mut spec = ResourceSpec::default();
        parse_resource(item, &mut spec)?;
        match (spec.cpus, spec.ram_mb) {
            (Some(cpus), _) => total.cpus.0 = total.cpus.0.saturating_add(cpus.0),
            (None, Some(mb)) => total.ram_mb = total.ram_mb.saturating_add(mb),
            (None, None) => return None,
        }
        Some(())
    })?;
    Ok(total)
}

/// Adds the `host` attribute, unless the flag sets it.
pub(crate) fn with_host(mut attributes: Vec<Attribute>, hostname: &str) -> Vec<Attribute> {
    if attributes.iter().all(|a| a.name != "host") {
        let values = BTreeSet::from([hostname.to_owned()]);
        let name = "host".to_owned();
        attributes.insert(0, Attribute { name, values });
    }
    attributes
}

/// Returns the resources that this host offers to tasks whose files are under `work_dir`.
pub(crate) fn detect(spec: &ResourceSpec, work_dir: &Path) -> (Resources, Ports) {
    let ports = spec.ports.clone();
    let ports = ports.unwrap_or_else(|| Ports(vec![DEFAULT_PORTS]));
    let total = Resources {
        cpus: spec.cpus.unwrap_or_else(detect_cpus),
        ram_mb: spec.ram_mb.unwrap_or_else(detect_ram_mb),
        disk_mb: spec.disk_mb.unwrap_or_else(|| detect_disk_mb(work_dir)),
        ports: ports.count(),
        gpus: spec.gpus.unwrap_or(0),
    };
    (total, ports)
}

/// Subtracts the system's reserve: `headroom`, but at most half.
fn after_headroom(have: i64, headroom: i64) -> i64 {
    (have - headroom).max(have / 2)
}

/// Returns the CPUs available to this process, respecting affinity and cgroup quota.
fn detect_cpus() -> MilliCpus {
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    MilliCpus::from_cores(count as f64)
}

fn detect_ram_mb() -> i64 {
    let info = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let mut total_mb = meminfo_kb(&info, "MemTotal:").unwrap_or(0) / 1024;
    // In a container, the cgroup limit may be below the host's memory.
    for limit in [
        "/sys/fs/cgroup/memory.max",
        "/sys/fs/cgroup/memory/memory.limit_in_bytes",
    ] {
        let bytes = fs::read_to_string(limit).ok();
        let bytes = bytes.and_then(|text| text.trim().parse::<u64>().ok());
        if let Some(bytes) = bytes {
            total_mb = total_mb.min(i64::try_from(bytes >> 20).unwrap_or(i64::MAX));
        }
    }
    after_headroom(total_mb, RAM_HEADROOM_MB)
}

/// Returns the memory limit of a build in bytes, or 0 for none. Without swap, a build that exhausts the host's memory
/// can get a larger service killed in its place.
pub(crate) fn build_memory(info: &str) -> u64 {
    let has_swap = meminfo_kb(info, "SwapFree:").is_some_and(|kb| kb >= 256 << 10);
    let available = meminfo_kb(info, "MemAvailable:").filter(|_| !has_swap);
    available.map_or(0, |kb| (kb.unsigned_abs() << 10) / 10 * 9)
}

/// Returns the memory that new processes can get without swapping, in bytes.
pub(crate) fn available_memory() -> Option<u64> {
    let info = fs::read_to_string("/proc/meminfo").ok()?;
    Some(meminfo_kb(&info, "MemAvailable:")?.unsigned_abs() << 10)
}

fn meminfo_kb(info: &str, label: &str) -> Option<i64> {
    let line = info.lines().find_map(|l| l.strip_prefix(label))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the size of the disk that holds the sandboxes, minus the headroom. The free space cannot be used: the tasks
/// that ran before a reboot must fit after it. A disk that is almost full is excluded from offers separately.
fn detect_disk_mb(work_dir: &Path) -> i64 {
    let Ok(stat) = statvfs(work_dir) else {
        log::warn!(
            "cannot determine the size of the disk under {}",
            work_dir.display()
        );
        return 0;
    };
    let bytes = u128::from(stat.blocks()) * u128::from(stat.fragment_size());
    after_headroom(
        i64::try_from(bytes >> 20).unwrap_or(i64::MAX),
        DISK_HEADROOM_MB,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_is_limited_to_available_memory_unless_it_can_swap() {
        let limit = |swap| build_memory(&format!("MemAvailable:  1000 kB\nSwapFree:  {swap} kB\n"));
        assert_eq!(
            [limit(4), limit(1 << 20), build_memory("")],
            [900 << 10, 0, 0]
        );
    }

    #[test]
    fn parses_mesos_resource_syntax() {
        let text = "cpus(*):2.5;mem:1024; disk:4096;ports:[32000-32100, 31000-31500,31501-31600]";
        let (total, ports) = detect(&parse_resources(text).unwrap(), Path::new("/"));
        assert_eq!((total.cpus, total.ram_mb), (MilliCpus(2500), 1024));
        assert_eq!((total.disk_mb, total.ports), (4096, 702));
        let range = |first, last| PortRange { first, last };
        assert_eq!(ports.0, [range(31000, 31600), range(32000, 32100)]);
        for bad in [
            "cpus",
            "cpus:x",
            "cpus:-1",
            "cpus:NaN",
            "ports:31000",
            "ports:[5-4]",
            "ports:[0-9]",
            "ports:[1-70000]",
            "tapes:1",
            "[{}]",
        ] {
            assert!(parse_resources(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn unspecified_resources_are_detected() {
        let (total, ports) = detect(&parse_resources("").unwrap(), Path::new("/"));
        assert!(total.cpus.0 >= 1000 && total.ram_mb > 0);
        assert_eq!(ports.0, [DEFAULT_PORTS]);
        assert_eq!(total.ports, 1001);
        assert_eq!(
            meminfo_kb("MemTotal:       2048 kB\nMemFree: 1 kB\n", "MemTotal:"),
            Some(2048)
        );
        assert_eq!(
            (after_headroom(4096, 1024), after_headroom(512, 1024)),
            (3072, 256)
        );
    }

    #[test]
    fn only_cpu_and_memory_are_revocable() {
        let revocable = parse_revocable("cpus:1.5;mem(*):64").unwrap();
        assert_eq!((revocable.cpus.0, revocable.ram_mb), (1_500, 64));
        assert_eq!(parse_revocable("").unwrap(), Resources::default());
        for text in ["disk:5", "cpus", "cpus:-1"] {
            assert!(parse_revocable(text).is_err(), "{text}");
        }
    }

    #[test]
    fn attributes_collect_values_and_include_host() {
        let read = parse_attributes("rack:a; zone:b;rack:c;dedicated:www/web").unwrap();
        let attributes = with_host(read, "h1");
        let text: Vec<String> = attributes
            .iter()
            .map(|a| format!("{}={:?}", a.name, a.values))
            .collect();
        assert_eq!(
            text,
            [
                r#"host={"h1"}"#,
                r#"dedicated={"www/web"}"#,
                r#"rack={"a", "c"}"#,
                r#"zone={"b"}"#
            ]
        );
        assert_eq!(
            with_host(parse_attributes("host:x").unwrap(), "h1").len(),
            1
        );
        assert!(parse_attributes("rack").is_err());
        assert!(parse_attributes(":x").is_err());
    }
}
