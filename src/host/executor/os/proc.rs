//! Process information from `/proc`.

use aurora_base::kernel_file;
pub use aurora_base::proc_stat::ProcessStat;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Reads the status of a process, or `None` if it does not exist.
pub fn stat(pid: i32) -> Option<ProcessStat> {
    ProcessStat::read(pid)
}

/// Returns all visible processes.
///
/// # Errors
///
/// `/proc` cannot be read.
pub fn all() -> io::Result<Vec<ProcessStat>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        if let Some(pid) = name.to_str().and_then(|name| name.parse().ok()) {
            found.extend(stat(pid));
        }
    }
    Ok(found)
}

/// Finds the process whose PID in its own namespace is `pid`; in a container, that differs from its host PID. The
/// process must have started at `start_ticks`, and have `task_dir` in its command line or environment.
pub fn find(pid: i32, start_ticks: u64, task_dir: &Path) -> Option<ProcessStat> {
    // Root in a Docker container can write the checkpoint, and could therefore point at any host process.
    let is_trusted = !task_dir.join(crate::paths::CONTAINER).exists();
    let own = stat(pid).filter(|it| is_trusted && it.start_ticks == start_ticks);
    // Try the host PID that the executor has recorded, which saves a scan of all processes for each new task.
    let recorded = || {
        let link = fs::read_link(task_dir.join(crate::paths::HOST_PID)).ok()?;
        find_inside(
            &[stat(link.to_str()?.parse().ok()?)?],
            pid,
            start_ticks,
            task_dir,
        )
    };
    own.or_else(recorded)
        .or_else(|| find_inside(&all().ok()?, pid, start_ticks, task_dir))
}

/// Like [`find`], but searches `all` for a process in a container.
pub fn find_inside(
    all: &[ProcessStat],
    pid: i32,
    start_ticks: u64,
    task_dir: &Path,
) -> Option<ProcessStat> {
    let task_dir = task_dir.as_os_str().as_encoded_bytes();
    let mentions_task_dir = |of: i32, file: &str| {
        let text = kernel_file::read(format!("/proc/{of}/{file}")).unwrap_or_default();
        text.windows(task_dir.len()).any(|part| part == task_dir)
    };
    let mut same_time = all.iter().filter(|it| it.start_ticks == start_ticks);
    let found = same_time.find(|it| {
        // An image's init and its parent, the executor, can both be PID 1 in their namespaces. Select the parent.
        innermost_pid(it.pid) == Some(pid)
            && (it.parent <= 1 || innermost_pid(it.parent) != Some(pid))
            && (mentions_task_dir(it.pid, "cmdline") || mentions_task_dir(it.pid, "environ"))
    });
    found.copied()
}

/// Whether [`find_inside`] works, which needs Linux 4.1.
pub fn can_find_inside() -> bool {
    kernel_file::read_text("/proc/self/status").map_or(true, |it| it.contains("\nNSpid:"))
}

/// Returns the PID of a process in its own PID namespace.
fn innermost_pid(pid: i32) -> Option<i32> {
    let status = kernel_file::read_text(format!("/proc/{pid}/status")).ok()?;
    let ids = status.lines().find_map(|it| it.strip_prefix("NSpid:"))?;
    ids.split_whitespace().next_back()?.parse().ok()
}

/// Whether a process is process 1 of a PID namespace and has no use for `signal`. The kernel then discards the signal,
/// where it would terminate any other process.
pub(crate) fn discards_signal(pid: i32, signal: Signal) -> bool {
    let read = |name| kernel_file::read_text(format!("/proc/{pid}/{name}")).unwrap_or_default();
    let is_in_a_mask = || {
        let status = read("status");
        let masks = status.lines().filter_map(|line| line.split_once(':'));
        masks
            .filter(|(name, _)| ["SigBlk", "SigCgt", "SigIgn"].contains(name))
            .filter_map(|(_, mask)| u64::from_str_radix(mask.trim(), 16).ok())
            .any(|mask| mask & 1 << (signal as i32 - 1) != 0)
    };
    // During `sigtimedwait`, where tini and dumb-init wait, the awaited signals do not appear as blocked.
    let is_waiting =
        || read("syscall").starts_with(&format!("{} ", nix::libc::SYS_rt_sigtimedwait));
    // The masks are read twice, because the process may enter or leave that call in between.
    innermost_pid(pid) == Some(1) && !is_in_a_mask() && !is_waiting() && !is_in_a_mask()
}

/// Returns the children of all threads of a process, or `None` if the kernel does not provide the list.
///
/// The kernel may omit a child while others are exiting, so the list is read twice. Callers that need certainty must
/// retry.
fn children(pid: i32) -> Option<BTreeSet<i32>> {
    let mut found = BTreeSet::new();
    for thread in threads(pid).ok()? {
        let list = thread.join("children");
        for _ in 0..2 {
            let text = match kernel_file::read_text(&list) {
                Ok(text) => text,
                // The thread has exited. If its directory still exists, the kernel lacks these lists.
                Err(_) if !thread.exists() => break,
                Err(_) => return None,
            };
            // An empty list needs no second read: the kernel can only omit a child that follows a listed one.
            if text.is_empty() {
                break;
            }
            found.extend(
                text.split_whitespace()
                    .filter_map(|it| it.parse().ok())
                    .filter(|it: &i32| *it > 0),
            );
        }
    }
    Some(found)
}

/// Returns the directories of a process's threads.
fn threads(pid: i32) -> io::Result<Vec<PathBuf>> {
    let directory = PathBuf::from(format!("/proc/{pid}/task"));
    // The directory has two links plus one per thread, so 3 means a single thread. Listing it is several times slower.
    if directory.metadata()?.nlink() == 3 {
        return Ok(vec![directory.join(pid.to_string())]);
    }
    fs::read_dir(directory)?.map(|it| Ok(it?.path())).collect()
}

/// Returns the children of `pid`, including zombies.
///
/// # Errors
///
/// `/proc` cannot be read.
pub(crate) fn children_of(pid: i32) -> io::Result<Vec<ProcessStat>> {
    match children(pid) {
        Some(children) => Ok(children.into_iter().filter_map(stat).collect()),
        None => Ok(all()?.into_iter().filter(|it| it.parent == pid).collect()),
    }
}

/// Returns all descendants of `pid`. If the kernel lists children, the cost depends only on their number.
///
/// # Errors
///
/// `/proc` cannot be read.
pub fn descendants_of(pid: i32) -> io::Result<Vec<ProcessStat>> {
    let Some(children_of_root) = children(pid) else {
        let all = all()?;
        let mut found = with_descendants(&all, BTreeSet::from([pid]));
        found.remove(&pid);
        return Ok(all
            .into_iter()
            .filter(|it| found.contains(&it.pid))
            .collect());
    };
    // A process that has just exited has no children: they were reparented to the subreaper, which rescans.
    let found = reachable(children_of_root, |pid| children(pid).unwrap_or_default());
    Ok(found.into_iter().filter_map(stat).collect())
}

/// Adds all their descendants to `roots`.
pub fn with_descendants(all: &[ProcessStat], roots: BTreeSet<i32>) -> BTreeSet<i32> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for process in all {
        children
            .entry(process.parent)
            .or_default()
            .push(process.pid);
    }
    reachable(roots, |pid| children.remove(&pid).unwrap_or_default())
}

/// Returns `roots` and all processes that `next` leads to. Calls it once for each.
pub(crate) fn reachable<I: IntoIterator<Item = i32>>(
    roots: BTreeSet<i32>,
    mut next: impl FnMut(i32) -> I,
) -> BTreeSet<i32> {
    let mut found = roots.clone();
    let mut open: Vec<i32> = roots.into_iter().collect();
    while let Some(pid) = open.pop() {
        for child in next(pid) {
            if found.insert(child) {
                open.push(child);
            }
        }
    }
    found
}

/// Returns the pipe that a process's file descriptor refers to, if it is a pipe and accessible.
pub(crate) fn pipe_of(pid: i32, descriptor: u32) -> Option<PathBuf> {
    let target = fs::read_link(format!("/proc/{pid}/fd/{descriptor}")).ok()?;
    target.to_str()?.starts_with("pipe:").then_some(target)
}

/// Returns the descriptors and inodes of a process's sockets, if they are accessible.
pub fn sockets_of(pid: i32) -> impl Iterator<Item = (i32, u64)> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    descriptors.map_while(Result::ok).filter_map(|entry| {
        let target = fs::read_link(entry.path()).ok()?;
        let inode = target.to_str()?.strip_prefix("socket:[")?;
        let descriptor = entry.file_name().to_str()?.parse().ok()?;
        Some((descriptor, inode.strip_suffix(']')?.parse().ok()?))
    })
}

/// Signals a process unless its PID has been reused. Returns whether the signal was sent.
pub fn signal(seen: &ProcessStat, signal: Signal) -> bool {
    signal_in_order(seen, &[signal])
}

/// Like [`signal`], with one check for several signals.
pub(crate) fn signal_in_order(seen: &ProcessStat, signals: &[Signal]) -> bool {
    let is_same = stat(seen.pid).is_some_and(|now| now.start_ticks == seen.start_ticks);
    let send = |signal: &Signal| kill(Pid::from_raw(seen.pid), *signal).is_ok();
    is_same && signals.iter().all(send)
}

/// Returns the host's boot ID, or an empty string if it is unavailable. It is read once: a system container has its
/// own, which a new mount of `/proc` does not show.
pub fn boot_id() -> String {
    static ID: OnceLock<String> = OnceLock::new();
    let read = || kernel_file::read_text("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    ID.get_or_init(read).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_children_and_descendants_without_full_scan() {
        let own = i32::try_from(std::process::id()).unwrap();
        let mut shell = std::process::Command::new("sh")
            .args(["-c", "sleep 60 >/dev/null 2>&1 & read line; kill $!"])
            .stdin(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        let pid = i32::try_from(shell.id()).unwrap();
        assert!(children_of(own).unwrap().iter().any(|it| it.pid == pid));
        let below = loop {
            let below = descendants_of(own).unwrap();
            if below.iter().any(|it| it.parent == pid) {
                break below;
            }
        };
        assert!(below.iter().all(|it| it.pid != own));
        drop(shell.stdin.take());
        shell.wait().unwrap();
        assert!(children_of(own).unwrap().iter().all(|it| it.pid != pid));
    }

    #[test]
    fn status_is_readable_if_the_name_is_cut_inside_a_character() {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("é".repeat(8));
        std::os::unix::fs::symlink("/bin/sh", &program).unwrap();
        let mut shell = std::process::Command::new(program)
            .args(["-c", "trap '' INT; echo; read line"])
            .stdin(std::process::Stdio::piped())
            .stdout(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        io::Read::read_exact(shell.stdout.as_mut().unwrap(), &mut [0]).unwrap();
        let pid = i32::try_from(shell.id()).unwrap();
        assert!(aurora_base::proc_stat::ignores_signal(
            pid,
            Signal::SIGINT as i32
        ));
        assert_eq!(innermost_pid(pid), can_find_inside().then_some(pid));
        shell.wait().unwrap();
    }

    #[test]
    fn own_process_is_listed_under_its_parent() {
        let own = i32::try_from(std::process::id()).unwrap();
        let all = all().unwrap();
        let stat = *all.iter().find(|it| it.pid == own).unwrap();
        assert!(with_descendants(&all, BTreeSet::from([stat.parent])).contains(&own));
    }
}
