//! `/proc`, `/sys` and `/dev` of a container.

use super::overlay::create_directory;
use super::{NONE, UNPRIVILEGED, image_root, named, take};
use crate::isolation::IdRange;
use crate::journal;
use crate::os::{Tree, change_mount, mount_tmpfs, unshare_cgroup_namespace, unshare_mounts};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::unistd::Uid;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

const INERT: MsFlags = UNPRIVILEGED.union(MsFlags::MS_NOEXEC);
const READ_ONLY: MsFlags = INERT.union(MsFlags::MS_RDONLY);
/// Devices that every program may use.
pub(super) const DEVICES: [&str; 6] = ["full", "null", "random", "tty", "urandom", "zero"];
/// The ID of the group `tty` in all common distributions.
const TTY_GROUP: u32 = 5;
/// Paths that Docker hides, because they reveal the state of the host.
const MASKED_PATHS: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
const READ_ONLY_PATHS: [&str; 5] = [
    "/proc/bus",
    "/proc/fs",
    "/proc/irq",
    "/proc/sys",
    "/proc/sysrq-trigger",
];
const SHARED_MEMORY: &str = "/dev/shm";
const CGROUPS: &str = "/sys/fs/cgroup";
/// The cgroup v1 controllers from which language runtimes read limits. A JVM needs the first four.
const CONTROLLERS: [&str; 6] = ["cpu", "cpuacct", "cpuset", "memory", "blkio", "pids"];

/// The host's device nodes, cloned before its file system becomes unreachable.
pub(super) struct Devices(Vec<(&'static str, Tree)>);

impl Devices {
    pub(super) fn take() -> io::Result<Self> {
        let device = |name| Ok((name, take(&Path::new("/dev").join(name))?));
        let devices: io::Result<_> = DEVICES.into_iter().map(device).collect();
        devices.map(Self)
    }

    /// Fills a new `/dev`, except for `shm`.
    fn mount(self, ids: Option<IdRange>) -> io::Result<()> {
        let dev = Path::new("/dev");
        // The new file system is empty, so plain paths are safe in it.
        for (name, tree) in self.0 {
            let path = dev.join(name);
            tree.put(File::create(&path)?).map_err(named(&path))?;
        }
        let group = ids.map_or(0, |it| it.first) + TTY_GROUP;
        let terminals = if Uid::effective().is_root() {
            format!("newinstance,ptmxmode=0666,mode=0620,gid={group}")
        } else {
            "newinstance,ptmxmode=0666".to_owned()
        };
        for (name, kind, flags, options) in [
            ("pts", "devpts", INERT - MsFlags::MS_NODEV, &*terminals),
            ("mqueue", "mqueue", INERT, ""),
        ] {
            let path = dev.join(name);
            fs::create_dir(&path)?;
            match mount(Some(kind), &path, Some(kind), flags, Some(options)) {
                // Message queues are optional in the kernel.
                Err(Errno::ENODEV) if kind == "mqueue" => {}
                mounted => mounted.map_err(named(&path))?,
            }
        }
        for (target, name) in [
            ("/proc/self/fd", "fd"),
            ("/proc/self/fd/0", "stdin"),
            ("/proc/self/fd/1", "stdout"),
            ("/proc/self/fd/2", "stderr"),
            ("pts/ptmx", "ptmx"),
        ] {
            symlink(target, dev.join(name))?;
        }
        Ok(())
    }
}

/// Mounts a new file system on a top-level directory of the image, which replaces a symlink of that name.
pub(super) fn mount_new(
    path: &str,
    kind: &str,
    flags: MsFlags,
    options: Option<&str>,
) -> io::Result<()> {
    let path = Path::new(path);
    image_root()?
        .entry(path)?
        .create_directory()
        .map_err(named(path))?;
    mount(Some(kind), path, Some(kind), flags, options).map_err(named(path))
}

/// Mounts all three in the image that is the root directory.
pub(super) fn mount_all(devices: Devices, ids: Option<IdRange>) -> io::Result<()> {
    mount_new("/proc", "proc", INERT, None)?;
    // `nodev` disables any node that the task creates. The permitted ones are separate mounts.
    mount_new("/dev", "tmpfs", INERT, Some("mode=755,size=65536k"))?;
    devices.mount(ids)?;
    fs::create_dir(SHARED_MEMORY)?;
    mount(
        Some("tmpfs"),
        SHARED_MEMORY,
        Some("tmpfs"),
        INERT,
        Some("mode=1777"),
    )?;
    mount_sys()?;
    mask("/")
}

/// Like [`mount_all`], in a root directory that is a tmpfs, and without masks. `sys` replaces a new `/sys`.
pub(super) fn mount_in_tmpfs(devices: Devices, sys: Option<Tree>) -> io::Result<()> {
    mount_new("/proc", "proc", INERT, None).map_err(|error| {
        io::Error::other(format!(
            "{error}, as in a container that hides parts of /proc"
        ))
    })?;
    create_directory(Path::new("/dev"), 0o755)?;
    devices.mount(None)?;
    // Bind /dev/shm onto itself, so that it stays writable when the root directory becomes read-only.
    let shared_memory = create_directory(Path::new(SHARED_MEMORY), 0o1777)?;
    Tree::take(&shared_memory)?.put(&shared_memory)?;
    match sys {
        Some(sys) => sys
            .put(create_directory(Path::new("/sys"), 0o755)?)
            .map(drop),
        None => mount_sys(),
    }
}

/// Without root, a process in the host's network cannot mount a new `/sys`.
pub(super) fn take_sys_without_root() -> io::Result<Option<Tree>> {
    if Uid::effective().is_root() {
        return Ok(None);
    }
    take(Path::new("/sys"))?.restrict(true).map(Some)
}

fn mount_sys() -> io::Result<()> {
    mount_new("/sys", "sysfs", READ_ONLY, None)?;
    // A failure is not fatal: the mount only lets the task read its limits, which apply regardless.
    if let Err(error) = mount_cgroups() {
        journal::note(format_args!("cannot mount {CGROUPS}: {error}"));
    }
    Ok(())
}

/// Gives a process in a nested PID namespace of a container a `/proc` that shows that namespace.
pub(crate) fn replace_proc() -> io::Result<()> {
    unshare_mounts()?;
    mount(Some("proc"), "/proc", Some("proc"), INERT, NONE)?;
    mask("/proc")
}

/// Hides and protects the paths below `top`. The job controls none of them.
pub(super) fn mask(top: &str) -> io::Result<()> {
    let masked = MASKED_PATHS.map(Path::new).into_iter();
    for path in masked.filter(|it| it.starts_with(top)) {
        let masked = match path.metadata() {
            Ok(found) if found.is_dir() => mount_tmpfs(path, READ_ONLY),
            Ok(_) => mount(Some("/dev/null"), path, NONE, MsFlags::MS_BIND, NONE),
            Err(_) => Ok(()),
        };
        masked.map_err(named(path))?;
    }
    for path in READ_ONLY_PATHS.map(Path::new) {
        match mount(Some(path), path, NONE, MsFlags::MS_BIND, NONE) {
            Err(Errno::ENOENT) => {}
            bound => bound.and_then(|()| remount(path)).map_err(named(path))?,
        }
    }
    Ok(())
}

/// Makes a mount read-only.
fn remount(path: &Path) -> nix::Result<()> {
    let flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | READ_ONLY;
    change_mount(path, flags)
}

/// The v1 hierarchies to mount, given `/proc/self/cgroup`. Empty if memory is controlled by cgroup v2.
fn v1_hierarchies(membership: &str) -> Vec<&str> {
    let all = membership.lines().filter_map(|line| line.split(':').nth(1));
    let wanted = all.filter(|it| it.split(',').any(|name| CONTROLLERS.contains(&name)));
    let mut wanted: Vec<_> = wanted.collect();
    if !wanted.iter().any(|it| it.contains("memory")) {
        wanted.clear();
    }
    wanted
}

/// Mounts the task's own cgroups read-only. The executor must have entered them.
fn mount_cgroups() -> io::Result<()> {
    unshare_cgroup_namespace()?;
    let top = Path::new(CGROUPS);
    let membership = fs::read_to_string("/proc/self/cgroup")?;
    let hierarchies = v1_hierarchies(&membership);
    if hierarchies.is_empty() {
        return Ok(mount(
            Some("cgroup"),
            top,
            Some("cgroup2"),
            READ_ONLY,
            NONE,
        )?);
    }
    mount_tmpfs(top, INERT)?;
    for controllers in hierarchies {
        let (path, kind) = (top.join(controllers), Some("cgroup"));
        fs::create_dir(&path)?;
        mount(kind, &path, kind, READ_ONLY, Some(controllers)).map_err(named(&path))?;
        for name in controllers.split(',').filter(|name| *name != controllers) {
            symlink(controllers, top.join(name))?;
        }
    }
    Ok(remount(top)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_controller_selects_the_cgroup_version() {
        let v1 = "4:freezer:/\n3:cpu,cpuacct:/\n2:memory:/\n1:name=systemd:/\n0::/\n";
        assert_eq!(v1_hierarchies(v1), ["cpu,cpuacct", "memory"]);
        assert!(v1_hierarchies("0::/\n").is_empty());
        assert!(v1_hierarchies("1:cpuset:/\n0::/\n").is_empty());
    }
}
