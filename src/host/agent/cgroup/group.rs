//! The cgroup of one task.

use super::settings::{CgroupLimits, Controller, Version, settings};
use crate::files::subdirectories;
use crate::timeouts;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub(super) const PROCS: &str = "cgroup.procs";
/// cgroup v1 only. Moving a single thread through this file avoids the global lock of `cgroup.procs`, which takes ten
/// milliseconds or more on newer kernels.
const TASKS: &str = "tasks";
/// Number of checks for a complete freeze before the processes are killed anyway.
const FREEZE_POLLS_MAX: u32 = 50;

/// The cgroup of a task. All methods block, but only [`TaskCgroup::kill`] can block for long.
#[derive(Clone, Debug)]
pub struct TaskCgroup {
    version: Version,
    directories: BTreeMap<Controller, PathBuf>,
}

impl TaskCgroup {
    pub(super) fn new(version: Version, directories: BTreeMap<Controller, PathBuf>) -> Self {
        Self {
            version,
            directories,
        }
    }

    /// Returns a fake v1 cgroup whose files in `memory` are written by a test.
    #[cfg(test)]
    pub(crate) fn of_test(memory: PathBuf) -> Self {
        Self::new(Version::One, BTreeMap::from([(Controller::Memory, memory)]))
    }

    /// Returns its name under the agent's cgroup.
    pub fn name(&self) -> Option<&str> {
        let directory = self.directories.values().next()?;
        directory.file_name()?.to_str()
    }

    /// Returns its directory in the memory hierarchy.
    pub(crate) fn memory(&self) -> Option<&Path> {
        self.directories
            .get(&Controller::Memory)
            .map(PathBuf::as_path)
    }

    /// Returns its directory in the CPU hierarchy.
    pub(crate) fn cpu(&self) -> Option<&Path> {
        self.directories.get(&Controller::Cpu).map(PathBuf::as_path)
    }

    pub fn exists(&self) -> bool {
        self.distinct().iter().any(|it| it.exists())
    }

    fn distinct(&self) -> BTreeSet<&PathBuf> {
        self.directories.values().collect()
    }

    /// Creates the cgroup with its limits, reusing an existing one.
    ///
    /// # Errors
    ///
    /// A limit cannot be set. The cgroup is then removed.
    pub fn create(&self, limits: &CgroupLimits) -> io::Result<()> {
        let created = self.try_create(limits);
        if created.is_err() {
            self.remove().unwrap_or_default();
        }
        created
    }

    fn try_create(&self, limits: &CgroupLimits) -> io::Result<()> {
        for (controller, directory) in &self.directories {
            create_cgroup(directory)?;
            for setting in settings(self.version, *controller, limits) {
                let path = directory.join(setting.file);
                if let Err(error) = fs::write(&path, &setting.value)
                    && setting.is_required
                {
                    let text = format!("cannot set {}: {error}", path.display());
                    return Err(io::Error::new(error.kind(), text));
                }
            }
        }
        Ok(())
    }

    /// Creates a child cgroup, which shares this one's limits. This cgroup must contain no processes.
    pub(crate) fn create_child(&self, name: &str) -> io::Result<Self> {
        if let (Version::One, Some(memory)) = (self.version, self.memory()) {
            // Not the default before Linux 5.11. Cannot be changed once there are children.
            fs::write(memory.join("memory.use_hierarchy"), "1").unwrap_or_default();
        }
        let directories = self.directories.iter();
        let directories = directories.map(|(controller, path)| (*controller, path.join(name)));
        let child = Self::new(self.version, directories.collect());
        child
            .distinct()
            .into_iter()
            .try_for_each(|it| create_cgroup(it))?;
        Ok(child)
    }

    /// Returns the files through which a single-threaded process joins the cgroup, by writing `0` to each.
    pub(crate) fn cgroup_files(&self) -> Vec<PathBuf> {
        let name = match self.version {
            Version::One => TASKS,
            Version::Two => PROCS,
        };
        let distinct = self.distinct().into_iter();
        distinct.map(|directory| directory.join(name)).collect()
    }

    /// Returns the directory for spawning a process directly into the cgroup, which is faster than migrating it. cgroup
    /// v2 only.
    pub(crate) fn spawn_cgroup(&self) -> Option<&Path> {
        match self.version {
            Version::One => None,
            Version::Two => self.directories.values().next().map(PathBuf::as_path),
        }
    }

    /// Returns all processes in the cgroup, in every hierarchy. May include zombies.
    pub fn processes(&self) -> BTreeSet<i32> {
        let mut found = BTreeSet::new();
        for directory in self.distinct() {
            found.extend(read_processes(directory));
        }
        found
    }

    /// Like [`Self::processes`], but reads only one hierarchy, which is enough for a measurement.
    pub(crate) fn members(&self) -> Vec<i32> {
        let first = self.directories.values().next();
        first.map(|it| read_processes(it)).unwrap_or_default()
    }

    /// Kills processes until the cgroup is empty, then removes it. Returns the initial number of processes.
    ///
    /// # Errors
    ///
    /// A process survives `rounds` rounds of SIGKILL because it is stuck in the kernel.
    pub fn kill(&self, rounds: u32) -> io::Result<usize> {
        let first = self.processes().len();
        for round in 0..=rounds {
            if self.processes().is_empty() {
                match self.remove() {
                    // A killed process leaves the list shortly before it leaves the cgroup. The task may also have
                    // created child cgroups.
                    Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {}
                    other => return other.map(|()| first),
                }
            }
            self.kill_once();
            // Back off up to 100 ms.
            std::thread::sleep(timeouts::CGROUP_POLL_INTERVAL * round.clamp(1, 50));
        }
        let count = self.processes().len();
        Err(io::Error::other(format!(
            "{count} processes survived SIGKILL"
        )))
    }

    /// Sends SIGKILL to all processes in the cgroup and its descendants.
    pub(crate) fn kill_once(&self) {
        match self.version {
            Version::Two => {
                let kill_file = self
                    .directories
                    .values()
                    .next()
                    .map(|it| it.join("cgroup.kill"));
                if kill_file.is_some_and(|path| fs::write(path, "1").is_ok()) {
                    return;
                }
                self.while_frozen("cgroup.freeze", ("1", "0"), "cgroup.events", "frozen 1");
            }
            Version::One => {
                let state = "freezer.state";
                self.while_frozen(state, ("FROZEN", "THAWED"), state, "FROZEN");
            }
        }
    }

    /// Kills all processes while they are frozen, so that none can fork.
    fn while_frozen(&self, file: &str, (on, off): (&str, &str), seen_in: &str, seen: &str) {
        let by = match self.version {
            Version::One => self.directories.get(&Controller::Freezer),
            Version::Two => self.directories.values().next(),
        };
        let is_frozen = |directory: &PathBuf| {
            let text = fs::read_to_string(directory.join(seen_in)).unwrap_or_default();
            text.lines().any(|line| line.trim() == seen)
        };
        if let Some(directory) = by.filter(|it| fs::write(it.join(file), on).is_ok()) {
            for _ in 0..FREEZE_POLLS_MAX {
                if is_frozen(directory) {
                    break;
                }
                std::thread::sleep(timeouts::CGROUP_POLL_INTERVAL);
            }
        }
        let mut pids = BTreeSet::new();
        for directory in self.distinct() {
            add_processes(directory, &mut pids);
        }
        for pid in pids {
            // It may have already exited.
            kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap_or_default();
        }
        if let Some(directory) = by {
            // The signal takes effect when the process is thawed.
            drop(fs::write(directory.join(file), off));
        }
    }

    /// Removes the cgroup and any child cgroups that the task created.
    ///
    /// # Errors
    ///
    /// The cgroup is not empty.
    pub fn remove(&self) -> io::Result<()> {
        for directory in self.distinct() {
            remove_tree(directory)?;
        }
        Ok(())
    }
}

/// Creates a cgroup unless it exists.
pub(super) fn create_cgroup(directory: &Path) -> io::Result<()> {
    match fs::create_dir(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn read_processes(directory: &Path) -> Vec<i32> {
    let text = fs::read_to_string(directory.join(PROCS)).unwrap_or_default();
    let ids = text.lines().filter_map(|line| line.parse().ok());
    // Zero denotes a process outside this PID namespace.
    ids.filter(|pid| *pid > 0).collect()
}

fn add_processes(directory: &Path, found: &mut BTreeSet<i32>) {
    found.extend(read_processes(directory));
    for child in subdirectories(directory) {
        add_processes(&child, found);
    }
}

fn remove_tree(directory: &Path) -> io::Result<()> {
    // A directory has two links plus one per subdirectory. Listing a cgroup's many files is slow.
    let is_leaf = || directory.metadata().is_ok_and(|it| it.nlink() == 2);
    match fs::remove_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) if error.raw_os_error() == Some(Errno::EBUSY as i32) && !is_leaf() => {}
        other => return other,
    }
    for entry in fs::read_dir(directory)?.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_tree(&entry.path())?;
        }
    }
    fs::remove_dir(directory)
}
