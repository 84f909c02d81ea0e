//! Tests with real cgroups, skipped if the host does not provide them.

use super::{CgroupLimits, Cgroups};
use aurora_executor::supervise::limits::MB;
use aurora_testkit::skip;
use std::fs;
use std::io::Write;

/// Creates a private parent cgroup, or skips the test.
fn open() -> Option<Cgroups> {
    let id = aurora_base::rng::Rng::from_os().next_u64();
    match Cgroups::open("aurora-test", &format!("{id:x}")) {
        Ok(groups) => Some(groups),
        Err(reason) => {
            skip(reason);
            None
        }
    }
}

fn limits() -> CgroupLimits {
    CgroupLimits {
        is_revocable: false,
        cpus_milli: 500,
        is_cpu_capped: true,
        memory: 32 * MB,
        pids: 10,
    }
}

#[test]
fn cgroup_is_created_with_limits_and_killed_with_its_processes() {
    let Some(groups) = open() else {
        return;
    };
    let group = groups.task("one");
    assert!(!group.exists());
    group.create(&limits()).unwrap();
    group.create(&limits()).unwrap();
    assert!(group.exists());
    let memory = group.memory().unwrap();
    let limit = fs::read_to_string(memory.join("memory.limit_in_bytes"))
        .or_else(|_| fs::read_to_string(memory.join("memory.max")));
    assert_eq!(limit.unwrap().trim(), (32 * MB).to_string());
    let mut child = std::process::Command::new("sleep")
        .arg("1000")
        .spawn()
        .unwrap();
    for file in group.cgroup_files() {
        let mut file = fs::OpenOptions::new().write(true).open(file).unwrap();
        file.write_all(child.id().to_string().as_bytes()).unwrap();
    }
    let pid = i32::try_from(child.id()).unwrap();
    assert!(group.processes().contains(&pid));
    let names: Vec<_> = groups
        .leftovers()
        .iter()
        .map(|it| it.name().map(str::to_owned))
        .collect();
    assert_eq!(names, [Some("t-one".to_owned())]);
    // Reap the child concurrently, as init would after adopting an executor's children.
    let reaper = std::thread::spawn(move || child.wait().unwrap());
    assert_eq!(group.kill(1_000).unwrap(), 1);
    assert!(!reaper.join().unwrap().success());
    assert!(!group.exists());
    groups.remove_if_empty();
}

#[test]
fn long_and_reserved_names_are_accepted() {
    let Some(groups) = open() else {
        return;
    };
    let long = format!("{}-{}", "a".repeat(300), "end");
    for name in ["memory.max", "cgroup.procs", &long] {
        let group = groups.task(name);
        group.create(&limits()).unwrap();
        assert!(group.exists());
        group.remove().unwrap();
    }
    groups.remove_if_empty();
}

#[test]
fn cgroup_is_removed_when_a_limit_is_rejected() {
    let Some(groups) = open() else {
        return;
    };
    let group = groups.task("refused");
    // Exceeds the kernel's maximum.
    let absurd = CgroupLimits {
        pids: u32::MAX,
        ..limits()
    };
    if groups.describe().contains("pids") {
        let rejected = group.create(&absurd).unwrap_err().to_string();
        assert!(rejected.contains("pids.max"), "{rejected}");
        assert!(!group.exists());
    }
    groups.remove_if_empty();
}
